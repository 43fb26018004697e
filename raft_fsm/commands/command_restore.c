/*
 * All numbers little-endian:
 *
 *   u64 id
 *   of a begin:  u64 revision, u64 names, u64 claims_made
 *   of a part:   u32 number, u8 kind, the items
 *   of a commit: u32 number, u64 digest
 */
#include "raft_fsm/commands/command_restore.h"

#include "base/codec.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/commands/command_items.h"
#include "raft_fsm/table/siphash.h"

uint64_t command_restore_id(const struct command *c)
{
    static const uint8_t digest_key[] = "callsign restore";
    const struct command_fingerprint print = command_fingerprint(c);
    uint64_t id = siphash_1_3(digest_key, print.words, 2, c->key, c->key_len);

    return id != 0 ? id : 1;
}

bool command_restore_valid(const struct command *c)
{
    const struct command_restore *r = &c->restore;

    switch (c->op) {
    case COMMAND_RESTORE_PART:
        return r->items_len <= COMMAND_RESTORE_ITEMS_MAX &&
               command_items_valid(r->kind, r->items, r->items_len);
    case COMMAND_RESTORE_COMMIT:
        return (c->flags & COMMAND_KEYED) != 0;
    default:
        return true;
    }
}

void command_restore_code(struct codec x, struct command *c)
{
    struct command_restore *r = &c->restore;

    r->id = codec_u64(x, r->id);
    if (c->op == COMMAND_RESTORE_BEGIN) {
        r->revision = codec_u64(x, r->revision);
        r->names = codec_u64(x, r->names);
        r->claims_made = codec_u64(x, r->claims_made);
    } else if (c->op == COMMAND_RESTORE_PART) {
        r->number = codec_u32(x, r->number);
        r->kind = codec_u8(x, r->kind);
        r->items_len = codec_rest(x, r->items_len);
        r->items = codec_bytes(x, r->items, r->items_len);
    } else if (c->op == COMMAND_RESTORE_COMMIT) {
        r->number = codec_u32(x, r->number);
        r->digest = codec_u64(x, r->digest);
    }
}
