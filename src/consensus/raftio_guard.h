/*
 * raftio_guard.h - the rules that make libraft 0.15 a safe Raft.
 *
 * libraft has errors that break Raft's guarantees. The guard stands between libraft and disk and
 * network. It drops, delays or shortens messages, which Raft always permits, or ends the process;
 * only R18 adds a step of Raft. docs/internals/libraft.md describes each error and the test that
 * shows it.
 *
 *        error in libraft                 what the guard does
 *   R1   commits entries of older terms   submits a barrier when this replica becomes
 *        by counting replicas (Raft,      leader; keeps results of AppendEntries until
 *        figure 8)                        an entry of its own term is on its disk
 *   R2   acknowledges entries that it     limits last_log_index of a successful result
 *        never compared                   to what the request covered
 *   R3   sends results of an older term,  drops them
 *        or to an unknown address
 *   R4   continues after a failed write,  ends the process
 *        or without a state after it
 *        could not read a snapshot
 *   R5   votes twice in a term during a   drops the second RequestVote
 *        transfer of leadership
 *   R6   takes part in elections while    restarts the election timer, delays
 *        entries or a snapshot are not    TimeoutNow, drops disruptive votes, sends no
 *        yet on disk                      RequestVote
 *   R7   waits forever for a snapshot     ends the process; the restart repairs it
 *        that the disk does not finish
 *   R8   crashes if an InstallSnapshot    delays it until the own snapshot is written
 *        arrives while it writes one
 *   R9   forgets the committed            keeps it and restores it; permits no snapshot
 *        configuration                    while a newer one is uncommitted
 *   R10  changes the configuration too    permits no change before the barrier is
 *        early in a term                  applied
 *   R11  copies the sender's term into a  puts the own term into it
 *        rejected pre-vote: deadlock
 *   R12  commits entries as a follower    limits leader_commit to prev_log_index +
 *        that it did not compare          n_entries
 *   R13  corrupts the log when it gets    removes these entries from the message
 *        entries older than its snapshot
 *   R14  believes forever that a          forgets what that follower acknowledged
 *        follower that lost its log is
 *        up to date
 *   R15  a member that does not know yet  lets it vote like a voter, and makes it forget
 *        that it is a voter refuses to    a leader that has been silent for too long
 *        vote, and never gives up a dead
 *        leader
 *   R16  the only voter becomes leader    starts a new term before anything is appended
 *        without a new term               or sent
 *   R17  sends a configuration change     delays it until it is on the own disk
 *        that its own disk may still lose
 *   R18  commits only its newest stored   commits the entry that a follower acknowledges
 *        entry, and so nothing while      if a majority and the own disk have it
 *        further ones follow
 *
 * Threads: the core thread. Only the simulation sets `off`, to prove that each rule
 * is needed.
 */
#ifndef CALLSIGN_RAFTIO_GUARD_H
#define CALLSIGN_RAFTIO_GUARD_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

/* The rules R1 to R18 of the table above. Their numbers must not change: they are the label `rule`
 * of the metric callsign_guard_hits_total, and the values of the simulation's option --off. */
enum guard_rule {
    GUARD_OWN_TERM_BARRIER = 1,
    GUARD_ACK_ONLY_COMPARED = 2,
    GUARD_DROP_STALE_RESULTS = 3,
    GUARD_EXIT_ON_ERROR = 4,
    GUARD_ONE_VOTE_PER_TERM = 5,
    GUARD_STORE_BEFORE_ELECTION = 6,
    GUARD_EXIT_DURING_SNAPSHOT = 7,
    GUARD_DELAY_INSTALL = 8,
    GUARD_KEEP_COMMITTED_CONFIG = 9,
    GUARD_BARRIER_BEFORE_CHANGE = 10,
    GUARD_REJECT_WITH_OWN_TERM = 11,
    GUARD_COMMIT_ONLY_COMPARED = 12,
    GUARD_TRIM_BELOW_SNAPSHOT = 13,
    GUARD_RESET_LOST_PROGRESS = 14,
    GUARD_NONVOTER_VOTES = 15,
    GUARD_SOLE_VOTER_NEW_TERM = 16,
    GUARD_STORE_CHANGE_FIRST = 17,
    GUARD_ADVANCE_COMMIT = 18,
};

enum { GUARD_RULES = GUARD_ADVANCE_COMMIT + 1, GUARD_PARKED_MAX = 16 };

