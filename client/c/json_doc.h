/*
 * json_doc.h - the JSON response of a replica, whose members can be read in any order.
 *
 * A document is an array of nodes in the order of the text: an object or array is followed by its
 * contents, the name of a member by its value.
 *
 * Invariants
 *   1. A document is what base/json_token.h accepts, with at most JSON_DOC_NODES_MAX nodes.
 *   2. nodes[i].next is the index behind the last node of value i.
 *
 * Threads: none of its own. Memory: 32 bytes per node, which are reused for the next text. The
 * document points into the text, which must outlive it.
 */
#ifndef CALLSIGN_CLIENT_JSON_DOC_H
#define CALLSIGN_CLIENT_JSON_DOC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/json_token.h"

enum {
    JSON_DOC_NODES_MAX = 16384, /* 1000 entries of a list take about 11,000 */
    JSON_DOC_NONE = 0,          /* no node: the outermost value is not a member */
};

struct json_doc_node {
    enum json_type type;
    unsigned next;
    struct json_text text; /* without the quotes or brackets */
};

/* A struct that is initialised with zeros is an empty document. */
struct json_doc {
    unsigned count;
    unsigned cap;
    struct json_doc_node *nodes;
};

/* Parses the text. If it is invalid or memory runs out, returns false and leaves no nodes. */
bool json_doc_read(struct json_doc *doc, const char *text, size_t len);
void json_doc_fini(struct json_doc *doc);

bool json_doc_is_object(const struct json_doc *doc);

/* The value of a member; JSON_DOC_NONE if `object` is not an object or has no such member. */
unsigned json_doc_member(const struct json_doc *doc, unsigned object, const char *name);

/* Returns the first element of an array, or the one after `element`. JSON_DOC_NONE at the end, or
 * if `array` is not an array. */
unsigned json_doc_first(const struct json_doc *doc, unsigned array);
unsigned json_doc_after(const struct json_doc *doc, unsigned array, unsigned element);

/* Read the value of a member. Returns false, and the result is unchanged, if `object` has no such
 * member or the value does not fit: it has another type; an integer is not within 0 to 2^64-1, or
 * has a sign, a fraction or an exponent; a string is longer than size - 1 bytes or contains a
 * NUL. */
bool json_doc_u64(const struct json_doc *doc, unsigned object, const char *name,
                  uint64_t *ret_value);
bool json_doc_bool(const struct json_doc *doc, unsigned object, const char *name, bool *ret_value);
bool json_doc_string(const struct json_doc *doc, unsigned object, const char *name,
                     char *ret_string, size_t size);

bool json_doc_has(const struct json_doc *doc, unsigned object, const char *name);
/* Whether the member is `true`. */
bool json_doc_flag(const struct json_doc *doc, unsigned object, const char *name);
/* Whether the member is this string. A member that is missing, or no string, equals "". */
bool json_doc_equals(const struct json_doc *doc, unsigned object, const char *name,
                     const char *wanted);
/* Returns 0 if json_doc_u64() fails. */
uint64_t json_doc_number(const struct json_doc *doc, unsigned object, const char *name);

#endif
