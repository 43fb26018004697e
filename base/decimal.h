/*
 * decimal.h - u64 in its one canonical decimal form: digits only, no sign, no
 * leading zero, at most 18446744073709551615. Used for ids and revisions
 * wherever they arrive: JSON, query, headers.
 */
#ifndef CALLSIGN_BASE_DECIMAL_H
#define CALLSIGN_BASE_DECIMAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { DECIMAL_MAX = 21 }; /* bytes of the longest number, with NUL */

/* Parses a number in canonical form. On failure, returns false and leaves *ret_value unchanged. */
bool decimal_parse(const char *text, size_t len, uint64_t *ret_value);

/* Writes `value` with a NUL; returns the number of digits. */
size_t decimal_format(uint64_t value, char ret_text[DECIMAL_MAX]);

#endif
