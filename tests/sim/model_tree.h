/*
 * model_tree.h - the values under a prefix in the model: checks, removals and lists.
 *
 * Each function examines all values, where the registry searches its tree.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_TREE_H
#define CALLSIGN_TESTS_SIM_MODEL_TREE_H

#include "raft_fsm/commands/verdict.h"

struct command;
struct history;
struct service_request;

/* Applies an operation on a prefix in a shadow environment (model_values.h). */
struct verdict model_tree_apply(struct history *h, const struct command *op);

/* Compares a page of values with the state at its revision. */
void model_tree_judge_page(struct history *h, const struct service_request *r);

#endif
