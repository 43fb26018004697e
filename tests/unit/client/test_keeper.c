/* The names and incarnations of keepers, mostly in the registry of this process. What their
 * heartbeats do is in test_requests. */
#include <fnmatch.h>
#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/callsign.h"
#include "scripted_server.h"

enum {
    ENV = 1,
    NODE = 7,
    RIVAL = 9,
    TTL_MS = 60000,
    LOST_MS = 1000, /* after this time, a request without an answer is lost */
    MANY = 1000,
};

static struct callsign_answer answer;

/* The events that a keeper has reported, one letter each. */
struct kept_node {
    struct callsign *c;
    struct callsign_keeper *keeper;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    char text[MANY + 8];
    size_t count;
    const char *const *taken; /* names that a rival gets when the lease is lost, then NULL */
    char name[CALLSIGN_NAME_MAX + 1]; /* of the last TAKEN */
    uint64_t holder;                  /* and the node that has it */
};

static void put(struct callsign *c, const char *name, uint64_t node_id)
{
    const struct callsign_put p = {
        .env_id = ENV, .name = name, .node_id = node_id, .process_id = 1, .if_absent = true};
    struct callsign_answer a;

    assert_int_equal(callsign_put(c, &p, &a), CALLSIGN_DONE);
}

/* While this runs, the keeper does nothing else. */
static void on_event(void *data, enum callsign_node_event event)
{
    struct kept_node *n = data;
    struct callsign_answer a;

    for (size_t i = 0; event == CALLSIGN_NODE_LOST && n->taken != NULL && n->taken[i] != NULL;
         i++) {
        put(n->c, n->taken[i], RIVAL);
    }
    (void)pthread_mutex_lock(&n->lock);
    if (event == CALLSIGN_NODE_NAME_TAKEN) {
        callsign_keeper_answer(n->keeper, &a);
        (void)snprintf(n->name, sizeof(n->name), "%s", a.entry.name);
        n->holder = a.has_entry ? a.entry.node_id : 0;
    }
    n->text[n->count++] = "?LRSHEXPT"[event];
    (void)pthread_cond_broadcast(&n->changed);
    (void)pthread_mutex_unlock(&n->lock);
}

static void wait_event(struct kept_node *n, char event)
{
    (void)pthread_mutex_lock(&n->lock);
    while (strchr(n->text, event) == NULL) {
        (void)pthread_cond_wait(&n->changed, &n->lock);
    }
    (void)pthread_mutex_unlock(&n->lock);
}

static void start(struct kept_node *n, struct callsign *c, uint32_t ttl_ms, uint64_t incarnation)
{
    const struct callsign_node node = {
        .node_id = NODE, .ttl_ms = ttl_ms, .incarnation = incarnation};

    *n = (struct kept_node){.c = c};
    assert_int_equal(pthread_mutex_init(&n->lock, NULL), 0);
    assert_int_equal(pthread_cond_init(&n->changed, NULL), 0);
    assert_int_equal(callsign_keeper_start(c, &node, on_event, n, &n->keeper), CALLSIGN_DONE);
}

static enum callsign_result keep(struct kept_node *n, const char *name, uint64_t process_id)
{
    const struct callsign_put p = {
        .env_id = ENV, .name = name, .process_id = process_id, .if_absent = true};

    return callsign_keeper_put(n->keeper, &p, &answer);
}

/* The node that has the name; 0: none. */
static uint64_t holder_of(struct callsign *c, const char *name)
{
    const struct callsign_get get = {.env_id = ENV, .name = name};

    return callsign_get(c, &get, &answer) == CALLSIGN_DONE ? answer.entry.node_id : 0;
}

/* The next heartbeat is far away, but the keeper notices it when a name is refused. */
static void end_lease(struct kept_node *n)
{
    uint64_t removed;

    assert_int_equal(callsign_node_remove(n->c, NODE, &removed, &answer), CALLSIGN_DONE);
    assert_int_equal(keep(n, "late", 1), CALLSIGN_REFUSED);
    assert_string_equal(answer.code, "node_down");
}

