/*
 * command_range.h - the members of COMMAND_CHECK_PREFIX and COMMAND_UNSET_PREFIX. The prefix itself
 * is the `name` of the operation, and may be empty.
 *
 * Threads: pure functions. Memory: none of its own; decoded strings point into the input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_RANGE_H
#define CALLSIGN_RAFT_FSM_COMMAND_RANGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"

/* These limits decide results, so only a new feature level can change them. */
enum {
    COMMAND_RANGE_MAX = 10000,                  /* values that one operation covers */
    COMMAND_RANGES_MAX = 4 * COMMAND_RANGE_MAX, /* the sum for the operations of a batch */
    COMMAND_LINK_MAX = 64,                      /* bytes */
};

/* The strings are borrowed, and not NUL-terminated. */
struct command_range {
    const char *from; /* lower keys are not covered */
    size_t from_len;  /* 0 to COMMAND_NAME_MAX */
    /* Only for a check. */
    uint64_t count;
    uint64_t max_revision;
    /* Only for an unset. */
    const char *link; /* values that are linked by it stay: values_link.h */
    size_t link_len;  /* 0: none stay */
    uint64_t limit;   /* covers only this many values, up to COMMAND_RANGE_MAX; 0: all */
};

/* Whether all members are within their limits, and those of the other operation are 0. */
bool command_range_valid(const struct command_range *r, bool is_check);

/* Writes or reads the members that the operation has. */
void command_range_code(struct codec x, struct command_range *r, bool is_check);

#endif
