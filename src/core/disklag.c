#include "core/disklag.h"

enum {
    /* A write is slow if it takes SLOW_FACTOR times as long as on the other voters, and at
     * least SLOW_MS. */
    SLOW_FACTOR = 4,
    SLOW_MS = 20,
    /* The disk is slow after SLOW_ENTRIES slow writes in a row that span at least SLOW_FOR_MS. */
    SLOW_ENTRIES = 5,
    SLOW_FOR_MS = 3000,
};

void disklag_follow(struct disklag *d, uint64_t index, uint64_t now_ms)
{
    if (d->index == 0) {
        d->index = index;
        d->began_ms = now_ms;
        d->others_have = false;
    }
}

bool disklag_turn(struct disklag *d, const struct disklag_sight *s)
{
    const uint64_t took_ms = s->now_ms - d->began_ms;
    bool is_slow;

    if (d->index == 0) {
        return false;
    }
    if (!d->others_have && s->others >= d->index) {
        d->others_have = true;
        d->others_ms = took_ms;
    }
    if (s->stored < d->index) {
        return false;
    }
    is_slow = d->others_have && took_ms >= SLOW_MS && took_ms >= SLOW_FACTOR * d->others_ms;
    if (d->slow == 0) {
        d->slow_since_ms = d->began_ms;
    }
    if (is_slow) {
        d->slow++;
    } else {
        d->slow = 0;
    }
    d->index = 0;
    return d->slow >= SLOW_ENTRIES && s->now_ms - d->slow_since_ms >= SLOW_FOR_MS;
}