static struct callsign *open_local(void)
{
    const struct callsign_config config = {.size = sizeof(config)};
    struct callsign *c = NULL;

    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    return c;
}

/* --- Names -------------------------------------------------------------------------------- */

static void names_return_with_the_lease(void **state)
{
    static const char *const taken[] = {"taken", NULL};
    const struct callsign_remove remove = {.env_id = ENV, .name = "removed"};
    struct callsign *c = open_local();
    uint64_t removed = 0;
    struct kept_node n;

    (void)state;
    start(&n, c, TTL_MS, 0);
    n.taken = taken;
    assert_int_equal(keep(&n, "kept", 1), CALLSIGN_DONE);
    assert_int_equal(keep(&n, "taken", 1), CALLSIGN_DONE);
    assert_int_equal(keep(&n, "removed", 1), CALLSIGN_DONE);
    assert_int_equal(keep(&n, "ended", 2), CALLSIGN_DONE);
    assert_int_equal(keep(&n, "ended too", 2), CALLSIGN_DONE);
    assert_int_equal(callsign_keeper_remove(n.keeper, &remove, &answer), CALLSIGN_DONE);
    assert_int_equal(callsign_keeper_end_process(n.keeper, 2, &removed, &answer), CALLSIGN_DONE);
    assert_int_equal(removed, 2);
    assert_int_equal(holder_of(c, "ended"), 0);
    end_lease(&n);
    wait_event(&n, 'R');
    assert_string_equal(n.text, "LTR");
    assert_string_equal(n.name, "taken");
    assert_int_equal(n.holder, RIVAL);
    assert_int_equal(holder_of(c, "kept"), NODE);
    assert_int_equal(holder_of(c, "taken"), RIVAL);
    assert_int_equal(holder_of(c, "removed"), 0);
    assert_int_equal(holder_of(c, "ended"), 0);
    callsign_keeper_stop(n.keeper);
    callsign_free(c);
}

/* A name that was registered otherwise is remembered after a put that changes nothing. */
static void remembers_what_the_answer_shows(void **state)
{
    struct callsign *c = open_local();
    struct kept_node n;

    (void)state;
    start(&n, c, TTL_MS, 0);
    put(c, "mine", NODE);
    put(c, "other", RIVAL);
    assert_int_equal(keep(&n, "mine", 1), CALLSIGN_REFUSED);
    assert_int_equal(keep(&n, "other", 1), CALLSIGN_REFUSED);
    end_lease(&n);
    wait_event(&n, 'R');
    assert_string_equal(n.text, "LR");
    assert_int_equal(holder_of(c, "mine"), NODE);
    assert_int_equal(holder_of(c, "other"), RIVAL);
    callsign_keeper_stop(n.keeper);
    callsign_free(c);
}

static bool count(void *data, const struct callsign_entry *entry)
{
    unsigned *counted = data;

    (void)entry;
    ++*counted;
    return true;
}

/* More than a batch, of which rivals have one here and there, and many in a row. */
static void many_names_return(void **state)
{
    static char names[MANY][16];
    static const char *taken[MANY + 1];
    const struct callsign_list list = {.env_id = ENV, .has_node = true, .node_id = NODE};
    struct callsign *c = open_local();
    unsigned taken_n = 0, counted = 0;
    struct kept_node n;

    (void)state;
    start(&n, c, TTL_MS, 0);
    for (unsigned i = 0; i < MANY; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "%u", i);
        assert_int_equal(keep(&n, names[i], i), CALLSIGN_DONE);
        if (i % 100 == 17 || (i >= 300 && i < 500)) {
            taken[taken_n++] = names[i];
        }
    }
    n.taken = taken;
    end_lease(&n);
    wait_event(&n, 'R');
    assert_int_equal(strspn(n.text + 1, "T"), taken_n);
    assert_int_equal(n.count, taken_n + 2);
    assert_int_equal(callsign_list(c, &list, count, &counted, &answer), CALLSIGN_DONE);
    assert_int_equal(counted, MANY - taken_n);
    callsign_keeper_stop(n.keeper);
    callsign_free(c);
}

