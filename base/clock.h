/*
 * clock.h - a clock that also runs while the machine is suspended (CLOCK_BOOTTIME).
 *
 * CLOCK_MONOTONIC and the time of event loops stand still meanwhile. Clients, leases and claims of
 * other machines do not.
 *
 * Threads: any; each loop has its own struct clock. Memory: that of the caller.
 */
#ifndef CALLSIGN_BASE_CLOCK_H
#define CALLSIGN_BASE_CLOCK_H

#include <stdint.h>
#include <time.h>

/* Milliseconds since the machine was started. */
uint64_t clock_now_ms(void);
/* Microseconds since the machine was started. */
uint64_t clock_now_us(void);

/* Like clock_now_ms(), but excludes the time for which the machine was suspended. */
uint64_t clock_awake_ms(void);

/* Milliseconds since 1970 on the wall clock, which can be wrong and can jump. */
uint64_t clock_wall_ms(void);

/* Returns the time `us` microseconds from now, for pthread_cond_timedwait() with a condition
 * variable that uses CLOCK_MONOTONIC. */
struct timespec clock_deadline(uint64_t us);

struct clock {
    uint64_t loop_ms;      /* the last time that was corrected */
    uint64_t suspended_ms; /* how long the machine has been suspended since it was started */
};

/* Corrects the time of an event loop, which is CLOCK_MONOTONIC in milliseconds. The result is
 * comparable with clock_now_ms() and never goes back. `c` is zero at first. */
uint64_t clock_correct(struct clock *c, uint64_t loop_ms);

/* Detects that a loop did not run for a while, because the process was stopped or starved, or the
 * machine was suspended. Each caller needs its own zero-initialized instance, because a pause can
 * begin between two callers in one iteration. */
struct clock_pause {
    uint64_t seen_ms;  /* time of the last call */
    uint64_t woken_ms; /* the end of the last pause, or 0 if there was none */
};

/* Call this in each iteration of the loop. If the last call was at least min_ms ago, returns the
 * length of that pause. Otherwise returns 0. */
uint64_t clock_note_pause(struct clock_pause *p, uint64_t now_ms, uint64_t min_ms);

#endif
