/* replica_internal.h - shared by the files replica*.c; no other file includes it. */
#ifndef CALLSIGN_REPLICA_INTERNAL_H
#define CALLSIGN_REPLICA_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "base/clock.h"
#include "base/filewatch.h"
#include "base/notify.h"
#include "base/wakeup.h"
#include "core/core.h"
#include "daemon/config.h"
#include "daemon/datadir.h"
#include "daemon/datadir_presence.h"
#include "daemon/keystore.h"
#include "daemon/replica.h"
#include "peer/net.h"
#include "peer/peer.h"
#include "service.h"
#include "storage/storage.h"
#include "trust/ca.h"
#include "trust/clocks.h"

struct modstore;
struct peertls;

/* replica_strangers.c */
struct replica_refusal {
    uint64_t by;    /* the member that refused this replica, or 0 in a free slot */
    uint64_t index; /* log index of that member's configuration, which lacks this replica */
};

struct replica_strangers {
    struct member_set confirmed; /* members of a newer configuration than the one in this log */
    uint64_t asked_ms, complained_ms;
    struct replica_refusal refusals[CONSENSUS_MEMBERS_MAX];
};

/* The state that was last passed to the module thread (replica_modules.c). */
struct replica_modules {
    bool enabled, up_to_date;
    uint64_t newest, digest, members;
};

/* replica_vault.c */
struct replica_vault {
    struct vault known; /* the vault that the HTTP threads use */
    bool is_replicated; /* `known` came from the registry, not from the file */
    bool is_unsaved;
    struct ca ca;         /* the CA in `known`, if the replica is managed */
    uint64_t issued_step; /* rotation step of the certificate files on disk */
    uint64_t loaded_step; /* rotation step of the certificates that the links use */
    int64_t issued_s;
    uint64_t again_ms, logged_ms; /* after a failure: time of the retry, and of the log line */
    struct {
        uv_work_t work;
        bool running;
        struct vault vault; /* the vault to save; its version is 0 if there is none */
        struct ca ca;       /* signs the new certificate; its step is 0 if none is due */
        int64_t now_s;
        enum err saved, issued;
        char why[KEYSTORE_WHY_MAX];
    } job;
};

/* A transfer whose beginning was logged (replica_catchup.c). */
struct replica_catchup {
    uint64_t id;       /* the replica that receives, or 0 in a free slot */
    uint64_t restores; /* snapshots that this replica had loaded before */
    uint64_t elapsed_ms;
    uint64_t progress_ms, complained_ms; /* times of the last log lines */
};

/* replica_clocks.c */
struct replica_reading {
    uint64_t id;       /* the member whose clock was read, or 0 in a free slot */
    int64_t base_ms;   /* the member's wall clock minus clock_now_ms() */
    uint64_t taken_ms; /* clock_now_ms() when the reading arrived */
};

struct replica_clocks {
    struct replica_reading readings[CONSENSUS_MEMBERS_MAX];
    struct clocks time;
    uint64_t asked_ms, logged_ms;
};

/* replica_duties.c */
struct replica_duties {
    struct service_port *port;
    struct service_request request;
    bool proposing;
    uint8_t key[VAULT_KEY_MAX];
    struct buf value;
    uint64_t logged_ms;
};

/* replica_stop.c */
struct replica_report {
    uint64_t id; /* the voter that sent it, or 0 in a free slot */
    uint8_t flags;
    uint64_t expiry_ms; /* from then on, the voter counts as silent */
};

struct replica_stop {
    bool has_signal;
    bool waits_for_voters; /* --stop-wait-s is set, and has not expired */
    uint64_t signal_ms;
    uint64_t exit_ms;   /* latest end of the delay; --stop-wait-s postpones it */
    uint64_t needed_ms; /* when the cluster last needed this replica, or 0 */
    uint64_t logged_ms;
    uint64_t peer_delay_ms; /* see peer_delay_ms(); it outlasts the report */
    uint64_t peer_delay_expiry_ms;
    struct replica_report reports[CONSENSUS_MEMBERS_MAX];
};

enum replica_state { STARTING, RUNNING, DRAINING, CLOSING };

