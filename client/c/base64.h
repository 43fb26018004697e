/*
 * base64.h - bytes in JSON strings, as base64 with padding (RFC 4648, 4).
 *
 * GnuTLS has this too, but libcallsign does not link to it.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_BASE64_H
#define CALLSIGN_CLIENT_BASE64_H

#include <stdbool.h>
#include <stddef.h>

struct json_doc;
struct text_buf;

/* Appends the text, without quotes. */
void base64_put(struct text_buf *out, const void *bytes, size_t n);

/* Appends the decoded text. Returns false if it is not base64, or the result does not fit. */
bool base64_decode(const char *text, size_t len, struct text_buf *out);

/* Replaces the content of `ret_bytes` by the decoded string. Returns false if `node` is no such
 * string, or the result does not fit. */
bool base64_read(const struct json_doc *doc, unsigned node, struct text_buf *ret_bytes);

#endif