/* The states of libraft's struct raft_progress. */
enum { GUARD_PROGRESS_PROBE, GUARD_PROGRESS_PIPELINE, GUARD_PROGRESS_SNAPSHOT };

/* Reports a fatal error. The callback must not return. */
typedef void (*guard_fatal_cb)(void *data, enum err err, const char *what);

/* The event that libraft handles while it sends a message. */
enum guard_context { GUARD_NONE, GUARD_RECEIVING, GUARD_APPENDED, GUARD_INSTALLED };

struct guard {
    struct raft *raft;
    guard_fatal_cb fatal;
    void *data;
    unsigned off;               /* bit n: rule n is off (simulation only) */
    uint64_t hits[GUARD_RULES]; /* how often rule n acted */

    enum guard_context context;
    raft_term context_term; /* term of the request or disk write that libraft handles */
    raft_index context_max; /* highest index that a successful result may acknowledge */

    unsigned appends;  /* writes in progress */
    bool installing;   /* a snapshot from the leader is being written */
    bool snapshotting; /* a local snapshot is being written */
    raft_time snapshot_started_ms;

    raft_term barrier_term;   /* last term whose barrier was submitted */
    raft_term durable_term;   /* last term in which this leader stored an entry of its own */
    raft_term committed_term; /* last term whose barrier was applied */
    struct raft_barrier barrier;
    bool barrier_busy;
    struct {
        raft_id id; /* 0 if the slot is free */
        struct raft_append_entries_result result;
    } parked[GUARD_PARKED_MAX];

    raft_id held_id; /* R6: sender of a TimeoutNow that waits for the local disk; 0: none */
    struct raft_timeout_now held;
    raft_time leader_heard_ms; /* R15: when the last message of the leader arrived */

    struct raft_configuration committed; /* R9: the newest configuration known to be committed */
    raft_index committed_index;
    raft_index uncommitted_index; /* index of a newer, uncommitted configuration, or 0 */
    raft_index noted_index;       /* R9: configurations up to here are committed */
};

/* Whether a rule is enabled. Only the guard's own files use this function and the next. */
static inline bool guard_on(const struct guard *g, enum guard_rule rule)
{
    return (g->off & (1u << rule)) == 0;
}

static inline void guard_hit(struct guard *g, enum guard_rule rule)
{
    g->hits[rule]++;
}

void guard_init(struct guard *g, struct raft *raft, guard_fatal_cb fatal, void *data);
void guard_fini(struct guard *g);

/* --- Events of the disk ----------------------------------------------- */

/* R9: the configurations that were loaded at the start. guard_note_loaded is called while
 * raft_start loads the log, guard_after_start when it is done. */
struct guard_boot {
    raft_index newest;   /* index of the newest configuration entry in the log, or 0 */
    raft_index previous; /* index of the one before it; 0: the snapshot's configuration */
    raft_index snapshot_index;
    struct raft_configuration configuration; /* the configuration before the newest one */
    bool known;                              /* `configuration` is set */
    unsigned char *hidden_role; /* points to this replica's role in a loaded entry, or is NULL */
    bool hidden;
};
void guard_note_loaded(struct guard_boot *boot, const struct raft_snapshot *snapshot,
                       raft_index start, const struct raft_entry *entries, size_t n);
void guard_after_start(struct guard *g, struct guard_boot *boot);
/* libraft makes the only voter leader while it starts. A replica that must not vote yet may be the
 * only voter in an outdated configuration. So it is shown to libraft as a standby until
 * guard_after_start. */
void guard_hide_vote(const struct guard *g, struct guard_boot *boot, struct raft_snapshot *snapshot,
                     raft_index start, struct raft_entry *entries);

/* R4: exits the process if `status` reports a failure. */
void guard_stop_on_error(struct guard *g, const char *what, int status);
/* R7: ends the process if a local snapshot takes too long. */
void guard_watch_snapshot(struct guard *g, raft_time now_ms);

/* --- Before and after libraft handles an event ------------------------- */

/* Postpones the election and snapshot timeouts by `gap_ms`, the length of a process pause. */
void guard_leave_out_pause(struct guard *g, raft_time gap_ms, raft_time now_ms);
/* R6: restarts the election timer while a disk write is in progress. Call it before each tick. */
void guard_hold_elections(struct guard *g, raft_time now_ms);
/* R1. After each event: submits the barrier if this replica became leader. */
void guard_start_leadership(struct guard *g);
/* R16: starts a new term if this replica is the only voter. Call it before a new leader does
 * anything else. */
