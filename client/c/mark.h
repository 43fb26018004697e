/*
 * mark.h - marks. With a mark a cluster can check whether a revision belongs to its own
 * history. It is 16 lower-case hexadecimal digits; callers use it as a number other than 0.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_MARK_H
#define CALLSIGN_CLIENT_MARK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    MARK_MAX = 17,        /* bytes of a mark, with NUL */
    MARK_HEADER_MAX = 32, /* bytes of the header line, with NUL */
};

/* On false *ret_mark is unchanged. */
bool mark_parse(const char *s, size_t n, uint64_t *ret_mark);
void mark_format(uint64_t mark, char ret_text[MARK_MAX]);

/* The header that sends a mark. */
void mark_format_header(uint64_t mark, char ret_line[MARK_HEADER_MAX]);

/* Parses a revision with an optional mark: "1042" or "1042-9f86d081884c7d65". A missing mark is 0.
 * Returns false for invalid text, and leaves both results unchanged. */
bool mark_parse_position(const char *s, uint64_t *ret_revision, uint64_t *ret_mark);

#endif
