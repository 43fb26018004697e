/* The time of a cluster, when clocks are wrong or jump. */
#include "trust/clocks.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define DAY_S   INT64_C(86400)
#define RIGHT_S INT64_C(1800000000) /* the true time at now_ms 0 */

/* The first of the known clocks is this replica's. Their errors are in days. */
static void update(struct clocks *c, uint64_t now_s, unsigned voters, const int *errors,
                   unsigned count)
{
    struct clocks_readings readings = {.count = count, .voters = voters};

    for (unsigned i = 0; i < count; i++) {
        readings.bases_ms[i] = (RIGHT_S + errors[i] * DAY_S) * 1000;
    }
    readings.own_ms = readings.bases_ms[0];
    clocks_update(c, &readings, now_s * 1000);
}

static void a_minority_does_not_change_the_time(void **state)
{
    static const struct {
        unsigned voters, count;
        int errors[5], expected;
        bool is_agreed;
    } rows[] = {
        {1, 1, {7}, 7, true},           {3, 3, {365, 0, 0}, 0, true},
        {3, 3, {0, -9000, 0}, 0, true}, {5, 5, {10, 0, 10, 0, 0}, 0, true},
        {3, 2, {0, 0}, 0, true},        {3, 3, {-5, 0, 5}, 0, false},
        {3, 1, {0}, 0, false},          {2, 2, {3, 0}, 3, false},
        {2, 2, {-3, 0}, -3, false},     {4, 4, {0, 0, 9, 9}, 0, false},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct clocks c = {0};

        update(&c, 5, rows[i].voters, rows[i].errors, rows[i].count);
        assert_int_equal(clocks_time_s(&c, 5000), RIGHT_S + 5 + rows[i].expected * DAY_S);
        assert_int_equal(c.is_agreed, rows[i].is_agreed);
    }
}

static void a_date_passes_when_the_time_runs_over_it(void **state)
{
    struct clocks c = {0};

    (void)state;
    update(&c, 0, 1, (int[]){0}, 1);
    assert_false(clocks_has_passed(&c, RIGHT_S + 10, 9999));
    assert_true(clocks_has_passed(&c, RIGHT_S + 10, 10000));
    update(&c, 10, 2, (int[]){0, 1}, 2);
    assert_false(clocks_has_passed(&c, RIGHT_S + 10, 10000));
}

static void a_jump_is_believed_after_a_day(void **state)
{
    const uint64_t date_s = RIGHT_S + 7 * DAY_S, day_ms = DAY_S * 1000;
    struct clocks c = {0};

    (void)state;
    update(&c, 0, 3, (int[]){0, 0, 0}, 3);
    update(&c, 2 * DAY_S, 3, (int[]){365, 0, 0}, 3);
    assert_true(clocks_is_settled(&c, 2 * day_ms));
    update(&c, 2 * DAY_S, 3, (int[]){365, 365, 365}, 3);
    assert_false(clocks_is_settled(&c, 3 * day_ms - 1));
    assert_false(clocks_has_passed(&c, date_s, 3 * day_ms - 1));
    assert_true(clocks_is_settled(&c, 3 * day_ms));
    assert_true(clocks_has_passed(&c, date_s, 3 * day_ms));
}

static void a_start_counts_as_a_jump(void **state)
{
    struct clocks c = {0};

    (void)state;
    update(&c, 9 * DAY_S, 1, (int[]){0}, 1);
    assert_false(clocks_has_passed(&c, RIGHT_S, 9 * DAY_S * 1000));
    assert_true(clocks_has_passed(&c, RIGHT_S, 10 * DAY_S * 1000));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_minority_does_not_change_the_time),
        cmocka_unit_test(a_date_passes_when_the_time_runs_over_it),
        cmocka_unit_test(a_jump_is_believed_after_a_day),
        cmocka_unit_test(a_start_counts_as_a_jump),
    };

    return cmocka_run_group_tests_name("clocks", tests, NULL, NULL);
}
