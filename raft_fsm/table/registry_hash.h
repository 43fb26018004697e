/*
 * registry_hash.h - the index for single names: a keyed hash table in 1024 shards.
 *
 * Each shard grows alone, so with ten million names the longest pause is for moving about ten
 * thousand slots of 8 bytes. A slot contains the pointer and the bits of the hash that determine
 * its place, so moving it does not read the record.
 *
 * Threads: one. Memory: 8 bytes a slot at a load of 0.4 to 0.8.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_HASH_H
#define CALLSIGN_RAFT_FSM_REGISTRY_HASH_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/table/record.h"

enum { REGISTRY_HASH_SHARDS = 1024 };

struct registry_shard {
    uint64_t *slots;   /* owned; NULL while the shard is empty */
    uint32_t capacity; /* a power of two, or 0 */
    uint32_t used;
};

struct registry_hash {
    uint8_t key[16];
    struct registry_shard shards[REGISTRY_HASH_SHARDS];
};

/* `key` consists of random bytes of this process, so that no client can choose names that
 * collide. */
void registry_hash_init(struct registry_hash *h, const uint8_t key[16]);
void registry_hash_fini(struct registry_hash *h);

/* Frees up to `shards_max` shards of an index that is no longer used. Returns false if there were
 * none left. */
bool registry_hash_drop(struct registry_hash *h, unsigned shards_max);

/* The hash of the key, for the other functions. */
uint64_t registry_hash_value(const struct registry_hash *h, const struct record_key *k);

/* Prefetches the slot for the hash `value` into the CPU cache. */
void registry_hash_prefetch(const struct registry_hash *h, uint64_t value);

/* Returns the record, which is borrowed, or NULL if the name is not in the table. */
struct record *registry_hash_find(const struct registry_hash *h, uint64_t value,
                                  const struct record_key *k);

/* The number of records in the table. */
uint64_t registry_hash_count(const struct registry_hash *h);

/* Adds a record. Its key must not be in the table. */
void registry_hash_insert(struct registry_hash *h, uint64_t value, struct record *r);

/* Fill an empty table faster than registry_hash_insert(): collect all records, then arrange them,
 * each shard within the CPU cache. In between, the table must not be searched or changed. */
void registry_hash_collect(struct registry_hash *h, uint64_t value, struct record *r);
void registry_hash_arrange(struct registry_hash *h);

/* Replaces `old`, which must be in the table, by `r`, which has the same key. */
void registry_hash_replace(struct registry_hash *h, uint64_t value, const struct record *old,
                           struct record *r);

/* Removes `old`, which must be in the table. */
void registry_hash_remove(struct registry_hash *h, uint64_t value, const struct record *old);

#endif
