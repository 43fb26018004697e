/*
 * In a snapshot: u32 level, then 16 bytes of identity, all zero if there is none yet.
 */
#include "origin.h"

#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/check.h"
#include "command.h"
#include "feature.h"
#include "table/siphash.h"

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
    const uint64_t level = o->level;

    if (o->level == FEATURE_LEVEL_RELEASED) {
        return 0;
    }
    return siphash_1_3(digest_key, &level, 1, o->identity, sizeof o->identity);
}

void origin_write(const struct origin *o, struct buf *out)
{
    buf_put_u32(out, o->level);
    buf_put(out, o->identity, sizeof o->identity);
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
    memcpy(o.identity, identity, sizeof o.identity);
    o.founded = memcmp(identity, zero, sizeof zero) != 0;
    *ret_origin = o;
    return ERR_OK;
}
