/*
 * record.h - one registered name in memory, and the order of names: by environment, then by the
 * bytes of the name.
 */
#ifndef CALLSIGN_RAFT_FSM_RECORD_H
#define CALLSIGN_RAFT_FSM_RECORD_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/list.h"

struct record_key {
    uint64_t env_id;
    const char *name; /* not NUL-terminated; borrowed */
    size_t name_len;
};

struct record {
    uint64_t revision; /* first, because it is also the birth for registry_heap.h */
    uint64_t env_id;
    uint64_t node_id;
    uint64_t process_id;
    struct list link; /* in the list of its node (nodes.h, claims.c); views do not read it */
    uint16_t name_len;
    char name[];
};

static inline size_t record_bytes(size_t name_len)
{
    return offsetof(struct record, name) + name_len;
}

static inline struct record_key record_key(const struct record *r)
{
    return (struct record_key){r->env_id, r->name, r->name_len};
}

/* Negative, 0 or positive if `a` comes before, equals or comes after the key of the record. */
static inline int record_compare(const struct record_key *a, const struct record *b)
{
    size_t n = a->name_len < b->name_len ? a->name_len : b->name_len;
    int order;

    if (a->env_id != b->env_id) {
        return a->env_id < b->env_id ? -1 : 1;
    }
    order = memcmp(a->name, b->name, n);
    if (order != 0) {
        return order;
    }
    if (a->name_len == b->name_len) {
        return 0;
    }
    return a->name_len < b->name_len ? -1 : 1;
}

#endif
