/* A flow fills a link, but not its queue. */
#include "consensus/flow.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/param.h>

#include <cmocka.h>

enum { DURATION_MS = 60000 };

/* Runs a flow over a link with an unlimited queue, and checks its rate and the longest delay. */
static void check_link(uint64_t bytes_per_ms, unsigned round_trip_ms, uint64_t queue_ms_max)
{
    static uint64_t passed_bytes[DURATION_MS];
    struct flow f;

    flow_init(&f, 0);
    for (unsigned now_ms = 1; now_ms < DURATION_MS; now_ms++) {
        if (now_ms >= round_trip_ms) {
            flow_confirm(&f, passed_bytes[now_ms - round_trip_ms], now_ms, 0);
        }
        while (flow_piece_bytes(&f) != 0) {
            f.sent_bytes += MIN(flow_piece_bytes(&f), 256 << 10);
        }
        flow_begin_round(&f, now_ms, 0);
        passed_bytes[now_ms] = MIN(passed_bytes[now_ms - 1] + bytes_per_ms, f.sent_bytes);
        assert_in_range((f.sent_bytes - passed_bytes[now_ms]) / bytes_per_ms, 0, queue_ms_max);
    }
    assert_in_range(f.done_bytes / DURATION_MS, bytes_per_ms * 98 / 100, bytes_per_ms);
}

static void near_links_have_short_queues(void **state)
{
    (void)state;
    check_link(125000, 1, 10);
    check_link(12500, 1, 20);
}

static void distant_links_are_filled(void **state)
{
    (void)state;
    check_link(125000, 60, 75);
    check_link(12500, 100, 125);
}

/* Returns the window after a fast round and a slow one, in each of which the log grows. */
static uint64_t window_after_delays(uint64_t grown_bytes)
{
    uint64_t now_ms = 0;
    struct flow f;

    flow_init(&f, 0);
    for (unsigned round = 0; round < 2; round++) {
        f.sent_bytes += f.window_bytes;
        flow_begin_round(&f, now_ms, round * grown_bytes);
        now_ms += 1 + 50 * round;
        flow_confirm(&f, f.sent_bytes, now_ms, (round + 1) * grown_bytes);
    }
    return f.window_bytes;
}

static void a_flow_does_not_yield_to_a_log_that_outruns_it(void **state)
{
    (void)state;
    assert_int_equal(window_after_delays(0), FLOW_WINDOW_BYTES_MIN);
    assert_true(window_after_delays(FLOW_WINDOW_BYTES_MIN) > FLOW_WINDOW_BYTES_MIN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(near_links_have_short_queues),
        cmocka_unit_test(distant_links_are_filled),
        cmocka_unit_test(a_flow_does_not_yield_to_a_log_that_outruns_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
