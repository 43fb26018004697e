/* The library as a guest in a process: calls can be cancelled, its threads take no signals, and a
 * child of fork() does not disturb its parent. */
#include "client/c/cancel.h"

#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/callsign.h"
#include "scripted_server.h"

enum { FOREVER_MS = 600000 };

enum call_kind { GET, WAIT, PUT, CLAIM, WATCH, LEAD, CALLS_N };

struct call {
    struct callsign *c;
    enum call_kind kind;
    struct callsign_answer answer;
};

static const struct step silent[] = {{STEP_SILENCE, NULL}};
static const struct callsign_watch watch = {.env_id = 1};
static const struct callsign_get get = {.env_id = 1, .name = "a"};
static const struct callsign_put put = {.env_id = 1, .name = "a", .node_id = 1, .process_id = 2};

/* `url` NULL: a registry in this process. */
static struct callsign *open_handle(const char *url)
{
    const struct callsign_config config = {.size = sizeof(config),
                                           .endpoints = &url,
                                           .endpoints_count = url != NULL,
                                           .timeout_ms = FOREVER_MS};
    struct callsign *c = NULL;

    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    return c;
}

static bool ignore_event(void *data, const struct callsign_event *event)
{
    (void)data;
    (void)event;
    return true;
}

static void never_works(void *data, const struct callsign_leadership *l)
{
    (void)data;
    (void)l;
    fail();
}

static void *make_call(void *data)
{
    const struct callsign_get wait = {
        .env_id = 1, .name = "b", .until_registered = true, .wait_ms = CALLSIGN_WAIT_MAX_MS};
    const struct callsign_lead lead = {.env_id = 1, .name = "a", .ttl_ms = FOREVER_MS};
    const struct callsign_claim claim = {
        .env_id = 1, .name = "c", .ttl_ms = FOREVER_MS, .wait_ms = CALLSIGN_WAIT_MAX_MS};
    struct callsign_claimed claimed;
    struct call *call = data;

    if (call->kind == GET || call->kind == WAIT) {
        (void)callsign_get(call->c, call->kind == GET ? &get : &wait, &call->answer);
    } else if (call->kind == PUT) {
        (void)callsign_put(call->c, &put, &call->answer);
    } else if (call->kind == CLAIM) {
        (void)callsign_claim(call->c, &claim, &claimed, &call->answer);
    } else if (call->kind == WATCH) {
        (void)callsign_watch(call->c, &watch, ignore_event, NULL, &call->answer);
    } else {
        (void)callsign_lead(call->c, &lead, never_works, NULL, &call->answer);
    }
    return NULL;
}

/* A write that was sent has an unknown outcome. */
static void ends_calls_at_a_silent_server(void **state)
{
    (void)state;
    for (enum call_kind kind = 0; kind < CALLS_N; kind++) {
        struct scripted_server *s = scripted_server_start(silent, 1);
        struct call call = {.c = open_handle(scripted_server_url(s)), .kind = kind};
        pthread_t thread;

        print_message("call %d\n", kind);
        assert_int_equal(pthread_create(&thread, NULL, make_call, &call), 0);
        while (scripted_server_requests(s) == 0) {
            (void)sched_yield();
        }
        callsign_cancel(call.c);
        assert_int_equal(pthread_join(thread, NULL), 0);
        if (kind == PUT || kind == CLAIM) {
            assert_int_equal(call.answer.result, CALLSIGN_UNKNOWN);
        } else {
            assert_int_equal(call.answer.result, CALLSIGN_UNAVAILABLE);
            assert_string_equal(call.answer.code, "cancelled");
        }
        callsign_free(call.c);
        scripted_server_stop(s);
    }
}