/* --- Incarnations --------------------------------------------------------------------------- */

static void a_later_run_replaces_a_keeper(void **state)
{
    struct callsign *c = open_local();
    struct callsign_node_info info;
    struct kept_node old, new;
    uint64_t removed = 0, first;

    (void)state;
    start(&old, c, TTL_MS, CALLSIGN_INCARNATION_NEW);
    first = callsign_keeper_incarnation(old.keeper);
    assert_int_equal(keep(&old, "a", 1), CALLSIGN_DONE);
    start(&new, c, TTL_MS, CALLSIGN_INCARNATION_NEW);
    assert_true(callsign_keeper_incarnation(new.keeper) > first);
    assert_int_equal(holder_of(c, "a"), 0);
    assert_int_equal(keep(&new, "a", 1), CALLSIGN_DONE);
    assert_int_equal(keep(&old, "b", 1), CALLSIGN_REFUSED);
    assert_string_equal(answer.code, "incarnation_ended");
    wait_event(&old, 'P');
    assert_string_equal(old.text, "P");
    assert_int_equal(callsign_keeper_left_ms(old.keeper), 0);
    assert_int_equal(callsign_keeper_leave(old.keeper, &removed, &answer), CALLSIGN_REFUSED);
    assert_int_equal(holder_of(c, "a"), NODE);
    assert_int_equal(callsign_keeper_leave(new.keeper, &removed, &answer), CALLSIGN_DONE);
    assert_int_equal(removed, 1);
    assert_int_equal(callsign_node_get(c, NODE, &info, &answer), CALLSIGN_DONE);
    assert_int_equal(info.state, CALLSIGN_STATE_DOWN);
    callsign_free(c);
}

static void an_incarnation_follows_a_lost_lease(void **state)
{
    const struct callsign_node numbered = {.node_id = NODE, .ttl_ms = TTL_MS, .incarnation = 1};
    struct callsign *c = open_local();
    struct callsign_keeper *none = NULL;
    struct kept_node n;
    uint64_t first;

    (void)state;
    start(&n, c, TTL_MS, CALLSIGN_INCARNATION_NEW);
    first = callsign_keeper_incarnation(n.keeper);
    assert_int_equal(keep(&n, "a", 1), CALLSIGN_DONE);
    end_lease(&n);
    wait_event(&n, 'R');
    assert_string_equal(n.text, "LR");
    assert_true(callsign_keeper_incarnation(n.keeper) > first);
    assert_int_equal(holder_of(c, "a"), NODE);
    assert_int_equal(callsign_keeper_start(c, &numbered, NULL, NULL, &none), CALLSIGN_INVALID);
    assert_null(none);
    callsign_keeper_stop(n.keeper);
    callsign_free(c);
}

/* --- Outages ---------------------------------------------------------------------------------- */

/* An answer to every request of this test. */
#define ANY                                                                                        \
    "HTTP/1.1 200 OK\r\nContent-Length: 79\r\n\r\n"                                                \
    "{\"ttl_ms\":60000,\"node_id\":7,\"process_id\":1,\"name\":\"a\",\"env_id\":1,\"revision\":9 " \
    "}"

static void await_requests(const struct scripted_server *s, unsigned count)
{
    while (scripted_server_requests(s) < count) {
        (void)sched_yield();
    }
}

