/*
 * command_origin.h - the members of commands about the cluster itself, and their bytes. Its leader
 * writes these commands without a request from a client.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_ORIGIN_H
#define CALLSIGN_RAFT_FSM_COMMAND_ORIGIN_H

#include <stdint.h>

#include "base/codec.h"
#include "base/err.h"
#include "base/log_end.h"

struct command;

enum { COMMAND_IDENTITY_BYTES = 16 };

struct command_origin {
    uint32_t level;                           /* LEVEL: 2 or more */
    uint8_t identity[COMMAND_IDENTITY_BYTES]; /* FOUND: random, not zero */
    uint64_t mark;                            /* MARK: random, not zero */
    uint64_t revision;                        /* RAISE: from restore_floor_choose() */
    struct log_end end;                       /* RAISE: of the leader's log; its term is not 0 */
};

/* Checks the members. Returns ERR_MALFORMED if they are not valid, and ERR_VERSION for a level that
 * only a newer program understands. */
enum err command_origin_check(const struct command *c);
/* Writes or reads the members, without validating the input. */
void command_origin_code(struct codec x, struct command *c);

#endif