struct replica {
    const struct config *config;
    const struct replica_front *front;
    enum replica_state state;
    /* Whether the core and the libuv handles need to be closed, even after a failed start. */
    bool core_open, handles_open;
    uv_loop_t loop;
    struct clock clock;     /* corrects the time of `loop` for the core */
    struct wakeup requests; /* signals that requests wait */
    uv_poll_t wake;         /* watches `requests` */
    uv_async_t front_stopped;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_timer_t beat;
    uv_timer_t more; /* active while the core has more work */
    uv_signal_t sigterm, sigint, sighup;
    struct datadir *datadir;
    char hosts[DATADIR_HOSTS_BYTES_MAX];          /* where other replicas were reached */
    uint8_t cluster_id[DATADIR_CLUSTER_ID_BYTES]; /* the id that the links and the API use */
    struct storage *storage;
    enum storage_space space;
    uint64_t space_checked_ms;
    struct replica_stop stop;
    struct net net;
    struct peers *peers;
    struct greeting greeting;   /* the greeting last sent to the other replicas */
    uint64_t identity_again_ms; /* earliest time of the next attempt to write the identity */
    uint64_t started_ms;        /* when the log was opened */
    uint64_t founded_ms;        /* when this process bootstrapped a cluster, or 0 */
    /* The peer that claims this replica for another cluster, or 0. While it is set, the replica
     * "holds off": it serves no clients (replica_second_cluster.c). */
    uint64_t held_by;
    uint64_t unconfirmed_ms; /* time of the last event bootstrap_unconfirmed */
    uint64_t denied_ms;      /* when membership_denied was last logged */
    bool begins_again;       /* the replica stops and is started again in this process */
    bool stranger;           /* a peer refuses this replica as a non-member */
    struct replica_strangers strangers;
    uint64_t seen_members; /* version of the member list that the links match */
    int exit_code;
    struct service *service;
    struct modstore *modules;
    struct replica_modules seen_modules;
    struct replica_vault vault;
    struct replica_clocks clocks;
    struct replica_catchup catchups[SERVICE_MEMBERS_MAX];
    uint64_t logged_unread, logged_unwritten; /* the counts of struct retake */
    uint64_t usage_sent_ms;
    uint8_t sent_condition;
    struct replica_duties duties;
    struct core core;
    uint64_t seen_leader;
    bool was_ready;
    uint64_t seen_rivals;
    uint64_t told_revision, told_restores; /* last reported with service_changed() */
    uint64_t told_offers;                  /* leadership transfers logged as disk_slow */
    bool front_gone;                       /* while DRAINING: the HTTP server has stopped */
    uint64_t linger_until_ms;              /* while DRAINING: end of the wait for a new leader */
    uint64_t turn_end_us;                  /* end of the last iteration */
    uint64_t woken_ms;                     /* start of the current iteration */
    uint64_t stall_max_us;
    uint64_t cpu_us; /* CPU time of this thread at the end of the last iteration */
    uint64_t turn_cpu_max_us;
    uint64_t nonsense_logged_ms;
    int64_t peer_cert_not_after; /* certificate expiry in seconds since 1970; 0 without TLS */
    bool peer_reload_failed;     /* the last reload of the certificates failed */
    struct {
        uv_work_t work;
        bool running, again; /* `again` requests another reload after the running one */
        enum err err;
        char why[512];
        struct peertls *tls;
        uint64_t ca_step; /* rotation step of the files when the reload began */
        struct filewatch_reader files;
        bool is_automatic; /* a change of the files has caused the reload */
    } reload;
    struct {
        struct raft_io_async_work work;
        struct datadir_presence *datadir; /* NULL unless a check is running */
        bool off;          /* disabled: the check does not work on this file system */
        bool unknown;      /* the last check was logged as unknown */
        unsigned lost;     /* number of consecutive checks that reported a loss */
        uint64_t began_ms; /* start of the last check */
        enum err err;      /* the result of the last check */
        char why[DATADIR_WHY_MAX];
        struct log_end snapshot; /* the one that the last check looked for; index 0: none */
        bool lacks_snapshot;     /* that check did not find it */
    } presence;
    struct notify notify; /* the connection to the service manager */
};

/* Marker with the cluster id that the last `callsignd recover` chose. */
#define REPLICA_MARKER_GENERATION "generation"
/* This marker has a revision that an earlier cluster has used. */
#define REPLICA_MARKER_USED "used"
/* Marker with a term: this replica may vote in all later terms. */
#define REPLICA_MARKER_VOTER "voter"
/* Marker with the id of a peer that claims this replica as a member. If it exists, the cluster that
 * was bootstrapped here may be a duplicate (replica_second_cluster.c). */
#define REPLICA_MARKER_SECOND "second"

/* Stores that acknowledged writes after this entry may be lost. `data` is the replica. Returns
 * ERR_STORAGE on failure. */
enum err replica_write_loss(void *data, struct log_end loss);

/* Writes and reads a marker that is a number. If there is none, *ret_found and *ret_number are
 * unchanged. */
enum err replica_write_number(struct replica *r, const char *name, uint64_t number);
enum err replica_read_number(struct replica *r, const char *name, bool *ret_found,
                             uint64_t *ret_number);
/* Opens the configured data directory. */
enum err replica_open_datadir(struct replica *r, char *errmsg, size_t errmsg_len);
/* Sets `cluster_id` to the id that the last recovery chose, if there was one. */
enum err replica_read_cluster_id(struct replica *r);
typedef enum err (*replica_change_fn)(struct consensus *c, char *errmsg, size_t errmsg_len);
/* Opens the log at `path`, or creates it, without starting a replica. Calls `change`, if it is not
 * NULL, and closes the log. */
