/* Memory for answers is reserved before the core is asked, and comes back on every path. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "tests/lib/httpfixture.h"
#include "tests/lib/wait.h"

#define H       "Host: x\r\n"
#define NO_ROOM "the memory budget is used up"
#define LIST    "GET /api/registry?limit=1000 HTTP/1.1\r\n" H "\r\n"

enum {
    ROOM = 1640 * 1024, /* answers may take two pages of 1000 entries, and not three */
    FIT = 2,
    COUNT = 6,
    ESCAPED = 20, /* names and nodes whose texts become six times as long */
};

static struct rawhttp_answer answer;

static void start(struct httpfixture *f, uint32_t request_timeout_ms)
{
    struct http_config config = httpfixture_config();

    config.held_bytes_max = ROOM;
    config.request_timeout_ms = request_timeout_ms;
    httpfixture_start(f, &config);
}

/* callsign_http_held_bytes while nothing but this request is there. */
static unsigned long held_bytes(const struct httpfixture *f)
{
    static const char name[] = "\ncallsign_http_held_bytes ";
    const char *at;

    rawhttp_once(f->port, "GET /metrics HTTP/1.1\r\n" H "\r\n", &answer);
    assert_int_equal(answer.status, 200);
    at = strstr(answer.body, name);
    assert_non_null(at);
    return strtoul(at + sizeof(name) - 1, NULL, 10);
}

static void expect_all_returned(const struct httpfixture *f, unsigned long before)
{
    for (int tries = 0; held_bytes(f) != before; tries++) {
        assert_in_range(tries, 0, 10000);
    }
}

static void send_lists(const struct httpfixture *f, struct rawhttp *c[COUNT])
{
    for (int i = 0; i < COUNT; i++) {
        c[i] = rawhttp_open(f->port);
        rawhttp_send_text(c[i], LIST);
    }
}

static void expect_overloaded(struct rawhttp *c)
{
    char value[16];

    rawhttp_read(c, false, WAIT_MS, &answer);
    assert_int_equal(answer.status, 503);
    assert_non_null(strstr(answer.body, "\"code\":\"overloaded\""));
    assert_true(rawhttp_header(&answer, "Retry-After", value, sizeof(value)));
}

static void expect_lists(struct rawhttp *c[COUNT])
{
    for (int i = 0; i < COUNT; i++) {
        rawhttp_read(c[i], false, WAIT_MS, &answer);
        assert_int_equal(answer.status, 200);
        assert_string_equal(answer.body, "{\"entries\":[],\"revision\":0}\n");
        rawhttp_close(c[i]);
    }
}

/* The core gets as many as there is room for; the others follow as soon as there is. What needs no
 * room passes them, and so do operators. */
static void lists_wait_for_room(void **state)
{
    static const char *const passing[] = {"GET /api/registry/x HTTP/1.1\r\n" H "\r\n",
                                          "GET /metrics HTTP/1.1\r\n" H "\r\n"};
    struct rawhttp *c[COUNT], *other;
    struct httpfixture f;
    unsigned long before;

    (void)state;
    start(&f, 60000);
    before = held_bytes(&f);
    for (int i = 0; i < 2; i++) {
        testcore_hold(f.core, true);
        send_lists(&f, c);
        testcore_await_held(f.core, FIT);
        other = rawhttp_open(f.port);
        rawhttp_send_text(other, passing[i]);
        testcore_await_held(f.core, FIT + 1);
        testcore_hold(f.core, false);
        rawhttp_read(other, false, WAIT_MS, &answer);
        assert_int_equal(answer.status, i == 0 ? 404 : 200);
        rawhttp_close(other);
        expect_lists(c);
    }
    expect_all_returned(&f, before);
    httpfixture_stop(&f, 1000);
}

/* Nobody takes longer to hear of it than half the time of a request; those that the core has keep
 * their room until it answers, whoever waits. */
static void requests_without_memory_are_refused(void **state)
{
    struct rawhttp *c[COUNT];
    struct httpfixture f;
    unsigned long before;
    unsigned unstarted = 0;

    (void)state;
    start(&f, 400);
    before = held_bytes(&f);
    testcore_hold(f.core, true);
    send_lists(&f, c);
    for (int i = 0; i < COUNT; i++) {
        expect_overloaded(c[i]);
        unstarted += strstr(answer.body, NO_ROOM) != NULL;
    }
    assert_int_equal(unstarted, COUNT - FIT);
    rawhttp_send_text(c[0], LIST);
    expect_overloaded(c[0]);
    assert_non_null(strstr(answer.body, NO_ROOM));
    testcore_hold(f.core, false);
    expect_all_returned(&f, before);
    rawhttp_send_text(c[0], LIST);
    rawhttp_read(c[0], false, WAIT_MS, &answer);
    assert_int_equal(answer.status, 200);
    for (int i = 0; i < COUNT; i++) {
        rawhttp_close(c[i]);
    }
    httpfixture_stop(&f, 1000);
}

