#include "command/run/health_rules.h"

#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "command/options/options.h"
#include "command/run/job_watchdog.h"

static const struct job_watchdog_news silence = {.period_ms = 10000};
static const struct job_watchdog_news ping = {.period_ms = 10000, .has_ping = true};
static struct options_health o;
static struct health_rules r;

static int set_up(void **state)
{
    (void)state;
    o = (struct options_health){.command = "check", .interval_ms = 5000, .retries = 3};
    r = (struct health_rules){.o = &o, .seen_ms = 123456};
    return 0;
}

static void run_for(uint64_t ms)
{
    for (uint64_t done_ms = 0; done_ms < ms; done_ms += HEALTH_RULES_STEP_MS) {
        health_rules_advance(&r, r.seen_ms + HEALTH_RULES_STEP_MS, false);
    }
}

/* A check is due exactly one interval after the end of the last. */
static void begin_next_check(void)
{
    run_for(o.interval_ms - HEALTH_RULES_STEP_MS);
    assert_false(health_rules_begin_check(&r));
    run_for(HEALTH_RULES_STEP_MS);
    assert_true(health_rules_begin_check(&r));
}

static enum health_rules_verdict next_check(bool has_passed)
{
    begin_next_check();
    run_for(1000);
    return health_rules_end_check(&r, has_passed);
}

static void expect_deadline_after(uint64_t ms)
{
    run_for(ms - HEALTH_RULES_STEP_MS);
    assert_true(health_rules_take_pings(&r, &silence));
    run_for(HEALTH_RULES_STEP_MS);
    assert_false(health_rules_take_pings(&r, &silence));
}

static void failures_count_in_a_row(void **state)
{
    (void)state;
    assert_int_equal(next_check(false), HEALTH_RULES_FAILING);
    assert_int_equal(next_check(false), HEALTH_RULES_FAILING);
    assert_int_equal(next_check(true), HEALTH_RULES_RECOVERED);
    assert_int_equal(next_check(true), HEALTH_RULES_UNCHANGED);
    assert_int_equal(next_check(false), HEALTH_RULES_FAILING);
    assert_int_equal(next_check(false), HEALTH_RULES_FAILING);
    assert_int_equal(next_check(false), HEALTH_RULES_UNHEALTHY);
}

static void a_check_that_begins_in_the_start_period_cannot_fail(void **state)
{
    (void)state;
    o.start_period_ms = 11500;
    assert_int_equal(next_check(false), HEALTH_RULES_UNCHANGED);
    assert_int_equal(next_check(false), HEALTH_RULES_UNCHANGED);
    assert_int_equal(next_check(false), HEALTH_RULES_FAILING);
}

static void a_success_ends_the_start_period(void **state)
{
    (void)state;
    o.start_period_ms = 600000;
    assert_int_equal(next_check(true), HEALTH_RULES_UNCHANGED);
    assert_int_equal(next_check(false), HEALTH_RULES_FAILING);
}

static void a_pause_excuses_only_its_own_check(void **state)
{
    (void)state;
    o.retries = 2;
    assert_int_equal(next_check(false), HEALTH_RULES_FAILING);
    begin_next_check();
    health_rules_advance(&r, r.seen_ms + 4000, false);
    assert_int_equal(health_rules_end_check(&r, false), HEALTH_RULES_UNCHANGED);
    begin_next_check();
    health_rules_advance(&r, r.seen_ms + 1, true);
    assert_int_equal(health_rules_end_check(&r, false), HEALTH_RULES_UNCHANGED);
    assert_int_equal(next_check(false), HEALTH_RULES_UNHEALTHY);
}

