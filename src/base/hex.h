/*
 * hex.h - bytes and numbers as lower-case hexadecimal digits.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_BASE_HEX_H
#define CALLSIGN_BASE_HEX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { HEX_U64_DIGITS = 16 };

/* Writes 2 * n digits and a NUL. */
void hex_format(const uint8_t *bytes, size_t n, char *ret_text);

/* Writes HEX_U64_DIGITS digits and a NUL. */
void hex_format_u64(uint64_t value, char ret_text[HEX_U64_DIGITS + 1]);

/* The value of one digit, which may also be upper-case; -1 if it is not a digit. */
int hex_digit(char c);

/* Whether `text` begins with 2 * n digits; on false *ret_bytes is undefined. The bytes may
 * overwrite the text. */
bool hex_parse(const char *text, size_t n, uint8_t *ret_bytes);

/* Whether `text` is HEX_U64_DIGITS digits and no more; on false *ret_value is untouched. */
bool hex_parse_u64(const char *text, size_t len, uint64_t *ret_value);

#endif
