/*
 * clocks.h - the time of a cluster, derived from the wall clocks of its voters.
 *
 * Tokens, invitations and the grace period of a rotation end at a date, and any one clock may show
 * a wrong one. So replicas tell each other their time, and use the median.
 *
 * Invariants
 *   1. Wrong clocks on a minority of the voters do not change the time by more than the right
 *      clocks differ.
 *   2. The time is `agreed` if a majority of the voters is within CLOCKS_AGREE_MS of it.
 *   3. What cannot be undone also needs a time that has run steadily: see clocks_has_passed(). That
 *      protects a single voter, and voters whose clocks jump together.
 *
 * `now_ms` is always that of base/clock.h, which never jumps; `wall_ms` counts from 1970.
 *
 * Threads: none of its own. Memory: that of the caller.
 */
#ifndef CALLSIGN_TRUST_CLOCKS_H
#define CALLSIGN_TRUST_CLOCKS_H

#include <stdbool.h>
#include <stdint.h>

enum {
    CLOCKS_MAX = 16,
    /* Clocks agree if they differ by at most this much. A larger change of the cluster's time
     * counts as a jump. */
    CLOCKS_AGREE_MS = 5 * 60 * 1000,
    CLOCKS_SETTLE_S = 86400, /* the time is trusted again this long after a jump */
};

/* The time of the cluster. The caller initializes the struct with zeros. */
struct clocks {
    int64_t base_ms; /* the time is now_ms + base_ms */
    bool is_known;   /* clocks_update() was called */
    bool is_agreed;
    uint64_t steady_since_ms; /* now_ms at the first update, or at the last jump */
};

/* The clocks of the voters, each as its wall_ms minus now_ms. */
struct clocks_readings {
    int64_t own_ms; /* this replica's clock; also in `bases_ms` if this replica votes */
    int64_t bases_ms[CLOCKS_MAX];
    unsigned count;  /* the number of entries in `bases_ms` */
    unsigned voters; /* all voters, including those whose clock is unknown */
};

/* Sets the time to the median of the readings. With an even count, it takes the middle reading
 * that is closer to the local clock. Without readings, it takes the local clock. */
void clocks_update(struct clocks *c, const struct clocks_readings *readings, uint64_t now_ms);

/* The time in seconds since 1970. */
uint64_t clocks_time_s(const struct clocks *c, uint64_t now_ms);

/* Whether `date_s` has definitely passed: the time is agreed, and has either reached that date
 * without a jump, or has run for CLOCKS_SETTLE_S since the last one. */
bool clocks_has_passed(const struct clocks *c, uint64_t date_s, uint64_t now_ms);
/* Whether the time is agreed, and has run for CLOCKS_SETTLE_S since the last jump. */
bool clocks_is_settled(const struct clocks *c, uint64_t now_ms);

#endif
