/*
 * registry_tree.h - the ordered index: a copy-on-write B+tree over (environment, name) whose leaves
 * point to the records.
 *
 * Nodes that a view may see never change: before such a node is written, it and the path to it are
 * copied (registry_heap.h says which nodes those are). So a copy of the root pointer is a
 * consistent copy of the whole table.
 *
 * Invariants (registry_tree_is_valid() tests them)
 *   1. All leaves have height 0, and the children of a node are one lower than the node.
 *   2. Keys are in rising order, within a node and from node to node.
 *   3. A slot of an inner node has the first record below it.
 *   4. All keys of a node begin with its `common` part. The hint of a slot is the next 8 bytes of
 *      its key, so most comparisons do not read a record.
 *   5. Only the root may be empty.
 *
 * Threads: one writes; any other may walk a root that a view holds.
 * Memory: 16 bytes for each slot, 1 KiB for each leaf.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_TREE_H
#define CALLSIGN_RAFT_FSM_REGISTRY_TREE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/table/record.h"

struct registry_heap;
struct registry_node;

struct registry_tree {
    struct registry_heap *heap; /* borrowed */
    struct registry_node *root;
};

/* Return false to end the walk. */
typedef bool (*registry_tree_visit_cb)(void *data, const struct record *r);

void registry_tree_init(struct registry_tree *t, struct registry_heap *heap);

/* Adds a record. Its key must not be in the tree. Its revision is the birth of new nodes. */
void registry_tree_insert(struct registry_tree *t, struct record *r);

/* Like registry_tree_insert(), but without a search. The key must be above all others. */
void registry_tree_append(struct registry_tree *t, struct record *r);

/* Replaces the record with the same key. */
void registry_tree_replace(struct registry_tree *t, struct record *r);

/* Removes and returns the record with that key, which must be in the tree. `revision` is that of
 * the change. */
struct record *registry_tree_remove(struct registry_tree *t, const struct record_key *k,
                                    uint64_t revision);

/* Returns the first record that is not before `from`, or NULL. `from` may be NULL. */
const struct record *registry_tree_first(const struct registry_tree *t,
                                         const struct record_key *from);

/* Returns the last record in order, or NULL if the tree is empty. */
const struct record *registry_tree_last(const struct registry_tree *t);

/* Visits the records in order, beginning with `from`, or all if that is NULL. */
void registry_tree_walk(const struct registry_node *root, const struct record_key *from,
                        registry_tree_visit_cb visit, void *data);

/* Whether the invariants hold. Reads each record. */
bool registry_tree_is_valid(const struct registry_tree *t);

#endif
