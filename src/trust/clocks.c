#include "trust/clocks.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"

static int compare_bases(const void *a, const void *b)
{
    const int64_t first = *(const int64_t *)a, second = *(const int64_t *)b;

    if (first == second) {
        return 0;
    }
    return first < second ? -1 : 1;
}

static int64_t find_median(const struct clocks_readings *readings)
{
    int64_t sorted[CLOCKS_MAX], lower, upper;

    if (readings->count == 0) {
        return readings->own_ms;
    }
    memcpy(sorted, readings->bases_ms, readings->count * sizeof sorted[0]);
    qsort(sorted, readings->count, sizeof sorted[0], compare_bases);
    lower = sorted[(readings->count - 1) / 2];
    upper = sorted[readings->count / 2];
    if (llabs(upper - readings->own_ms) < llabs(lower - readings->own_ms)) {
        return upper;
    }
    return lower;
}

static bool has_majority(const struct clocks_readings *readings, int64_t base_ms)
{
    unsigned near = 0;

    for (unsigned i = 0; i < readings->count; i++) {
        if (llabs(readings->bases_ms[i] - base_ms) <= CLOCKS_AGREE_MS) {
            near++;
        }
    }
    return near > readings->voters / 2;
}

void clocks_update(struct clocks *c, const struct clocks_readings *readings, uint64_t now_ms)
{
    int64_t base_ms;
    bool has_jumped;

    CHECK(readings->count <= CLOCKS_MAX && readings->count <= readings->voters);
    base_ms = find_median(readings);
    has_jumped = llabs(base_ms - c->base_ms) > CLOCKS_AGREE_MS;
    if (!c->is_known || has_jumped) {
        c->steady_since_ms = now_ms;
    }
    c->base_ms = base_ms;
    c->is_known = true;
    c->is_agreed = has_majority(readings, base_ms);
}

uint64_t clocks_time_s(const struct clocks *c, uint64_t now_ms)
{
    const int64_t time_ms = (int64_t)now_ms + c->base_ms;

    return (uint64_t)MAX(time_ms, 0) / 1000;
}

bool clocks_is_settled(const struct clocks *c, uint64_t now_ms)
{
    return c->is_agreed && now_ms - c->steady_since_ms >= (uint64_t)CLOCKS_SETTLE_S * 1000;
}

bool clocks_has_passed(const struct clocks *c, uint64_t date_s, uint64_t now_ms)
{
    if (!c->is_agreed || clocks_time_s(c, now_ms) < date_s) {
        return false;
    }
    return clocks_time_s(c, c->steady_since_ms) <= date_s || clocks_is_settled(c, now_ms);
}
