/*
 * raftio_retake.h - takes a snapshot again after one could not be written, could not be read for a
 * follower, or was deleted.
 *
 * libraft reports none of these faults. It repeats a failed snapshot with each entry that it
 * applies, and takes none while it applies nothing. But without a readable snapshot, a follower
 * cannot return, and the cluster may need that follower to commit the next entry.
 *
 * Invariants
 *   1. After a fault, a snapshot is due until one is stored.
 *   2. After a failed write, no snapshot begins for a pause. It doubles while the faults continue.
 *   3. This module begins a snapshot only if libraft does not, because only a snapshot of libraft
 *      also shortens the log in memory.
 *   4. Its snapshots have the committed configuration, so they need not wait for a change of the
 *      members (GUARD_KEEP_COMMITTED_CONFIG). That change may need the follower too.
 *
 * Threads: the core thread. Memory: in struct raftio.
 */
#ifndef CALLSIGN_RAFTIO_RETAKE_H
#define CALLSIGN_RAFTIO_RETAKE_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

struct raftio;

/* The faults of one kind, for the log. */
struct retake_faults {
    uint64_t count;
    char why[RAFT_ERRMSG_BUF_SIZE]; /* of the last one */
};

struct retake {
    struct retake_faults unwritten;
    struct retake_faults unread;
    bool is_needed;
    bool is_beginning; /* this module, not libraft, is asking the state machine for a snapshot */
    raft_time due_ms;  /* if `is_needed`: when the snapshot is due */
    raft_time not_before_ms; /* the end of the pause after a failed write */
    unsigned pause_ms;       /* the length of the last pause; 0 before the first fault */
    struct raft_io_async_work encoding;
};

/* These record a fault. `why` is copied. */
void retake_note_unwritten(struct raftio *x, const char *why);
void retake_note_unread(struct raftio *x, const char *why);

/* Schedules a snapshot, unless one is scheduled already. The caller logs the reason. */
void retake_request(struct raftio *x);

/* Whether a snapshot is due, whatever the length of the log. */
bool retake_is_due(const struct raftio *x);

/* Whether a snapshot may begin now, by invariant 2 and the guard. */
bool retake_may_snapshot(const struct raftio *x);

/* Begins a snapshot that is overdue. Call it in each loop iteration. */
void retake_turn(struct raftio *x);

#endif
