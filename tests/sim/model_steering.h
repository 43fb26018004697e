/*
 * model_steering.h - a second implementation of move, pause and resume, which shares no code with
 * the state machine. It marks tickets and names; model_locks.h makes the grants.
 *
 * No run reaches the limit on pauses, removes an environment, or has keys of the gateway.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_STEERING_H
#define CALLSIGN_TESTS_SIM_MODEL_STEERING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/commands/verdict.h"

struct command;
struct history;
struct registry;

struct model_pause {
    bool exists;
    uint64_t revision; /* at which it began */
    uint64_t time_ms;
    uint64_t by, reason; /* model_singletons_hash() */
};

/* Whether the name in `c` is paused. */
bool model_steering_is_paused(struct history *h, const struct command *c);
/* Whether `c` is a put with which the node of a holder that stops would keep the name. */
bool model_steering_is_evaded(struct history *h, const struct command *c);
/* Finds the name that has been paused for the longest time. False: none is paused. */
bool model_steering_find_paused(const struct history *h, size_t *ret_name);

/* Applies COMMAND_LOCKS_STEER. */
struct verdict model_steering_apply(struct history *h, const struct command *c);
/* Takes the pause of the backup that is committed, unless its name has one. */
void model_steering_restore(struct history *h);

/* Checks that the registry has the same pauses, and no entry that began during one. */
void model_steering_compare(struct history *h, const struct registry *r);

#endif
