#include "raft_fsm/snapshots/restore_floor.h"

#include <sys/param.h>

#include "raft_fsm/commands/command.h"

enum {
    US_PER_MS = 1000,
    /* The age of a backup raises the revision half as fast as the clock does, so that the clock
     * catches up. */
    AGE_REVISIONS_PER_MS = US_PER_MS / 2,
    /* Limits the effect of a wrong time in the backup. */
    AGE_MAX_MS = 2 * 3600 * 1000,
};

/* Programs that read JSON numbers as doubles round integers above this value. */
#define EXACT_END    (UINT64_C(1) << 53)
#define CLOCK_MAX_MS (EXACT_END / 2 / US_PER_MS)

/* Raises the backup's revision according to its age. A backup taken shortly after a restore has a
 * revision close to the clock, so that revision plus RESTORE_REVISIONS is ahead of the clock.
 * Without the age, two restores of that backup would get the same revision. */
static uint64_t add_age(const struct restore_floor *f)
{
    uint64_t age_ms;

    if (f->now_ms <= f->backup_time_ms) {
        return f->backup_revision;
    }
    age_ms = f->now_ms - f->backup_time_ms;
    if (age_ms > AGE_MAX_MS) {
        age_ms = AGE_MAX_MS;
    }
    return f->backup_revision + age_ms * AGE_REVISIONS_PER_MS;
}

static uint64_t follow_clock(const struct restore_floor *f)
{
    const uint64_t now_us = f->now_ms * US_PER_MS;
    uint64_t aged_revision;

    if (f->now_ms > CLOCK_MAX_MS || now_us < RESTORE_REVISIONS ||
        f->backup_revision > EXACT_END / 2) {
        return 0;
    }
    aged_revision = add_age(f);
    return MAX(now_us - RESTORE_REVISIONS, aged_revision);
}

enum err restore_floor_choose(const struct restore_floor *f, uint64_t *ret_revision)
{
    const uint64_t clock_revision = follow_clock(f);
    uint64_t revision = MAX(f->cluster_revision, f->backup_revision);

    revision = MAX(revision, f->above);
    revision = MAX(revision, clock_revision);
    if (revision >= EXACT_END - RESTORE_REVISIONS) {
        return ERR_REVISION_EXHAUSTED;
    }
    *ret_revision = revision;
    return ERR_OK;
}
