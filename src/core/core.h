/*
 * core.h - a replica without its loop: consensus, read gate, forwarding and
 * probation put together over a net, a disk and a clock that the owner gives.
 * The daemon (replica.c) gives sockets, files and libuv's time, the simulation
 * (tests/sim) gives its own.
 *
 * The way of a request
 *   core_submit queues it, and a later iteration takes it up (core_lanes.h). Then
 *   a write   this replica leads     consensus_propose -> command result
 *             another one leads      forward_submit -> command result of the leader
 *             no leader is known     waits for one, then as above
 *   a read    linearizable           readgate -> state of this replica
 *             stale, at_least        state of this replica
 *
 * Invariants
 *   1. Every submitted request is answered exactly once, at the latest
 *      timeout_ms (plus some iterations) after it was submitted.
 *   2. A write is answered with a class DEFINITE error only if it was never
 *      handed to libraft, here or elsewhere.
 *   3. ERR_PROCESS_NOT_FOUND answers a read only from a state that satisfies
 *      the consistency it asked for. A stale read is not answered from a state
 *      that is older than the one before the start.
 *   4. Below FEATURE_LEVEL_OLDEST, only reports, heartbeats and changes of the members are served.
 *      Other requests wait for that level, or get ERR_NOT_CAUGHT_UP.
 *
 * Threads: the core thread. Memory: requests belong to the callers; see CORE_REQUESTS_MAX.
 */
#ifndef CALLSIGN_CORE_H
#define CALLSIGN_CORE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/list.h"
#include "consensus/consensus.h"
#include "core/core_claims.h"
#include "core/core_condition.h"
#include "core/core_drains.h"
#include "core/core_lanes.h"
#include "core/core_locks.h"
#include "core/core_runtimes.h"
#include "core/core_survey.h"
#include "core/core_view.h"
#include "core/core_yield.h"
#include "core/disklag.h"
#include "core/forward.h"
#include "core/leases.h"
#include "core/readgate.h"
#include "membership/consent.h"
#include "membership/doubt.h"
#include "membership/members.h"
#include "membership/preamble.h"
#include "membership/probation.h"
#include "service.h"

struct runtime_list;

enum {
    CORE_REQUESTS_MAX = 65536,       /* limit on the waits for locks, and on all other requests */
    CORE_HEARTBEATS_RESERVE = 65536, /* heartbeats may exceed that limit by this number */
};

struct core_config {
    struct consensus_config consensus;
    const uint64_t *members; /* member ids from the options; may include this replica */
    unsigned members_count;
    bool joining;        /* this replica joins an existing cluster with an empty log */
    bool voter;          /* the data directory permits this replica to vote */
    uint64_t vote_floor; /* this replica may vote only in terms above this one */
    /* A new cluster waits for probation_confirm(). */
    bool needs_confirmation;
    struct doubt_config doubt;
    struct consent_note note;
    uint64_t life;               /* random number that identifies this process start */
    struct singleton_text host;  /* of this machine (holder_host.h); core_init() copies it */
    unsigned request_timeout_ms; /* the usual timeout_ms of a request */
    /* Random identity that the cluster gets if this replica is its first leader. */
    uint8_t identity[COMMAND_IDENTITY_BYTES];
};

struct core_env {
    struct raft_io *disk;
    const struct net *net;
    uint64_t (*now_ms)(void *data);   /* monotonic, also runs while the machine is suspended */
    uint64_t (*wall_ms)(void *data);  /* wall-clock time since 1970 */
    uint64_t (*time_ms)(void *data);  /* like wall_ms, by the median of the voters' clocks */
    uint64_t (*clock_us)(void *data); /* monotonic time that also advances within an iteration */
    guard_fatal_cb fatal;             /* does not return */
    enum err (*write_voter)(void *data, uint64_t vote_floor);
    bool (*store_identity)(void *data); /* see probation.h; may be NULL */
    enum err (*write_note)(void *data, const struct consent_note *n); /* see consent.h */
    enum err (*write_loss)(void *data, struct log_end loss);          /* see doubt.h */
    void (*answer)(void *data, struct service_request *r);
    void (*runtime_list)(void *data, struct runtime_list *made); /* takes over the only reference */
    void (*progress)(void *data);                                /* see consensus.h; may be NULL */
    members_places_cb places;                                    /* may be NULL */
    void *data;
};

struct core_stats {
    uint64_t reads_linearizable, reads_local, refused_no_leader, refused_overloaded;
    uint64_t offers_for_disk; /* leadership transfers tried because the disk was slow or stalled */
};

/* The leader's record of the last response from a voter. */
struct core_contact {
    uint64_t id; /* 0: the record is free */
    uint64_t ms;
    bool broken; /* a connection with the voter was closed after that response */
};

/* What the followers still have to learn from this leader (core_commits.c). */
struct core_commits {
    uint64_t seen_index;
    uint64_t committed_ms; /* time of the first commit after the last message to the followers */
    bool is_unsent;        /* no message has carried `seen_index` yet */
    unsigned patience_ms;  /* how long it waits for the next entry */
    uint64_t crowd_until_ms;
};

/* The confirmations that this replica is up to date (core_confirm.c). */
struct core_confirm {
    struct readgate_waiter waiter;
    uint64_t asked_ms;
    uint64_t confirmed_ms;   /* all commits before this time are applied; 0: unknown */
    uint64_t level_until_ms; /* from this time on, readiness does not depend on the feature level */
    bool has_level;          /* this replica does not wait for the feature level any more */
};

/* Unfinished requests that share a limit, and whose deadlines are checked together. */
struct core_requests {
    struct list live; /* linked by `link` */
    unsigned count;
    unsigned unscanned; /* requests that are still to be checked in this round */
    uint64_t next_scan_ms;
};

