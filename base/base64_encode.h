/*
 * base64_encode.h - base64 with padding (RFC 4648, 4), for the replicas and the client.
 *
 * The encoder of GnuTLS took a third of a replica's time for a list of values.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_BASE_BASE64_ENCODE_H
#define CALLSIGN_BASE_BASE64_ENCODE_H

#include <stddef.h>
#include <stdint.h>

#define BASE64_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

/* Writes four characters for each three bytes or part of them, and no NUL. Returns their number. */
size_t base64_encode_into(const uint8_t *bytes, size_t n, char *ret_text);

#endif
