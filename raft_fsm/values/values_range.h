/*
 * values_range.h - finds the values that an operation on a prefix covers.
 *
 * Invariants
 *   1. A search visits at most COMMAND_RANGE_MAX + 1 values.
 *
 * Threads: the one that changes the table. Memory: up to 16 bytes for each value to remove.
 */
#ifndef CALLSIGN_RAFT_FSM_VALUES_RANGE_H
#define CALLSIGN_RAFT_FSM_VALUES_RANGE_H

#include <stdbool.h>
#include <stdint.h>

struct command;
struct record;
struct record_key;
struct values;

struct values_range {
    unsigned covered;      /* COMMAND_RANGE_MAX + 1 stands for any higher number */
    uint64_t max_revision; /* of the covered values */
    /* The values that an unset removes, in order. The array is owned, the records are borrowed. */
    const struct record **removals;
    unsigned removals_count;
    uint64_t removals_cost; /* the sum of their values_cost() */
};

/* `op` is a COMMAND_CHECK_PREFIX or COMMAND_UNSET_PREFIX. The table is unchanged. */
void values_range_init(struct values_range *range, const struct values *t,
                       const struct command *op);
/* Also accepts a range that is all zero. */
void values_range_fini(struct values_range *range);

/* Whether the key is among the removals. */
bool values_range_removes(const struct values_range *range, const struct record_key *key);

/* Removes the removals from `t`, which must have their keys. That may free the records. */
void values_range_unset(const struct values_range *range, struct values *t, uint64_t revision);

/* Returns about the most values that the operations of a COMMAND_VALUES can visit, if up to `added`
 * values are set before them. */
unsigned values_range_estimate(const struct values *t, const struct command *c, unsigned added);

#endif