struct core {
    struct consensus consensus;
    struct readgate readgate;
    struct forward forward;
    struct probation probation;
    struct consent consent;
    struct leases leases;
    struct doubt doubt;
    struct members members;
    struct preamble preamble;
    uint64_t seen_members; /* version of the members at the last core_links_turn() */
    struct core_env env;
    uint64_t id;
    unsigned election_timeout_ms;
    struct core_requests polls;    /* SERVICE_LOCKS_WAIT: each idle session has one */
    struct core_requests requests; /* all others */
    unsigned live_count;           /* both together */
    struct list parked;            /* proposals that wait for a leader */
    struct core_yield yield;
    struct list catching;       /* reads with at_least that wait for a revision */
    struct list awaiting_level; /* requests that have passed the read gate; see invariant 4 */
    uint64_t seen_revision;
    struct core_commits commits;
    struct core_confirm confirm;
    bool is_caught_up;  /* this replica has caught up with the current leader */
    bool was_caught_up; /* this replica has caught up at least once, so it may serve stale reads */
    uint64_t seen_leader;
    struct core_contact contacts[CONSENSUS_MEMBERS_MAX];
    uint64_t leader_seen_ms;    /* when this replica last knew a leader */
    uint64_t leader_contact_ms; /* when the last message from a leader arrived; 0: never */
    struct clock_pause pause;
    /* Time of the last iteration before a pause; 0 once a leader is confirmed again. */
    uint64_t before_pause_ms;
    struct core_view view;
    struct core_lanes lanes;
    bool busy;    /* work is left: another iteration is needed soon */
    bool hurried; /* requests are queued: the next iteration should begin immediately */
    struct core_claims claims;
    struct core_locks locks;
    struct core_drains drains;
    struct core_survey survey;
    struct core_runtimes runtimes;
    bool has_stop_signal; /* set by the owner, which may delay the stop */
    bool is_leaving;      /* core_leave() was called */
    bool draining;
    uint64_t addresses_version; /* set by the owner: that of struct service_addresses */
    bool short_of_space;        /* the disk is almost full, so this replica must not lead */
    uint64_t hand_over_ms;      /* time of the next offer to hand leadership over */
    uint64_t hand_over_wait_ms;
    uint64_t stall_stored; /* the last index on the disk */
    uint64_t stall_ms;     /* when stall_stored last changed, or the disk was last idle */
    struct disklag disklag;
    struct core_condition condition;
    struct core_stats stats;
};

/* Errors are those of consensus_init and consensus_start. */
enum err core_init(struct core *c, const struct core_config *config, const struct core_env *env,
                   char *errmsg, size_t errmsg_len);
enum err core_start(struct core *c, const struct core_config *config, char *errmsg,
                    size_t errmsg_len);

/* Queues the request for the next iteration. env.answer, which must only queue, is called for it
 * once, possibly within this call. */
void core_submit(struct core *c, struct service_request *r);

/* Handles a frame from a peer. Returns ERR_MALFORMED if the frame is invalid. The caller must then
 * close the link. */
enum err core_on_frame(struct core *c, uint64_t from, const struct frame *f);
/* Replica `id` has sent a greeting. Also called for the local greeting, at the start and after each
 * change. */
void core_on_greeting(struct core *c, uint64_t id, const struct greeting *g);
/* Whether this replica has more data than a new one. Part of its greeting. */
bool core_has_data(const struct core *c);
/* Call it when the link to `id` (`outgoing` is true) or from `id` was lost. */
void core_on_link_down(struct core *c, uint64_t id, bool outgoing);
/* Call it when a peer refuses a link because its committed configuration, at log index `index`,
 * does not contain this replica. */
void core_on_refused(struct core *c, uint64_t index);
/* Whether this replica has lost its data directory and bootstrapped a second cluster. `index`
 * is that of another replica's committed configuration that includes this one. A sole voter
 * makes all changes itself, so a newer configuration than its own proves the loss. */
bool core_is_second(const struct core *c, uint64_t index);
/* Whether to accept a link from replica `id` of this cluster (members.h). */
bool core_admit(struct core *c, uint64_t id, const char *address);
/* Whether to keep links with `id`. */
bool core_knows(const struct core *c, uint64_t id);
/* Whether this replica was removed from its cluster, so that its process should exit. */
bool core_removed(const struct core *c);

/* Does all work that is due. Call it after each batch of events, and at least once per heartbeat.
 */
void core_turn(struct core *c);

/* Keeps serving, but is not ready any more, and hands leadership over whenever it has it. */
void core_leave(struct core *c);
/* Refuses new requests and hands leadership over. */
void core_drain(struct core *c);
bool core_idle(const struct core *c);

/* Returns the time that the clients of a failed replica should take to move. It is 0 if there are
 * few leases. */
uint32_t core_spread_ms(const struct core *c);

/* Answers the remaining requests and closes libraft. Then calls `closed`. */
void core_close(struct core *c, void (*closed)(void *data));
void core_fini(struct core *c);

/* Returns when the last confirmation expires, or 0 if there was none. After that time, this
 * replica cannot know whether its state is up to date. */
uint64_t core_confirmed_until_ms(const struct core *c);
/* Whether the last confirmation is too old. False if there was none yet. */
bool core_confirm_expired(const struct core *c);

/* Writes the identity of the cluster as 32 hexadecimal digits and a NUL, if it is known. */
void core_format_identity(const struct core *c, char *ret_text);

/* Whether this replica knows a leader, is up to date, and has the features of its cluster. */
bool core_ready(struct core *c);

#endif
