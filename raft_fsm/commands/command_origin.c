/*
 * All numbers little-endian:
 *
 *   of a level:  u32 level
 *   of a found:  16 bytes of identity
 *   of a mark:   u64 mark
 *   of a raise:  u64 revision, u64 term, u64 index
 */
#include "raft_fsm/commands/command_origin.h"

#include <string.h>

#include "base/codec.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/feature.h"

enum err command_origin_check(const struct command *c)
{
    static const uint8_t zero[COMMAND_IDENTITY_BYTES];

    if (c->op == COMMAND_FOUND) {
        if (memcmp(c->origin.identity, zero, sizeof zero) == 0) {
            return ERR_MALFORMED;
        }
        return ERR_OK;
    }
    if (c->op == COMMAND_MARK) {
        return c->origin.mark != 0 ? ERR_OK : ERR_MALFORMED;
    }
    if (c->op == COMMAND_RAISE) {
        return c->origin.end.term != 0 ? ERR_OK : ERR_MALFORMED;
    }
    if (c->origin.level > FEATURE_LEVEL_MAX) {
        return ERR_VERSION;
    }
    if (c->origin.level <= FEATURE_LEVEL_RELEASED) {
        return ERR_MALFORMED;
    }
    return ERR_OK;
}

void command_origin_code(struct codec x, struct command *c)
{
    struct command_origin *o = &c->origin;

    if (c->op == COMMAND_FOUND) {
        codec_array(x, o->identity, sizeof o->identity);
    } else if (c->op == COMMAND_MARK) {
        o->mark = codec_u64(x, o->mark);
    } else if (c->op == COMMAND_RAISE) {
        o->revision = codec_u64(x, o->revision);
        log_end_code(x, &o->end);
    } else {
        o->level = codec_u32(x, o->level);
    }
}