/* Clients that go while their requests wait, for room or for the core. */
static void lost_connections_return_theirs(void **state)
{
    struct rawhttp *c[COUNT];
    struct httpfixture f;
    unsigned long before;

    (void)state;
    start(&f, 60000);
    before = held_bytes(&f);
    for (int round = 0; round < 3; round++) {
        testcore_hold(f.core, true);
        send_lists(&f, c);
        testcore_await_held(f.core, FIT);
        for (int i = 0; i < COUNT; i++) {
            rawhttp_close(c[i]);
        }
        testcore_hold(f.core, false);
        expect_all_returned(&f, before);
    }
    httpfixture_stop(&f, 1000);
}

/* --- Bounded answers ----------------------------------------------------------------- */

static void put_control_bytes(struct buf *out, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        buf_put_string(out, "\\u0001");
    }
}

static void send(const struct httpfixture *f, const char *method, const char *target,
                 struct buf *body, int status)
{
    struct rawhttp_call call = {method, target, "", NULL};

    buf_put_char(body, '\0');
    assert_false(body->overflow);
    call.body = (const char *)body->data;
    httpfixture_expect(f, &call, status, NULL, &answer);
    buf_reset(body);
}

/* Goes through all pages; each has something, and no more than was reserved. */
static void expect_short_pages(const struct httpfixture *f, const char *target, const char *item)
{
    char next[4096] = "", page[4200];
    unsigned pages = 0, items = 0;

    do {
        struct rawhttp_call call = {"GET", page, "", NULL};
        const char *at = answer.body;
        unsigned found = 0;

        snprintf(page, sizeof(page), "%s%s%s", target, next[0] != '\0' ? "&cursor=" : "", next);
        httpfixture_expect(f, &call, 200, NULL, &answer);
        while ((at = strstr(at, item)) != NULL) {
            found++;
            at++;
        }
        assert_in_range(found, 1, ESCAPED - 1);
        items += found;
        pages++;
        at = strstr(answer.body, "\"next\":\"");
        next[0] = '\0';
        if (at != NULL) {
            assert_int_equal(sscanf(at, "\"next\":\"%4095[0-9a-f]", next), 1);
        }
    } while (next[0] != '\0');
    assert_int_equal(items, ESCAPED);
    assert_in_range(pages, 2, ESCAPED);
}

static void escapes_make_pages_shorter(void **state)
{
    struct httpfixture f;
    struct buf body;
    char target[64];

    (void)state;
    start(&f, 60000);
    buf_init(&body, 64 * 1024);
    for (unsigned i = 0; i < ESCAPED; i++) {
        buf_printf(&body, "{\"node_id\":%u,\"process_id\":1,\"name\":\"%02u", 100 + i, i);
        put_control_bytes(&body, COMMAND_NAME_MAX - 2);
        buf_put_string(&body, "\"}");
        send(&f, "POST", "/api/registry", &body, 201);
        buf_put_string(&body, "{\"ttl_ms\":60000,\"address\":\"");
        put_control_bytes(&body, COMMAND_ADDRESS_MAX);
        buf_put_string(&body, "\",\"attributes\":{");
        for (unsigned k = 0; k < 3; k++) {
            buf_printf(&body, "%s\"%u\":\"", k > 0 ? "," : "", k);
            put_control_bytes(&body, 256);
            buf_put_char(&body, '"');
        }
        buf_put_string(&body, "}}");
        snprintf(target, sizeof(target), "/api/nodes/%u", 100 + i);
        send(&f, "PUT", target, &body, 200);
    }
    expect_short_pages(&f, "/api/registry?limit=20", "\"process_id\":");
    expect_short_pages(&f, "/api/registry?limit=20&node=true", "\"address\":\"\\u0001");
    expect_short_pages(&f, "/api/nodes?limit=20", "\"ttl_ms\":");
    buf_fini(&body);
    httpfixture_stop(&f, 1000);
}

/* A batch whose answer may be longer than there is room for is not handed to the core. */
static void a_batch_without_room_changes_nothing(void **state)
{
    const struct rawhttp_call list = {"GET", "/api/registry?limit=1", "", NULL};
    struct httpfixture f;
    struct buf body;

    (void)state;
    start(&f, 6000); /* this also limits the time for sending the body, and for the list */
    buf_init(&body, 1024 * 1024);
    buf_put_string(&body, "{\"ops\":[");
    for (unsigned i = 0; i < COMMAND_OPS_MAX; i++) {
        buf_printf(&body, "%s{\"op\":\"put\",\"node_id\":1,\"process_id\":1,\"name\":\"%03u",
                   i > 0 ? "," : "", i);
        put_control_bytes(&body, COMMAND_NAME_MAX - 3);
        buf_put_string(&body, "\"}");
    }
    buf_put_string(&body, "]}");
    send(&f, "POST", "/api/batch", &body, 503);
    if (strstr(answer.body, NO_ROOM) == NULL) {
        fail_msg("refused for another reason: %s", answer.body);
    }
    httpfixture_expect(&f, &list, 200, NULL, &answer);
    assert_string_equal(answer.body, "{\"entries\":[],\"revision\":0}\n");
    buf_fini(&body);
    httpfixture_stop(&f, 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lists_wait_for_room),
        cmocka_unit_test(requests_without_memory_are_refused),
        cmocka_unit_test(lost_connections_return_theirs),
        cmocka_unit_test(escapes_make_pages_shorter),
        cmocka_unit_test(a_batch_without_room_changes_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
