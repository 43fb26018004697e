/*
 * sequence.h - numbers the guarded changes of a client (docs/internals/clients.md, rule 24).
 *
 * Invariants
 *   1. The number never falls.
 *   2. After a request has ended unsettled, all further requests have a higher number than it.
 *   3. Requests that share a number raise it once, so that they rarely overtake each other.
 *
 * Threads: one at a time. Memory: that of the caller, all zero at first.
 */
#ifndef CALLSIGN_CLIENT_NET_SEQUENCE_H
#define CALLSIGN_CLIENT_NET_SEQUENCE_H

#include <stdbool.h>
#include <stdint.h>

struct sequence {
    uint64_t number;
    unsigned running; /* requests that have begun and not ended */
};

/* Returns the number for a request. `least` is the number that a refusal of it has named, or 0. */
uint64_t sequence_begin(struct sequence *s, uint64_t least);

/* Ends a request that has `number`. It is settled if no copy of it can arrive any more. */
void sequence_end(struct sequence *s, uint64_t number, bool is_settled);

#endif
