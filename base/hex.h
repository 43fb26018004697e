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

/* Parses the first 2 * n digits of `text`. If there are fewer, returns false and leaves *ret_bytes
 * undefined. `ret_bytes` may point to `text`. */
bool hex_parse(const char *text, size_t n, uint8_t *ret_bytes);

/* Parses exactly HEX_U64_DIGITS digits. For any other string, returns false and leaves *ret_value
 * unchanged. */
bool hex_parse_u64(const char *text, size_t len, uint64_t *ret_value);

#endif