enum err replica_change_log(struct replica *r, const char *path, replica_change_fn change,
                            char *errmsg, size_t errmsg_len);
/* Opens data directory and log, and starts the core. Returns the exit code; errors are logged. */
int replica_start_core(struct replica *r);
/* Starts the links. */
int replica_start_peers(struct replica *r, const struct peers_events *events);
/* Starts links and returns them in *ret_peers. Unlike replica_start_peers(), this does not need a
 * running core. */
int replica_open_links(struct replica *r, const struct peers_events *events,
                       struct peers **ret_peers);
/* replica_confirm.c: looks for the file that --confirm-bootstrap requires. */
void replica_confirm_beat(struct replica *r);

/* replica_second_cluster.c: listens for other replicas before this one bootstraps a cluster alone.
 * If a peer claims this replica as a member of an existing cluster, *ret_member becomes its id. The
 * caller initializes *ret_member to 0. Returns the exit code; errors are logged. */
int replica_listen_first(struct replica *r, uint64_t *ret_member);
/* Records that this replica bootstrapped a cluster. If `member` is not 0, that peer has claimed
 * this replica for another cluster, and the replica holds off. */
void replica_founded(struct replica *r, uint64_t member);
/* Reads from the data directory whether this replica must hold off. Returns the exit code. */
int replica_check_second(struct replica *r);
/* If this replica holds off, refuses the request and returns true. Requests for the cluster status
 * and for metrics are never refused. */
bool replica_hold_off(const struct replica *r, struct service_request *request);
/* Adds to the description of the cluster that this replica holds off. */
void replica_explain_held(const struct replica *r, struct service_cluster *k);
/* For peers_events: `from` claims that its configuration `index` contains this replica. */
void replica_on_member(void *data, uint64_t from, uint64_t index, bool apart);
/* replica_strangers.c: whether `id` is a member, as far as this replica knows. */
bool replica_knows_member(const struct replica *r, uint64_t id);
/* Asks the members about `id`, which connects but is not known as a member. */
void replica_ask_members(struct replica *r, uint64_t id);
/* Handles a response to PROBE from member `from`. */
void replica_on_probe_result(struct replica *r, uint64_t from, const struct frame *f);
/* For peers_events: `by` refuses this replica, which is not in its configuration `index`. */
void replica_on_refused(void *data, uint64_t by, uint64_t index);
/* `by` accepted a connection of this replica. */
void replica_on_accepted(struct replica *r, uint64_t by);
/* replica_identity.c: updates the identity of the cluster in the data directory and in the
 * links. */
void replica_sync_identity(struct replica *r);
/* The callback store_identity of probation.h. */
bool replica_store_identity(void *data);
/* For peers_events: passes the greeting of peer `id` to the core. */
void replica_on_greeting(void *data, uint64_t id, const struct greeting *g);
/* Reads certificate, key and CAs for the links; *ret_tls is NULL if none are configured. Any thread
 * may call it. ERR_CONFIG: a file is unusable. */
enum err replica_load_tls(const struct config *config, char *errmsg, size_t errmsg_len,
                          struct peertls **ret_tls);
/* Reloads certificates, keys and tokens, for example after SIGHUP. */
void replica_reload(struct replica *r);
/* Starts to watch the certificates for the links. Call it before they are first read. */
void replica_watch_files(struct replica *r);
/* Reloads the certificates for the links if their files have changed. */
void replica_reload_beat(struct replica *r);
/* replica_signals.c: until the event loop handles them, SIGTERM and SIGINT end the process, and
 * SIGHUP is remembered. */
void replica_catch_signals(void);
/* Whether there was a SIGHUP since replica_catch_signals(). */
bool replica_reload_wanted(void);
/* replica_stop.c: call it after SIGTERM or SIGINT. Returns whether the replica keeps serving. */
bool replica_delay_stop(struct replica *r);
/* Call it on each beat. Returns whether a delayed stop begins now. */
bool replica_stop_beat(struct replica *r);
/* Handles STOP. ERR_MALFORMED: the payload is empty. */
enum err replica_on_stop(struct replica *r, uint64_t from, const struct frame *f);
/* Forgets what `id` has reported in STOP, because its link has ended. */
void replica_forget_report(struct replica *r, uint64_t id);
/* replica_members.c: adds and removes links when the members change. */
void replica_sync_members(struct replica *r);
/* replica_addresses.c: sets both addresses of the member m->id, or "" where unknown. */
void replica_fill_addresses(const struct replica *r, struct service_member *m);
/* Passes the HTTP addresses of the members to the HTTP threads, which tell them to clients. */
void replica_sync_addresses(struct replica *r);
/* replica_hosts.c: gives the links the saved IP address of peer `id`, whose host name is in
 * `address`. They use it while no name server responds. */
