/* Nodes and their leases over real HTTP. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/httpfixture.h"

static struct rawhttp_answer answer;

static void expect(void **state, const char *method, const char *target, int status,
                   const char *code)
{
    const struct rawhttp_call call = {method, target, "", NULL};

    httpfixture_expect(*state, &call, status, code, &answer);
}

static void put(void **state, const char *target, const char *body, int status, const char *code)
{
    const struct rawhttp_call call = {"PUT", target, "", body};

    httpfixture_expect(*state, &call, status, code, &answer);
}

static void a_node_comes_and_goes(void **state)
{
    expect(state, "GET", "/api/nodes", 200, NULL);
    assert_string_equal(answer.body, "{\"nodes\":[],\"revision\":0}\n");
    put(state, "/api/nodes/8",
        "{\"ttl_ms\":2000,\"address\":\"h\\u00f6st\",\"attributes\":{\"b\":\"\\\"\",\"a\":\"\"}}",
        200, NULL);
    assert_string_equal(answer.body,
                        "{\"node_id\":8,\"state\":\"up\",\"ttl_ms\":2000,\"revision\":1}\n");
    put(state, "/api/registry/x", "{\"node_id\":8,\"process_id\":1}", 201, NULL);
    expect(state, "GET", "/api/nodes/8", 200, NULL);
    assert_string_equal(answer.body,
                        "{\"node_id\":8,\"state\":\"up\",\"ttl_ms\":2000,\"lease_left_ms\":1900,"
                        "\"names\":1,\"revision\":1,\"address\":\"h\xc3\xb6st\",\"attributes\":{"
                        "\"a\":\"\",\"b\":\"\\\"\"}}\n");
    expect(state, "POST", "/api/nodes/8/heartbeat", 200, NULL);
    assert_string_equal(answer.body, "{\"ttl_ms\":2000}\n");
    expect(state, "DELETE", "/api/nodes/8", 200, NULL);
    assert_string_equal(answer.body, "{\"removed\":1,\"revision\":3}\n");
    expect(state, "POST", "/api/nodes/8/heartbeat", 404, "node_not_found");
    put(state, "/api/registry/x", "{\"node_id\":8,\"process_id\":1}", 409, "node_down");
    expect(state, "GET", "/api/nodes/8?consistency=stale", 200, NULL);
    assert_non_null(strstr(answer.body, "\"state\":\"down\",\"ttl_ms\":2000,"
                                        "\"lease_left_ms\":null,\"names\":0"));
    expect(state, "GET", "/api/nodes/9", 404, "node_not_found");
    expect(state, "DELETE", "/api/nodes/9", 404, "node_not_found");
}

static void pages_follow_each_other(void **state)
{
    static const char *const ids[] = {"18446744073709551615", "100", "101", "102"};
    char target[64];

    for (size_t i = 0; i < sizeof(ids) / sizeof(ids[0]); i++) {
        snprintf(target, sizeof(target), "/api/nodes/%s", ids[i]);
        put(state, target, "{\"ttl_ms\":\"1000\"}", 200, NULL);
    }
    expect(state, "GET", "/api/nodes?limit=3", 200, NULL);
    assert_non_null(strstr(answer.body, "\"next\":\"01313032\"}")); /* "102" */
    expect(state, "GET", "/api/nodes?limit=3&cursor=01313032", 200, NULL);
    assert_non_null(strstr(answer.body, "{\"nodes\":[{\"node_id\":102,"));
    assert_non_null(strstr(answer.body, "{\"node_id\":18446744073709551615,\"state\":\"up\","
                                        "\"ttl_ms\":1000,\"lease_left_ms\":null,"));
    assert_null(strstr(answer.body, "next"));
    expect(state, "GET", "/api/nodes?cursor=0161", 400, "bad_query");
    expect(state, "GET", "/api/nodes?at_least=18446744073709551615", 503, "not_caught_up");
}

static void what_is_malformed_is_refused(void **state)
{
    static const char *const bodies[] = {
        "{}",
        "{\"ttl_ms\":999}",
        "{\"ttl_ms\":600001}",
        "{\"ttl_ms\":1000,\"address\":7}",
        "{\"ttl_ms\":1000,\"address\":\"a\\u0000\"}",
        "{\"ttl_ms\":1000,\"attributes\":[]}",
        "{\"ttl_ms\":1000,\"attributes\":{\"a\":1}}",
        "{\"ttl_ms\":1000,\"attributes\":{\"\":\"1\"}}",
        "{\"ttl_ms\":1000,\"attributes\":{\"a\":\"\\u0000\"}}",
        "{\"ttl_ms\":1000,\"attributes\":{\"a\":\"1\",\"\\u0061\":\"2\"}}",
    };
    static const char *const ids[] = {"", "x", "-1", "07", "1.0", "18446744073709551616", "7/"};
    char target[64];

    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        put(state, "/api/nodes/7", bodies[i], 400, "bad_json");
    }
    for (size_t i = 0; i < sizeof(ids) / sizeof(ids[0]); i++) {
        snprintf(target, sizeof(target), "/api/nodes/%s", ids[i]);
        expect(state, "GET", target, 400, "bad_id");
    }
    expect(state, "POST", "/api/nodes/x/heartbeat", 400, "bad_id");
    expect(state, "GET", "/api/nodes/7?limit=1", 400, "bad_query");
    expect(state, "GET", "/api/nodes/7", 404, "node_not_found");
}

static void conditions_do_not_go_with_nodes(void **state)
{
    const struct rawhttp_call calls[] = {
        {"PUT", "/api/nodes/7", "If-None-Match: *\r\n", "{\"ttl_ms\":1000}"},
        {"DELETE", "/api/nodes/7", "If-Match: \"1\"\r\n", NULL},
        {"POST", "/api/nodes/7/heartbeat", "If-Match: \"1\"\r\n", NULL},
    };

    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        httpfixture_expect(*state, &calls[i], 400, "bad_header", &answer);
    }
}

