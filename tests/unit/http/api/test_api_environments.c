/* Environments over real HTTP: their numbers of names, and how they are removed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/httpfixture.h"

enum { BATCH = 128 };

static struct rawhttp_answer answer;

static void expect(void **state, const char *method, const char *target, int status,
                   const char *code)
{
    const struct rawhttp_call call = {method, target, "", NULL};

    httpfixture_expect(*state, &call, status, code, &answer);
}

/* Registers `count` names, as many as a batch takes at a time. */
static void fill(void **state, unsigned env_id, unsigned count)
{
    static char body[BATCH * 80];
    struct rawhttp_call call = {"POST", "/api/batch", "", body};

    for (unsigned i = 0; i < count;) {
        size_t len = (size_t)snprintf(body, sizeof(body), "{\"ops\":[");

        for (unsigned n = 0; n < BATCH && i < count; n++, i++) {
            len += (size_t)snprintf(body + len, sizeof(body) - len,
                                    "%s{\"op\":\"put\",\"name\":\"%u\",\"env_id\":%u,"
                                    "\"node_id\":3,\"process_id\":1}",
                                    n > 0 ? "," : "", i, env_id);
        }
        snprintf(body + len, sizeof(body) - len, "]}");
        httpfixture_expect(*state, &call, 200, NULL, &answer);
    }
}

static void they_are_counted(void **state)
{
    expect(state, "GET", "/api/environments", 200, NULL);
    assert_string_equal(answer.body, "{\"environments\":[],\"unleased\":0,\"revision\":0}\n");
    fill(state, 7, 3);
    fill(state, 2, 1);
    expect(state, "GET", "/api/environments", 200, NULL);
    assert_string_equal(answer.body, "{\"environments\":[{\"env_id\":2,\"names\":1},{\"env_id\":7,"
                                     "\"names\":3}],\"unleased\":4,\"revision\":2}\n");
    expect(state, "GET", "/api/environments?limit=1", 200, NULL);
    assert_string_equal(answer.body, "{\"environments\":[{\"env_id\":2,\"names\":1}],\"unleased\":"
                                     "4,\"next\":\"0137\",\"revision\":2}\n");
    expect(state, "GET", "/api/environments?cursor=0137&ids=string", 200, NULL);
    assert_string_equal(answer.body, "{\"environments\":[{\"env_id\":\"7\",\"names\":3}],"
                                     "\"unleased\":4,\"revision\":2}\n");
    expect(state, "GET", "/api/environments/7", 200, NULL);
    assert_string_equal(answer.body, "{\"env_id\":7,\"names\":3,\"revision\":2}\n");
    expect(state, "GET", "/api/environments/6?consistency=stale", 200, NULL);
    assert_string_equal(answer.body, "{\"env_id\":6,\"names\":0,\"revision\":2}\n");
}

static void what_is_malformed_is_refused(void **state)
{
    const struct rawhttp_call keyed = {"DELETE", "/api/environments/7", "Idempotency-Key: a\r\n",
                                       NULL};

    expect(state, "GET", "/api/environments?limit=0", 400, "bad_query");
    expect(state, "GET", "/api/environments?cursor=0161", 400, "bad_query");
    expect(state, "GET", "/api/environments/x", 400, "bad_id");
    expect(state, "DELETE", "/api/environments/", 400, "bad_id");
    expect(state, "DELETE", "/api/environments", 405, "method_not_allowed");
    expect(state, "DELETE", "/api/environments/7?env_id=7", 400, "bad_query");
    httpfixture_expect(*state, &keyed, 400, "bad_header", &answer);
}

static void all_names_of_one_are_removed(void **state)
{
    fill(state, 7, 1000);
    expect(state, "DELETE", "/api/environments/7", 200, NULL);
    assert_non_null(strstr(answer.body, "{\"removed\":1000,\"revision\":"));
    expect(state, "GET", "/api/environments", 200, NULL);
    assert_non_null(strstr(answer.body, "[{\"env_id\":2,\"names\":1}]"));
    expect(state, "DELETE", "/api/environments/7", 200, NULL);
    assert_non_null(strstr(answer.body, "{\"removed\":0,\"revision\":"));
}

/* 503 means that nothing was changed, so it cannot be the answer once something was. */
static void a_removal_that_is_cut_off_is_not_definite(void **state)
{
    struct testcore *core = ((struct httpfixture *)*state)->core;

    fill(state, 7, 1000);
    testcore_fail(core, ERR_NO_LEADER);
    expect(state, "DELETE", "/api/environments/7", 503, "no_leader");
    testcore_fail_after(core, 1, ERR_NO_LEADER); /* the page is read, nothing is removed */
    expect(state, "DELETE", "/api/environments/7", 503, "no_leader");
    testcore_fail_after(core, 2, ERR_NO_LEADER);
    expect(state, "DELETE", "/api/environments/7", 504, "outcome_unknown");
    testcore_fail(core, ERR_OK);
    expect(state, "DELETE", "/api/environments/7", 200, NULL);
    assert_non_null(strstr(answer.body, "{\"removed\":872,\"revision\":"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(they_are_counted),
        cmocka_unit_test(what_is_malformed_is_refused),
        cmocka_unit_test(all_names_of_one_are_removed),
        cmocka_unit_test(a_removal_that_is_cut_off_is_not_definite),
    };

    return cmocka_run_group_tests(tests, httpfixture_setup, httpfixture_teardown);
}