void guard_start_own_term(struct guard *g);
/* R1: holds back a result of AppendEntries until this leader has stored an entry of its own term.
 * Returns true if the result must not reach libraft now. */
bool guard_park_result(struct guard *g, const struct raft_message *m);
/* R1: removes one result that was held back, for delivery. Returns false if none is ready. */
bool guard_next_parked(struct guard *g, struct raft_message *ret_message);
/* R14: resets the progress of a follower whose log ends before an entry that it has acknowledged.
 * Such a follower has lost its disk and rejoined (probation.h). */
void guard_forget_follower(struct guard *g, const struct raft_message *m);
/* R18: commits the acknowledged entry if a majority and the local disk have it. Call it before a
 * result of AppendEntries reaches libraft, which then applies the committed entries. */
void guard_advance_commit(struct guard *g, const struct raft_message *m);
/* R5: whether this RequestVote must be dropped. */
bool guard_refuse_second_vote(struct guard *g, const struct raft_message *m);
/* R6: true if this RequestVote must be dropped, or this TimeoutNow was kept for later: a leader
 * sends it directly after its last entries, which are not on the local disk yet. */
bool guard_refuse_disruption(struct guard *g, const struct raft_message *m);
/* R6: takes out the TimeoutNow that was kept; false if there is none, or it must still wait. */
bool guard_next_held(struct guard *g, struct raft_message *ret_message);
/* R15: makes a member that cannot start an election forget a silent leader. Call it before each
 * tick. `waits` is true if the gate does not permit an election yet (raftio_gate). */
void guard_forget_leader(struct guard *g, raft_time now_ms, bool waits);
/* As a follower: raises the current term to `term`. This replica may have voted in lower terms and
 * lost the record. */
void guard_raise_term(struct guard *g, raft_term term);
/* R15. Makes this replica a voter while libraft handles a RequestVote. With `even_if_absent`,
 * that also happens if the replica is missing from its own configuration. */
struct guard_role {
    int role; /* the real role; negative: nothing was changed */
    struct raft_configuration kept;
    struct raft_server voter;
    char address[1];
};
void guard_make_voter(struct guard *g, bool even_if_absent, struct guard_role *ret_role);
void guard_restore_role(struct guard *g, const struct guard_role *real_role);
/* R8: whether a snapshot is being taken or installed; libraft would drop another one. */
bool guard_busy_with_snapshot(const struct guard *g);
/* R8: whether an InstallSnapshot must wait. */
bool guard_refuse_install(struct guard *g);
/* R9: restores the committed configuration if `a` will overwrite the uncommitted one. Call it
 * before the message reaches libraft. */
void guard_rollback_configuration(struct guard *g, const struct raft_append_entries *a);
void guard_track_configuration(struct guard *g);
bool guard_may_snapshot(const struct guard *g);
/* R10: whether a configuration change may begin now. */
bool guard_may_change_configuration(const struct guard *g);
/* R12: limits leader_commit to the last entry that the request covers. */
void guard_clamp_commit(struct guard *g, struct raft_append_entries *a);
/* R13: removes the entries that the local snapshot already covers. */
void guard_trim_entries(struct guard *g, struct raft_append_entries *a);

/* --- Messages from libraft --------------------------------------------- */

/* R2, R3, R6, R11, R17: adjusts a message about to be sent. Returns false if the message must be
 * dropped. */
bool guard_adjust_outgoing(struct guard *g, struct raft_message *m);

/* --- Reading libraft's structures ---------------------------------------- */

/* Position of replica `id` in the newest configuration, also in the leader's list of progress;
 * configuration.n if it is no member. */
unsigned guard_server_at(const struct raft *r, raft_id id);
unsigned guard_voters(const struct raft *r);
/* As leader: the highest entry that replica `id` is known to hold; otherwise 0. */
raft_index guard_match_index(const struct raft *r, raft_id id);
/* The caller closes `to`. */
void guard_copy_configuration(const struct raft_configuration *from, struct raft_configuration *to);
/* Entry `index` of the log, NULL when it is not there. */
const struct raft_entry *guard_entry_of(const struct raft *r, raft_index index);
/* Returns the term of entry `index`, or 0 if the log lacks that entry. The term of the snapshot's
 * last entry is also known. */
raft_term guard_term_of(const struct raft *r, raft_index index);

#endif
