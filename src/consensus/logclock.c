#include "consensus/logclock.h"

#include <sys/param.h>

enum {
    US_PER_MS = 1000,
    /* log time may be 1/SLEW faster or slower than real time */
    SLEW = 16,
};

/* A log time above this limit (292,000 years from 1970) is no longer advanced. */
#define MS_MAX (INT64_MAX / US_PER_MS)

/* The time `stretch_us` after `from_us`, corrected towards the wall clock. */
static uint64_t advance(uint64_t from_us, uint64_t stretch_us, uint64_t wall_us)
{
    uint64_t to_us = from_us + stretch_us, slack_us = stretch_us / SLEW;

    if (wall_us > to_us) {
        return MIN(wall_us, to_us + slack_us);
    }
    return MAX(wall_us, to_us - slack_us);
}

uint64_t logclock_stamp(struct logclock *l, const struct logclock_sight *s)
{
    uint64_t wall_us = MIN(s->wall_ms, (uint64_t)MS_MAX) * US_PER_MS;
    uint64_t stretch_ms;

    if (s->log_ms >= MS_MAX) {
        return s->log_ms;
    }
    if (l->term != s->term) {
        *l = (struct logclock){.term = s->term, .at_ms = s->now_ms};
    }
    stretch_ms = MAX(s->now_ms, l->at_ms) - l->at_ms;
    l->at_ms += stretch_ms;
    stretch_ms = MIN(stretch_ms, (uint64_t)MS_MAX / 4);
    l->time_us = MAX(l->time_us, s->log_ms * US_PER_MS);
    l->time_us = advance(l->time_us, stretch_ms * US_PER_MS, wall_us);
    if (s->free) {
        l->time_us = MAX(l->time_us, wall_us);
    }
    return l->time_us / US_PER_MS;
}
