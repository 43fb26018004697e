/*
 * command_node.h - the terms of a node's lease, and their bytes.
 *
 * Attributes are pairs of strings. They are encoded in rising order of their keys, so that equal
 * attributes have equal bytes (docs/internals/protocol.md).
 *
 * Threads: pure functions. Memory: none of its own.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_NODE_H
#define CALLSIGN_RAFT_FSM_COMMAND_NODE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"

enum {
    COMMAND_TTL_MIN_MS = 1000,
    COMMAND_TTL_MAX_MS = 600000,
    /* With FEATURE_LONG_LEASES: twice the longest TTL of a Consul session, and its lock delay. */
    COMMAND_LONG_TTL_MAX_MS = 172860000,
    COMMAND_ADDRESS_MAX = 255,     /* bytes */
    COMMAND_ATTRIBUTES_MAX = 1024, /* bytes, as encoded */
    COMMAND_ATTRIBUTES_COUNT_MAX = 16,
    COMMAND_ATTRIBUTE_KEY_MAX = 64,    /* bytes of a key, at least 1 */
    COMMAND_ATTRIBUTE_VALUE_MAX = 256, /* bytes of a value */
};

struct command_node {
    uint32_t ttl_ms;
    const char *address; /* UTF-8 without NUL, not terminated; borrowed */
    size_t address_len;
    const void *attributes; /* borrowed */
    size_t attributes_len;
};

/* One attribute; borrowed. */
struct command_attribute {
    const char *key;
    size_t key_len;
    const char *value;
    size_t value_len;
};

bool command_node_valid(const struct command_node *n);

/* Writes or reads the terms, without validating the input. */
void command_node_code(struct codec x, struct command_node *n);

/* Sorts the attributes and appends their bytes to `out`. Returns false if two have the same key,
 * one is not valid, or there are too many bytes or attributes. */
bool command_node_put_attributes(struct command_attribute *attributes, unsigned count,
                                 struct buf *out);

/* Reads the attribute at offset `*at` of valid attributes, and moves `*at` to the next one. Start
 * with offset 0. Returns false at the end. */
bool command_node_next_attribute(const void *attributes, size_t len, size_t *at,
                                 struct command_attribute *ret_attribute);

/* The attributes must be valid. */
bool command_node_has_attribute(const void *attributes, size_t len, const char *key);

#endif
