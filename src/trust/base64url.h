/*
 * base64url.h - bytes as base64url without padding (RFC 4648, 5), for tokens and invitations.
 *
 * Threads: pure functions. Memory: none that outlives a call.
 */
#ifndef CALLSIGN_TRUST_BASE64URL_H
#define CALLSIGN_TRUST_BASE64URL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct buf;

/* Appends the digits for n bytes to `out`. Makes no copy of the bytes, which may be a secret. */
void base64url_encode(const uint8_t *bytes, size_t n, struct buf *out);

/* Appends the bytes of `text` to `out`. The caller limits the length of `text`. Returns false if it
 * is empty or malformed, or if `out` overflows. */
bool base64url_decode(const char *text, struct buf *out);

#endif