static void ends_a_branch_only(void **state)
{
    static const enum call_kind waits[] = {WAIT, CLAIM, WATCH, LEAD};
    struct call first = {.c = open_handle(NULL), .kind = CLAIM};

    (void)state;
    (void)make_call(&first);
    assert_int_equal(callsign_put(first.c, &put, &first.answer), CALLSIGN_DONE);
    for (size_t i = 0; i < sizeof(waits) / sizeof(waits[0]); i++) {
        struct call call = {.kind = waits[i]};
        pthread_t thread;

        assert_int_equal(callsign_branch(first.c, &call.c), CALLSIGN_DONE);
        assert_int_equal(pthread_create(&thread, NULL, make_call, &call), 0);
        assert_true(cancel_sleep(NULL, 10 * i)); /* before or during the wait */
        callsign_cancel(call.c);
        assert_int_equal(pthread_join(thread, NULL), 0);
        assert_string_equal(call.answer.code, "cancelled");
        assert_int_equal(callsign_get(call.c, &get, &call.answer), CALLSIGN_UNAVAILABLE);
        callsign_free(call.c);
        assert_int_equal(callsign_get(first.c, &get, &first.answer), CALLSIGN_DONE);
    }
    callsign_free(first.c);
}

static void counts_for_those_below(void **state)
{
    struct cancel root, left, right;

    (void)state;
    cancel_init(&root, NULL);
    cancel_init(&left, &root);
    cancel_init(&right, &root);
    cancel_set(&left);
    assert_false(cancel_sleep(&left, FOREVER_MS));
    assert_false(cancel_is_set(&root) || cancel_is_set(&right) || cancel_is_set(NULL));
    cancel_set(&root);
    assert_true(cancel_is_set(&right));
    cancel_fini(&right);
    cancel_fini(&left);
    cancel_fini(&root);
}

/* A thread that takes the signal would end this program. */
static void threads_leave_signals_to_the_program(void **state)
{
    const struct callsign_node node = {.node_id = 1, .ttl_ms = FOREVER_MS};
    const struct callsign_mirroring all = {.env_id = 1};
    struct callsign *c = open_handle(NULL);
    struct callsign_watcher *watcher;
    struct callsign_keeper *keeper;
    struct callsign_mirror *mirror;
    sigset_t set;
    int number;

    (void)state;
    assert_int_equal(callsign_watcher_start(c, &watch, ignore_event, NULL, &watcher), 0);
    assert_int_equal(callsign_keeper_start(c, &node, NULL, NULL, &keeper), 0);
    assert_int_equal(callsign_mirror_start(c, &all, NULL, NULL, &mirror), 0);
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGTERM);
    assert_int_equal(pthread_sigmask(SIG_BLOCK, &set, NULL), 0);
    assert_int_equal(kill(getpid(), SIGTERM), 0);
    assert_int_equal(sigwait(&set, &number), 0);
    assert_int_equal(pthread_sigmask(SIG_UNBLOCK, &set, NULL), 0);
    callsign_mirror_stop(mirror);
    callsign_keeper_stop(keeper);
    assert_int_equal(callsign_watcher_stop(watcher), CALLSIGN_DONE);
    callsign_free(c);
}

static void a_child_sends_nothing_with_an_inherited_handle(void **state)
{
    static const struct step keeps[] = {
        {STEP_KEEP,
         "HTTP/1.1 404 No\r\nContent-Length: 28\r\n\r\n{\"code\":\"process_not_found\"}"}};
    struct scripted_server *s = scripted_server_start(keeps, 1);
    struct callsign *c = open_handle(scripted_server_url(s));
    struct callsign_answer a;
    int status = -1;
    pid_t child;

    (void)state;
    assert_int_equal(callsign_get(c, &get, &a), CALLSIGN_NOT_FOUND);
    child = fork();
    if (child == 0) {
        const enum callsign_result result = callsign_get(c, &get, &a);

        callsign_free(c);
        _exit(result != CALLSIGN_INVALID || strcmp(a.code, "forked") != 0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(scripted_server_requests(s), 1);
    assert_int_equal(callsign_get(c, &get, &a), CALLSIGN_NOT_FOUND);
    callsign_free(c);
    scripted_server_stop(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ends_calls_at_a_silent_server),
        cmocka_unit_test(ends_a_branch_only),
        cmocka_unit_test(counts_for_those_below),
        cmocka_unit_test(threads_leave_signals_to_the_program),
        cmocka_unit_test(a_child_sends_nothing_with_an_inherited_handle),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
