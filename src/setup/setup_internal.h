/*
 * setup_internal.h - shared by the files of `callsignd init` and `callsignd join`.
 *
 * A function that returns false has left the reason in `why`.
 */
#ifndef CALLSIGN_SETUP_SETUP_INTERNAL_H
#define CALLSIGN_SETUP_SETUP_INTERNAL_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/address.h"
#include "base/buf.h"
#include "base/decimal.h"
#include "daemon/config.h"
#include "trust/invitation.h"

struct token;

/* Begins the name of each cluster that `init` has made. */
#define SETUP_CLUSTER_PREFIX "callsign-"

enum {
    SETUP_WHY_MAX = 2048,
    SETUP_ADVICE_MAX = 2 * PATH_MAX,
    SETUP_SEED_BYTES = 32,
    SETUP_JOIN_MAX = CONFIG_MEMBERS_MAX * (DECIMAL_MAX + ADDRESS_TEXT_MAX + 1),
    SETUP_RESPONSE_MAX = 32 << 10,
    SETUP_UNUSABLE = 1000, /* stands for an unusable response; above all HTTP statuses */
};

/* What a replica is told when it joins. */
struct setup_welcome {
    struct ca ca;
    char cluster_id[2 * DATADIR_CLUSTER_ID_BYTES + 1];
    char join[SETUP_JOIN_MAX];
    uint64_t lifetime_s;
};

/* Whether the cluster counts the host that joins as a member. */
enum setup_membership { SETUP_NOT_ADDED, SETUP_PERHAPS_ADDED, SETUP_ADDED };

struct setup {
    bool joins;
    const char *dir;      /* the value of --dir, or NULL */
    const char *names;    /* the value of --http-name, or NULL */
    const char *lifetime; /* the value of --certificate-lifetime-s, or NULL */
    const char *backup;   /* the value of --from-backup, or NULL */
    char peer[ADDRESS_TEXT_MAX], http[ADDRESS_TEXT_MAX]; /* where others reach the replica */
    char listen_peer[ADDRESS_TEXT_MAX], listen_http[ADDRESS_TEXT_MAX];
    bool has_listen_host; /* --listen was given */
    bool has_listen_port; /* --listen-peer-port or --listen-http-port was given */
    char others[CONFIG_MEMBERS_MAX][ADDRESS_TEXT_MAX]; /* --hosts, without this one */
    unsigned others_count;
    char text[INVITATION_TEXT_MAX + 1];
    struct invitation invitation; /* with `init` only the id is set */

    char config_path[PATH_MAX], data_dir[DATADIR_PATH_BYTES_MAX + 1];
    bool is_service;         /* the paths are those of the systemd unit, whose user exists */
    bool is_prepared;        /* an earlier attempt was completed */
    bool has_run;            /* a replica has used the data directory */
    bool has_vault;          /* the data directory had keys before this attempt */
    bool has_made_directory; /* this attempt has created the data directory */
    struct config existing;  /* the configuration file; all zero if there is none */
    int data_fd;             /* the open and locked data directory, or -1 */
    uint8_t seed[SETUP_SEED_BYTES];
    char cluster[CERTIFY_CLUSTER_MAX];
    struct setup_welcome welcome; /* with `init` only the CA is set */
    struct config config;         /* the settings that `init` or `join` will write */
    char profile[PATH_MAX];       /* path of the client's configuration; `init` only */
    bool is_default_profile;
    char advice[SETUP_ADVICE_MAX]; /* optional last lines of the report, without final newline */

    enum setup_membership membership;
    int64_t clock_ahead_s; /* how far the local clock is ahead of the last member that responded */

    int status; /* the exit status after a failure */
    char why[SETUP_WHY_MAX];
};

/* setup.c */

