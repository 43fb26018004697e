/*
 * consensus.h - the only user of libraft: proposes batches of writes, applies
 * log entries, and tells which replica leads.
 *
 * Proposals are collected, and once per loop iteration they become one log entry.
 * While an entry is in flight the next batch fills: batches grow with the load,
 * and an idle system does not wait. If commits are slow, several entries are in flight.
 *
 * Invariants
 *   1. The entries in flight are bounded as pipeline.h says, and end in their order.
 *   2. A proposal is refused with an error of class DEFINITE only if none of its
 *      bytes were given to raft_apply. After that its outcome is a command result or
 *      ERR_OUTCOME_UNKNOWN.
 *   3. Functions of libraft that add to the log, or transfer leadership, are called
 *      only from consensus_flush, consensus_transfer, consensus_probe, the changes of
 *      the configuration and the guard's barrier, never from a callback of libraft.
 *   4. The process ends (`fatal`) when libraft cannot continue.
 *   5. The configuration changes by one server at a time, and only after the
 *      barrier of this leader's term is applied (GUARD_BARRIER_BEFORE_CHANGE).
 *   6. While consensus_must_raise() is true, only commands about the cluster itself enter the log.
 *      The same holds until registry_may_serve() is true.
 *
 * Threads: the core thread. Memory: CONSENSUS_QUEUE_MAX proposals, which belong
 * to the callers, and COMMAND_BATCH_BYTES_MAX bytes in flight.
 */
#ifndef CALLSIGN_CONSENSUS_H
#define CALLSIGN_CONSENSUS_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/histogram.h"
#include "base/list.h"
#include "base/log_end.h"
#include "consensus/logclock.h"
#include "consensus/pipeline.h"
#include "consensus/proposal.h"
#include "consensus/raftio.h"
#include "raft_fsm/fsm.h"

struct net;

enum {
    CONSENSUS_QUEUE_MAX = 65536, /* proposals that wait for a batch */
    CONSENSUS_MEMBERS_MAX = 15,
    CONSENSUS_ADDRESS_MAX = 520, /* bytes of a member's address in the configuration, with NUL */
};

struct consensus_config {
    uint64_t id;
    unsigned election_timeout_ms; /* libraft picks a random timeout of 1 to 2 times this value */
    unsigned heartbeat_ms;        /* also the interval between libraft's ticks */
    unsigned snapshot_threshold;  /* log entries between snapshots; 0: the sizes decide */
    unsigned snapshot_trailing;   /* log entries kept before a snapshot; 0: the sizes decide */
    /* Limits the two numbers above by the size of the entries (raftio_logbound.h). */
    uint64_t log_bytes_max;
    uint64_t names_bytes_max;  /* at most REGISTRY_ENTRIES_BYTES_MAX; 0 means that maximum */
    uint64_t values_bytes_max; /* at most VALUES_BYTES_MAX; 0 means that maximum */
    bool require_leases;       /* names are registered only for nodes with a lease */
    uint8_t hash_key[16];
};

/* A log entry in flight. */
struct consensus_flight {
    struct raft_apply apply;
    struct consensus *consensus;
    uint64_t began_ns; /* when libraft received the entry; used only for statistics */
    unsigned count;
    /* The proposal of each command. The array is allocated at its first use. A slot is NULL if its
     * proposal was withdrawn, or if the command is a history mark. */
    struct proposal **slots;
};

/* A member of the cluster, as a configuration describes it. */
struct member {
    uint64_t id;
    bool voter;
    char address[CONSENSUS_ADDRESS_MAX]; /* see members_address.h */
};

struct member_set {
    uint64_t index; /* log index of the configuration, or 0 if there is none */
    unsigned count;
    struct member at[CONSENSUS_MEMBERS_MAX];
};

const struct member *consensus_find_member(const struct member_set *set, uint64_t id);

/* A configuration without the addresses. */
struct member_ids {
    uint64_t index;
    unsigned count;
    uint64_t ids[CONSENSUS_MEMBERS_MAX];
    bool voters[CONSENSUS_MEMBERS_MAX];
};

void consensus_get_ids(const struct member_set *set, struct member_ids *ret_ids);
bool consensus_ids_vote(const struct member_ids *ids, uint64_t id);

struct consensus_stats {
    uint64_t entries_proposed, commands_proposed, outcomes_unknown, leader_changes, elections;
    struct histogram commit;    /* time from raft_apply() until the entry is applied */
    struct histogram apply;     /* time that the state machine takes to apply an entry */
    struct histogram snapshots; /* time to take and store a local snapshot, even if it fails */
    uint64_t snapshot_began_ns; /* when the current snapshot began, or 0 if there is none */
    uint64_t changes;           /* configuration changes that this replica has started */
};

