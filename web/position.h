/*
 * position.h - a place in the history of a registry, as clients write it: a
 * revision, and the mark of the history that it belongs to (marks.h).
 *
 *     1042                     a revision of any history
 *     1042-9f86d081884c7d65    with its mark, 16 lower-case hexadecimal digits, not 0
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_WEB_POSITION_H
#define CALLSIGN_WEB_POSITION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/decimal.h"
#include "base/hex.h"

enum { POSITION_MAX = DECIMAL_MAX + 1 + HEX_U64_DIGITS }; /* bytes of a position, with NUL */

struct position {
    uint64_t revision;
    uint64_t mark; /* the history mark, or 0 if there is none */
};

/* Both functions return false, and leave the result unchanged, if `text` is malformed. */
bool position_parse(const char *text, size_t len, struct position *ret_position);
bool position_parse_mark(const char *text, size_t len, uint64_t *ret_mark);

/* Writes the position with a NUL; returns its length. */
size_t position_format(const struct position *p, char ret_text[POSITION_MAX]);

#endif
