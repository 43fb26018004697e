/*
 * command_claim.h - the members of commands about claims (claims.h), and their bytes.
 *
 * Threads: pure functions. Memory: none of its own; decoded names and bindings point into the
 * input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_CLAIM_H
#define CALLSIGN_RAFT_FSM_COMMAND_CLAIM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"
#include "base/err.h"

struct command;

enum {
    COMMAND_BINDING_ENVS_MAX = 16,
    COMMAND_BINDING_BYTES_MAX = 1 + 8 + 8 * COMMAND_BINDING_ENVS_MAX,
};

/* The node and environments to which the token of a request is bound (http/token.h). */
struct command_binding {
    bool to_node;
    uint64_t node_id;    /* valid only if to_node is true */
    unsigned envs_count; /* 0: all environments */
    uint64_t envs[COMMAND_BINDING_ENVS_MAX];
};

struct command_claim {
    uint64_t nonce; /* random, from the replica that proposes the claim */
    uint64_t id;    /* identifies the claim together with the nonce; not used by CLAIM */
    /* For TAKE, a number from the replica that takes the claim. It is not 0 and is never used
     * again. For OPEN, that number if the client was not told of the claim, or 0 if the claim was
     * not taken. */
    uint64_t by;
    uint32_t ttl_ms; /* CLAIM: COMMAND_TTL_MIN_MS to COMMAND_TTL_MAX_MS */
    bool wait;       /* CLAIM: get a ticket if the name is claimed */
    /* With COMMAND_BOUND: a struct command_binding, encoded; borrowed. */
    const uint8_t *binding;
    size_t binding_len;
};

void command_binding_encode(const struct command_binding *b, struct buf *out);
/* Whether the binding of a command is valid; true without COMMAND_BOUND. */
bool command_binding_valid(const struct command *c);
/* Whether the command may end a claim of that node in that environment. */
bool command_binding_permits(const struct command *c, uint64_t env_id, uint64_t node_id);

/* Checks the members of a COMMAND_CLAIM: ERR_OK, ERR_BAD_NAME or ERR_MALFORMED. */
enum err command_claim_check(const struct command *c);

/* Writes or reads the members of any command about claims, without validating the input. */
void command_claim_code(struct codec x, struct command *c);

#endif
