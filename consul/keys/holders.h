/*
 * holders.h - keeps the two records of a lock in agreement.
 *
 * The lock itself is a name that equals the key, and ends with a lease. Clients see the holder in
 * the key's note, a value that does not expire. An "orphan" is a key whose note shows a session
 * that has ended, or has lost the name. To "settle" it is to release or delete it, as the Behavior
 * of that session says.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_HOLDERS_H
#define CALLSIGN_CONSUL_HOLDERS_H

#include "consul/store/pair.h"

/* Returns the orphans among the pairs, and those that were released since they were read. */
struct pair_selection holders_find_orphans(struct task *t, struct pair_selection s);

/* Settles the pairs, in batches. A batch does nothing if one of its keys has changed. */
void holders_settle(struct task *t, struct pair_selection orphans);

/* Examines the name of a key whose note shows no holder. If a live session has it, another client
 * has removed or overwritten the note: that session gets an existing key back, with `flags` if it
 * has none, and the name of a deleted key is freed. Returns whether the key must be read again. */
bool holders_repair(struct task *t, const struct pair *p, uint64_t flags);

#endif
