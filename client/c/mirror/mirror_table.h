/*
 * mirror_table.h - the owners of names, by a hash of the name. One thread changes the table while
 * others read it without a lock.
 *
 *     slot, 64 bytes    | key, 16 | an owner, 24 | an owner, 24 |
 *
 * A slot has the last two owners of its name, each with the revision from which it held the name.
 * Readers ask for the state at `revision`, the last complete one. The changes of the next revision
 * replace the older of the two owners, which no reader needs any more. So readers never see a part
 * of a revision, however long it takes to apply it.
 *
 * The end of a node removes all its names. It is stored once, by node, and not in each slot.
 *
 * Invariants
 *   1. What a reader finds is right if no revision was completed while it read (mirror_store.h
 *      checks that). Otherwise it is arbitrary, but reading stays safe.
 *   2. A slot is used for another name only after the name was removed at a complete revision.
 *   3. Names are not stored. Their keys are SipHash values of 127 bits with a secret key: the
 *      probability that two of a million names share one is 2^-88.
 *   4. The memory of a table can be read until mirror_table_free().
 *
 * Threads: one writes, any may read. Memory: 96 to 145 bytes for each name, and 24 KiB.
 */
#ifndef CALLSIGN_CLIENT_MIRROR_MIRROR_TABLE_H
#define CALLSIGN_CLIENT_MIRROR_MIRROR_TABLE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct mirror_key {
    uint64_t words[2]; /* words[0] is never 0 */
};

struct mirror_owner {
    uint64_t revision;
    uint64_t node_id;
    uint64_t process_id;
};

struct mirror_down;
struct mirror_slot;

struct mirror_table {
    struct mirror_slot *slots;
    size_t slots_count;
    struct mirror_down *downs;
    size_t used; /* slots with a key */
    atomic_size_t downs_used;
    _Atomic(uint64_t) revision; /* the last complete revision */
    _Atomic(uint64_t) fresh_ms; /* see mirror.h */

    struct mirror_table *next; /* for mirror_store.c */
    bool is_spare;
};

/* Returns the number of slots for this number of names. There are four sizes for each power of two.
 */
size_t mirror_table_size(size_t names);

/* Returns NULL if out of memory. */
struct mirror_table *mirror_table_new(size_t slots_count);
/* NULL-safe. Call it only when no reader is left. */
void mirror_table_free(struct mirror_table *t);
/* Removes everything and returns the memory to the system. */
void mirror_table_clear(struct mirror_table *t);

/* Begins to load what mirror_table_find() will read. */
void mirror_table_prefetch(const struct mirror_table *t, const struct mirror_key *key);

/* Whether the name had an owner at that revision. */
bool mirror_table_find(const struct mirror_table *t, const struct mirror_key *key, uint64_t at,
                       struct mirror_owner *ret_owner);

/* --- The thread that writes ------------------------------------------------------ */

/* Whether a new table is needed before the next change: a larger one, or one without the removed
 * names. */
bool mirror_table_is_full(const struct mirror_table *t);

void mirror_table_put(struct mirror_table *t, const struct mirror_key *key,
                      const struct mirror_owner *owner);
void mirror_table_remove(struct mirror_table *t, const struct mirror_key *key, uint64_t revision);
void mirror_table_end_node(struct mirror_table *t, uint64_t node_id, uint64_t revision);

/* The number of names that are registered at revision `at`, or later. */
size_t mirror_table_count(const struct mirror_table *t, uint64_t at);
/* Copies the state at revision `at`, and the changes after it, to an empty table. */
void mirror_table_copy(const struct mirror_table *from, uint64_t at, struct mirror_table *to);

#endif
