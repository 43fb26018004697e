/*
 * doctor.h - finds problems of a cluster, and commands to fix them.
 *
 *   doctor_look     reads the state of one endpoint           (doctor_look.c)
 *   doctor_follow   does the same for all members in the answers
 *   doctor_again    reads the state again, to see what changes
 *   doctor_judge    derives the findings                      (doctor_judge.c,
 *                                                              doctor_ca.c,
 *                                                              doctor_capacity.c,
 *                                                              doctor_catchup.c,
 *                                                              doctor_clock.c,
 *                                                              doctor_level.c,
 *                                                              doctor_link.c,
 *                                                              doctor_replica.c)
 *
 * Invariants
 *   1. It changes nothing: all requests are GET.
 *   2. The findings depend only on the contents of struct doctor.
 *   3. A finding names the replica, and has a command that the user can paste into a shell. It
 *      has the same files and options as this call (doctor_shell.c).
 *
 * Threads: one. Memory: struct doctor, about 3 MiB, and one channel at a time.
 */
#ifndef CALLSIGN_COMMAND_DOCTOR_DOCTOR_H
#define CALLSIGN_COMMAND_DOCTOR_DOCTOR_H

#include <stdbool.h>
#include <stdint.h>

#include "base/link_fault.h"
#include "client/c/call.h"
#include "client/c/net/channel.h"
#include "client/callsign.h"

enum {
    DOCTOR_LOOKS_MAX = CALLSIGN_ENDPOINTS_MAX + CALLSIGN_MEMBERS_MAX,
    DOCTOR_FINDINGS_MAX = 96,
    DOCTOR_URL_MAX = CALLSIGN_ADDRESS_MAX + 16,
    DOCTOR_WHY_MAX = 512,
    DOCTOR_TEXT_MAX = 4096, /* enough for a command with many endpoints and long paths */
    DOCTOR_LIST_MAX = 256,
    DOCTOR_LOCALS_MAX = 2,
    DOCTOR_LIMITS_MAX = 16,
};

/* The result of connecting to an endpoint. */
enum doctor_reach {
    DOCTOR_ANSWERS,
    DOCTOR_SILENT,    /* no connection */
    DOCTOR_STUCK,     /* the server accepts connections but does not respond */
    DOCTOR_UNTRUSTED, /* TLS fails */
    DOCTOR_GUARDED,   /* the token would be sent unencrypted */
    DOCTOR_STRANGER,  /* the server is not the HTTP server of a replica */
    DOCTOR_SCHEME,    /* the server uses https and the URL has http, or the reverse */
    DOCTOR_WAITING,   /* a pod that has not started its replica yet */
};

/* The metrics that are used. */
enum doctor_metric {
    DOCTOR_STORAGE_SPACE,
    DOCTOR_OVERLOADED,
    DOCTOR_PUSHED,
    DOCTOR_CONNECTIONS,
    DOCTOR_CONNECTIONS_MAX,
    DOCTOR_STREAMS,
    DOCTOR_STREAMS_MAX,
    DOCTOR_LINES_DROPPED,
    DOCTOR_OPEN_FILES,
    DOCTOR_MAX_FILES,
    DOCTOR_PEER_CERTIFICATE,
    DOCTOR_HTTP_RELOAD,
    DOCTOR_PEER_RELOAD,
    DOCTOR_TOKENS_DIGEST,
    DOCTOR_APPLIED,
    DOCTOR_SNAPSHOT,
    DOCTOR_SNAPSHOT_BYTES,
    DOCTOR_WRITES,
    DOCTOR_WRITES_FAST,
    DOCTOR_VALUES_BYTES,
    DOCTOR_VALUES_BYTES_MAX,
    DOCTOR_NAMES_BYTES,
    DOCTOR_NAMES_BYTES_MAX,
    DOCTOR_LEASES,
    DOCTOR_LEASES_MAX,
    DOCTOR_TICKETS,
    DOCTOR_TICKETS_MAX,
    DOCTOR_CLAIMS,
    DOCTOR_CLAIMS_MAX,
    DOCTOR_METRICS_N,
};

/* How far one wall clock is ahead of another one. */
struct doctor_offset {
    bool known;
    int64_t seconds;
};

struct doctor_ids {
    unsigned count;
    uint64_t at[CALLSIGN_MEMBERS_MAX]; /* ids that do not fit are left out */
};

/* The CA of a managed cluster. All zero if the replica did not report it. */
struct doctor_ca {
    bool is_rotating;
    struct doctor_ids waits_for; /* members that have not installed the step of the rotation */
    struct doctor_ids former;    /* removed members that have a key which the cluster trusts */
};

