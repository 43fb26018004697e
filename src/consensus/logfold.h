/*
 * logfold.h - replaces the whole log of a stopped replica by one snapshot.
 *
 * Between the two calls, the caller may change the state. The snapshot is installed like one from
 * a leader, so after a crash the disk has either the old log or the snapshot.
 *
 * Threads: that of the disk's loop. Memory: the log, the state and the snapshot.
 */
#ifndef CALLSIGN_CONSENSUS_LOGFOLD_H
#define CALLSIGN_CONSENSUS_LOGFOLD_H

#include <raft.h>
#include <stdbool.h>

struct logfold {
    /* Set by the caller; the rest is zero. */
    struct raft_io *disk; /* initialized, but not loaded */
    struct fsm *fsm;      /* empty */

    bool is_storing;
    int status; /* 0, or libraft's code of the failure; the disk's `errmsg` may say more */
    struct raft_snapshot snapshot;
    struct raft_io_snapshot_put put;
};

/* Applies all entries to the state, whether they were committed or not. The last one must be a
 * configuration. Drops a restore that is unfinished. Sets `status`. */
void logfold_load(struct logfold *f);

/* After a successful load, begins to store the state. Run the loop while `is_storing` is set, and
 * then read `status`. On a full disk, it waits for space. */
void logfold_store(struct logfold *f);

#endif
