/*
 * coverage.h - counts events, to prove that each fault and its consequences happened.
 */
#ifndef CALLSIGN_TESTS_SIM_COVERAGE_H
#define CALLSIGN_TESTS_SIM_COVERAGE_H

#include <stdbool.h>
#include <stdint.h>

enum coverage {
#define SEEN(NAME, FROM, TEXT) SEEN_##NAME,
#include "coverage.def"
#undef SEEN
    COVERAGE_N
};

/* Whether all events have happened that a batch of `seeds` seeds must contain. */
bool coverage_is_complete(const uint64_t *seen, uint64_t seeds);

/* Prints the table, and marks the events that are missing. */
void coverage_print(const uint64_t *seen, uint64_t seeds);

#endif
