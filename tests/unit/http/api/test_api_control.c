/* Requests of lunatic nodes that wait for a runtime list. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "http/control/node_token.h"
#include "runtime_list.h"
#include "service.h"
#include "tests/lib/httpfixture.h"

#define NODES "GET /nodes HTTP/1.1\r\nHost: localhost\r\n\r\n"

enum { READ_MS = 10000 };

static struct rawhttp_answer answer;

static void set_runtime_list(const struct httpfixture *f, bool enabled)
{
    struct runtime_list *r = calloc(1, sizeof(*r));

    assert_non_null(r);
    atomic_init(&r->references, 1);
    r->enabled = enabled;
    service_set_runtime_list(testcore_service(f->core), r);
}

/* The test's own request has been read once a later one on another connection is answered. */
static struct rawhttp *ask_in_vain(const struct httpfixture *f, const char *text)
{
    struct rawhttp *c = rawhttp_open(f->port);

    assert_true(rawhttp_send_text(c, text));
    rawhttp_once(f->port, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n", &answer);
    assert_int_equal(answer.status, 200);
    return c;
}

static void a_request_waits_until_the_cluster_supports_nodes(void **state)
{
    const struct httpfixture *f = *state;
    struct rawhttp *c = ask_in_vain(f, NODES);

    set_runtime_list(f, false);
    set_runtime_list(f, true);
    rawhttp_read(c, false, READ_MS, &answer);
    assert_int_equal(answer.status, 200);
    assert_string_equal(answer.body, "{\"nodes\":[]}");
    rawhttp_close(c);
    set_runtime_list(f, false);
}

static void it_is_answered_without_the_level(void **state)
{
    const struct httpfixture *f = *state;

    rawhttp_once(f->port, NODES, &answer);
    assert_int_equal(answer.status, 503);
    assert_non_null(strstr(answer.body, "\"code\":\"not_caught_up\""));
}

static void its_client_may_go(void **state)
{
    const struct httpfixture *f = *state;

    rawhttp_close(ask_in_vain(f, NODES));
    rawhttp_once(f->port, NODES, &answer);
    assert_int_equal(answer.status, 503);
}

static void the_server_stops_while_it_waits(void **state)
{
    struct http_config config = httpfixture_config();
    struct httpfixture f;
    struct rawhttp *c;

    (void)state;
    httpfixture_start(&f, &config);
    c = ask_in_vain(&f, NODES);
    httpfixture_stop(&f, 0);
    rawhttp_read(c, false, READ_MS, &answer);
    assert_int_equal(answer.status, 503);
    rawhttp_close(c);
}

/* A blocked core must not keep a node waiting, which has no timeout. */
static void the_core_does_not_answer(void **state)
{
    const struct httpfixture *f = *state;
    const uint8_t uuid[NODE_NAME_BYTES] = {1};
    char token[NODE_TOKEN_MAX], headers[256];
    const struct rawhttp_call call = {"GET", "/nodes", headers, NULL};
    struct runtime_list *r = calloc(1, sizeof(*r) + sizeof(r->at[0]));

    assert_non_null(r);
    atomic_init(&r->references, 1);
    r->enabled = true;
    r->revision = 5;
    r->authority.kind = AUTHORITY_KEY;
    r->count = 1;
    r->at[0].runtime = (struct runtime){.id = 5, .uuid = {1}, .state = RUNTIME_STARTED};
    node_token_format(r->authority.secret, uuid, 5, token);
    service_set_runtime_list(testcore_service(f->core), r);
    (void)snprintf(headers, sizeof(headers), "Authorization: Bearer %s\r\n", token);
    testcore_hold(f->core, true);
    httpfixture_expect(f, &call, 503, "overloaded", &answer);
    testcore_hold(f->core, false);
    /* It does again: the lease has ended, and there are no terms to take it back. */
    httpfixture_expect(f, &call, 200, NULL, &answer);
    assert_string_equal(answer.body, "{\"nodes\":[]}");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_waits_until_the_cluster_supports_nodes),
        cmocka_unit_test(it_is_answered_without_the_level),
        cmocka_unit_test(its_client_may_go),
        cmocka_unit_test(the_server_stops_while_it_waits),
        cmocka_unit_test(the_core_does_not_answer),
    };

    return cmocka_run_group_tests(tests, httpfixture_setup, httpfixture_teardown);
}
