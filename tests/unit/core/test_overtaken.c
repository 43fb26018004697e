/* Which refused changes get priority, and for how long. */
#include "core/overtaken.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static const struct overtaken_id distant = {.token = 1, .key_crc = 1};
static const struct overtaken_id busy = {.token = 1, .key_crc = 2};

static void a_slow_retry_has_priority_until_it_is_decided(void **state)
{
    const struct overtaken_id successor = {.token = 2}, neighbour = {.token = 1, .name_crc = 1};
    struct overtaken o = {0};

    (void)state;
    overtaken_note_refusal(&o, distant, 1, 0);
    assert_int_equal(overtaken_find_priority(&o, busy, 0), OVERTAKEN_NONE);
    overtaken_note_refusal(&o, distant, 2, 200);
    assert_false(overtaken_forget(&o, busy));
    assert_int_equal(overtaken_find_priority(&o, busy, 400), OVERTAKEN_OTHER);
    assert_int_equal(overtaken_find_priority(&o, distant, 400), OVERTAKEN_OWN);
    assert_int_equal(overtaken_find_priority(&o, successor, 400), OVERTAKEN_NONE);
    assert_int_equal(overtaken_find_priority(&o, neighbour, 400), OVERTAKEN_NONE);
    assert_true(overtaken_forget(&o, distant));
    assert_int_equal(overtaken_find_priority(&o, busy, 400), OVERTAKEN_NONE);
}

static void quick_retries_and_late_copies_get_no_priority(void **state)
{
    struct overtaken o = {0};

    (void)state;
    for (uint64_t ms = 1; ms <= OVERTAKEN_STARVING_MS; ms++) {
        overtaken_note_refusal(&o, distant, ms, ms);
    }
    overtaken_note_refusal(&o, distant, OVERTAKEN_STARVING_MS, 500);
    assert_false(overtaken_forget(&o, distant));
}

/* Refuses `count` changes at once. Their numbers begin at `first`, and are `step` apart. */
static void refuse_several(struct overtaken *o, uint32_t count, uint64_t first, uint64_t step,
                           uint64_t now_ms)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct overtaken_id id = {.token = 1, .key_crc = 100 + i};

        overtaken_note_refusal(o, id, first + i * step, now_ms);
    }
}

static void a_client_that_overtakes_itself_gets_no_priority(void **state)
{
    struct overtaken o = {0};

    (void)state;
    refuse_several(&o, 64, 1000, 1, 0);
    refuse_several(&o, 64, 1064, 1, 600);
    assert_int_equal(overtaken_find_priority(&o, busy, 600), OVERTAKEN_NONE);
    refuse_several(&o, 1, 5000, 1, 1200); /* the last one, far from the others */
    assert_int_equal(overtaken_find_priority(&o, busy, 1200), OVERTAKEN_NONE);

    overtaken_note_refusal(&o, distant, 200000, 1200);
    overtaken_note_refusal(&o, distant, 400000, 1400);
    assert_int_equal(overtaken_find_priority(&o, busy, 1400), OVERTAKEN_OTHER);
}

static void shared_numbers_and_those_of_a_clock_are_no_crowd(void **state)
{
    (void)state;
    for (uint64_t step = 0; step <= 1000; step += 1000) {
        struct overtaken o = {0};

        refuse_several(&o, 64, 1000, step, 0);
        refuse_several(&o, 64, 201000, step, 200);
        assert_int_equal(overtaken_find_priority(&o, busy, 200), OVERTAKEN_OTHER);
    }
}

static void a_priority_ends_without_a_retry(void **state)
{
    const uint64_t end_ms = 600 + OVERTAKEN_SLACK_MS;
    struct overtaken o = {0};

    (void)state;
    overtaken_note_refusal(&o, distant, 1, 0);
    overtaken_note_refusal(&o, distant, 2, 200);
    assert_int_equal(overtaken_find_priority(&o, busy, end_ms - 1), OVERTAKEN_OTHER);
    assert_int_equal(overtaken_find_priority(&o, busy, end_ms), OVERTAKEN_NONE);
    overtaken_note_refusal(&o, distant, 3, 3000);
    assert_int_equal(overtaken_find_priority(&o, busy, 3000 + OVERTAKEN_MEMORY_MS), OVERTAKEN_NONE);
}

static void a_full_table_keeps_its_changes_until_they_expire(void **state)
{
    struct overtaken o = {0};

    (void)state;
    overtaken_note_refusal(&o, distant, 1, 0);
    for (uint32_t i = 0; i < 2 * OVERTAKEN_MAX; i++) {
        overtaken_note_refusal(&o, (struct overtaken_id){.token = 2, .key_crc = i}, 1, 0);
    }
    assert_int_equal(o.count, OVERTAKEN_MAX);
    overtaken_note_refusal(&o, distant, 2, 2000);
    overtaken_expire(&o, OVERTAKEN_MEMORY_MS);
    assert_int_equal(o.count, 1);
    assert_true(overtaken_forget(&o, distant));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_slow_retry_has_priority_until_it_is_decided),
        cmocka_unit_test(quick_retries_and_late_copies_get_no_priority),
        cmocka_unit_test(a_client_that_overtakes_itself_gets_no_priority),
        cmocka_unit_test(shared_numbers_and_those_of_a_clock_are_no_crowd),
        cmocka_unit_test(a_priority_ends_without_a_retry),
        cmocka_unit_test(a_full_table_keeps_its_changes_until_they_expire),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
