#include "raft_fsm/reserve.h"

#include <sys/param.h>

enum {
    RESERVE_DIVISOR = 16,
    RESERVE_BYTES_MIN = 4 << 20, /* the names in flight can exceed a small quota by far */
    LITTLE_DIVISOR = 8,
};

enum reserve_part { QUARTER = 1, HALF = 2, THREE_QUARTERS = 3, WHOLE = 4 };

static uint64_t limit_of(uint64_t quota, enum reserve_part part)
{
    const uint64_t reserve = MAX(quota / RESERVE_DIVISOR, (uint64_t)RESERVE_BYTES_MIN);

    return quota + reserve / WHOLE * part;
}

/* An environment leaves as much free as it has, so a second leak gets only half of the part. */
static bool uses_little(const struct reserve_use *u, enum reserve_part part)
{
    return u->own <= u->quota / LITTLE_DIVISOR && u->total + u->own <= limit_of(u->quota, part);
}

uint64_t reserve_limit(uint64_t quota)
{
    return limit_of(quota, WHOLE);
}

bool reserve_takes_name(const struct reserve_use *before)
{
    return uses_little(before, THREE_QUARTERS);
}

bool reserve_takes_lock(const struct reserve_use *before)
{
    return before->total < limit_of(before->quota, HALF) ||
           before->total + before->own < limit_of(before->quota, WHOLE);
}

bool reserve_takes_value(const struct reserve_use *after, bool exists)
{
    const enum reserve_part part = after->own > after->quota / 2 ? QUARTER : HALF;

    if (!exists) {
        return uses_little(after, THREE_QUARTERS);
    }
    return after->total <= limit_of(after->quota, part) || uses_little(after, WHOLE);
}
