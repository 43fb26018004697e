/*
 * sweeper.h - decides when this gateway cleans up after ended sessions and dead gateways.
 *
 * The gateway that has the name SWEEPER_NAME does that for all. Two sweepers would only cost time.
 *
 * Threads: one. Memory: that of the caller, all zero at first.
 */
#ifndef CALLSIGN_CONSUL_SWEEPER_H
#define CALLSIGN_CONSUL_SWEEPER_H

#include "consul/sessions/session.h"

#define SWEEPER_NAME PAIR_HIDDEN "sweeper"

enum {
    SWEEPER_TICK_MS = 5000,
    SWEEPER_AGE_TICKS = 5, /* a deleted lock reserves quota for the next holder this long */
};

struct sweeper {
    struct session session;
    unsigned switches; /* store.switches at the last tick */
    uint64_t ticks;
    uint64_t revisions[SWEEPER_AGE_TICKS]; /* of the last ticks */
    uint64_t clean_revision;               /* at this one, nothing was left to do */
    uint64_t next_ms;
    bool has_dead_entries; /* in the catalog; they expire even if nothing changes */
};

/* Call it every SWEEPER_TICK_MS. */
void sweeper_tick(struct sweeper *s, struct task *t);

#endif
