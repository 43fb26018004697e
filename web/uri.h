/*
 * uri.h - request targets: path, query, percent-decoding.
 *
 * Targets are read in place, as the client sent them: decoding never makes text longer. A percent
 * escape is decoded exactly once.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_WEB_URI_H
#define CALLSIGN_WEB_URI_H

#include <stdbool.h>
#include <stddef.h>

struct buf;

struct uri {
    char *path; /* not decoded; begins with '/', or is "*" */
    size_t path_len;
    char *query; /* not decoded, after the '?'; length 0: none */
    size_t query_len;
};

/* Decodes the escapes of letters, digits and -._~, which mean the same as the characters (RFC 3986,
 * 6.2.2.2), so that paths can be compared. Other escapes stay, and so does everything after a
 * malformed one. Returns the new length; the text ends with NUL, for which it has room. */
size_t uri_normalize(char *target, size_t len);

/*
 * Splits a request target in origin form, absolute form (scheme and authority
 * are dropped; without a path it means "/") or "*". False when it is neither, or holds a byte no
 * target may hold: a control character, a space or DEL. Bytes above 127 pass; where they end up in
 * a name, the name is checked.
 */
bool uri_split(char *target, size_t len, struct uri *ret_uri);

/* Decodes %XX in a path, in place; '+' stays. Returns false if an escape is malformed. */
bool uri_decode_path(char *text, size_t len, size_t *ret_len);

/* Like uri_decode_path(), but for a query, where '+' is a space. */
bool uri_decode_query(char *text, size_t len, size_t *ret_len);

/* Appends text as a value in a query: everything but letters, digits and -._~ is escaped. */
void uri_put_value(struct buf *out, const char *text, size_t len);

/* Whether a part of a target, which need not end with NUL, has exactly the bytes of `wanted`. */
bool uri_equals(const char *text, size_t len, const char *wanted);

/* One `key=value` of a query, not decoded. */
struct uri_pair {
    char *key;
    size_t key_len;
    char *value;
    size_t value_len;
};

/* Removes the first pair of the query. Returns false if none is left. Empty pairs (as in
 * "a=1&&b=2") are skipped; a pair without '=' has an empty value. */
bool uri_query_next(struct uri *uri, struct uri_pair *ret_pair);

#endif
