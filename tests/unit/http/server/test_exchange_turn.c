/* Formatting the pages of many lists does not delay short answers. After a pause of the process,
 * core and clients have time before requests expire. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/log.h"
#include "http/api/api.h"
#include "http/server/exchange.h"
#include "http/server/exchange_core.h"
#include "http/watch/disconnect.h"
#include "raft_fsm/commands/command.h"
#include "tests/lib/httpfixture.h"
#include "tests/lib/wait.h"

#define H "Host: x\r\n"

enum {
    NAMES = 1000,
    LISTS = 96,
    READ_EVERY = LISTS / 2,
    REQUESTS = LISTS + 3,
};

static struct rawhttp_answer answer;

static void register_names(const struct httpfixture *f)
{
    struct rawhttp_call call = {"POST", "/api/batch", "", NULL};
    struct buf body;

    buf_init(&body, 256 * 1024);
    for (unsigned i = 0; i < NAMES; i++) {
        buf_printf(&body,
                   "%s{\"op\":\"put\",\"name\":\"name-%04u\",\"node_id\":1,\"process_id\":%u}",
                   i % COMMAND_OPS_MAX == 0 ? "{\"ops\":[" : ",", i, i);
        if ((i + 1) % COMMAND_OPS_MAX == 0 || i + 1 == NAMES) {
            buf_put(&body, "]}", 3);
            call.body = (const char *)body.data;
            httpfixture_expect(f, &call, 200, NULL, &answer);
            buf_reset(&body);
        }
    }
    buf_fini(&body);
}

/* From now on the log goes to a file. */
static FILE *catch_log(int *ret_stderr)
{
    FILE *log = tmpfile();

    assert_non_null(log);
    *ret_stderr = dup(STDERR_FILENO);
    assert_true(*ret_stderr >= 0 && dup2(fileno(log), STDERR_FILENO) >= 0);
    log_set_level(LOG_DEBUG);
    return log;
}

static void release_log(int before)
{
    log_set_level(LOG_WARN);
    assert_true(dup2(before, STDERR_FILENO) >= 0);
    close(before);
}

/* How many lists were answered before the last look-up. */
static unsigned lists_before_reads(FILE *log)
{
    unsigned lists = 0, before = 0, reads = 0;
    char line[4096];

    rewind(log);
    while (fgets(line, sizeof(line), log) != NULL) {
        if (strstr(line, "limit=1000") != NULL) {
            lists++;
        } else if (strstr(line, "/api/registry/name-0000") != NULL) {
            before = lists;
            reads++;
        }
    }
    assert_int_equal(lists, LISTS);
    assert_int_equal(reads, REQUESTS - LISTS);
    return before;
}

/* Look-ups come first, in the middle and last. */
static bool is_read(unsigned i)
{
    return i % (READ_EVERY + 1) == 0;
}

static void look_ups_pass_lists(void **state)
{
    struct http_config config = httpfixture_config();
    struct rawhttp *c[REQUESTS];
    struct httpfixture f;
    FILE *log;
    int before;

    (void)state;
    httpfixture_start(&f, &config);
    register_names(&f);
    testcore_hold(f.core, true);
    for (unsigned i = 0; i < REQUESTS; i++) {
        c[i] = rawhttp_open(f.port);
        rawhttp_send_text(c[i], is_read(i) ? "GET /api/registry/name-0000 HTTP/1.1\r\n" H "\r\n"
                                           : "GET /api/registry?limit=1000 HTTP/1.1\r\n" H "\r\n");
        testcore_await_held(f.core, i + 1);
    }
    log = catch_log(&before);
    testcore_hold(f.core, false);
    for (unsigned i = 0; i < REQUESTS; i++) {
        rawhttp_read(c[i], false, WAIT_MS, &answer);
        assert_int_equal(answer.status, 200);
        rawhttp_close(c[i]);
    }
    httpfixture_stop(&f, 1000);
    release_log(before);
    assert_in_range(lists_before_reads(log), 0, LISTS / 3);
    fclose(log);
}

