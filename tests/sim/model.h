/*
 * model.h - a second implementation of the registry, which shares no code with the state machine.
 * It keeps the state of every revision (history.h).
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_H
#define CALLSIGN_TESTS_SIM_MODEL_H

#include <stdint.h>

#include "history.h"

/* Applies the next command of the log. */
struct verdict model_apply(struct history *h, const struct command *c);

/* Applies a command about the cluster itself. */
void model_originate(struct history *h, const struct command *c);

/* Returns the state of the name in `c` at `revision`. */
struct history_change model_state_at(struct history *h, const struct command *c, uint64_t revision);

/* The index in history.names of the name in `c`, and a command that has only this name. */
size_t model_name(struct history *h, const struct command *c);
struct command model_name_command(const struct history *h, size_t name);

/* The present state of a name, and its next one. */
struct history_change model_now(const struct history *h, size_t name);
void model_change(struct history *h, size_t name, struct history_change next);

#endif
