/* Tests that need access to both ends of the connection. */
#include "client/c/net/roundtrip.h"

#include <arpa/inet.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/clock.h"
#include "client/c/net/channel.h"
#include "tests/unit/client/scripted_server.h"

enum {
    BODY_BYTES = 1 << 20,
    SHORT_MS = 300,
    LONG_MS = 60000,
    LATE_MS = 10000, /* what a busy machine takes to run two threads */
};

static const struct channel_config config = {.token = NULL};

/* One request to a server that executes one step. */
struct rig {
    struct scripted_server *server;
    struct connection connection;
    struct channel_request request;
    struct channel_answer answer;
    struct text_buf out;
    struct roundtrip x;
};

static void rig_open(struct rig *r, const struct step *step, uint64_t timeout_ms)
{
    *r = (struct rig){.server = scripted_server_start(step, 1)};
    r->request = (struct channel_request){.method = "POST"};
    text_init(&r->out, 2 * BODY_BYTES);
    text_init(&r->answer.body, CHANNEL_BODY_MAX);
    text_put_string(&r->out, "POST / HTTP/1.1\r\nContent-Length: 1048576\r\n\r\n");
    connection_init(&r->connection, &config);
    assert_true(connection_open(&r->connection, scripted_server_url(r->server), LONG_MS));
    r->x = (struct roundtrip){.connection = &r->connection,
                              .request = &r->request,
                              .out = &r->out,
                              .answer = &r->answer,
                              .until_ms = clock_now_ms() + timeout_ms};
}

/* A body that does not fit between the two. */
static void rig_stuff(struct rig *r)
{
    int bytes = 4096;

    assert_int_equal(setsockopt(r->connection.fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof(bytes)), 0);
    for (size_t i = 0; i < BODY_BYTES; i += 16) {
        text_put_string(&r->out, "0123456789abcdef");
    }
    assert_false(r->out.failed);
}

static void rig_close(struct rig *r)
{
    connection_fini(&r->connection);
    scripted_server_stop(r->server);
    text_fini(&r->out);
    text_fini(&r->answer.body);
}

static void reads_a_refusal_while_it_sends(void **state)
{
    static const struct step early = {
        STEP_EARLY, "HTTP/1.1 413 No\r\nContent-Length: 20\r\n\r\n{\"code\":\"too_large\"}"};
    struct rig r;

    (void)state;
    rig_open(&r, &early, LONG_MS);
    rig_stuff(&r);
    assert_true(roundtrip_run(&r.x));
    assert_int_equal(r.answer.status, 413);
    assert_string_equal(text_string(&r.answer.body), "{\"code\":\"too_large\"}");
    assert_false(r.x.reusable);
    rig_close(&r);
}

static void keeps_its_deadline_while_the_server_does_not_read(void **state)
{
    static const struct step deaf = {STEP_DEAF, NULL};
    struct rig r;
    uint64_t now_ms;

    (void)state;
    rig_open(&r, &deaf, SHORT_MS);
    rig_stuff(&r);
    assert_false(roundtrip_run(&r.x));
    now_ms = clock_now_ms();
    assert_in_range(now_ms, r.x.until_ms, r.x.until_ms + LATE_MS);
    assert_true(r.x.sent && !r.x.ended && !r.x.heard);
    rig_close(&r);
}

/* --- A body from a source ------------------------------------------------------------- */

static size_t give(void *data, char *bytes, size_t n)
{
    size_t *given = data;

    memset(bytes, 'x', n);
    *given += n;
    return n;
}

/* Nothing of the body goes out before the server wants it, or says nothing for long. */
static void asks_before_it_sends_much(void **state)
{
    static const struct step refuses = {STEP_EARLY, "HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n"};
    static const struct step accepts = {STEP_ANSWER,
                                        "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"};
    size_t given = 0;
    struct rig r;

    (void)state;
    for (int accepted = 0; accepted <= 1; accepted++) {
        rig_open(&r, accepted ? &accepts : &refuses, LONG_MS);
        text_clear(&r.out);
        text_put_string(&r.out, "PUT / HTTP/1.1\r\nContent-Length: 40000\r\n\r\n");
        r.request.source = give;
        r.request.source_bytes = 40000;
        r.request.data = &given;
        assert_true(roundtrip_run(&r.x));
        assert_int_equal(r.answer.status, accepted ? 200 : 401);
        assert_int_equal(given, accepted ? 40000 : 0);
        assert_int_equal(r.x.reusable, accepted);
        rig_close(&r);
    }
}

/* --- A connection at rest --------------------------------------------------------------- */

/* Data that arrives between two requests belongs to no answer. It may also be the end of the
 * connection. */
static void notices_data_between_two_requests(void **state)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr = {.s_addr = htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof(address);
    int listening = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct connection c;
    char url[64];

    (void)state;
    assert_int_equal(bind(listening, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(listen(listening, 4), 0);
    assert_int_equal(getsockname(listening, (struct sockaddr *)&address, &len), 0);
    (void)snprintf(url, sizeof(url), "http://127.0.0.1:%u", (unsigned)ntohs(address.sin_port));
    connection_init(&c, &config);
    assert_false(connection_is_idle(&c, url, 0));
    for (int ended = 0; ended <= 1; ended++) {
        struct pollfd readable = {.events = POLLIN};
        int fd;

        assert_true(connection_open(&c, url, LONG_MS));
        fd = accept(listening, NULL, NULL);
        assert_true(fd >= 0);
        assert_true(connection_is_idle(&c, url, 1));
        assert_false(connection_is_idle(&c, "http://127.0.0.2:1", 1));
        assert_true(ended ? shutdown(fd, SHUT_WR) == 0 : write(fd, "HTTP/1.1 408 No", 15) == 15);
        readable.fd = c.fd;
        assert_int_equal(poll(&readable, 1, LONG_MS), 1);
        assert_false(connection_is_idle(&c, url, 1));
        (void)close(fd);
    }
    /* The connection was idle for so long that a firewall may have dropped it. */
    assert_true(connection_open(&c, url, LONG_MS));
    assert_true(connection_is_idle(&c, url, 100000));
    assert_false(connection_is_idle(&c, url, 300000));
    connection_fini(&c);
    (void)close(listening);
}

static void makes_none_once_interrupted(void **state)
{
    static const struct step silent = {STEP_SILENCE, NULL};
    struct rig r;

    (void)state;
    rig_open(&r, &silent, LONG_MS);
    connection_interrupt(&r.connection);
    assert_false(roundtrip_run(&r.x));
    assert_true(r.x.ended);
    assert_false(connection_open(&r.connection, scripted_server_url(r.server), LONG_MS));
    assert_true(r.connection.error[0] != '\0');
    rig_close(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reads_a_refusal_while_it_sends),
        cmocka_unit_test(keeps_its_deadline_while_the_server_does_not_read),
        cmocka_unit_test(asks_before_it_sends_much),
        cmocka_unit_test(notices_data_between_two_requests),
        cmocka_unit_test(makes_none_once_interrupted),
    };

    return channel_start_library() ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
