/*
 * jitter.h - random numbers that keep clients out of step.
 *
 * Threads: any. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_NET_JITTER_H
#define CALLSIGN_CLIENT_NET_JITTER_H

#include <stddef.h>
#include <stdint.h>

/* Parent and child get different bytes after a fork. Early in boot, the clock is the fallback. */
void jitter_fill(void *bytes, size_t n);

/* Returns a number from 0 to limit - 1. */
uint64_t jitter_below(uint64_t limit);

#endif
