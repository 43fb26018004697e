#include "client/c/net/sequence.h"

#include <sys/param.h>

#include "base/clock.h"

/* Above all clocks, so that clients on several machines can agree on a number. */
#define SEQUENCE_SHARED (UINT64_C(1) << 52)

uint64_t sequence_begin(struct sequence *s, uint64_t least)
{
    const uint64_t now_us = clock_now_us();

    if (least > s->number && least > now_us) {
        s->number = MAX(least, SEQUENCE_SHARED);
    } else if (least > s->number || s->running == 0) {
        s->number = MAX(s->number, now_us);
    }
    s->running++;
    return s->number;
}

void sequence_end(struct sequence *s, uint64_t number, bool is_settled)
{
    s->running--;
    if (!is_settled) {
        s->number = MAX(s->number, number + 1);
    }
}
