/*
 * base64_decode.h - reads base64 with padding (RFC 4648, 4), for the replicas and the client.
 *
 * The decoder of GnuTLS took half of a replica's instructions for a batch of values.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_BASE_BASE64_DECODE_H
#define CALLSIGN_BASE_BASE64_DECODE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Counts the digits before the padding. Returns false if `len` is no multiple of four. */
bool base64_decode_count(const char *text, size_t len, size_t *ret_digits);

/* The number of bytes that these digits encode. */
static inline size_t base64_decode_size(size_t digits)
{
    return digits / 4 * 3 + digits % 4 * 3 / 4;
}

/* Writes base64_decode_size(digits) bytes. Returns false if a character is no digit; the bytes are
 * then undefined. */
bool base64_decode_into(const char *text, size_t digits, uint8_t *ret_bytes);

/* Whether the last digit has set bits that belong to no byte. No encoder writes these. */
bool base64_decode_has_stray_bits(const char *text, size_t digits);

#endif