/* No removal gets an answer: the keeper repeats it after its next heartbeat. */
static void a_keeper_removes_the_rest(void **state)
{
    static const struct step steps[] = {{STEP_ANSWER, ANY},   {STEP_ANSWER, ANY},
                                        {STEP_ANSWER, ANY},   {STEP_SILENCE, NULL},
                                        {STEP_SILENCE, NULL}, {STEP_ANSWER, ANY}};
    const struct callsign_remove remove = {.env_id = ENV, .name = "a"};
    struct scripted_server *s = scripted_server_start(steps, 6);
    const char *url = scripted_server_url(s);
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1, .timeout_ms = LOST_MS};
    struct callsign *c = NULL;
    uint64_t removed = 5;
    struct kept_node n;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    start(&n, c, 12 * LOST_MS, 0); /* so that the removals are lost before the first heartbeat */
    assert_int_equal(keep(&n, "a", 1), CALLSIGN_DONE);
    assert_int_equal(callsign_keeper_end_process(n.keeper, 1, &removed, &answer), CALLSIGN_UNKNOWN);
    assert_int_equal(removed, 5);
    assert_int_equal(callsign_keeper_remove(n.keeper, &remove, &answer), CALLSIGN_UNKNOWN);
    /* The lease, a heartbeat, the name, two lost removals, a heartbeat, the removal. */
    await_requests(s, 7);
    assert_int_equal(strncmp(scripted_server_last(s), "DELETE ", 7), 0);
    assert_int_equal(callsign_keeper_end_process(n.keeper, 1, &removed, &answer), CALLSIGN_DONE);
    assert_int_equal(removed, 0);
    callsign_keeper_stop(n.keeper);
    callsign_free(c);
    scripted_server_stop(s);
}

struct late_put {
    struct kept_node *node;
    struct callsign_answer answer;
};

static void *put_late(void *data)
{
    const struct callsign_put p = {.env_id = ENV, .name = "a", .process_id = 2};
    struct late_put *late = data;

    (void)callsign_keeper_put(late->node->keeper, &p, &late->answer);
    return NULL;
}

/* While a request is to give the name of process 1 to process 2, and fails, one of them ends. */
static void ends_the_names_of_one_process(void **state)
{
    static const struct step steps[] = {{STEP_ANSWER, ANY},
                                        {STEP_ANSWER, ANY},
                                        {STEP_ANSWER, ANY},
                                        {STEP_DRIP, "HTTP/1.1 400 No\r\n\r\n"},
                                        {STEP_ANSWER, ANY}};

    (void)state;
    for (unsigned process = 1; process <= 2; process++) {
        struct scripted_server *s = scripted_server_start(steps, 5);
        const char *url = scripted_server_url(s);
        const struct callsign_config config = {
            .size = sizeof(config), .endpoints = &url, .endpoints_count = 1};
        struct callsign *c = NULL;
        uint64_t removed = 5;
        struct kept_node n;
        struct late_put late = {.node = &n};
        pthread_t thread;

        assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
        start(&n, c, TTL_MS, 0);
        assert_int_equal(keep(&n, "a", 1), CALLSIGN_DONE);
        assert_int_equal(pthread_create(&thread, NULL, put_late, &late), 0);
        await_requests(s, 4);
        assert_int_equal(callsign_keeper_end_process(n.keeper, process, &removed, &answer),
                         CALLSIGN_DONE);
        assert_int_equal(pthread_join(thread, NULL), 0);
        assert_int_equal(late.answer.result, CALLSIGN_INVALID);
        assert_int_equal(removed, process == 1);
        assert_int_equal(scripted_server_requests(s), process == 1 ? 5 : 4);
        callsign_keeper_stop(n.keeper);
        callsign_free(c);
        scripted_server_stop(s);
    }
}

