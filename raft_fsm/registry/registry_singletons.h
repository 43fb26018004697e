/*
 * registry_singletons.h - reads the records of singletons: the last holders of each lock that was
 * held by a lease with the attribute callsign.lead or by a ticket with a role, that has had a
 * waiter, or that was paused.
 *
 * registry_locks_walk_name() gives the present tickets of a name. A record has no holder while its
 * waiters have only waited for a plain entry.
 *
 * Invariants
 *   1. Records change no revision, no grant, and no result except those of COMMAND_LOCKS_FORGET
 *      and COMMAND_LOCKS_REPORT.
 *   2. A holder without an end has a ticket. Each ticket that blocks a name with a record is its
 *      last holder, unless the ticket is plain.
 *   3. There are no records without FEATURE_SINGLETONS.
 *
 * Threads: the one that applies commands. Records and strings are valid until the next command.
 * Memory: see singletons.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_SINGLETONS_H
#define CALLSIGN_RAFT_FSM_REGISTRY_SINGLETONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/state_types.h"

struct registry;
struct singleton;

/* Returns NULL if the name has no record. name->owner is ignored. */
const struct singleton *registry_singletons_find(const struct registry *r,
                                                 const struct entry *name);

/* Finds the first name from `from` on, in the order of (env_id, name), that has a pause or, unless
 * `only_paused`, is a singleton. That includes held ones whose record did not fit into the budget.
 * With `skips_from`, the name is after `from`. Returns false if there is none. */
bool registry_singletons_seek(const struct registry *r, const struct entry *from, bool skips_from,
                              bool only_paused, struct entry *ret_name);

/* Whether a COMMAND_LOCKS_HEARD for this node would have an effect. */
bool registry_singletons_await(const struct registry *r, uint64_t node_id);

const struct singleton_head *registry_singletons_head(const struct singleton *s);

/* `index` must be below the count in the head; 0 is the oldest holder. */
struct singleton_holder registry_singletons_holder(const struct singleton *s, unsigned index);

/* The last moves, pauses and resumes of the name. */
struct singleton_operations registry_singletons_operations(const struct singleton *s);

/* Where a node runs, as a record would say it. The strings are borrowed from the node. */
struct singleton_place {
    struct singleton_text host; /* callsign.host, or else the host of the address */
    struct singleton_text pid;
    struct singleton_text parent; /* callsign.parent (registry_nesting.h) */
    bool is_declared;
    bool is_checked;
    enum singleton_kind kind;
};

struct singleton_place registry_singletons_place(const struct node_info *node);

/* The number of records, and how much of their budget they take. */
uint64_t registry_singletons_count(const struct registry *r);
uint64_t registry_singletons_bytes(const struct registry *r);

#endif
