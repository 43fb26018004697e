/*
 * command_control.h - the members of commands about lunatic nodes, and their bytes.
 *
 * Threads: pure functions. Memory: none of its own; a decoded key points into the input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_CONTROL_H
#define CALLSIGN_RAFT_FSM_COMMAND_CONTROL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/codec.h"
#include "raft_fsm/control/authority.h"
#include "raft_fsm/control/modules.h"
#include "raft_fsm/control/runtimes.h"

struct command;

struct command_control {
    union {
        uint8_t uuid[RUNTIME_UUID_BYTES]; /* RUNTIME_JOIN */
        struct authority_terms authority; /* AUTHORITY_SET */
        struct {                          /* MODULE_ADD */
            uint8_t hash[MODULE_HASH_BYTES];
            uint32_t size;      /* 1 to MODULE_SIZE_MAX */
            uint64_t bytes_max; /* limit on the total size of all modules, including this one */
        };
        uint64_t module_id; /* MODULE_USE, MODULE_REMOVE */
    };
};

/* Whether the members of `c`, a command about lunatic nodes, are valid. */
bool command_control_valid(const struct command *c);
/* Writes or reads the members, without validating the input. */
void command_control_code(struct codec x, struct command *c);

#endif