struct consensus {
    struct raft raft;
    struct raftio raftio;
    struct fsm fsm;
    struct raft_fsm timed_fsm; /* the wrapper that libraft calls; it times the calls of `fsm` */
    struct consensus_config config;
    struct list queue;
    /* Proposals that need the voters. The owner sets `voters`, and then moves them to `queue`. */
    struct list held;
    struct drain_voters voters;
    unsigned queued; /* in both lists */
    struct pipeline pipeline;
    struct consensus_flight flights[PIPELINE_ENTRIES_MAX]; /* indexed like pipeline.entries */
    bool draining_pipeline; /* no entry is submitted until none is in flight */
    struct buf encoded;
    struct raft_transfer transfer;
    bool transferring;
    struct raft_barrier probe; /* see consensus_probe() */
    bool probing;
    struct raft_change change;
    bool changing;       /* a change of the configuration is under way */
    enum err change_end; /* result of the last change: ERR_OK, ERR_AGAIN (nothing changed),
                            ERR_OUTCOME_UNKNOWN */
    bool started, closing;
    enum err refusal;    /* reason to refuse ordinary proposals, or ERR_OK. Set by the owner */
    struct log_end loss; /* acknowledged writes after this entry may be lost. Set by the owner */
    uint64_t seen_leader, seen_term;
    uint64_t life;        /* random number of this process start. Set by the owner */
    uint64_t marked_term; /* in which this leader last proposed a mark (consensus_mark.h) */
    guard_fatal_cb fatal;
    uint64_t (*wall_ms)(void *data);
    void (*progress)(void *data);
    struct logclock clock;
    void (*closed)(void *data);
    void *data;
    struct consensus_stats stats;
};

struct consensus_env {
    struct raft_io *disk;
    const struct net *net;
    guard_fatal_cb fatal;            /* must not return */
    uint64_t (*wall_ms)(void *data); /* wall clock, milliseconds since 1970 */
    /* Called after each applied command entry, of which one iteration can have a whole log. It must
     * not use the consensus. May be NULL. */
    void (*progress)(void *data);
    void *data;
};

/* On failure, returns ERR_STORAGE with a reason in errmsg. Do not call consensus_close then. */
enum err consensus_init(struct consensus *c, const struct consensus_config *config,
                        const struct consensus_env *env, char *errmsg, size_t errmsg_len);

/* Writes the first configuration of a new cluster, in which these replicas vote. The log directory
 * must be new. Returns ERR_STORAGE on failure. */
enum err consensus_bootstrap(struct consensus *c, const uint64_t *ids, unsigned count, char *errmsg,
                             size_t errmsg_len);

/* Makes this replica the only member by appending an entry to its log, which no process may be
 * using. Returns ERR_STORAGE on failure. */
enum err consensus_recover(struct consensus *c, char *errmsg, size_t errmsg_len);

/* Loads the snapshot and the log. Set raftio.gate before the call. On failure, returns ERR_STORAGE
 * with a reason in errmsg, and the caller must still call consensus_close. */
enum err consensus_start(struct consensus *c, char *errmsg, size_t errmsg_len);

/* Proposals that are queued or in flight get their outcome first, then `closed` is called, which
 * may be NULL. */
void consensus_close(struct consensus *c, void (*closed)(void *data));
void consensus_fini(struct consensus *c);

/* Queues a proposal. After ERR_OK, its `done` will be called. The proposal is not queued after an
 * error: ERR_NO_LEADER (this replica does not lead, or not yet at a sufficient level),
 * ERR_OVERLOADED, ERR_SHUTTING_DOWN or c->refusal. */
enum err consensus_propose(struct consensus *c, struct proposal *p);
/* Withdraws a proposal because its caller no longer waits; `done` is not called. Returns true if
 * the proposal was never submitted, and false if its outcome is unknown. */
bool consensus_take_back(struct consensus *c, struct proposal *p);

/* Completes sends and checks the state of libraft. Called first in each loop iteration. */
void consensus_observe(struct consensus *c);
/* Sets when libraft takes its next snapshot and how many entries before it are kept: libraft counts
 * entries, callsign also counts their bytes (raftio_logbound.h). Once per loop iteration. */
void consensus_bound_log(struct consensus *c);
/* Submits the next batch if possible. Called last in each loop iteration. Returns true if it must
 * be called again in a millisecond, even if nothing happens. */