#define BEGUN "HTTP/1.1 200 OK\r\nContent-Length: 32\r\n\r\n{\"ttl_ms\":60000,\"incarnation\":5}"
#define DOWN  "HTTP/1.1 409 No\r\nContent-Length: 20\r\n\r\n{\"code\":\"node_down\"}"
#define GONE  "HTTP/1.1 404 No\r\nContent-Length: 25\r\n\r\n{\"code\":\"node_not_found\"}"
#define ENDED "HTTP/1.1 409 No\r\nContent-Length: 28\r\n\r\n{\"code\":\"incarnation_ended\"}"

#define MISMATCH "HTTP/1.1 422 No\r\nContent-Length: 31\r\n\r\n{\"code\":\"idempotency_mismatch\"}"

#define UNAUTHORIZED "HTTP/1.1 401 No\r\nContent-Length: 23\r\n\r\n{\"code\":\"unauthorized\"}"

/* How a keeper notices that the lease has ended, and what it sends then. */
struct loss {
    struct step steps[10];
    size_t steps_count;
    unsigned requests;
    const char *events;
};

static void lose_lease(const struct loss *l, uint64_t incarnation)
{
    struct scripted_server *s = scripted_server_start(l->steps, l->steps_count);
    const char *url = scripted_server_url(s);
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1, .timeout_ms = LOST_MS};
    struct callsign *c = NULL;
    struct kept_node n;

    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    start(&n, c, TTL_MS, incarnation);
    (void)keep(&n, "a", 1);
    (void)keep(&n, "b", 1);
    wait_event(&n, l->events[strlen(l->events) - 1]);
    assert_string_equal(n.text, l->events);
    assert_int_equal(scripted_server_requests(s), l->requests);
    callsign_keeper_stop(n.keeper);
    callsign_free(c);
    scripted_server_stop(s);
}

/* After a lost lease, a keeper asks whether it was replaced before it begins another incarnation.
 */