/* A limit of a token, which one of its environments has nearly or fully reached. */
struct doctor_limit {
    char token[DOCTOR_LIST_MAX]; /* its name */
    const char *binding;         /* "names=" or "bytes=" */
    uint64_t env_id, used, max;
};

/* The problem that a replica reports. Details that it does not report are zero. */
struct doctor_trouble {
    char code[CALLSIGN_CODE_MAX]; /* "" if there is no problem */
    bool is_unconfirmed;          /* it waits for the file of --confirm-bootstrap */
    uint64_t recover_on;          /* the replica with the most data, if too many others have none */
    /* The addresses with which to add it, if it is not a member. */
    char peer_address[CALLSIGN_ADDRESS_MAX], http_address[CALLSIGN_ADDRESS_MAX];
};

/* Why a replica has no connection to a member. */
struct doctor_link {
    enum link_fault fault;
    char why[CALLSIGN_ADDRESS_MAX]; /* "" if no reason is known */
};

/* The part of a replica's state that changes over time. It is read twice. */
struct doctor_state {
    bool known; /* `cluster`, `levels` and `digest` are set */
    struct callsign_cluster cluster;
    struct call_levels levels;
    char digest[32];
    struct doctor_trouble trouble;
    bool lacks_host;                                /* the replica lists itself without a host */
    struct doctor_link links[CALLSIGN_MEMBERS_MAX]; /* in the order of `cluster` */
    /* The clock of each member minus that of this replica, in the order of `cluster`. */
    struct doctor_offset clocks[CALLSIGN_MEMBERS_MAX];
    bool counted; /* `metrics` is set */
    uint64_t metrics[DOCTOR_METRICS_N];
};

/* A look: everything that was read from one endpoint. */
struct doctor_look {
    char url[DOCTOR_URL_MAX];
    uint64_t id; /* the id of the replica at this URL, or 0 if it is not known */
    enum doctor_reach reach;
    char why[DOCTOR_WHY_MAX]; /* the reason, if `reach` is not DOCTOR_ANSWERS */
    bool is_unresolved;       /* the reason is that the host name has no address */
    char version[32];
    /* The error code if the replica refused to report its state, or "". */
    char refused[CALLSIGN_CODE_MAX];
    bool ready_known, ready; /* from /readyz, which needs no token */
    char ready_why[256];
    struct doctor_trouble ready_trouble;
    bool open; /* the state can be read without a token */
    /* The earliest expiry in the certificate chain, in seconds since 1970, or 0 without one. */
    int64_t certificate_end;
    uint64_t unleased; /* names without a lease; 0 if not reported */
    bool managed;      /* its cluster was created by callsignd init */
    struct doctor_ca ca;
    unsigned limits_count;
    struct doctor_limit limits[DOCTOR_LIMITS_MAX]; /* those that do not fit are left out */
    struct doctor_offset clock; /* the replica's clock, relative to that of this machine */
    struct doctor_state first, last;
    /* If this replica is in the wrong cluster, a replica of the right cluster. Otherwise NULL. */
    const struct doctor_look *home;
};

/* WARNING: the cluster works but has a problem. BROKEN: it does not work, or is not reliable. */
enum doctor_severity { DOCTOR_NOTE, DOCTOR_WARNING, DOCTOR_BROKEN };

struct doctor_finding {
    enum doctor_severity severity;
    const char *code; /* a stable identifier for programs */
    char what[DOCTOR_TEXT_MAX];
    char why[DOCTOR_TEXT_MAX];
    char advice[DOCTOR_TEXT_MAX];  /* what to do, and what `command` is for */
    char command[DOCTOR_TEXT_MAX]; /* a command that the user can paste into a shell */
};

/* The options for connecting to replicas. The strings are borrowed, and NULL if not given. */
struct doctor_access {
    const char *ca_file, *cert_file, *key_file, *token_file;
    bool insecure_token;
};

/* A cluster of deploy/local-cluster in the current directory. */
struct doctor_local {
    const char *folder;
    uint64_t base_http, base_peer, replicas;
};

struct cli_state;

