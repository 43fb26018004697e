#include "consensus/flow.h"

#include <sys/param.h>

/* A window is sent in this many pieces, and grows or shrinks by one of them in each round. */
enum { PIECES = 4 };

/* With a round trip this long, the window doubles until the first delay. */
enum { DISTANT_MS = 20 };

void flow_init(struct flow *f, uint64_t done_bytes)
{
    *f = (struct flow){
        .sent_bytes = done_bytes,
        .done_bytes = done_bytes,
        .window_bytes = FLOW_WINDOW_BYTES_MIN,
        .shortest_ms = UINT64_MAX,
    };
}

uint64_t flow_piece_bytes(const struct flow *f)
{
    if (f->sent_bytes - f->done_bytes >= f->window_bytes) {
        return 0;
    }
    return f->window_bytes / PIECES;
}

static bool is_in_round(const struct flow *f)
{
    return f->done_bytes < f->round.sent_bytes;
}

void flow_begin_round(struct flow *f, uint64_t now_ms, uint64_t log_bytes)
{
    if (!is_in_round(f)) {
        f->round = (struct flow_round){now_ms, f->sent_bytes, f->done_bytes, log_bytes};
    }
}

static void end_round(struct flow *f, uint64_t now_ms, uint64_t log_bytes)
{
    const uint64_t round_ms = now_ms - f->round.began_ms;
    const uint64_t grown_bytes = log_bytes - f->round.log_bytes;
    const bool is_urgent = f->done_bytes - f->round.done_bytes < 2 * grown_bytes;
    const uint64_t queue_ms = is_urgent ? FLOW_URGENT_QUEUE_MS : FLOW_QUEUE_MS;
    const uint64_t step_bytes = f->window_bytes / PIECES;

    /* A delay that remains with the smallest window has another cause than this flow. */
    if (round_ms < f->shortest_ms || f->window_bytes == FLOW_WINDOW_BYTES_MIN) {
        f->shortest_ms = round_ms;
    }
    if (round_ms > f->shortest_ms + f->shortest_ms / 8) {
        f->was_delayed = true;
    }
    if (f->shortest_ms >= DISTANT_MS && !f->was_delayed) {
        f->window_bytes = MIN(2 * f->window_bytes, FLOW_WINDOW_BYTES_MAX);
        return;
    }
    /* Round trips over long distances vary by more than a few milliseconds. */
    if (round_ms <= f->shortest_ms + MAX(queue_ms, f->shortest_ms / 2)) {
        f->window_bytes = MIN(f->window_bytes + step_bytes, FLOW_WINDOW_BYTES_MAX);
    } else {
        f->window_bytes = MAX(f->window_bytes - step_bytes, FLOW_WINDOW_BYTES_MIN);
    }
}

void flow_confirm(struct flow *f, uint64_t done_bytes, uint64_t now_ms, uint64_t log_bytes)
{
    const bool was_in_round = is_in_round(f);

    if (done_bytes <= f->done_bytes) {
        return;
    }
    f->done_bytes = MIN(done_bytes, f->sent_bytes);
    if (was_in_round && !is_in_round(f)) {
        end_round(f, now_ms, log_bytes);
    }
}
