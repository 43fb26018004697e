#include "base/timespan.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

static void units_and_sums_are_read(void **state)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } rows[] = {{"0", 0},
                {"0ms", 0},
                {"90", 90000},
                {"0.25", 250},
                {"1.5ms", 1},
                {"1.5min", 90000},
                {"1m30s", 90000},
                {"1m30", 90000},
                {"1h0m0s", 3600000},
                {"1d12h", 129600000},
                {"007", 7000},
                {"2 S", 2000},
                {"40MS", 40},
                {"4294967295d", UINT64_C(4294967295) * 86400000}};

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint64_t ms = 7;

        assert_true(timespan_parse_ms(rows[i].text, TIMESPAN_SECOND, &ms));
        assert_int_equal(ms, rows[i].ms);
    }
}

static void malformed_and_ambiguous_times_are_refused(void **state)
{
    static const char *const texts[] = {"",      "s",    "-1",    "1.",        ".5", "1.2345",
                                        "1.2.3", "1,5",  "1e3",   "1 2",       "1 ", "1w",
                                        "1M",    "1h30", "0.1ms", "4294967296"};
    char huge[60 * 11 + 1];
    uint64_t ms = 7;

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_false(timespan_parse_ms(texts[i], TIMESPAN_SECOND, &ms));
    }
    for (size_t at = 0; at + 1 < sizeof(huge); at += 11) {
        (void)snprintf(huge + at, sizeof(huge) - at, "4294967295d");
    }
    assert_false(timespan_parse_ms(huge, TIMESPAN_SECOND, &ms));
    assert_int_equal(ms, 7);
}

static void each_option_keeps_its_unit(void **state)
{
    uint64_t value;
    uint32_t ms;

    (void)state;
    assert_true(timespan_parse_ms("400", TIMESPAN_MS, &value));
    assert_int_equal(value, 400);
    assert_false(timespan_parse_ms("1m30", TIMESPAN_MS, &value));
    assert_false(timespan_parse_ms("10.000", TIMESPAN_MS, &value));
    assert_true(timespan_parse_s("1.5m", &value));
    assert_int_equal(value, 90);
    assert_false(timespan_parse_s("1500ms", &value));
    assert_true(timespan_parse_wait("3600", &ms));
    assert_int_equal(ms, 3600000);
    assert_false(timespan_parse_wait("1h1ms", &ms));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(units_and_sums_are_read),
        cmocka_unit_test(malformed_and_ambiguous_times_are_refused),
        cmocka_unit_test(each_option_keeps_its_unit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
