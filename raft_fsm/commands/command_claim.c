/*
 * All numbers little-endian:
 *
 *   u64 nonce
 *   of a claim:        u8 wait, u32 ttl_ms, u64 node_id, u64 env_id, the name
 *   of the others:     u64 id, then u64 process_id of a confirm, u64 by of take and open,
 *                      with BOUND the binding: u8 to_node, u64 node_id if that is 1,
 *                      u64 for each environment
 */
#include "raft_fsm/commands/command_claim.h"

#include "base/buf.h"
#include "base/check.h"
#include "base/codec.h"
#include "raft_fsm/commands/command.h"

enum err command_claim_check(const struct command *c)
{
    if (c->claim.ttl_ms < COMMAND_TTL_MIN_MS || c->claim.ttl_ms > COMMAND_TTL_MAX_MS) {
        return ERR_MALFORMED;
    }
    if (!command_name_valid(c->name, c->name_len)) {
        return ERR_BAD_NAME;
    }
    return ERR_OK;
}

/* --- Bindings ----------------------------------------------------------------- */

void command_binding_encode(const struct command_binding *b, struct buf *out)
{
    CHECK(b->envs_count <= COMMAND_BINDING_ENVS_MAX);
    buf_put_u8(out, b->to_node);
    if (b->to_node) {
        buf_put_u64(out, b->node_id);
    }
    for (unsigned i = 0; i < b->envs_count; i++) {
        buf_put_u64(out, b->envs[i]);
    }
}

/* Returns false if the bytes are not a binding, or they bind to nothing. */
static bool decode_binding(const struct command_claim *claim, struct command_binding *ret_binding)
{
    struct command_binding b = {0};
    struct cursor in;
    unsigned to_node;

    cursor_init(&in, claim->binding, claim->binding_len);
    to_node = cursor_u8(&in);
    b.to_node = to_node == 1;
    if (b.to_node) {
        b.node_id = cursor_u64(&in);
    }
    while (!in.bad && cursor_left(&in) > 0 && b.envs_count < COMMAND_BINDING_ENVS_MAX) {
        b.envs[b.envs_count++] = cursor_u64(&in);
    }
    if (in.bad || cursor_left(&in) > 0 || to_node > 1 || (!b.to_node && b.envs_count == 0)) {
        return false;
    }
    *ret_binding = b;
    return true;
}

bool command_binding_valid(const struct command *c)
{
    struct command_binding b;

    return (c->flags & COMMAND_BOUND) == 0 || decode_binding(&c->claim, &b);
}

bool command_binding_permits(const struct command *c, uint64_t env_id, uint64_t node_id)
{
    struct command_binding b;
    bool is_valid, has_env;

    if ((c->flags & COMMAND_BOUND) == 0) {
        return true;
    }
    is_valid = decode_binding(&c->claim, &b);
    CHECK(is_valid);
    has_env = b.envs_count == 0;
    for (unsigned i = 0; i < b.envs_count; i++) {
        has_env = has_env || b.envs[i] == env_id;
    }
    return has_env && (!b.to_node || b.node_id == node_id);
}

/* --- Members -------------------------------------------------------------------- */

void command_claim_code(struct codec x, struct command *c)
{
    struct command_claim *claim = &c->claim;

    claim->nonce = codec_u64(x, claim->nonce);
    if (c->op == COMMAND_CLAIM) {
        claim->wait = codec_bool(x, claim->wait);
        claim->ttl_ms = codec_u32(x, claim->ttl_ms);
        c->node_id = codec_u64(x, c->node_id);
        c->env_id = codec_u64(x, c->env_id);
        c->name_len = codec_rest(x, c->name_len);
        c->name = codec_bytes(x, c->name, c->name_len);
        return;
    }
    claim->id = codec_u64(x, claim->id);
    if (c->op == COMMAND_CLAIM_CONFIRM) {
        c->process_id = codec_u64(x, c->process_id);
    } else if (c->op == COMMAND_CLAIM_TAKE || c->op == COMMAND_CLAIM_OPEN) {
        claim->by = codec_u64(x, claim->by);
    }
    if ((c->flags & COMMAND_BOUND) != 0) {
        claim->binding_len = codec_rest(x, claim->binding_len);
        claim->binding = codec_bytes(x, claim->binding, claim->binding_len);
    }
}
