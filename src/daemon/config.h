/*
 * config.h - the configuration, from the command line, the environment and a file.
 *
 * The table config_options.def defines all options. A flag overrides the environment, the
 * environment the file, and the file the default. Every value is checked, also one that is
 * overridden.
 *
 *   --NAME VALUE, --NAME=VALUE   the full name is required; the last of several counts, but
 *                                --http-name adds to the previous ones
 *   CALLSIGN_NAME=VALUE          an empty value is ignored, and so are unknown variables
 *   NAME = VALUE                 in the file named by --config or CALLSIGN_CONFIG; each name
 *                                may be there once, except http-name; blanks around name and
 *                                value are ignored; # or ; begins a comment at the beginning of a
 *                                line or value, and after a blank; a value may have quotes;
 *                                sections and unknown names are refused
 *
 * Invariants of a struct config from config_parse()
 *   1. Every value is in the range of the table.
 *   2. `members` has at least one member, in ascending order of ids, without duplicate ids or
 *      addresses, and contains this replica. With `join`, `members` has only this replica,
 *      `cluster_id` is set, and `join` does not contain this replica.
 *   3. Three heartbeats fit into an election timeout.
 *   4. With `managed`, no certificate, key or CA is named.
 *   5. Without `managed` and `insecure`, `peer` is a loopback address or has a certificate, and
 *      `http` is a loopback address or has a certificate and tokens.
 *
 * Threads: config_parse() uses getopt_long(), one thread at a time; the rest in any thread.
 * Memory: the struct config owns its strings.
 */
#ifndef CALLSIGN_CONFIG_H
#define CALLSIGN_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/address.h"
#include "base/log.h"
#include "daemon/datadir.h"

enum {
    CONFIG_MEMBERS_MAX = 15,
    CONFIG_NAMES_MAX = 32,
    CONFIG_URL_BYTES_MAX = 500,
    CONFIG_WHY_MAX = 1024, /* a buffer of this size holds any message and its NUL */
    CONFIG_FILE_BYTES_MAX = 64 << 10,
};

enum config_option {
#define CONFIG_VALUE(FIELD, TYPE, NAME, ENV, DEFAULT, MIN, MAX, ARG, HELP) CONFIG_OPTION_##FIELD,
#include "daemon/config_options.def"
    CONFIG_VALUES_N, /* the options from here on are actions */
    CONFIG_BEFORE_ACTIONS = CONFIG_VALUES_N - 1,
#define CONFIG_ACTION(ID, NAME, ENV, ARG, HELP) CONFIG_ACTION_##ID,
#include "daemon/config_options.def"
    CONFIG_OPTIONS_N
};

/* The sources of a value, from the lowest precedence to the highest. */
enum config_source {
    CONFIG_DEFAULT,
    CONFIG_FILE,
    CONFIG_ENVIRONMENT,
    CONFIG_FLAG,
    CONFIG_SOURCES_N
};

struct config_member {
    uint64_t id;
    char *address; /* owned; where the other replicas reach it */
};

struct config_members {
    unsigned count;
    struct config_member at[CONFIG_MEMBERS_MAX];
};

