/*
 * When a further log entry may be submitted, and how large it may be.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "consensus/pipeline.h"
#include "raft_fsm/commands/command.h"

static void add(struct pipeline *w, uint64_t now_ms, unsigned commands, size_t bytes)
{
    pipeline_add(w, &(struct pipeline_entry){now_ms, commands, bytes, 0});
}

/* An empty pipeline that has seen commits of this duration. */
static struct pipeline after_commits_of(uint64_t ms)
{
    struct pipeline w = {.count = 0};

    for (unsigned i = 0; i < 100; i++) {
        add(&w, 0, 1, 100);
        pipeline_remove(&w, true, ms);
    }
    return w;
}

static void test_fast_commits_are_not_overlapped(void **state)
{
    struct pipeline w = after_commits_of(2);

    (void)state;
    assert_int_equal(pipeline_state(&w, 0), PIPELINE_OPEN);
    add(&w, 0, 1, 100);
    for (uint64_t now_ms = 0; now_ms < 100; now_ms++) {
        assert_int_equal(pipeline_state(&w, now_ms), PIPELINE_CLOSED);
    }
}

static void test_entries_are_spread_until_one_is_overdue(void **state)
{
    struct pipeline w = after_commits_of(150);

    (void)state;
    add(&w, 1000, 1, 100);
    assert_int_equal(pipeline_state(&w, 1004), PIPELINE_SOON);
    assert_int_equal(pipeline_state(&w, 1005), PIPELINE_OPEN);
    assert_int_equal(pipeline_state(&w, 1299), PIPELINE_OPEN);
    assert_int_equal(pipeline_state(&w, 1301), PIPELINE_CLOSED);
}

static void test_all_entries_together_are_no_larger_than_one(void **state)
{
    struct pipeline w = after_commits_of(150);

    (void)state;
    add(&w, 0, COMMAND_BATCH_COUNT_MAX - 5, 1000);
    assert_true(pipeline_fits(&w, 5, 1000));
    assert_false(pipeline_fits(&w, 6, 1000));
    assert_false(pipeline_fits(&w, 1, COMMAND_BATCH_BYTES_MAX - 1000));
    add(&w, 10, 4, 1000);
    assert_int_equal(pipeline_state(&w, 20), PIPELINE_CLOSED);
    pipeline_remove(&w, false, 20);
    assert_int_equal(pipeline_state(&w, 20), PIPELINE_OPEN);
    add(&w, 20, 1, COMMAND_BATCH_BYTES_MAX - COMMAND_ENCODED_MAX);
    assert_int_equal(pipeline_state(&w, 30), PIPELINE_CLOSED);
}

static void test_lost_entries_say_nothing_about_commits(void **state)
{
    struct pipeline w = after_commits_of(1);

    (void)state;
    add(&w, 0, 1, 100);
    pipeline_remove(&w, false, 5000);
    add(&w, 5000, 1, 100);
    assert_int_equal(pipeline_state(&w, 5100), PIPELINE_CLOSED);
}

static void test_many_tickets_in_flight_close_the_pipeline(void **state)
{
    const struct pipeline_entry half = {1000, 1, 100, PIPELINE_TICKETS_MAX / 2};
    struct pipeline w = after_commits_of(150);

    (void)state;
    pipeline_add(&w, &half);
    pipeline_add(&w, &half);
    assert_int_equal(pipeline_state(&w, 1150), PIPELINE_CLOSED);
    pipeline_remove(&w, true, 1150);
    assert_int_equal(pipeline_state(&w, 1150), PIPELINE_OPEN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fast_commits_are_not_overlapped),
        cmocka_unit_test(test_entries_are_spread_until_one_is_overdue),
        cmocka_unit_test(test_all_entries_together_are_no_larger_than_one),
        cmocka_unit_test(test_lost_entries_say_nothing_about_commits),
        cmocka_unit_test(test_many_tickets_in_flight_close_the_pipeline),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
