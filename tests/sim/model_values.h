/*
 * model_values.h - values and guards in the model.
 *
 * The model keeps a value as a name in a shadow of its environment. The owner is a node that does
 * not exist, and its process id has the size and a hash of the bytes. So batches, reads and
 * watchers are checked by the same code as for names.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_VALUES_H
#define CALLSIGN_TESTS_SIM_MODEL_VALUES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/state_types.h"

struct command;
struct history;

enum { MODEL_VALUES_QUOTA = 1500 }; /* bytes; so small that the clients reach it */

uint64_t model_values_shadow(uint64_t env_id);
bool model_values_is_shadow(uint64_t env_id);

/* Returns the entry that stands for the value. */
struct entry model_values_entry(const struct value *v);

/* What all values together take of their quota. */
uint64_t model_values_bytes(const struct history *h);

/* Whether a value that has grown since the revision `before` may exceed the quota. */
bool model_values_in_reserve(struct history *h, size_t name, uint64_t before);

/* Applies a set, unset or check in a shadow environment, or a guard. */
struct verdict model_values_apply(struct history *h, const struct command *op);

#endif