void replica_remember_host(struct replica *r, uint64_t id, const char *address);
/* Saves the IP address at which this replica has just reached peer `id`. */
void replica_note_host(struct replica *r, uint64_t id);
/* Tells peer `id`, which was just reached, where the other members are, and them where it is. */
void replica_share_hosts(struct replica *r, uint64_t id);
/* Handles HOST. ERR_MALFORMED: the payload is too long. */
enum err replica_on_host(struct replica *r, const struct frame *f);
/* replica_modules.c: starts the thread for the modules of lunatic nodes. */
void replica_start_modules(struct replica *r);
/* Passes changes of the replicated state to the module thread, and sends that thread's frames. Call
 * it before the core's responses are published. */
void replica_sync_modules(struct replica *r);
/* replica_vault.c: reads the file of the vault. Returns the exit code; errors are logged. */
int replica_read_vault(struct replica *r);
/* Gives a managed replica a new certificate. Call it when the data directory is locked. */
void replica_issue_first(struct replica *r);
/* Passes the vault from the file to the HTTP threads. Call it before they start. */
void replica_start_vault(struct replica *r);
/* Passes a changed vault to the HTTP threads. Call it before the core's responses are published. */
void replica_sync_vault(struct replica *r);
/* Saves the vault and renews the certificate, if that is due. */
void replica_vault_beat(struct replica *r);
void replica_free_vault(struct replica *r);
/* replica_clocks.c: asks the other members for their time, and calls replica_update_time(). */
void replica_clocks_beat(struct replica *r);
/* Whether `id` is another member that is connected. */
bool replica_can_tell(const struct replica *r, uint64_t id);
/* Handles CLOCK and CLOCK_RESULT. ERR_MALFORMED: the payload is invalid. */
enum err replica_on_clock(struct replica *r, uint64_t from, const struct frame *f);
/* Derives the time of the cluster again, and passes it to the HTTP threads. */
void replica_update_time(struct replica *r);
/* The time of the cluster, in seconds since 1970. */
uint64_t replica_time_s(const struct replica *r);
/* Gets how far the clock of member `id` is ahead of this replica's. Returns false if there is no
 * recent reading. */
bool replica_clock_offset(const struct replica *r, uint64_t id, int64_t *ret_offset_ms);
/* replica_duties.c: proposes the next change of the vault that needs no client. */
void replica_duties_beat(struct replica *r);
/* Frees the resources of the duties. Call it after the core has closed. */
void replica_end_duties(struct replica *r);
/* replica_presence.c: checks that the data directory still exists. Called at the start and on each
 * beat. */
void replica_presence_start(struct replica *r);
void replica_presence_beat(struct replica *r);
/* Called after a failure: ends the process with REPLICA_EXIT_LOST if the directory is gone. */
void replica_presence_explain(struct replica *r);
/* For peers_events: decides whether to add a replica that connects and is no peer yet. */
bool replica_admit(void *data, uint64_t id, const char *address);
/* Copies the peer and HTTP addresses of replica `id`, or "" where unknown. Each buffer has
 * SERVICE_ADDRESS_MAX bytes. */
void replica_peer_address(const struct replica *r, uint64_t id, char *ret_peer, char *ret_http);
/* For the core: reads and writes the note of consent.h in the data directory. */
enum err replica_read_note(struct replica *r, struct consent_note *ret);
enum err replica_write_note(void *data, const struct consent_note *n);
/* Reserves space for the next note, so that a full disk does not prevent a consent. */
void replica_reserve_note(struct replica *r);
/* For the core: all addresses of `id` that this replica knows. */
void replica_places(void *data, uint64_t id, struct members_places *ret);
/* Logs why a step of the start failed; returns the exit code. */
int replica_refuse(const struct replica *r, const char *step, enum err e, const char *why);

/* Completes a response of the core with what the links and the storage know, and sends it. */
void replica_answer(void *data, struct service_request *request);
/* Updates the metrics of the longest iteration. Call it at the end of each one. */
void replica_measure_turn(struct replica *r);
void replica_publish_runtime_list(void *data, struct runtime_list *made);
/* Warns if two running lunatic nodes have the same address. */
void replica_log_rivals(struct replica *r);

/* replica_catchup.c: lists the current transfers, except those to members that are down. */
void replica_list_catchups(const struct replica *r, struct service_catchups *ret_all);
/* Logs the beginning, the progress and the end of long transfers. */
void replica_catchup_beat(struct replica *r);

/* replica_usage.c: sends and receives what the clients use, and the replicas' conditions. */
void replica_usage_beat(struct replica *r);
enum err replica_on_usage(struct replica *r, uint64_t from, const struct frame *f);

#endif