static void early_checks_become_rare_and_end(void **state)
{
    static const uint64_t ages_ms[] = {1000, 2000, 3000, 4500, 6800, 10200, 15300, 23000, 45000};
    size_t count = 0;

    (void)state;
    o.interval_ms = 30000;
    o.timeout_ms = 3000;
    o.start_period_ms = 3600000;
    while (r.age_ms < o.start_period_ms / 2) {
        run_for(HEALTH_RULES_STEP_MS);
        if (health_rules_begin_check(&r)) {
            assert_int_equal(r.age_ms % o.interval_ms, 0);
            assert_int_equal(health_rules_end_check(&r, false), HEALTH_RULES_UNCHANGED);
        } else if (health_rules_is_early_check_due(&r)) {
            assert_in_range(count, 0, sizeof(ages_ms) / sizeof(ages_ms[0]) - 1);
            assert_int_equal(r.age_ms, ages_ms[count++]);
            health_rules_end_early_check(&r, false);
        }
    }
    assert_int_equal(count, sizeof(ages_ms) / sizeof(ages_ms[0]));
}

static void an_early_pass_does_not_end_the_start_period(void **state)
{
    (void)state;
    o.start_period_ms = 600000;
    health_rules_end_early_check(&r, true);
    run_for(1000);
    assert_false(health_rules_is_early_check_due(&r));
    run_for(o.interval_ms - 1000);
    assert_true(health_rules_begin_check(&r));
    assert_int_equal(health_rules_end_check(&r, false), HEALTH_RULES_UNCHANGED);
}

static void the_first_ping_may_come_after_the_start_period(void **state)
{
    (void)state;
    o.start_period_ms = 30000;
    expect_deadline_after(40000);
}

static void a_ping_lasts_for_one_period_without_pauses(void **state)
{
    (void)state;
    o.start_period_ms = 30000;
    assert_true(health_rules_take_pings(&r, &ping));
    run_for(4000);
    health_rules_advance(&r, r.seen_ms + 3600000, false);
    expect_deadline_after(6000);
}

static void an_extension_lasts_until_the_next_ping(void **state)
{
    const struct job_watchdog_news extension = {.period_ms = 10000, .extension_ms = 50000};

    (void)state;
    assert_true(health_rules_take_pings(&r, &extension));
    expect_deadline_after(50000);
    assert_true(health_rules_take_pings(&r, &extension));
    assert_true(health_rules_take_pings(&r, &ping));
    expect_deadline_after(10000);
}

static void only_success_makes_a_job_stable(void **state)
{
    (void)state;
    o.start_period_ms = 600000;
    for (int i = 0; i < 20; i++) {
        (void)next_check(false);
    }
    assert_false(health_rules_was_stable(&r));
    (void)next_check(true);
    assert_true(health_rules_was_stable(&r));
    assert_true(health_rules_take_pings(&r, &silence));
    assert_false(health_rules_was_stable(&r));
    assert_true(health_rules_take_pings(&r, &ping));
    assert_true(health_rules_was_stable(&r));
}

static void the_rest_doubles_up_to_a_limit(void **state)
{
    static const uint64_t rests_s[] = {1, 2, 4, 8, 16, 30, 30};

    (void)state;
    for (unsigned i = 0; i < sizeof(rests_s) / sizeof(rests_s[0]); i++) {
        assert_int_equal(health_rules_rest_ms(i + 1), rests_s[i] * 1000);
    }
    assert_int_equal(health_rules_rest_ms(UINT_MAX), 30000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(failures_count_in_a_row, set_up),
        cmocka_unit_test_setup(a_check_that_begins_in_the_start_period_cannot_fail, set_up),
        cmocka_unit_test_setup(a_success_ends_the_start_period, set_up),
        cmocka_unit_test_setup(early_checks_become_rare_and_end, set_up),
        cmocka_unit_test_setup(an_early_pass_does_not_end_the_start_period, set_up),
        cmocka_unit_test_setup(a_pause_excuses_only_its_own_check, set_up),
        cmocka_unit_test_setup(the_first_ping_may_come_after_the_start_period, set_up),
        cmocka_unit_test_setup(a_ping_lasts_for_one_period_without_pauses, set_up),
        cmocka_unit_test_setup(an_extension_lasts_until_the_next_ping, set_up),
        cmocka_unit_test_setup(only_success_makes_a_job_stable, set_up),
        cmocka_unit_test(the_rest_doubles_up_to_a_limit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
