/* The clocks of a machine that is suspended, by a clock_gettime() of the test. */
#include "base/clock.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

#include <cmocka.h>

static uint64_t awake_ms = 5000, suspended_ms = 300;

int clock_gettime(clockid_t clock, struct timespec *ret)
{
    uint64_t ms = awake_ms + (clock == CLOCK_BOOTTIME ? suspended_ms : 0);

    ret->tv_sec = (time_t)(ms / 1000);
    ret->tv_nsec = (long)(ms % 1000) * 1000000;
    return 0;
}

static void counts_suspension(void **state)
{
    struct clock c = {0};

    (void)state;
    assert_int_equal(clock_now_ms(), 5300);
    assert_int_equal(clock_correct(&c, 5000), 5300);
    awake_ms = 5010;
    suspended_ms = 60300;
    assert_int_equal(clock_correct(&c, 5010), 65310);
    assert_int_equal(c.suspended_ms, 60300);
    assert_int_equal(clock_now_ms(), 65310);
}

/* The thread was interrupted between the two clocks. */
static void never_goes_back(void **state)
{
    struct clock c = {0};

    (void)state;
    awake_ms = 5000;
    suspended_ms = 1000;
    assert_int_equal(clock_correct(&c, 5000), 6000);
    suspended_ms = 900;
    assert_int_equal(clock_correct(&c, 5001), 6001);
}

static void notices_a_pause(void **state)
{
    struct clock_pause p = {0};

    (void)state;
    assert_int_equal(clock_note_pause(&p, 5000, 100), 0); /* the first call */
    assert_int_equal(clock_note_pause(&p, 5099, 100), 0);
    assert_int_equal(p.woken_ms, 0);
    assert_int_equal(clock_note_pause(&p, 5199, 100), 100);
    assert_int_equal(clock_note_pause(&p, 5200, 100), 0);
    assert_int_equal(p.woken_ms, 5199);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(counts_suspension),
        cmocka_unit_test(never_goes_back),
        cmocka_unit_test(notices_a_pause),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