struct doctor {
    struct doctor_access access;
    unsigned asked; /* the number of endpoints that the user gave; they are first in `looks` */
    struct doctor_local locals[DOCTOR_LOCALS_MAX];
    unsigned locals_count;
    bool sudo;             /* commands for this machine need sudo */
    const char *certifier; /* the path of make-certificates on this machine, or NULL */
    bool is_in_kubernetes; /* this program runs in a pod */
    bool is_in_compose;    /* it runs in a container of deploy/container/compose.yaml */
    const char *own_pod;   /* the name of that pod if it has a replica, or NULL */
    unsigned looks_count, findings_count;
    struct doctor_look looks[DOCTOR_LOOKS_MAX];
    struct doctor_finding findings[DOCTOR_FINDINGS_MAX];
    int64_t now_s; /* the current time, in seconds since 1970 */
};

/* Reads the state of the endpoint `url`, and adds it to d->looks. Returns false if the URL is
 * malformed, or there is no memory. */
bool doctor_look(struct doctor *d, const char *url, const struct channel_config *config,
                 uint64_t timeout_ms);
void doctor_follow(struct doctor *d, const struct channel_config *config, uint64_t timeout_ms);
void doctor_again(struct doctor *d, const struct channel_config *config, uint64_t timeout_ms);

/* Reads the values from a page of metrics. */
void doctor_read_metrics(const char *page, uint64_t ret_metrics[DOCTOR_METRICS_N]);
/* Returns the expiry of the CA in `ca_file` that signed `pem`, in seconds since 1970. Returns 0 if
 * it is unknown, or if an argument is NULL. */
int64_t doctor_authority_end(const char *ca_file, const char *pem);
/* Whether this certificate was signed by the CA of a managed cluster. False for NULL. */
bool doctor_is_managed_certificate(const char *pem);
/* Writes `url` with http in place of https, or the other way round. */
void doctor_other_scheme(const char *url, char ret_url[DOCTOR_URL_MAX]);
/* Writes the URL of a member, with the scheme of `via`. Returns false if its address is unknown. */
bool doctor_member_url(const struct callsign_member *m, const char *via,
                       char ret_url[DOCTOR_URL_MAX]);

/* Whether both belong to one cluster: their cluster ids and identities are equal. False if the
 * state of one is not known. */
bool doctor_same_cluster(const struct doctor *d, const struct doctor_look *a,
                         const struct doctor_look *b);
/* Whether `l` belongs to a managed cluster. If its state is unknown, any managed replica counts. */
bool doctor_is_managed(const struct doctor *d, const struct doctor_look *l);
/* Returns the identity of the cluster of `l`, or "" if it is not known. The string is borrowed. */
const char *doctor_identity(const struct doctor *d, const struct doctor_look *l);
/* The member with this id, or NULL. Borrowed. */
const struct callsign_member *doctor_member(const struct callsign_cluster *c, uint64_t id);
/* The member that accepts other replicas at the address of this URL, or NULL. Borrowed. */
const struct callsign_member *doctor_peer_port(const struct doctor *d, const char *url);
/* Lists the voters in the form of --initial-cluster and --join. */
void doctor_list_voters(const struct callsign_cluster *c, char ret_list[DOCTOR_TEXT_MAX]);
/* Returns the number of peer addresses that both clusters have. */
unsigned doctor_shared_addresses(const struct callsign_cluster *a,
                                 const struct callsign_cluster *b);

/* The cluster as the replica `source` sees it, and how many voters answer. */
struct doctor_view {
    const struct doctor_look *source; /* the leader, else the replica with the highest term */
    const struct callsign_cluster *cluster;
    unsigned voters, needed, answering;
    bool led;
    bool cannot_commit; /* although it has a leader */
    bool managed;
    char missing[DOCTOR_LIST_MAX]; /* the ids of voters that do not respond, as in "2, 3" */
    bool many;                     /* `missing` has more than one */
};

/* Computes the view of the cluster that the replica `first` belongs to. */
void doctor_fill_view(const struct doctor *d, const struct doctor_look *first,
                      struct doctor_view *ret);
/* Returns what was read from member `id`, or NULL. The result is borrowed. */
const struct doctor_look *doctor_look_of(const struct doctor *d, const struct doctor_view *v,
                                         uint64_t id);
/* The address of a member, for doctor_add_job(). Borrowed. */
const char *doctor_place(const struct doctor *d, const struct doctor_view *v,
                         const struct callsign_member *m);

void doctor_judge(struct doctor *d);
/* Finds out why there is no leader, or why it cannot commit. `links` is true if some members run,
 * but have no connection to the others. */
void doctor_judge_quorum(struct doctor *d, const struct doctor_view *v, bool links);
/* Reports a replica that wants to join but is not a member. `led` is true if the cluster works
 * without that replica. */
