/*
 * logclock.h - the time that a leader writes into log entries.
 *
 * This time decides when an idempotency key expires. If it followed a wall clock
 * that jumps forward, all keys would expire immediately, and a write that is
 * repeated with its key would be executed twice. So the time only approaches the
 * wall clock slowly.
 *
 * Invariants
 *   1. Within a term the time advances like the monotonic clock of this machine,
 *      at most 1/16 faster or slower, towards the wall clock. So at least nine of
 *      ten minutes of log time are real.
 *   2. A new leader continues from the time in the replicated state. The time
 *      without a leader is not counted, and no time is counted twice: a leader
 *      whose entries are committed was elected after the last committed entry.
 *   3. The time jumps forward to the wall clock only while no idempotency key is
 *      stored or in flight, so that nothing depends on it.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_LOGCLOCK_H
#define CALLSIGN_LOGCLOCK_H

#include <stdbool.h>
#include <stdint.h>

struct logclock {
    uint64_t term; /* the term in which the other fields were set, or 0 */
    uint64_t at_ms;
    uint64_t time_us;
};

/* What the time of an entry is computed from. */
struct logclock_sight {
    uint64_t term;   /* the leader's term */
    uint64_t now_ms; /* the leader's monotonic clock */
    uint64_t wall_ms;
    uint64_t log_ms; /* log time of the applied state */
    bool free;       /* no idempotency key is stored or in flight */
};

/* The time for the next entry. A new logclock is all zeros. */
uint64_t logclock_stamp(struct logclock *l, const struct logclock_sight *s);

#endif
