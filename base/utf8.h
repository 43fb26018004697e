/*
 * utf8.h - checks for well-formed UTF-8 (RFC 3629: no overlong forms, no surrogates, nothing above
 * U+10FFFF), and finds the characters that must be escaped for display.
 */
#ifndef CALLSIGN_BASE_UTF8_H
#define CALLSIGN_BASE_UTF8_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

bool utf8_valid(const void *bytes, size_t n);

/* Returns the length in bytes of the first character, or 0 if it is malformed. `n` must not be
 * 0. */
size_t utf8_sequence(const void *bytes, size_t n);

/* The code point of a well-formed character of n bytes. */
uint32_t utf8_decode(const void *bytes, size_t n);

/* Whether a character controls a display: C0, DEL, C1, the separators of lines and paragraphs, and
 * the bidirectional controls, which reorder the text around them. All are below U+10000. */
bool utf8_is_control(uint32_t code_point);

/* Returns the offset of the first character that controls a display although JSON allows it
 * unescaped, or `len` if there is none. In valid JSON it is within a string, so the caller can
 * replace it with \uXXXX. */
size_t utf8_find_json_control(const void *json, size_t len);

/* Copies as many whole characters as fit into `size` bytes, with '?' for each invalid byte and each
 * character that controls a display. Returns the length of the copy, which has no NUL. */
size_t utf8_copy_printable(const char *text, size_t len, char *to, size_t size);

#endif