static void begins_no_incarnation_blindly(void **state)
{
    static const struct loss table[] = {
        /* The answer to its first request was lost: the later incarnation is its own. */
        {.steps = {{STEP_ANSWER, BEGUN},
                   {STEP_ANSWER, ANY},
                   {STEP_ANSWER, DOWN},
                   {STEP_ANSWER, GONE},
                   {STEP_ANSWER, GONE},
                   {STEP_SILENCE, NULL},
                   {STEP_ANSWER, MISMATCH},
                   {STEP_ANSWER, BEGUN},
                   {STEP_ANSWER, ANY}},
         .steps_count = 9,
         .requests = 9,
         .events = "LR"},
        /* The request itself was lost, and no other program has begun an incarnation. */
        {.steps = {{STEP_ANSWER, BEGUN},
                   {STEP_ANSWER, ANY},
                   {STEP_ANSWER, DOWN},
                   {STEP_ANSWER, GONE},
                   {STEP_ANSWER, GONE},
                   {STEP_SILENCE, NULL},
                   {STEP_ANSWER, DOWN},
                   {STEP_ANSWER, GONE},
                   {STEP_ANSWER, BEGUN},
                   {STEP_ANSWER, ANY}},
         .steps_count = 10,
         .requests = 10,
         .events = "LR"},
        /* The request itself was lost, and another program has begun one since its key was used
         * up. */
        {.steps = {{STEP_ANSWER, BEGUN},
                   {STEP_ANSWER, ANY},
                   {STEP_ANSWER, DOWN},
                   {STEP_ANSWER, GONE},
                   {STEP_ANSWER, GONE},
                   {STEP_SILENCE, NULL},
                   {STEP_ANSWER, DOWN},
                   {STEP_ANSWER, ENDED}},
         .steps_count = 8,
         .requests = 8,
         .events = "LP"},
        {.steps = {{STEP_ANSWER, BEGUN},
                   {STEP_ANSWER, ANY},
                   {STEP_ANSWER, DOWN},
                   {STEP_ANSWER, GONE},
                   {STEP_ANSWER, ENDED}},
         .steps_count = 5,
         .requests = 5,
         .events = "LP"},
        /* The question has to be answered. */
        {.steps = {{STEP_ANSWER, BEGUN},
                   {STEP_ANSWER, ANY},
                   {STEP_ANSWER, DOWN},
                   {STEP_ANSWER, GONE},
                   {STEP_SILENCE, NULL},
                   {STEP_ANSWER, ENDED}},
         .steps_count = 6,
         .requests = 6,
         .events = "LP"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        lose_lease(&table[i], CALLSIGN_INCARNATION_NEW);
    }
}

/* One replica does not know a new token yet. */
static void names_outlast_a_refused_token(void **state)
{
    static const struct loss loss = {.steps = {{STEP_ANSWER, ANY},
                                               {STEP_ANSWER, ANY},
                                               {STEP_ANSWER, ANY},
                                               {STEP_ANSWER, DOWN},
                                               {STEP_ANSWER, GONE},
                                               {STEP_ANSWER, ANY},
                                               {STEP_ANSWER, UNAUTHORIZED},
                                               {STEP_ANSWER, ANY}},
                                     .steps_count = 8,
                                     .requests = 8,
                                     .events = "LR"};

    (void)state;
    lose_lease(&loss, 0);
}

#define RAISED                                                                                     \
    "HTTP/1.1 200 OK\r\nCallsign-Revision: 1000000009\r\nContent-Length: 16\r\n\r\n"               \
    "{\"ttl_ms\":60000}"

/* The lease continues, so only the revision shows that a backup was restored. */
static void names_return_after_a_restore(void **state)
{
    static const struct loss restore = {.steps = {{STEP_ANSWER, ANY},
                                                  {STEP_ANSWER, ANY},
                                                  {STEP_ANSWER, ANY},
                                                  {STEP_ANSWER, DOWN},
                                                  {STEP_ANSWER, RAISED},
                                                  {STEP_ANSWER, ANY}},
                                        .steps_count = 6,
                                        .requests = 6,
                                        .events = "R"};

    (void)state;
    lose_lease(&restore, 0);
}

/* An answer that takes longer than half of the shortest lease. */
#define SLOW "HTTP/1.1 200 OK\r\n\r\n{\"ttl_ms\":1000}"

/* There is a new lease, but RESTORED was not reported yet. A program may have registered names
 * meanwhile, so it has to know that no heartbeat is answered, and that this lease is lost too. */
static void a_new_lease_is_lost_too(void **state)
{
    static const struct step steps[] = {{STEP_ANSWER, ANY},  {STEP_ANSWER, ANY},
                                        {STEP_ANSWER, GONE}, {STEP_DRIP, SLOW},
                                        {STEP_ANSWER, GONE}, {STEP_ANSWER, ANY}};
    struct scripted_server *s = scripted_server_start(steps, 6);
    const char *url = scripted_server_url(s);
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1};
    struct callsign *c = NULL;
    struct kept_node n;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    start(&n, c, CALLSIGN_TTL_MIN_MS, 0);
    wait_event(&n, 'R');
    /* On a busy machine, the slow answer may also outlast the lease, which is a further event. */
    assert_int_equal(fnmatch("*LS*L*R*", n.text, 0), 0);
    callsign_keeper_stop(n.keeper);
    callsign_free(c);
    scripted_server_stop(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_return_with_the_lease),
        cmocka_unit_test(remembers_what_the_answer_shows),
        cmocka_unit_test(many_names_return),
        cmocka_unit_test(a_later_run_replaces_a_keeper),
        cmocka_unit_test(an_incarnation_follows_a_lost_lease),
        cmocka_unit_test(a_keeper_removes_the_rest),
        cmocka_unit_test(ends_the_names_of_one_process),
        cmocka_unit_test(begins_no_incarnation_blindly),
        cmocka_unit_test(names_outlast_a_refused_token),
        cmocka_unit_test(names_return_after_a_restore),
        cmocka_unit_test(a_new_lease_is_lost_too),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
