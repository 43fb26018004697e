/*
 * value.h - values as JSON, with their bytes in base64 (RFC 4648, 4).
 *
 * Threads: pure functions. Memory: temporary copies of one value.
 */
#ifndef CALLSIGN_HTTP_VALUE_H
#define CALLSIGN_HTTP_VALUE_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct buf;
struct json_text;
struct value;

enum { VALUE_JSON_BYTES = 128 }; /* the JSON of a value without its key and its bytes, at most */

static inline size_t value_base64_len(size_t size)
{
    return (size + 2) / 3 * 4;
}

/* Appends the beginning of an object: "key", "env_id" and "revision". */
void value_put_fields(struct buf *out, const struct value *v);
/* Appends the member "value". */
void value_put_bytes(struct buf *out, const void *bytes, size_t size);
/* Appends a whole object with "size" and, unless v->bytes is NULL, "value". */
void value_put(struct buf *out, const struct value *v);
/* Appends an object like value_put(), with the first `folder_len` bytes of the key as "folder",
 * unless `folder_len` is 0. */
void value_put_in_folder(struct buf *out, const struct value *v, size_t folder_len);

/* Replaces the content of `ret_bytes` by the decoded string. Errors: ERR_BAD_JSON if it is not
 * base64 with padding, ERR_BODY_TOO_LARGE if it does not fit. */
enum err value_decode(const struct json_text *text, struct buf *ret_bytes);

#endif