void doctor_judge_outsider(struct doctor *d, const struct doctor_look *l, bool led);
/* Like doctor_judge_outsider(), for a replica whose state is unknown because it never received the
 * tokens of the cluster. Returns false if the replica does not report that it waits to be added. */
bool doctor_judge_mute_outsider(struct doctor *d, const struct doctor_look *l);
/* Finds members that are too old for this release. Returns true if others refuse them, which
 * explains all missing links. */
bool doctor_judge_releases(struct doctor *d, const struct doctor_look *source, bool has_leader);
/* Finds members that prevent a higher feature level, or can be confused with another cluster.
 * `source` is the leader, if there is one. */
void doctor_judge_levels(struct doctor *d, const struct doctor_look *source);
/* Finds strays: replicas that cannot join their cluster, because they were started with the options
 * of another one. */
void doctor_judge_strays(struct doctor *d);
/* Whether member `id` of the cluster of `l` is a stray, which may explain a missing leader. `id` 0
 * means any member. */
bool doctor_has_stray(const struct doctor *d, const struct doctor_look *l, uint64_t id);
/* Reports members that run, but have no connection to the others. Without a leader, reports only
 * the member that lacks most links. Returns one bit for each reported member, in the order of
 * v->cluster. */
unsigned doctor_judge_links(struct doctor *d, const struct doctor_view *v);
/* Writes the advice and the command if DNS may be why `address` cannot be reached.
 * Otherwise returns false. */
bool doctor_advise_dns(const struct doctor *d, const char *address, bool is_unresolved,
                       struct doctor_finding *f);
/* Reports a transfer to this member. Returns false if there is none. */
bool doctor_judge_catchup(struct doctor *d, const struct doctor_view *v,
                          const struct callsign_member *m);
/* Whether its leader reports a transfer to `l`. That explains why `l` is not ready, and why it may
 * know neither the members nor the tokens. */
bool doctor_is_catching_up(const struct doctor *d, const struct doctor_look *l);
/* Finds problems of one replica. */
void doctor_judge_replica(struct doctor *d, const struct doctor_look *l);
/* Finds problems with the certificates and tokens of one replica. */
void doctor_judge_credentials(struct doctor *d, const struct doctor_look *l);
/* Finds keys of former members, and rotations that cannot continue. */
void doctor_judge_ca(struct doctor *d, const struct doctor_view *v);
/* Finds limits that the clients nearly reach, now or after the loss of a replica. */
void doctor_judge_capacity(struct doctor *d, const struct doctor_view *v);
/* Finds clocks that differ from those of most replicas, also that of this machine. */
void doctor_judge_clocks(struct doctor *d);
/* Reads the pauses with the client of `r`, and finds old ones. Ignores a failure to read them. */
void doctor_judge_pauses(struct doctor *d, const struct cli_state *r);
/* Finds endpoints with http in place of https, or the other way round. */
void doctor_judge_scheme(struct doctor *d);
/* Finds replicas that refuse the token. */
void doctor_judge_tokens(struct doctor *d);
/* Finds all replicas that are open to the network. */
void doctor_judge_exposure(struct doctor *d);

/* Adds a finding, and returns it. If there are too many, the last one is replaced. */
struct doctor_finding *doctor_find(struct doctor *d, enum doctor_severity severity,
                                   const char *code);

/* Sets a text of a finding, cut if it is too long. */
__attribute__((format(printf, 2, 3))) void doctor_say(char ret_text[DOCTOR_TEXT_MAX],
                                                      const char *format, ...);
/* Appends to a text of a finding. */
__attribute__((format(printf, 2, 3))) void doctor_add(char text[DOCTOR_TEXT_MAX],
                                                      const char *format, ...);

/* --- Commands (doctor_shell.c) --- */

/* Adds a word of a command, in quotes if the shell would read it differently. Each word that a
 * replica sent must be added in this way. */
void doctor_add_word(char text[DOCTOR_TEXT_MAX], const char *word);

/* What can be done on the machine of a replica. */
enum doctor_job {
    DOCTOR_START,  /* start it, or restart it */
    DOCTOR_AFRESH, /* restart it with an empty data directory, and keep the old one */
    DOCTOR_RELOAD, /* read certificates and tokens again */
    DOCTOR_LOG,
    DOCTOR_INSPECT,
    DOCTOR_SPACE,
    DOCTOR_NAMES,  /* show the names in the certificate for HTTPS */
    DOCTOR_CA,     /* print the certificate of the authority */
    DOCTOR_TOKEN,  /* print a token with the role read */
    DOCTOR_TOKENS, /* print the file of tokens */
    DOCTOR_TAKE_TOKENS,
    DOCTOR_LOAD,
    DOCTOR_CLIENTS,
    DOCTOR_LISTENERS,
    DOCTOR_CLOCK,
    DOCTOR_MANAGED_NAMES,  /* as DOCTOR_NAMES, for a managed replica */
    DOCTOR_MANAGED_TOKENS, /* print the tokens that only this managed replica accepts */
    DOCTOR_JOBS_N,
};

