/*
 * cursor.h - the cursor of a list: the name after which the next page begins, as text that never
 * needs escaping.
 *
 * It consists of the version "01" and the bytes of the name, in lower-case hexadecimal digits.
 * Clients must not interpret it.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_HTTP_CURSOR_H
#define CALLSIGN_HTTP_CURSOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct buf;

void cursor_text_put(struct buf *out, const char *name, size_t len);
/* Appends the member "next" to a JSON object. The next page begins after this name. */
void cursor_put_next(struct buf *out, const char *name, size_t len);

/* Decodes in place: then the first *ret_len bytes of `text` are the name. Returns false if this is
 * not a cursor of this version, or its name is invalid. */
bool cursor_text_read(char *text, size_t len, size_t *ret_len);

/* These functions write and read the cursor of a list of several environments. It ends with "." and
 * the environment. */
void cursor_put_next_in_env(struct buf *out, const char *name, size_t len, uint64_t env_id);
bool cursor_text_read_in_env(char *text, size_t len, size_t *ret_len, uint64_t *ret_env_id);

#endif
