#include "client/c/net/members/home.h"

#include "client/c/net/jitter.h"

enum {
    FAR_MS = 20,
    RESPONSES_MIN = 3, /* the first response includes a handshake */
};

static bool visits_all(size_t step, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        if (i * step % count == 0) {
            return false;
        }
    }
    return true;
}

static bool is_candidate(const struct home *h, size_t index)
{
    return (h->candidates >> index & 1) != 0;
}

static void draw_home(struct home *h)
{
    uint32_t rest = h->candidates;

    for (uint64_t n = jitter_below((uint64_t)__builtin_popcount(rest)); n > 0; n--) {
        rest &= rest - 1; /* clears the lowest bit */
    }
    h->index = (size_t)__builtin_ctz(rest);
}

void home_init(struct home *h, uint32_t candidates, size_t given_count)
{
    *h = (struct home){.candidates = candidates};
    draw_home(h);
    if (given_count > 1) {
        h->step = 1 + (size_t)jitter_below(given_count - 1);
    }
    while (!visits_all(h->step, given_count)) {
        h->step++;
    }
}

void home_inherit(struct home *h, size_t to, const struct home *before, size_t from)
{
    h->responses[to] = before->responses[from];
    h->fastest_ms[to] = before->fastest_ms[from];
    if (before->index == from && is_candidate(h, to)) {
        h->index = to;
    }
    if (before->is_used && before->at == from) {
        h->is_used = true;
        h->at = to;
        h->return_ms = before->return_ms;
    }
}

size_t home_choose(const struct home *h, uint64_t now_ms)
{
    return now_ms >= h->return_ms ? h->index : h->at;
}

void home_move(struct home *h, size_t index, uint32_t ttl_ms, uint64_t now_ms)
{
    h->is_used = true;
    h->at = index;
    if (index != h->index && now_ms >= h->return_ms) {
        h->return_ms = now_ms + ttl_ms + jitter_below(2 * (uint64_t)ttl_ms);
    }
}

static bool is_far(const struct home *h, size_t index)
{
    if (h->responses[index] < RESPONSES_MIN) {
        return false;
    }
    for (size_t i = 0; i < HOME_ENDPOINTS_MAX; i++) {
        const bool is_comparable = is_candidate(h, i) && h->responses[i] > 0;

        if (is_comparable && h->fastest_ms[index] > 2 * h->fastest_ms[i] + FAR_MS) {
            return true;
        }
    }
    return false;
}

void home_measure(struct home *h, size_t index, uint64_t took_ms)
{
    if (h->responses[index] == 0 || took_ms < h->fastest_ms[index]) {
        h->fastest_ms[index] = took_ms;
    }
    h->responses[index]++;
    /* The loop ends, because the fastest candidate is not far. */
    while (is_far(h, h->index)) {
        draw_home(h);
    }
}
