/* The requests with which a holder reports on its work. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "http/holder.h"
#include "tests/lib/httpfixture.h"
#include "web/head.h"

static struct rawhttp_answer answer;

static void an_unclear_report_does_not_reach_the_core(void **state)
{
    static const char *const cases[][2] = {
        {"", "{\"node_id\":3,\"token\":1}"},
        {"", "{\"name\":\"a\",\"token\":1}"},
        {"", "{\"name\":\"a\",\"node_id\":3}"},
        {"", "{\"name\":\"\",\"node_id\":3,\"token\":1}"},
        {"", "{\"name\":\"a\",\"node_id\":3,\"token\":1,\"outcome\":\"failed\"}"},
        {"Callsign-Outcome: broken\r\n", "{\"name\":\"a\",\"node_id\":3,\"token\":1}"},
        {"If-Match: \"1\"\r\n", "{\"name\":\"a\",\"node_id\":3,\"token\":1}"},
    };
    const struct httpfixture *f = *state;

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct rawhttp_call call = {"POST", "/api/singletons/report", cases[i][0],
                                          cases[i][1]};

        httpfixture_expect(f, &call, 400, NULL, &answer);
    }
}

/* The test core aborts on a malformed command, and refuses all others at its feature level. */
static void numbers_of_zero_make_no_malformed_command(void **state)
{
    const struct rawhttp_call call = {"POST", "/api/singletons/report", "",
                                      "{\"name\":\"a\",\"node_id\":0,\"token\":0,\"env_id\":0}"};
    const struct httpfixture *f = *state;

    rawhttp_call(f->port, &call, &answer);
    assert_in_range(answer.status, 400, 412);
}

static void the_time_of_work_is_a_part_of_the_duration(void **state)
{
    struct head head = {.worked_ms = "7"};
    char reason[SINGLETON_REASON_MAX];

    (void)state;
    assert_false(holder_read_report(&head, reason).has_worked);
    head.duration_ms = "9";
    assert_int_equal(holder_read_report(&head, reason).worked_ms, 7);
    head.duration_ms = "5";
    assert_int_equal(holder_read_report(&head, reason).worked_ms, 5);
    head.worked_ms = "-1";
    assert_false(holder_read_report(&head, reason).has_worked);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_unclear_report_does_not_reach_the_core),
        cmocka_unit_test(numbers_of_zero_make_no_malformed_command),
        cmocka_unit_test(the_time_of_work_is_a_part_of_the_duration),
    };

    return cmocka_run_group_tests(tests, httpfixture_setup, httpfixture_teardown);
}
