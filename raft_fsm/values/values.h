/*
 * values.h - the table of values: (environment, key) -> bytes (docs/decisions/0121-values.md).
 *
 * Invariants
 *   1. A stored value never changes. So a view needs only the root of the tree.
 *   2. `bytes` is the sum of values_cost(), and `digest` the sum of the values' hashes.
 *
 * Threads: one changes the table; any may walk a root that a view holds.
 * Memory: in the heap of the registry, up to a quarter more than `bytes`.
 */
#ifndef CALLSIGN_RAFT_FSM_VALUES_H
#define CALLSIGN_RAFT_FSM_VALUES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/shares.h"
#include "raft_fsm/state_types.h"
#include "raft_fsm/table/registry_tree.h"

struct findings;

enum {
    VALUES_BYTES_MAX = 256 << 20, /* the highest quota; snapshots have space for it */
    VALUES_OVERHEAD_BYTES = 128,  /* covers the head of a value and its share of the tree */
};

struct values {
    struct registry_tree tree;
    struct shares environments;       /* the number of values in each */
    struct shares environments_bytes; /* the part of `bytes` of each */
    uint64_t count;
    uint64_t bytes;
    uint64_t digest;
    bool is_draft;
};

/* What a value takes of the quota. */
static inline uint64_t values_cost(size_t key_len, size_t size)
{
    return VALUES_OVERHEAD_BYTES + key_len + size;
}

/* The values are freed with `heap`, which is borrowed. */
void values_init(struct values *t, struct registry_heap *heap, const uint8_t hash_key[16]);
void values_fini(struct values *t);

/* Makes a draft: a copy of `t`, in constant time, in which changes can be tried. Only its tree is
 * valid. `revision` is that of the registry, and changes need a higher one. Once `t` changes, the
 * draft may only be freed. Until it is freed, it keeps each record that was set in it. */
struct values *values_draft_new(const struct values *t, uint64_t revision);
/* NULL-safe. */
void values_draft_free(struct values *draft);

/* Returns false if there is no such value. *ret_value is valid until the next change. */
bool values_find(const struct values *t, const struct record_key *key, struct value *ret_value);

/* Stores a copy of `v`, whose revision is that of the change. */
void values_set(struct values *t, const struct value *v);
/* Removes a value, which must exist. `revision` is that of the change. */
void values_unset(struct values *t, const struct record_key *key, uint64_t revision);
/* Gives all values that revision. */
void values_renew(struct values *t, uint64_t revision);

/* Returns the value that a record of the tree belongs to. */
struct value values_of_record(const struct record *r);

/* Appends a value of a snapshot. Returns ERR_MALFORMED if it is not valid, is out of order, or
 * exceeds VALUES_BYTES_MAX and its reserve. */
enum err values_load(struct values *t, const struct value *v);

/* Compares all derived data with the values, for invariants.h. */
void values_verify(const struct values *t, struct findings *f);

#endif
