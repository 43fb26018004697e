/*
 * duration.h - durations in the notation of Go, such as "1m30s" or "10.0s".
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_CONSUL_DURATION_H
#define CALLSIGN_CONSUL_DURATION_H

#include <stdbool.h>
#include <stdint.h>

#define DURATION_MS UINT64_C(1000000)
#define DURATION_S  UINT64_C(1000000000)

/* Returns false if the text is malformed, or the duration is negative or above INT64_MAX. */
bool duration_parse(const char *text, uint64_t *ret_ns);

#endif
