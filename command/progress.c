#include "command/progress.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"

enum { INTERVAL_MS = 200 };

void progress_begin(struct progress *p, const char *unit, bool wanted)
{
    /* The first update is after an interval, so short commands show nothing. */
    *p = (struct progress){.shown = wanted && isatty(STDERR_FILENO) != 0,
                           .unit = unit,
                           .next_ms = clock_now_ms() + INTERVAL_MS};
}

void progress_add(struct progress *p, uint64_t count)
{
    uint64_t now;

    p->count += count;
    if (!p->shown) {
        return;
    }
    now = clock_now_ms();
    if (now >= p->next_ms) {
        p->next_ms = now + INTERVAL_MS;
        p->drawn = true;
        (void)fprintf(stderr, "\r%" PRIu64 " %s ", p->count, p->unit);
    }
}

void progress_say(struct progress *p, const char *text)
{
    if (p->shown) {
        p->drawn = true;
        (void)fprintf(stderr, "\r\x1b[K%s ", text);
    }
}

void progress_end(struct progress *p)
{
    if (p->drawn) {
        (void)fprintf(stderr, "\r\x1b[K");
    }
    p->drawn = false;
}
