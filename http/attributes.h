/*
 * attributes.h - the attributes of a node as JSON.
 *
 * Threads: pure functions. Memory: none of its own.
 */
#ifndef CALLSIGN_HTTP_ATTRIBUTES_H
#define CALLSIGN_HTTP_ATTRIBUTES_H

#include <stdbool.h>

#include "http/json.h"

struct buf;
struct node_info;

/* What attributes_put() requires, for messages. */
#define ATTRIBUTES_RULE                                                                            \
    "attributes must be at most 16 members, with names of 1 to 64 bytes and strings of up to 256 " \
    "bytes, all without NUL and 1024 bytes together"

/* Removes the escapes of a string in place. Returns false if the string is malformed, or if the
 * result would be longer than the input. */
bool attributes_unescape(struct json_text *text);

/* Appends the members, sorted and encoded (command_node.h), to `out`. Their escapes are removed in
 * place. Returns false if there are too many, or one is not valid. */
bool attributes_put(struct json_map members, struct buf *out);

/* Appends the members "address":"10.0.0.3:4000","attributes":{"zone":"a"}. */
void attributes_put_with_address(struct buf *out, const struct node_info *node);
/* Appends only the object of the attributes. */
void attributes_put_object(struct buf *out, const struct node_info *node);

#endif
