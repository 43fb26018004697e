/*
 * restore_floor.h - chooses the revision of a restore, before the restore is proposed.
 *
 * Revisions are fencing tokens, and a lost cluster may have given out more of them than its backup
 * shows. So a restore also raises the revision to the time in microseconds since 1970, which no
 * cluster overtakes by writing. docs/decisions/0083-restore.md says what this assumes.
 *
 * The result goes into the command `begin` in place of the backup's revision. So the state machine
 * needs no clock, and replicas of every release apply it in the same way.
 *
 * COMMAND_RAISE uses it too, with the surviving state in place of the backup.
 *
 * Invariants
 *   1. The restored revision is at least RESTORE_REVISIONS above the cluster's, the backup's and
 *      the operator's bound, and it is below 2^53.
 *   2. A clock raises it to about 2^52 at most. One that shows a later time, after the year 2112,
 *      is wrong and is ignored.
 *
 * Threads: a pure function. Memory: none.
 */
#ifndef CALLSIGN_RAFT_FSM_RESTORE_FLOOR_H
#define CALLSIGN_RAFT_FSM_RESTORE_FLOOR_H

#include <stdint.h>

#include "base/err.h"

/* The highest value of above=. It leaves 10^15 revisions, or a million restores. */
#define RESTORE_FLOOR_ABOVE_MAX UINT64_C(8000000000000000)

struct restore_floor {
    uint64_t cluster_revision;
    uint64_t backup_revision;
    uint64_t backup_time_ms; /* the log time in the backup */
    uint64_t above;          /* a revision that the operator knows to be used, or 0 */
    uint64_t now_ms;         /* since 1970 */
};

/* Sets the revision for the command `begin`, which adds RESTORE_REVISIONS.
 * ERR_REVISION_EXHAUSTED: the sum would not be below 2^53. */
enum err restore_floor_choose(const struct restore_floor *f, uint64_t *ret_revision);

#endif