/* Sets `why`, and returns false. */
bool setup_fail(struct setup *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Derives a secret for one purpose from the seed. */
void setup_derive(const struct setup *s, const char *purpose, uint8_t ret[SETUP_SEED_BYTES]);
/* Applies a change that cannot fail. */
void setup_add_record(struct vault *v, struct vault_record change);

/* setup_credentials.c */

/* Makes `cluster` from the seed, and a new `welcome.ca`, which it adds to the vault. */
void setup_add_ca(struct setup *s, struct vault *vault);
/* Makes the secret of `token` from the seed, writes it to the empty `text`, and adds the token. */
bool setup_add_token(struct setup *s, struct token *token, struct vault *vault, struct buf *text);
/* Makes the cluster refuse clients until a backup is restored. */
void setup_add_restore_due(struct vault *vault);

/* setup_first.c */

/* Makes the CA and the admin token of a new cluster, and writes them and the profile. */
bool setup_first(struct setup *s);

/* setup_repeat.c */

/* Refuses a bootstrap if the configuration or one of --hosts shows that a cluster may exist. */
bool setup_check_bootstrap(struct setup *s);
/* Runs the command on a prepared host. Afterwards, `names` and `lifetime` are set only if they were
 * changed. */
bool setup_repeat(struct setup *s);

/* setup_directory.c */

/* Syncs the parent. One without read permission cannot be synced, which is no error. */
bool setup_sync_new_directory(struct setup *s, const char *path);
/* Chooses the paths, and creates and locks the data directory. Sets `is_prepared`. */
bool setup_open_directory(struct setup *s);
/* Reads the seed of an earlier attempt, or writes a new one. */
bool setup_take_seed(struct setup *s);
/* Writes the vault and the certificate, and creates an empty token file if there is none. `init`
 * keeps the vault of an earlier attempt. */
bool setup_write_keys(struct setup *s, const struct vault *vault);
bool setup_remove_seed(struct setup *s);
/* Creates the directory $`variable`/`name`, or $HOME/`fallback`/`name` if the variable is not
 * set, and stores its path in `ret_path`. */
bool setup_user_directory(struct setup *s, const char *variable, const char *fallback,
                          const char *name, char ret_path[PATH_MAX]);

/* setup_config.c */

/* Checks the settings that are known so far, and stores them in `config`. */
bool setup_check_settings(struct setup *s);
/* Reads the configuration file, if it exists, into `existing`, and adopts its `data-dir`. */
bool setup_read_config(struct setup *s);
/* Refuses a configuration file with settings that a new managed replica cannot have. */
bool setup_check_existing(struct setup *s);
/* Checks that the configuration and the keys can be written, as far as that is known in advance. */
bool setup_check_writable(struct setup *s);
/* Writes the settings in `s` to the configuration file, and keeps all its other lines. On a
 * prepared host, writes only `names` and `lifetime`. */
bool setup_write_config(struct setup *s);
/* Writes the token, the CA and a profile for the command `callsign`. */
bool setup_write_profile(struct setup *s, const struct buf *token);

/* setup_join.c */

/* Asks the members in the invitation until one sends s->welcome. Sets `membership`, also after a
 * failure. */
bool setup_join(struct setup *s);
/* Whether a member in the invitation confirms that the existing replica was removed, or is to be
 * replaced. Changes nothing in the cluster. */
bool setup_is_dismissed(struct setup *s);
/* Parses a whole HTTP response, and returns its status, or 0 if it is malformed. Sets *ret_welcome
 * for status 200, and `ret_why` (SETUP_WHY_MAX bytes) for any other status. Returns SETUP_UNUSABLE
 * if the status is 200 but the body cannot be used. */
int setup_read_response(const char *bytes, size_t n, struct setup_welcome *ret_welcome,
                        char *ret_why);

/* Reads the Date header of a response as seconds since 1970. Returns false if there is none. */
bool setup_read_date(const char *bytes, size_t n, int64_t *ret_time_s);

/* setup_https.c */

/* Outcomes of a request, ordered from the least to the most informative for the operator. */
enum setup_outcome {
    SETUP_UNREACHABLE, /* no connection */
    SETUP_CLOSED,      /* the host refuses the connection, so nothing listens */
    SETUP_NO_TLS,      /* the handshake failed */
    SETUP_OTHER_CA,    /* the server does not have the CA of the invitation */
    SETUP_LOST,        /* no response, but the request may have arrived */
    SETUP_RESPONDED,
};

/* Sends the request if the server has a certificate of the CA that the invitation pins, and reads
 * until the server closes the connection. Sets `why` unless the result is SETUP_RESPONDED. */
enum setup_outcome setup_request(struct setup *s, const char *address, const struct buf *request,
                                 struct buf *response);
/* Like setup_request(), but accepts any certificate. The request must have no secret. */
enum setup_outcome setup_request_anyone(struct setup *s, const char *address,
                                        const struct buf *request, struct buf *response);
/* Like setup_request(), but sends no secret. SETUP_RESPONDED: the server is a replica and,
 * unless `pin` is NULL, has a certificate of that CA. */
enum setup_outcome setup_probe(struct setup *s, const char *address, const uint8_t *pin);

#endif
