/*
 * timespan.h - the times in the options and settings of all our programs.
 *
 * A time is a number with up to three decimals and one of the units ms, s, m, min, h and d, or a
 * sum of these: "500ms", "1.5h", "1m30s". A number alone has the unit of its option. The gateway's
 * requests have Consul's notation instead (consul/task/duration.h).
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_BASE_TIMESPAN_H
#define CALLSIGN_BASE_TIMESPAN_H

#include <stdbool.h>
#include <stdint.h>

/* The value of a unit is its length in milliseconds. */
enum timespan_unit {
    TIMESPAN_MS = 1,
    TIMESPAN_SECOND = 1000,
    TIMESPAN_MINUTE = 60 * TIMESPAN_SECOND,
    TIMESPAN_HOUR = 60 * TIMESPAN_MINUTE,
    TIMESPAN_DAY = 24 * TIMESPAN_HOUR,
};

/* Rounds down to milliseconds. `bare` is the unit of a number alone. Returns false if the text is
 * malformed, if a number is above UINT32_MAX, or if one would be rounded to 0. */
bool timespan_parse_ms(const char *text, enum timespan_unit bare, uint64_t *ret_ms);

/* Parses an option in seconds, in which a number alone is seconds. Returns false where
 * timespan_parse_ms() does, and if the seconds are not whole. */
bool timespan_parse_s(const char *text, uint64_t *ret_s);

/* Parses a wait of 0 to 1h like timespan_parse_ms(). A number alone is seconds. */
bool timespan_parse_wait(const char *text, uint32_t *ret_ms);

#endif
