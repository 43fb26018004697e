/*
 * json.h - reads JSON requests into structs, and writes JSON.
 *
 * json_read() fills a struct of the caller by a table of members. It passes the objects of a list
 * to the caller one by one.
 *
 * Invariants
 *   1. json_read() and json_check() accept what base/json_token.h accepts.
 *   2. Members that are not in the table are ignored. But a name that looks like a condition
 *      (condition.h) is refused, except in objects within the object. Objects of a JSON_LIST
 *      are checked too.
 *   3. An integer is exact over all of u64 or refused, never rounded.
 *
 * Threads: pure functions. The time is linear in the length of the text. Memory: 20 KiB of stack at
 * the deepest level, no heap.
 */
#ifndef CALLSIGN_HTTP_JSON_H
#define CALLSIGN_HTTP_JSON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/json_token.h"

struct buf;

enum { JSON_ESCAPE_MAX = 6 }; /* bytes written for one byte of text: \u001f */

/* The text between the braces of an object that is known to be valid. */
struct json_map {
    const char *raw;
    size_t raw_len;
};

enum json_kind {
    JSON_TEXT,  /* struct json_text */
    JSON_ID,    /* uint64_t, from an integer or a string of its decimal digits */
    JSON_BOOL,  /* bool */
    JSON_LIST,  /* struct json_list, which the caller fills in */
    JSON_MAP,   /* struct json_map, for json_members_next() */
    JSON_VALUE, /* struct json_value, of any type */
    JSON_ANY,   /* any value; only `seen` says that it was there */
};

/* A member that the caller wants. */
struct json_member {
    const char *key;
    enum json_kind kind;
    size_t offset; /* the offset of the value in the caller's struct */
};

struct json_schema {
    const struct json_member *members;
    unsigned count; /* at most 32 */
};

/* A list of objects or strings, and the function that takes them. */
struct json_list {
    const struct json_schema *schema; /* the members of each object; NULL for strings */
    void *values;                     /* the current object, or struct json_text */
    /* Takes the object in `values`; `seen` is as in struct json_result. An error ends the reading,
     * and *ret_why, static text, says what is wrong. The rest of the text is not checked yet. */
    enum err (*take)(void *data, uint32_t seen, const char **ret_why);
    void *data;
};

struct json_result {
    enum err err;    /* what json_read() returned */
    uint32_t seen;   /* bit i: members[i] was present */
    const char *why; /* on failure: what is wrong; static text */
    const char *key; /* on failure: the member of the schema that is wrong, or NULL */
    size_t at;       /* on failure: offset in the text */
    /* On failure in a list: the name of the list, and the number of objects taken before the
     * failure. Otherwise `list` is NULL. */
    const char *list;
    unsigned taken;
    /* On failure: the member that looks like a condition and is not supported here; raw is NULL
     * after other failures. */
    struct json_text condition;
};

/* Reads one object. ERR_BAD_JSON: it is not a JSON object, or a member has the wrong type;
 * ERR_BAD_ID: a JSON_ID is not an integer of u64; others: from the take() of a list. ret_result is
 * always set. Members that were not seen keep their value; on failure `values` is undefined. */
enum err json_read(const char *text, size_t len, const struct json_schema *schema, void *values,
                   struct json_result *ret_result);

/* Converts a JSON_VALUE as a JSON_ID. Returns false if it is none. */
bool json_parse_id(const struct json_value *value, uint64_t *ret_id);

/* Whether `text` is one JSON value of any type: ERR_OK or ERR_BAD_JSON. */
enum err json_check(const char *text, size_t len, struct json_result *ret_result);

/* Removes the first member from an object. *ret_value is the text of a string; its `raw` is NULL if
 * the value has another type. False if there are no more members. */
bool json_members_next(struct json_map *members, struct json_text *ret_key,
                       struct json_text *ret_value);

/* Appends `text`, which must be well-formed UTF-8, in quotes. */
void json_put_text(struct buf *out, const char *text, size_t len);
/* The number of bytes that json_put_text() appends. */
size_t json_text_len(const char *text, size_t len);
void json_put_string(struct buf *out, const char *text);
void json_put_bool(struct buf *out, bool value);

/* Appends `before` without escaping it, and then the number. */
void json_put_number(struct buf *out, const char *before, uint64_t value);
/* Appends milliseconds since 1970 as "2026-12-17T20:00:00.000Z". */
void json_put_time(struct buf *out, uint64_t time_ms);
/* Appends `before` and the time, or nothing if the time is 0. */
void json_put_known_time(struct buf *out, const char *before, uint64_t time_ms);

/* Quotes the numeric values of "id", "leader" and all members that end in "_id", because many
 * parsers round numbers above 2^53 (RFC 8259, 6). `text` must be JSON without spaces, as this
 * program writes it. */
void json_quote_ids(struct buf *text);

#endif