static void a_pause_does_not_count(void **state)
{
    enum { SWEEP_MS = 500, PAUSE_MS = 2500 };
    struct exchange_host h = {.conns.now_ms = 1000 * 1000};

    (void)state;
    for (int i = 0; i < 4; i++) {
        (void)exchange_core_due_ms(&h);
        h.conns.now_ms += SWEEP_MS;
    }
    assert_int_equal(exchange_core_due_ms(&h), h.conns.now_ms);
    h.conns.now_ms += PAUSE_MS;
    assert_int_equal(exchange_core_due_ms(&h), 0);
    h.conns.now_ms += SWEEP_MS;
    assert_int_equal(exchange_core_due_ms(&h), 0);
    h.conns.now_ms += SWEEP_MS;
    assert_int_equal(exchange_core_due_ms(&h), h.conns.now_ms);
    h.conns.now_ms += PAUSE_MS;
    assert_int_equal(exchange_core_due_ms(&h), 0);
    h.conns.now_ms += PAUSE_MS; /* the core did not run since the last one */
    assert_int_equal(exchange_core_due_ms(&h), 0);
    h.conns.now_ms += PAUSE_MS; /* otherwise a request could wait forever */
    assert_int_equal(exchange_core_due_ms(&h), h.conns.now_ms);
}

/* The time for a request has passed while this process was suspended. The rest of the request may
 * have arrived meanwhile. */
static void a_pause_cuts_no_connection(void **state)
{
    enum { TIMEOUT_MS = 10000, SWEEP_MS = 500, PAUSE_MS = 60000 };
    struct conn_table t;
    struct conn c = {0};
    uint64_t now_ms = 1000 * 1000;
    int ends[2];

    (void)state;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
    conn_table_init(&t, TIMEOUT_MS, TIMEOUT_MS);
    conn_set_clock(&t, now_ms, 0);
    c.fd = ends[0];
    list_init(&c.phase_link);
    list_push_back(&t.conns, &c.link);
    conn_enter(&t, &c, CONN_REQUEST);
    now_ms += PAUSE_MS;
    for (int ms = 0; ms <= TIMEOUT_MS; ms += SWEEP_MS, now_ms += SWEEP_MS) {
        conn_set_clock(&t, now_ms, 0);
        conn_sweep_begin(&t);
        (void)conn_sweep(&t);
        assert_int_equal(c.phase, CONN_REQUEST);
    }
    conn_set_clock(&t, now_ms, 0);
    conn_sweep_begin(&t);
    (void)conn_sweep(&t);
    assert_int_equal(c.phase, CONN_CUT);
    close(ends[0]);
    close(ends[1]);
}

static unsigned lost;

static void count_lost(struct exchange *x)
{
    list_remove(&x->disconnect.link);
    lost++;
}

/* A client that waits for a claim was asked whether it is still there. It acknowledged the question
 * while this process was suspended. */
static void a_pause_loses_no_client(void **state)
{
    static struct exchange x;
    struct disconnect_table t = {.lose = count_lost};
    struct exchange_host h = {.conns.now_ms = 1000 * 1000};
    struct conn c = {0};
    int ends[2];
    char byte;

    (void)state;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
    c.fd = ends[0];
    x.host = &h;
    x.conn = &c;
    list_init(&t.asked);
    for (int acknowledged = 0; acknowledged < 2; acknowledged++) {
        x.disconnect.asked_ms = h.conns.now_ms;
        list_push_back(&t.asked, &x.disconnect.link);
        assert_int_equal(write(ends[0], "H", 1), 1);
        assert_true(disconnect_turn(&t));
        if (acknowledged) {
            assert_int_equal(read(ends[1], &byte, 1), 1);
            assert_int_equal(read(ends[1], &byte, 1), 1);
        }
        h.conns.now_ms += DISCONNECT_ASK_MS;
        assert_false(disconnect_turn(&t));
        assert_int_equal(lost, 1);
    }
    close(ends[0]);
    close(ends[1]);
}

static void wake_nothing(void *data)
{
    (void)data;
}

/* This thread answers /livez before the core had its first turn after a pause. */
static void a_pause_does_not_block_the_core(void **state)
{
    enum { LIMIT_MS = 10000 };
    static struct exchange x;
    struct exchange_host h = {.service = service_new(1, wake_nothing, NULL),
                              .conns = {.now_ms = 1000 * 1000, .pause.woken_ms = 1000 * 1000 - 5}};

    (void)state;
    service_beat(h.service, 1); /* long ago */
    x.host = &h;
    buf_init(&x.out, 1000);
    api_health_livez(&x);
    assert_int_equal(x.status, 200);
    x.status = 0;
    h.conns.now_ms += LIMIT_MS;
    api_health_livez(&x);
    assert_int_equal(x.status, 503);
    buf_fini(&x.out);
    service_free(h.service);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(look_ups_pass_lists),
        cmocka_unit_test(a_pause_does_not_count),
        cmocka_unit_test(a_pause_cuts_no_connection),
        cmocka_unit_test(a_pause_loses_no_client),
        cmocka_unit_test(a_pause_does_not_block_the_core),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
