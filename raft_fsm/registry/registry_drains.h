/*
 * registry_drains.h - keeps singletons from starting on a drained host (docs/api/drains.md).
 *
 * A waiter is "drained" while its host has a drain, and its lease has callsign.lead or its ticket
 * has a role. It is then no standby. If the lease is part of a job (registry_nesting.h), and the
 * ticket is not that of a service, it still gets its lock, and counts as undrained below.
 * That is derived from the present state, and never stored.
 *
 *   WAITS    -> WITHHELD  it is drained when its turn comes    choose_waiter() in registry_locks.c
 *   WITHHELD -> WAITS     it is no longer drained, and its     wake_withheld
 *                         name has no claim
 *
 * Invariants
 *   1. A drained waiter gets its lock only if its node has the entry of the name already.
 *   2. A withheld ticket keeps its number, but is not in the queue: it refuses no claim and no put,
 *      and polls of its client do not bring it back.
 *   3. One command wakes at most REGISTRY_LOCKS_STEP tickets. The leader proposes
 *      COMMAND_DRAIN_WAKE while others can be woken, also after a change of a lease or a claim.
 *   4. Each change of a drain takes one revision, which the history shows.
 *
 * The result of COMMAND_DRAIN_SET has since_ms in owner.node_id, and until_ms in owner.process_id.
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_DRAINS_H
#define CALLSIGN_RAFT_FSM_REGISTRY_DRAINS_H

#include <stdbool.h>

#include "raft_fsm/locks/drains.h"

struct command;
struct lock;
struct registry;
struct verdict;

/* Returns the drains of the host, or all if it is empty. Callers may change only their clocks. */
struct drain_span registry_drains_list(const struct registry *r, struct singleton_text host);

/* Whether the check of the majority would pass now. `wish` must have voters. */
bool registry_drains_keep_majority(const struct registry *r, const struct command_drain *wish);

/* Whether COMMAND_DRAIN_WAKE would have an effect. */
bool registry_drains_can_wake(const struct registry *r);

/* --- For the rest of the registry ---------------------------------------------- */

/* Whether the ticket is a drained waiter. */
bool registry_drains_cover(const struct registry *r, const struct lock *l);

/* Whether it is one, and must not get its lock. */
bool registry_drains_withhold(const struct registry *r, const struct lock *l);

/* Whether that is so, and its lock is free and not paused. */
bool registry_drains_deny(const struct registry *r, const struct lock *l);

/* Applies a command of COMMAND_FAMILY_DRAIN. */
void registry_drains_apply(struct registry *r, const struct command *c, struct verdict *v);

#endif