/* The parameters of doctor_add_rejoin(). The strings are borrowed. */
struct doctor_rejoin {
    const char *peer_address, *http_address; /* the addresses of the joining host, with ports */
    const char *cluster_url;                 /* NULL to use the endpoints from the environment */
    uint64_t replaces;                       /* the id of the member to replace, or 0 */
};

/* Finds out what commands can use here: the clusters of deploy/local-cluster in the current folder,
 * make-certificates, and whether they need sudo. */
void doctor_look_around(struct doctor *d);
/* The functions below add a command to `command`, after " && " if it is not the first one. */

/* Adds the command that does `job` on the machine at `address`, which is a URL or HOST:PORT. */
void doctor_add_job(const struct doctor *d, char command[DOCTOR_TEXT_MAX], enum doctor_job job,
                    const char *address);
/* Adds the job for each voter that responds or, if `answers` is false, that does not respond. */
void doctor_add_jobs(const struct doctor *d, const struct doctor_view *v, enum doctor_job job,
                     bool answers, char command[DOCTOR_TEXT_MAX]);
/* Adds "callsign WORDS --endpoint URL", with the connection options that doctor was given. */
void doctor_add_call(const struct doctor *d, char command[DOCTOR_TEXT_MAX], const char *words,
                     const char *url);
/* Adds a command that makes a host join a managed cluster with an empty data directory. The old
 * directory is kept. */
void doctor_add_rejoin(const struct doctor *d, char command[DOCTOR_TEXT_MAX],
                       const struct doctor_rejoin *rejoin);
/* Adds a command that prints a new token with the role read, from the cluster at `url`. The user
 * names the file of an admin token in the variable ADMIN_TOKEN_FILE. */
void doctor_add_new_token(const struct doctor *d, char command[DOCTOR_TEXT_MAX], const char *url);
/* Adds a command that copies the token file to another replica. */
void doctor_add_tokens(const struct doctor *d, char command[DOCTOR_TEXT_MAX], const char *from,
                       const char *to);
/* Adds a command that runs doctor again, with `access` and the right scheme for each endpoint. */
void doctor_add_retry(const struct doctor *d, char command[DOCTOR_TEXT_MAX],
                      const struct doctor_access *access);

/* Returns N if `address` leads to the service callsign-N of Compose, and otherwise 0. */
uint64_t doctor_find_compose_id(const struct doctor *d, const char *address);

/* --- Pods (doctor_pod.c) --- */

/* Parts of the advice for pods of the chart. */
#define DOCTOR_HELM        "helm upgrade RELEASE CHART --reset-then-reuse-values --wait "
#define DOCTOR_ADMIN_TOKEN "/var/lib/callsignd/admin.token"
#define DOCTOR_NEW_VOLUME  "delete its volume claim and its pod, which then joins again"

/* Sets `is_in_kubernetes` and `own_pod`. */
void doctor_find_own_pod(struct doctor *d);
/* Whether `address`, which is a URL or HOST:PORT, leads to a pod. */
bool doctor_is_pod(const struct doctor *d, const char *address);
/* Whether the replica is a managed pod, as those of the Helm chart are. */
bool doctor_is_chart(const struct doctor *d, const struct doctor_look *l);
/* Appends the command that does `job` with kubectl. Returns false if `address` is not a pod. */
bool doctor_add_pod_job(const struct doctor *d, char command[DOCTOR_TEXT_MAX], enum doctor_job job,
                        const char *address);

/* --- Names --- */

/* Returns a name such as "replica 3 (http://h:1)", or the URL if the id is not known. The string
 * stays valid for three more calls. */
const char *doctor_name(const struct doctor_look *l);
/* Returns the host of a URL. The string stays valid for three more calls. */
const char *doctor_host(const char *url);

/* Reads the problem in a response of /api/cluster or /readyz (doctor_codes.c). */
void doctor_read_trouble(const struct json_doc *doc, struct doctor_trouble *ret_trouble);
/* Reads the failure of the link to `member`, an element of "members". */
void doctor_read_link(const struct json_doc *doc, unsigned member, struct doctor_link *ret_link);

#endif