/* The number after `,"incarnation":` in the answer. */
static unsigned long long incarnation(void)
{
    const char *at = strstr(answer.body, ",\"incarnation\":");
    unsigned long long number = 0;

    assert_non_null(at);
    assert_int_equal(sscanf(at, ",\"incarnation\":%llu", &number), 1);
    return number;
}

static unsigned long long begin(void **state, const char *headers)
{
    const struct rawhttp_call call = {"PUT", "/api/nodes/20?incarnation=new", headers,
                                      "{\"ttl_ms\":1000}"};

    httpfixture_expect(*state, &call, 200, NULL, &answer);
    return incarnation();
}

/* Valid until the next call. */
static const char *in(const char *path, unsigned long long number)
{
    static char target[128];

    snprintf(target, sizeof(target), "%s?incarnation=%llu", path, number);
    return target;
}

static void requests_name_their_incarnation(void **state)
{
    static const char entry[] = "{\"node_id\":20,\"process_id\":1}";
    const unsigned long long first = begin(state, "Idempotency-Key: 1\r\n");
    unsigned long long second;

    put(state, in("/api/registry/in", first), entry, 201, NULL);
    second = begin(state, "Idempotency-Key: 2\r\n");
    assert_true(second > first);
    expect(state, "GET", "/api/registry/in", 404, "process_not_found");
    put(state, in("/api/registry/in", first), entry, 409, "incarnation_ended");
    put(state, in("/api/registry/in", second), entry, 201, NULL);
    /* The answer to the repeated request, not another incarnation. */
    assert_true(begin(state, "Idempotency-Key: 2\r\n") == second);
    expect(state, "GET", "/api/nodes/20", 200, NULL);
    assert_true(incarnation() == second);
    put(state, in("/api/nodes/20", first), "{\"ttl_ms\":1000}", 409, "incarnation_ended");
    put(state, in("/api/nodes/20", second), "{\"ttl_ms\":1000}", 200, NULL);
    assert_true(incarnation() == second);
    expect(state, "GET", "/api/registry/in", 200, NULL);
}

static void an_incarnation_is_never_ignored(void **state)
{
    static const struct {
        const char *method, *target, *body;
        const char *code;
    } calls[] = {
        {"PUT", "/api/nodes/20?incarnation=new", "{\"ttl_ms\":1000}", "bad_header"}, /* no key */
        {"PUT", "/api/nodes/20?incarnation=0", "{\"ttl_ms\":1000}", "bad_query"},
        {"POST", "/api/nodes/20/heartbeat?incarnation=new", NULL, "bad_query"},
        {"PUT", "/api/registry/x?incarnation=new", "{\"node_id\":1,\"process_id\":1}", "bad_query"},
        {"DELETE", "/api/registry/x?incarnation=1", NULL, "bad_query"}, /* of which node? */
        {"POST", "/api/batch?incarnation=1", "{\"ops\":[{\"op\":\"remove\",\"name\":\"x\"}]}",
         "bad_json"},
        {"GET", "/api/registry/x?incarnation=1", NULL, "bad_query"},
    };

    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        const struct rawhttp_call call = {calls[i].method, calls[i].target, "", calls[i].body};

        httpfixture_expect(*state, &call, 400, calls[i].code, &answer);
    }
}

static void a_look_up_has_the_node(void **state)
{
    static const struct rawhttp_call same = {"GET", "/api/registry/at?node=true",
                                             "If-None-Match: *\r\n", NULL};
    char etag[32];

    put(state, "/api/nodes/21", "{\"ttl_ms\":1000,\"address\":\"here\"}", 200, NULL);
    put(state, "/api/registry/at", "{\"node_id\":21,\"process_id\":1}", 201, NULL);
    put(state, "/api/registry/bare", "{\"node_id\":22,\"process_id\":1}", 201, NULL);
    expect(state, "GET", "/api/registry/at?node=true", 200, NULL);
    assert_non_null(strstr(answer.body,
                           ",\"node\":{\"node_id\":21,\"state\":\"up\",\"ttl_ms\":1000,"
                           "\"lease_left_ms\":null,\"names\":1,"));
    assert_non_null(strstr(answer.body, "\"address\":\"here\",\"attributes\":{}}}\n"));
    assert_false(rawhttp_header(&answer, "ETag", etag, sizeof(etag)));
    httpfixture_expect(*state, &same, 200, NULL, &answer); /* the node may have changed */
    expect(state, "GET", "/api/registry?name=bare&node=true", 200, NULL);
    assert_non_null(strstr(answer.body, ",\"node\":{\"node_id\":22,\"state\":\"unleased\","));
    expect(state, "GET", "/api/registry/at?node=false", 200, NULL);
    assert_null(strstr(answer.body, "\"node\":"));
    /* A poll that had to wait asks the core again. */
    expect(state, "GET", "/api/registry/at?node=true&after=0", 200, NULL);
    assert_non_null(strstr(answer.body, ",\"node\":{"));
    expect(state, "GET", "/api/registry/none?node=true", 404, "process_not_found");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_comes_and_goes),
        cmocka_unit_test(pages_follow_each_other),
        cmocka_unit_test(what_is_malformed_is_refused),
        cmocka_unit_test(conditions_do_not_go_with_nodes),
        cmocka_unit_test(requests_name_their_incarnation),
        cmocka_unit_test(an_incarnation_is_never_ignored),
        cmocka_unit_test(a_look_up_has_the_node),
    };

    return cmocka_run_group_tests(tests, httpfixture_setup, httpfixture_teardown);
}
