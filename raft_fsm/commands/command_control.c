/*
 * All numbers little-endian:
 *
 *   of a runtime join:    16 bytes of uuid
 *   of a runtime remove:  u64 node_id
 *   of an authority set:  the terms (authority.c)
 *   of a module add:      32 bytes of hash, u32 size, u64 bytes_max
 *   of a module use:      u64 id
 *   of a module remove:   u64 id
 *     u64 if_revision     only with IF_REVISION
 */
#include "raft_fsm/commands/command_control.h"

#include "raft_fsm/commands/command.h"

bool command_control_valid(const struct command *c)
{
    const struct command_control *k = &c->control;

    if (c->env_id != 0 || ((c->flags & COMMAND_IF_REVISION) == 0 && c->if_revision != 0)) {
        return false;
    }
    if (c->op == COMMAND_AUTHORITY_SET) {
        return authority_terms_valid(&k->authority);
    }
    return c->op != COMMAND_MODULE_ADD || (k->size > 0 && k->size <= MODULE_SIZE_MAX);
}

void command_control_code(struct codec x, struct command *c)
{
    struct command_control *k = &c->control;

    if (c->op == COMMAND_RUNTIME_JOIN) {
        codec_array(x, k->uuid, sizeof k->uuid);
    } else if (c->op == COMMAND_RUNTIME_REMOVE) {
        c->node_id = codec_u64(x, c->node_id);
    } else if (c->op == COMMAND_AUTHORITY_SET) {
        authority_code(x, &k->authority);
    } else if (c->op == COMMAND_MODULE_ADD) {
        codec_array(x, k->hash, sizeof k->hash);
        k->size = codec_u32(x, k->size);
        k->bytes_max = codec_u64(x, k->bytes_max);
    } else {
        k->module_id = codec_u64(x, k->module_id);
        if ((c->flags & COMMAND_IF_REVISION) != 0) {
            c->if_revision = codec_u64(x, c->if_revision);
        }
    }
}
