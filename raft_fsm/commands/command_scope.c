#include "raft_fsm/commands/command_scope.h"

#include "raft_fsm/commands/command.h"
#include "raft_fsm/table/siphash.h"

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t scope_key[16] = "callsign scopes";

/* The numbers are part of the format. */
enum scope { SCOPE_CLAIMS = 1, SCOPE_NODE = 2, SCOPE_CLUSTER = 3 };

static uint64_t hash(enum scope scope, uint64_t id, const void *bytes, size_t n)
{
    const uint64_t words[] = {scope, id};

    return siphash_1_3(scope_key, words, sizeof words / sizeof words[0], bytes, n);
}

static uint64_t first_env(const struct command_ops *ops)
{
    struct command op;
    size_t at = 0;

    command_ops_next(ops, &at, &op);
    return op.env_id;
}

uint64_t command_scope(const struct command *c)
{
    if (command_is_batch(c->op)) {
        return first_env(&c->ops);
    }
    if (c->op == COMMAND_CLAIM_CONFIRM || c->op == COMMAND_CLAIM_ABORT) {
        if ((c->flags & COMMAND_BOUND) != 0) {
            return hash(SCOPE_CLAIMS, 0, c->claim.binding, c->claim.binding_len);
        }
        return hash(SCOPE_CLAIMS, 0, "", 0);
    }
    if (c->op == COMMAND_NODE_UP || c->op == COMMAND_NODE_DOWN || c->op == COMMAND_RUNTIME_REMOVE) {
        return hash(SCOPE_NODE, c->node_id, "", 0);
    }
    if (command_restores(c->op) || command_family_of(c->op) == COMMAND_FAMILY_DRAIN) {
        return hash(SCOPE_CLUSTER, 0, "", 0);
    }
    return c->env_id;
}
