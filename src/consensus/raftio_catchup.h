/*
 * raftio_catchup.h - sends a follower that is far behind what it lacks: a snapshot if necessary,
 * and then the missed entries.
 *
 * libraft would send all missed entries again with each heartbeat, copy them at each write while
 * the follower is down, and repeat a snapshot after a fixed time. So this module takes the follower
 * over. For libraft, it then receives a snapshot that never ends: libraft still counts its
 * acknowledgements, but only asks for heartbeats. Near the end of the log, libraft gets it back.
 *
 * Invariants
 *   1. Only ordinary messages of Raft are sent, so followers of all releases understand them. Only
 *      libraft decides what a follower has acknowledged, and what is committed.
 *   2. Only entries that are on the leader's disk are sent (GUARD_STORE_CHANGE_FIRST).
 *   3. Each byte is sent once, unless a connection or the leadership is lost.
 *   4. The bytes in flight are limited (flow.h).
 *
 * Threads: the core thread. Memory: for each follower, the part of a snapshot that is not yet sent.
 */
#ifndef CALLSIGN_RAFTIO_CATCHUP_H
#define CALLSIGN_RAFTIO_CATCHUP_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "consensus/catchup_report.h"
#include "consensus/flow.h"

struct raftio;
struct catchup_read;

/* The leader's state for one follower. The owner sets the first two fields; the rest is zero. */
struct catchup {
    struct raftio *raftio; /* borrowed */
    raft_id id;

    enum catchup_phase phase;
    raft_index next;      /* the next entry to send; the one after a snapshot in transfer */
    raft_index confirmed; /* the last entry that `flow` counts as done */
    struct flow flow;
    struct catchup_read *read;      /* the request to the disk that is in progress, or NULL */
    struct raft_snapshot *snapshot; /* owned; NULL unless the phase is CATCHUP_SENDING */
    uint64_t transfer;              /* the id of that snapshot's frames */
    raft_time heard_ms;             /* when the last response arrived */
    raft_time phase_ms;             /* when the phase began */
    unsigned transfers;             /* how often the transfer of a snapshot has begun */
    unsigned failed_reads;          /* since the last read that succeeded */
    uint64_t read_snapshots_taken;  /* `snapshots_taken` of the raftio when the last read began */

    bool has_begun; /* the follower has responded, so the log is kept for it */
    bool is_too_slow;
    raft_time began_ms;
    uint64_t counted_bytes;     /* the total of the report when it was last counted */
    uint64_t counted_log_bytes; /* `appended_bytes` of the raftio at that time */
    raft_time sampled_ms;
    uint64_t sampled_left_bytes;

    /* While libraft has the follower: an entry that it has not acknowledged yet, and
     * `appended_bytes` and the time when that was the last one. */
    raft_index awaited;
    uint64_t awaited_log_bytes;
    raft_time awaited_ms;
};

/* Takes the follower over if it is far behind, and cancels if this replica is no longer its leader.
 * Returns whether the follower is taken over. Call it in each loop iteration, and whenever libraft
 * sends AppendEntries. */
bool catchup_update(struct catchup *c);

/* Sends a heartbeat instead of libraft. The follower must be taken over. */
void catchup_heartbeat(struct catchup *c);

/* Handles a result of the follower. Returns whether libraft should get it too. */
bool catchup_on_result(struct catchup *c, const struct raft_append_entries_result *result);

/* Call it when the connection to the follower was lost. */
void catchup_on_link_down(struct catchup *c);

/* The oldest entry that should be kept for the follower, or 0. */
raft_index catchup_needed(const struct catchup *c);

void catchup_describe(const struct catchup *c, struct catchup_report *ret);

/* Frees everything. The struct can be used again. */
void catchup_cancel(struct catchup *c);

#endif
