/*
 * All numbers little-endian:
 *
 *   u16 from_len, from
 *   of a check:  u64 count, u64 max_revision
 *   of an unset: u16 limit, u8 link_len, link
 */
#include "raft_fsm/commands/command_range.h"

#include "raft_fsm/commands/command_name.h"

bool command_range_valid(const struct command_range *r, bool is_check)
{
    if (r->from_len > 0 && !command_name_valid(r->from, r->from_len)) {
        return false;
    }
    if (is_check) {
        return r->limit == 0 && r->link_len == 0;
    }
    if (r->count != 0 || r->max_revision != 0) {
        return false;
    }
    if (r->limit > COMMAND_RANGE_MAX || r->link_len > COMMAND_LINK_MAX) {
        return false;
    }
    return r->link_len == 0 || command_name_valid(r->link, r->link_len);
}

void command_range_code(struct codec x, struct command_range *r, bool is_check)
{
    r->from_len = codec_u16(x, r->from_len);
    r->from = codec_bytes(x, r->from, r->from_len);
    if (is_check) {
        r->count = codec_u64(x, r->count);
        r->max_revision = codec_u64(x, r->max_revision);
    } else {
        r->limit = codec_u16(x, r->limit);
        r->link_len = codec_u8(x, r->link_len);
        r->link = codec_bytes(x, r->link, r->link_len);
    }
}
