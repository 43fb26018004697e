/*
 * registry_steering.h - an operator moves, pauses or resumes a lock (COMMAND_LOCKS_STEER).
 *
 * The result of the command:
 *
 *   OK                 `changed` is false if there was nothing to do. For a move, `owner` is the
 *                      entry, if any, and `results` has the chosen waiter as its one owner, if any
 *   NOT_A_LOCK         move, pause: the entry is not a lock
 *   NAME_PAUSED        move, exclusive pause
 *   PROCESS_NOT_FOUND  move without a token: there is neither a holder nor a chosen waiter
 *   NO_STANDBY         move
 *   TOO_MANY_LOCKS     pause: see pauses_fit()
 *
 * Invariants
 *   1. These operations only choose and delay the next grant. registry_locks.h still decides it.
 *   2. A paused name has no claim, and no entry except that of a ticket in LOCK_STOPS.
 *   3. A name has at most one chosen waiter in a live session, and none while its lock is held.
 *   4. An operation that changes something takes one revision, with a HISTORY_STEER.
 *
 * Threads: the one that applies commands. Strings are valid until the next command.
 * Memory: see pauses.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_STEERING_H
#define CALLSIGN_RAFT_FSM_REGISTRY_STEERING_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/state_types.h"

struct command;
struct registry;
struct verdict;

/* Returns NULL if the name is not paused. name->owner is ignored. */
const struct singleton_pause *registry_steering_find_pause(const struct registry *r,
                                                           const struct entry *name);

/* --- For the rest of the registry ---------------------------------------------- */

void registry_steering_apply(struct registry *r, const struct command *c, struct verdict *v);

/* Whether the put would pass the name from a holder that stops to another process of its node,
 * which would get the lock before the chosen waiter. Supervisors restart a child in this way. */
bool registry_steering_is_evaded(const struct registry *r, const struct command *put);

/* Ends up to REGISTRY_LOCKS_STEP pauses of the environment, and counts them in v->removed. */
void registry_steering_resume_some(struct registry *r, uint64_t env_id, struct verdict *v);

/* Call this when `r` was loaded from a backup and has all pauses. Establishes invariant 2. */
void registry_steering_note_restore(struct registry *r);

#endif
