/*
 * In a snapshot: u32 level, then 16 bytes of identity, all zero if there is none yet. After a
 * COMMAND_RAISE, its u64 term and u64 index follow.
 */
#include "raft_fsm/state/origin.h"

#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/table/siphash.h"

static const uint8_t digest_key[16] = "callsign origin";

void origin_init(struct origin *o)
{
    *o = (struct origin){.level = FEATURE_LEVEL_RELEASED};
}

void origin_apply(struct origin *o, const struct command *c)
{
    if (c->op == COMMAND_LEVEL) {
        o->level = MAX(o->level, c->origin.level);
        return;
    }
    CHECK(c->op == COMMAND_FOUND);
    if (!o->founded) {
        o->founded = true;
        memcpy(o->identity, c->origin.identity, sizeof o->identity);
    }
}

uint64_t origin_digest(const struct origin *o)
{
    const uint64_t words[] = {o->level, o->raised.term, o->raised.index};
    const size_t count = o->raised.term != 0 ? 3 : 1;

    if (o->level == FEATURE_LEVEL_RELEASED) {
        return 0;
    }
    return siphash_1_3(digest_key, words, count, o->identity, sizeof o->identity);
}

void origin_write(const struct origin *o, struct buf *out)
{
    struct log_end raised = o->raised;

    buf_put_u32(out, o->level);
    buf_put(out, o->identity, sizeof o->identity);
    if (raised.term != 0) {
        log_end_code(codec_writer(out), &raised);
    }
}

enum err origin_read(struct cursor *in, struct origin *ret_origin)
{
    static const uint8_t zero[COMMAND_IDENTITY_BYTES];
    struct origin o = {.level = cursor_u32(in)};
    const uint8_t *identity = cursor_bytes(in, sizeof o.identity);

    if (identity == NULL || o.level <= FEATURE_LEVEL_RELEASED) {
        return ERR_MALFORMED;
    }
    if (o.level > FEATURE_LEVEL_MAX) {
        return ERR_VERSION;
    }
    if (o.level >= feature_level(FEATURE_RAISES) && cursor_left(in) > 0) {
        log_end_code(codec_reader(in), &o.raised);
        if (in->bad || o.raised.term == 0) {
            return ERR_MALFORMED;
        }
    }
    memcpy(o.identity, identity, sizeof o.identity);
    o.founded = memcmp(identity, zero, sizeof zero) != 0;
    *ret_origin = o;
    return ERR_OK;
}