struct config {
    uint64_t id;
    char *data_dir;                        /* owned, like all strings in this struct */
    char *peer;                            /* where to listen; see config_peer_address() */
    char *http;                            /* where to listen; see config_http_address() */
    char *advertise_peer, *advertise_http; /* "" if not set; never a wildcard address */
    struct config_members members;
    struct config_members join; /* members of the cluster to join; empty to bootstrap a new one */
    bool fixed_peers;
    char *cluster_id; /* "" or 32 hexadecimal digits */
    char *cluster_name;
    bool managed;
    uint32_t certificate_lifetime_s;
    char *peer_cert;  /* "" if the links use plain TCP */
    char *peer_key;   /* "" if the key is in the file peer_cert */
    char *peer_ca;    /* required if peer_cert is set */
    char *http_names; /* a list such as "a.example,b", or "" */
    uint32_t http_threads;
    uint32_t http_connections;
    uint32_t http_per_client; /* 0: no limit */
    uint32_t watch_streams;
    char *http_cert;     /* "" if clients use plain HTTP */
    char *http_key;      /* "" if the key is in the file http_cert */
    char *token_file;    /* "" if not set */
    char *advertise_url; /* begins with http:// or https://; "" if not set */
    char *node_ca_key;   /* "" if not set */
    uint32_t request_timeout_ms;
    uint32_t election_timeout_ms;
    uint32_t heartbeat_ms;
    uint32_t snapshot_threshold; /* log entries */
    uint32_t snapshot_trailing;  /* log entries */
    uint32_t snapshot_log_mib;
    uint32_t disk_low_mib;
    uint32_t names_max_mib;
    uint32_t values_max_mib;
    bool require_leases;
    uint32_t modules_max_mib;
    bool confirm_bootstrap;
    bool accept_data_loss;
    uint32_t stop_wait_s;
    char *audit_log; /* "" if not set */
    enum log_level log_level;
    bool insecure;
    enum config_source sources[CONFIG_VALUES_N]; /* the source of each value */
    bool literal[CONFIG_VALUES_N]; /* the value keeps its quotes and comment (config_literal.h) */
};

enum config_action {
    CONFIG_RUN, /* *ret is filled; release it with config_fini() */
    /* *ret is filled as for CONFIG_RUN, and was printed for --check-config. The caller checks the
     * files that it names, and exits. */
    CONFIG_CHECK,
    CONFIG_EXIT_OK,    /* the requested output was written: exit 0 */
    CONFIG_EXIT_USAGE, /* errmsg has one line that says what is wrong, where, and what is allowed:
                          exit 2 */
};

/* argv and envp end with NULL, as in main(); argv[0] is skipped. Reads the file if one is named,
 * but opens no socket and resolves no name. *ret is unchanged unless CONFIG_RUN or CONFIG_CHECK is
 * returned. */
enum config_action config_parse(char *const *argv, char *const *envp, struct config *ret,
                                char *errmsg, size_t errmsg_len);

void config_fini(struct config *c);

/* Version 0.1.0 treated quotes and a comment as part of a value. This still applies if the path or
 * cluster with that literal name exists (config_literal.h). Returns true if it applies to `option`;
 * errmsg then has one line that says what to do. */
bool config_explain_literal(const struct config *c, enum config_option option,
                            char errmsg[CONFIG_WHY_MAX]);

/* Prints the configuration as a file for --config. A comment before each value that is not the
 * default names its source. */
void config_print(const struct config *c, FILE *out);

/* Prints the text for --help. */
void config_help(FILE *out);

/* The member with this id, or NULL. */
const struct config_member *config_find_member(const struct config_members *m, uint64_t id);

/* The members that this replica is configured to contact first: `join` or `members`. */
const struct config_members *config_contacts(const struct config *c);

/* Writes the address at which the other replicas reach this one, according to its options. Writes
 * "" if this replica listens on all interfaces and advertises no address. */
void config_peer_address(const struct config *c, char ret_address[ADDRESS_TEXT_MAX]);

/* Where clients reach this replica. A wildcard stands for the host of its peer address. */
const char *config_http_address(const struct config *c);

/* Whether the host of a valid address is the loopback interface, or all interfaces. */
bool config_is_loopback(const char *address);
bool config_is_wildcard(const char *address);

/* Whether a replica that the others reach at `address` may listen at `listen`. It may if both
 * are the same, or `listen` is all interfaces. If one of them is a name, only the ports are
 * compared, as no name is resolved here. Two different numeric addresses mean that --id is probably
 * wrong. */
bool config_may_listen(const char *listen, const char *address);

/* The id of the cluster: `cluster_id` or, if it is "", the first 16 bytes of a SHA-256 over the
 * cluster's name and the ids of its initial members. It does not depend on addresses, so that a
 * replica can move. */
void config_cluster_id(const struct config *c, uint8_t ret_id[DATADIR_CLUSTER_ID_BYTES]);

#endif
