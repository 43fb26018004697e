#include "base/clock.h"

#include "base/check.h"

static uint64_t read_us(clockid_t clock)
{
    struct timespec t;
    int rv = clock_gettime(clock, &t);

    CHECK(rv == 0);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

uint64_t clock_now_ms(void)
{
    return read_us(CLOCK_BOOTTIME) / 1000;
}

uint64_t clock_now_us(void)
{
    return read_us(CLOCK_BOOTTIME);
}

uint64_t clock_awake_ms(void)
{
    return read_us(CLOCK_MONOTONIC) / 1000;
}

uint64_t clock_wall_ms(void)
{
    return read_us(CLOCK_REALTIME) / 1000;
}

struct timespec clock_deadline(uint64_t us)
{
    uint64_t until_us = read_us(CLOCK_MONOTONIC) + us;

    return (struct timespec){.tv_sec = (time_t)(until_us / 1000000),
                             .tv_nsec = (long)(until_us % 1000000) * 1000};
}

/* CLOCK_MONOTONIC is read last. If the thread is interrupted between the two reads, the difference
 * is too small and is ignored. In the other order it would be too large, and would be kept. */
static void measure_suspension(struct clock *c)
{
    uint64_t boot_us = read_us(CLOCK_BOOTTIME);
    uint64_t awake_us = read_us(CLOCK_MONOTONIC);

    if (boot_us > awake_us && (boot_us - awake_us) / 1000 > c->suspended_ms) {
        c->suspended_ms = (boot_us - awake_us) / 1000;
    }
}

uint64_t clock_correct(struct clock *c, uint64_t loop_ms)
{
    if (loop_ms != c->loop_ms) {
        c->loop_ms = loop_ms;
        measure_suspension(c);
    }
    return loop_ms + c->suspended_ms;
}

uint64_t clock_note_pause(struct clock_pause *p, uint64_t now_ms, uint64_t min_ms)
{
    uint64_t gap_ms = 0;

    if (p->seen_ms != 0 && now_ms > p->seen_ms) {
        gap_ms = now_ms - p->seen_ms;
    }
    p->seen_ms = now_ms;
    if (gap_ms < min_ms) {
        return 0;
    }
    p->woken_ms = now_ms;
    return gap_ms;
}
