#include "client/c/net/members/scouts.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/callsign.h"
#include "tests/unit/client/scripted_server.h"

#define CLUSTER   "0123456789abcdef0123456789abcdef"
#define CONFIRMED "Callsign-Cluster: " CLUSTER "\r\n"
#define RESPONSE(status, headers)                                                                  \
    "HTTP/1.1 " status "\r\n" headers "Callsign-Served-By: 1\r\nConnection: close\r\n\r\n{}"

enum { TIMEOUT_MS = 20000 };

static const struct step member[] = {{STEP_ANSWER, RESPONSE("200 OK", CONFIRMED)}};
static const struct step silent[] = {{STEP_SILENCE, NULL}};

static struct scripted_server *given, *learned, *hole;
static struct callsign_config config = {.size = sizeof(config)};
static struct callsign *c;

/* This write is never sent twice, and its attempts do not overlap. */
static enum callsign_result write_once(void)
{
    struct callsign_answer answer;

    return callsign_member_remove(c, 9, &answer);
}

static const char *address_of(const struct scripted_server *s)
{
    return scripted_server_url(s) + strlen("http://");
}

static void open_client(void)
{
    static const char *url;

    url = scripted_server_url(given);
    config.endpoints = &url;
    config.endpoints_count = 1;
    config.timeout_ms = TIMEOUT_MS;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
}

/* The given endpoint names `learned` and `hole` in a long header, refuses two requests, and
 * recovers. */
static void learn(const struct step *steps, size_t count)
{
    static const char busy[] = "HTTP/1.1 503 No\r\n\r\n{\"code\":\"no_leader\"}";
    static char list[8192];
    static const struct step script[] = {{STEP_ANSWER, list},
                                         {STEP_ANSWER, busy},
                                         {STEP_ANSWER, busy},
                                         {STEP_ANSWER, RESPONSE("200 OK", "")}};

    given = scripted_server_start(script, 4);
    learned = scripted_server_start(steps, count);
    hole = scripted_server_start(silent, 1);
    (void)snprintf(list, sizeof(list),
                   "HTTP/1.1 200 OK\r\nCallsign-Members: {%4200s\"version\":\"0000000000000001\","
                   "\"cluster\":\"" CLUSTER "\",\"addresses\":[\"%s\",\"%s\",\"%s\"]}\r\n\r\n{}",
                   "", address_of(given), address_of(hole), address_of(learned));
    open_client();
    assert_int_equal(write_once(), CALLSIGN_DONE);
    assert_int_equal(scripted_server_requests(learned), 0);
}

static void stop_given(void)
{
    scripted_server_stop(given);
    given = NULL;
}

static int stop_all(void **state)
{
    (void)state;
    callsign_free(c);
    if (given != NULL) {
        stop_given();
    }
    scripted_server_stop(learned);
    scripted_server_stop(hole);
    config = (struct callsign_config){.size = sizeof(config)};
    return unsetenv("CALLSIGN_FIXED_ENDPOINTS");
}

static void a_write_goes_only_to_a_member_that_responds(void **state)
{
    (void)state;
    learn(member, 1);
    stop_given();
    assert_int_equal(write_once(), CALLSIGN_DONE);
    assert_int_equal(write_once(), CALLSIGN_DONE);
    assert_int_equal(scripted_server_requests(learned), 3); /* with one scout */
    assert_non_null(strstr(scripted_server_last(learned), "/members/9?cluster=" CLUSTER " "));
    assert_non_null(strstr(scripted_server_last(learned), "Members: 0000000000000001\r\n"));
}

static void silent_members_do_not_hold_up_the_retries(void **state)
{
    (void)state;
    learn(silent, 1);
    assert_int_equal(write_once(), CALLSIGN_DONE);
    assert_int_equal(scripted_server_requests(given), 4);
    assert_in_range(scripted_server_requests(learned), 0, 1);
}

static void an_unconfirmed_success_is_unknown(void **state)
{
    static const struct step steps[] = {{STEP_ANSWER, RESPONSE("200 OK", CONFIRMED)},
                                        {STEP_ANSWER, RESPONSE("200 OK", "")}};

    (void)state;
    learn(steps, 2);
    stop_given();
    assert_int_equal(write_once(), CALLSIGN_UNKNOWN);
}

static void an_unconfirmed_refusal_has_no_effect(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, RESPONSE("200 OK", CONFIRMED)},
        {STEP_ANSWER,
         "HTTP/1.1 404 No\r\nCallsign-Cluster: 1\r\n\r\n{\"code\":\"member_not_found\"}"}};

    (void)state;
    learn(steps, 2);
    stop_given();
    assert_int_equal(write_once(), CALLSIGN_UNAVAILABLE);
}

static void check_nothing_is_learned(void)
{
    learn(member, 1);
    assert_null(strstr(scripted_server_last(given), "Callsign-Members"));
    stop_given();
    assert_int_equal(write_once(), CALLSIGN_UNAVAILABLE);
}

static void the_option_fixes_the_endpoints(void **state)
{
    (void)state;
    config.fixed_endpoints = true;
    check_nothing_is_learned();
}

static void the_variable_fixes_the_endpoints(void **state)
{
    (void)state;
    assert_int_equal(setenv("CALLSIGN_FIXED_ENDPOINTS", "1", 1), 0);
    check_nothing_is_learned();
}

static void an_older_program_learns(void **state)
{
    (void)state;
    config.size = offsetof(struct callsign_config, fixed_endpoints);
    config.fixed_endpoints = true; /* beyond its struct */
    learn(member, 1);
    stop_given();
    assert_int_equal(write_once(), CALLSIGN_DONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_write_goes_only_to_a_member_that_responds, stop_all),
        cmocka_unit_test_teardown(silent_members_do_not_hold_up_the_retries, stop_all),
        cmocka_unit_test_teardown(an_unconfirmed_success_is_unknown, stop_all),
        cmocka_unit_test_teardown(an_unconfirmed_refusal_has_no_effect, stop_all),
        cmocka_unit_test_teardown(the_option_fixes_the_endpoints, stop_all),
        cmocka_unit_test_teardown(the_variable_fixes_the_endpoints, stop_all),
        cmocka_unit_test_teardown(an_older_program_learns, stop_all),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
