#include "client/c/net/home.h"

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

void home_init(struct home *h, size_t count)
{
    *h = (struct home){.count = count};
    h->index = (size_t)jitter_below(count);
    if (count > 1) {
        h->step = 1 + (size_t)jitter_below(count - 1);
    }
    while (!visits_all(h->step, count)) {
        h->step++;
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
    for (size_t i = 0; i < h->count; i++) {
        if (h->responses[i] > 0 && h->fastest_ms[index] > 2 * h->fastest_ms[i] + FAR_MS) {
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
    /* The loop ends, because the fastest endpoint is not far. */
    while (is_far(h, h->index)) {
        h->index = (size_t)jitter_below(h->count);
    }
}
