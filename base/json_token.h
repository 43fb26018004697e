/*
 * json_token.h - the one reader of JSON (RFC 8259). http/json.c uses it to read requests into
 * structs, client/c/json_doc.c to read responses into an array.
 *
 * Invariants of a text that json_scan_start(), json_scan_value() and json_scan_end() accepted
 *   1. It is one JSON value in well-formed UTF-8, without trailing text. A leading byte order mark
 *      is skipped.
 *   2. It has at most JSON_DEPTH_MAX levels, and at most JSON_MEMBERS_MAX members in each object.
 *   3. No object has two members of the same name (compared without escapes), and no string has
 *      half a surrogate pair.
 *
 * Threads: pure functions, for the daemon and the client. The time is linear in the length of the
 * text. Memory: no heap; strings are borrowed from the text; 20 KiB of stack at the deepest level.
 */
#ifndef CALLSIGN_BASE_JSON_TOKEN_H
#define CALLSIGN_BASE_JSON_TOKEN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    JSON_DEPTH_MAX = 8, /* the outermost value is level 1 if it is an object or array */
    JSON_MEMBERS_MAX = 64,
};

/* The text of a string between its quotes. */
struct json_text {
    const char *raw;
    size_t raw_len;
    bool escaped; /* `raw` contains escapes, which json_text_copy() decodes */
};

enum json_type {
    JSON_TYPE_NULL,
    JSON_TYPE_FALSE,
    JSON_TYPE_TRUE,
    JSON_TYPE_NUMBER,
    JSON_TYPE_STRING,
    JSON_TYPE_ARRAY,
    JSON_TYPE_OBJECT,
};

struct json_value {
    enum json_type type;
    struct json_text text; /* without the quotes or brackets */
};

struct json_scan {
    const char *at; /* on failure: where the fault is */
    const char *end;
    const char *why; /* on failure: what is wrong; static text */
    unsigned depth;  /* the number of objects and arrays that enclose `at` */
};

/* Called before each element of an array and each value of an object. `name` is that of the member,
 * or NULL in an array. It reads the value with json_scan_value(), or fails with json_scan_fail().
 */
typedef bool (*json_item_cb)(struct json_scan *s, const struct json_text *name, void *data);

/* Moves to the first value. Returns false if the text is not UTF-8. */
bool json_scan_start(struct json_scan *s, const char *text, size_t len);

/* Reads one value. Calls `on_item` for each of its elements or members, but not for deeper levels.
 * If `on_item` is NULL, the contents are only validated. */
bool json_scan_value(struct json_scan *s, json_item_cb on_item, void *data,
                     struct json_value *ret_value);

/* Ends the scan. Returns false if anything except white space follows the value. */
bool json_scan_end(struct json_scan *s);

/* Whether the next character, after white space, is `c`. */
bool json_scan_is_next(struct json_scan *s, char c);

/* Sets `why`; returns false. */
bool json_scan_fail(struct json_scan *s, const char *why);

/* Reads the name of a member and the colon after it. */
bool json_scan_name(struct json_scan *s, struct json_text *ret_name);

/* Iterates over the bytes of a string and decodes its escapes. */
struct json_text_bytes {
    const char *at;
    const char *end;
    char bytes[4]; /* the decoded bytes of the current character */
    size_t used;
    size_t count;
};

struct json_text_bytes json_text_bytes(const struct json_text *text);
/* Returns the next byte (0 to 255), or -1 at the end. */
int json_text_next(struct json_text_bytes *b);

/* Whether two strings are equal after their escapes are decoded. */
bool json_text_equal(const struct json_text *a, const struct json_text *b);

/* Writes the decoded string in UTF-8, without a NUL. If it is longer than to_bytes, returns false
 * and leaves `to` undefined. `to` may point to the input, because decoding never makes a string
 * longer. */
bool json_text_copy(const struct json_text *text, char *to, size_t to_bytes, size_t *ret_len);

/* The member names of one object, kept to detect duplicates. They are sorted by hash, then by text,
 * so a new name is usually read only once. Even if a client chooses colliding names, each is
 * compared with at most 7 others, so the time stays linear in the length of the input. */
struct json_name {
    struct json_text text;
    uint32_t hash;
};

struct json_names {
    unsigned count;
    struct json_name sorted[JSON_MEMBERS_MAX];
};

/* Adds a name. Returns false if it is already present, even with different escapes. The caller must
 * not add more than JSON_MEMBERS_MAX names. */
bool json_names_add(struct json_names *n, const struct json_text *text);

#endif
