/*
 * text.h - a text buffer with a limit, and the encodings that the client writes:
 * percent-encoding and JSON strings.
 *
 * Invariants
 *   1. `data` is NUL-terminated, or NULL if nothing was added yet.
 *   2. `len` never exceeds `max`. Text that would exceed it, or needs memory that is
 *      not available, is dropped. Then `failed` is set, until text_clear().
 *
 * Threads: none of its own. Memory: at most max + 1 bytes.
 */
#ifndef CALLSIGN_CLIENT_TEXT_H
#define CALLSIGN_CLIENT_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct text_buf {
    char *data;
    size_t len;
    size_t cap;
    size_t max;
    bool failed;
};

void text_init(struct text_buf *t, size_t max);
void text_fini(struct text_buf *t);

/* Removes the text and resets `failed`; keeps the memory. */
void text_clear(struct text_buf *t);

/* The text as a C string. Borrowed until the next change. */
const char *text_string(const struct text_buf *t);

void text_put(struct text_buf *t, const void *bytes, size_t n);
void text_put_string(struct text_buf *t, const char *s);
void text_put_u64(struct text_buf *t, uint64_t value);

/* Writes all but the unreserved characters of RFC 3986 as %XX. */
void text_put_percent(struct text_buf *t, const char *s);

/* Adds quotes and escapes, also for control characters (utf8.h) except DEL; `s` must be UTF-8. */
void text_put_json(struct text_buf *t, const char *s);

/*
 * Writes control characters (utf8.h) and bytes that are not UTF-8 as \xNN, so that
 * a name cannot send commands to the terminal, or reorder its line.
 */
void text_put_visible(struct text_buf *t, const char *s);
void text_put_visible_bytes(struct text_buf *t, const char *s, size_t left);

/* Copies n bytes and a NUL to `to`, which has `size` bytes. Returns false, and `to` is unchanged,
 * if that is too small. */
bool text_copy(char *to, size_t size, const char *bytes, size_t n);

/* Whether `s` has no control characters, such as line feeds. */
bool text_is_line(const char *s);

/* Appends an earlier cause to the message of a timeout, unless it is empty or is there already.
 * `size` is that of the buffer; what does not fit is cut. */
void text_add_cause(char *message, size_t size, const char *cause);

#endif