bool consensus_flush(struct consensus *c);
/* When this replica no longer leads: moves the proposals that were never
 * submitted to `ret_queue` (linked by `link`). */
void consensus_take_queue(struct consensus *c, struct list *ret_queue);

/* Starts to transfer leadership to `to` (0: libraft chooses). Returns ERR_NO_LEADER if this replica
 * does not lead, or no replica can take over. */
enum err consensus_transfer(struct consensus *c, uint64_t to);

/* These report that the connection from `id` was lost, and that the cluster was just
 * bootstrapped. Both may start an election early (raftio_election.h). */
void consensus_on_link_lost(struct consensus *c, uint64_t id);
void consensus_on_founded(struct consensus *c);

/*
 * Changes of the configuration. ERR_AGAIN: not now, nothing was begun (does not
 * lead, GUARD_BARRIER_BEFORE_CHANGE, or another change or transfer is under way); else ERR_OK, and
 * once `changing` is false again `change_end` tells how it ended.
 *   add      a spare, which must be no member yet
 *   promote  spare -> standby -> voter, one step; the last one waits until the
 *            member has caught up, ten seconds at most
 *   remove   a member, which must not be this replica
 */
bool consensus_may_change(const struct consensus *c);
enum err consensus_add(struct consensus *c, uint64_t id, const char *address);
enum err consensus_promote(struct consensus *c, uint64_t id);
enum err consensus_remove(struct consensus *c, uint64_t id);

/* As leader: returns the index of an entry that shows which members can store the log now. Appends
 * one without an effect, unless an entry waits for its commit anyway. */
uint64_t consensus_probe(struct consensus *c);

bool consensus_leads(const struct consensus *c);
/* Whether this replica leads and has applied the barrier of its term, so it knows everything that
 * was committed before. */
bool consensus_has_barrier(const struct consensus *c);
/* Whether writes may have been lost, and no COMMAND_RAISE was applied here since then. */
bool consensus_must_raise(const struct consensus *c);
/* Whether this replica may serve as the leader: it has its barrier, and need not raise. */
bool consensus_leads_for_sure(const struct consensus *c);
/* The leader that this replica knows; 0: none. */
uint64_t consensus_leader(struct consensus *c);
uint64_t consensus_term(const struct consensus *c);
uint64_t consensus_commit_index(const struct consensus *c);
uint64_t consensus_applied_index(const struct consensus *c);
/* Term of the last entry; 0: unknown during a truncation. */
uint64_t consensus_last_term(const struct consensus *c);
uint64_t consensus_last_index(const struct consensus *c);
uint64_t consensus_stored_index(const struct consensus *c);
/* Term of the last stored entry; 0: there is none, or its term is unknown during a truncation. */
uint64_t consensus_stored_term(const struct consensus *c);
/* Index of the last entry in the newest snapshot on disk; 0: there is none. */
uint64_t consensus_snapshot_index(const struct consensus *c);
const char *consensus_state(const struct consensus *c);
/* Whether this replica never voted or asked for votes, and its log has only the bootstrap entry. */
bool consensus_pristine(const struct consensus *c);

/* The newest configuration in the log, committed or not, and the newest one known to be committed.
 * The index is 0 if there is no configuration yet, because this replica has just joined. */
uint64_t consensus_configuration_index(const struct consensus *c);
uint64_t consensus_committed_configuration_index(const struct consensus *c);
void consensus_get_members(const struct consensus *c, struct member_set *ret_set);
void consensus_get_committed_members(const struct consensus *c, struct member_set *ret_set);

/* These encode the newest or the committed configuration for another replica, and decode a
 * received one. Decoding returns ERR_MALFORMED if it is invalid or has too many members. */
void consensus_put_configuration(const struct consensus *c, bool committed, struct buf *out);
enum err consensus_take_configuration(struct cursor *from, struct member_set *ret_set);

unsigned consensus_members(const struct consensus *c);
/* The i-th member; role is RAFT_VOTER, RAFT_STANDBY or RAFT_SPARE. */
uint64_t consensus_member(const struct consensus *c, unsigned i, int *ret_role);
unsigned consensus_voters(const struct consensus *c);
bool consensus_is_voter(const struct consensus *c, uint64_t id);
/* As leader: the highest entry that member `id` is known to hold; otherwise 0. */
uint64_t consensus_match_index(const struct consensus *c, uint64_t id);
/* Describes how member `id` catches up. The leader knows that of all members. A follower only knows
 * of a snapshot that it receives itself. */
void consensus_catchup(const struct consensus *c, uint64_t id, struct catchup_report *ret);

#endif
