#include "client/c/lock/leftovers.h"

#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "tests/lib/wait.h"
#include "tests/unit/client/scripted_server.h"

enum { NODES_N = 40 };

static const struct step removed = {STEP_ANSWER,
                                    "HTTP/1.1 200 OK\r\nContent-Length: 13\r\n\r\n{\"removed\":1}"};
/* Ends a request without a decision, and without a retry by the transport. */
static const struct step no_replica = {STEP_ANSWER, "HTTP/1.1 429 Later\r\nRetry-After: 3600\r\n"
                                                    "Content-Length: 0\r\n\r\n"};

static struct callsign *open_handle(const struct scripted_server *s)
{
    const char *url = scripted_server_url(s);
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1};
    struct callsign *c;

    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    return c;
}

/* The caller's own attempt fails without a request, because its branch is cancelled. */
static void leave_node(struct callsign *c, uint64_t node_id)
{
    const struct leftover node = {.entry.node_id = node_id};
    struct callsign_answer a;
    struct callsign *branch;

    assert_int_equal(callsign_branch(c, &branch), CALLSIGN_DONE);
    callsign_cancel(branch);
    leftovers_remove(branch->leftovers, branch, &node, &a);
    assert_int_equal(a.result, CALLSIGN_UNAVAILABLE);
    callsign_free(branch);
}

static void await_requests(const struct scripted_server *s, unsigned count)
{
    const uint64_t until_ms = clock_now_ms() + WAIT_MS;

    while (scripted_server_requests(s) < count) {
        assert_true(clock_now_ms() < until_ms);
        (void)poll(NULL, 0, 5);
    }
}

static void removes_all_nodes_without_another_call(void **state)
{
    const struct step steps[] = {no_replica, no_replica, removed};
    struct scripted_server *s = scripted_server_start(steps, 3);
    struct callsign *c = open_handle(s);

    (void)state;
    for (uint64_t id = 1; id <= NODES_N; id++) {
        leave_node(c, id);
    }
    await_requests(s, 2 + NODES_N);
    assert_true(leftovers_flush(c->leftovers, c));
    scripted_server_stop(s);
    assert_true(leftovers_flush(c->leftovers, c)); /* none is left */
    callsign_free(c);
}

static void keeps_a_node_until_the_handle_is_freed(void **state)
{
    struct scripted_server *s = scripted_server_start(&no_replica, 1);
    struct callsign *c = open_handle(s);

    (void)state;
    leave_node(c, 7);
    await_requests(s, 2);
    assert_false(leftovers_flush(c->leftovers, c));
    callsign_free(c);
    scripted_server_stop(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(removes_all_nodes_without_another_call),
        cmocka_unit_test(keeps_a_node_until_the_handle_is_freed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
