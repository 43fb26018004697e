/* callsign_mirror_*, on the registry of this process, and what a probe sends to a cluster. */
#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "client/c/mirror/mirror.h"
#include "client/c/mirror/mirror_probe.h"
#include "client/c/mirror/mirror_table.h"
#include "client/callsign.h"
#include "tests/unit/client/scripted_server.h"

enum { ANY_AGE = UINT32_MAX, LONG_MS = 600000 };

static const struct callsign_mirroring all_names = {.env_id = 1};

static struct callsign *open_client(const char *url)
{
    const struct callsign_config config = {.size = sizeof(config),
                                           .endpoints = &url,
                                           .endpoints_count = url != NULL,
                                           .timeout_ms = 300};
    struct callsign *c = NULL;

    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    return c;
}

/* Returns the revision. */
static uint64_t put(struct callsign *c, const char *name, uint64_t process_id)
{
    const struct callsign_put p = {
        .env_id = 1, .name = name, .node_id = 3, .process_id = process_id};
    struct callsign_answer a;

    assert_int_equal(callsign_put(c, &p, &a), CALLSIGN_DONE);
    return a.revision;
}

static struct callsign_mirror *start(struct callsign *c, const struct callsign_mirroring *names)
{
    struct callsign_mirror *m = NULL;

    assert_int_equal(callsign_mirror_start(c, names, NULL, NULL, &m), CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_wait(m, 0, LONG_MS), CALLSIGN_DONE);
    return m;
}

/* --- One thread ----------------------------------------------------------------------- */

static void finds_names_in_memory(void **state)
{
    const struct callsign_mirroring prefixed = {.env_id = 1, .prefix = "a/"};
    struct callsign *c = open_client(NULL);
    struct callsign_answer answer = {.endpoint = "untouched"};
    struct callsign_mirror *m;
    struct callsign_found f;
    uint64_t first, last;

    (void)state;
    first = put(c, "a/1", 42);
    m = start(c, &prefixed);
    assert_int_equal(callsign_mirror_get(m, "a/1", ANY_AGE, &f, &answer), CALLSIGN_DONE);
    assert_int_equal(f.node_id, 3);
    assert_int_equal(f.process_id, 42);
    assert_int_equal(f.revision, first);
    assert_int_equal(f.as_of, first);
    assert_true(f.age_ms > 0); /* from memory */
    assert_string_equal(answer.endpoint, "untouched");

    /* A change of another name is no event, but moves the revision. */
    last = put(c, "b/1", 43);
    assert_int_equal(callsign_mirror_wait(m, last, LONG_MS), CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_get(m, "a/1", ANY_AGE, &f, NULL), CALLSIGN_DONE);
    assert_int_equal(f.as_of, last);
    assert_true(f.age_ms > 0);
    assert_int_equal(callsign_mirror_get(m, "a/1", 0, &f, &answer), CALLSIGN_DONE);
    assert_int_equal(f.age_ms, 0);
    assert_int_equal(f.revision, first);
    /* It is not in the mirror, but registered. */
    assert_int_equal(callsign_mirror_get(m, "b/1", ANY_AGE, &f, NULL), CALLSIGN_DONE);
    assert_int_equal(f.process_id, 43);
    assert_int_equal(callsign_mirror_get(m, "a/2", ANY_AGE, &f, &answer), CALLSIGN_NOT_FOUND);
    assert_string_equal(answer.code, "process_not_found");
    assert_int_equal(callsign_mirror_get(m, "", ANY_AGE, &f, &answer), CALLSIGN_INVALID);
    assert_string_equal(answer.code, "bad_name");
    assert_int_equal(callsign_mirror_get(m, NULL, ANY_AGE, &f, &answer), CALLSIGN_INVALID);
    assert_int_equal(callsign_mirror_wait(m, last + 1, 1), CALLSIGN_UNAVAILABLE);
    callsign_mirror_stop(m);
    callsign_free(c);
}

static void forgets_names_that_leave_the_node(void **state)
{
    const struct callsign_mirroring of_node = {.env_id = 1, .has_node = true, .node_id = 3};
    const struct callsign_put move = {.env_id = 1, .name = "a", .node_id = 4, .process_id = 1};
    struct callsign *c = open_client(NULL);
    struct callsign_answer answer;
    struct callsign_mirror *m;
    struct callsign_found f;
    uint64_t removed;

    (void)state;
    (void)put(c, "a", 42);
    (void)put(c, "b", 43);
    m = start(c, &of_node);
    assert_int_equal(callsign_put(c, &move, &answer), CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_wait(m, answer.revision, LONG_MS), CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_get(m, "a", ANY_AGE, &f, NULL), CALLSIGN_DONE);
    assert_int_equal(f.node_id, 4);
    assert_int_equal(f.age_ms, 0);
    assert_int_equal(callsign_node_remove(c, 3, &removed, &answer), CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_get(m, "b", ANY_AGE, &f, NULL), CALLSIGN_NOT_FOUND);
    callsign_mirror_stop(m);
    callsign_free(c);
}

static void refuses_what_is_invalid(void **state)
{
    static const struct callsign_mirroring wrong[] = {
        {.env_id = 1, .prefix = "\xff"},
        {.env_id = 1, .timeout_ms = CALLSIGN_TIMEOUT_MAX_MS + 1},
        {.env_id = 1, .reserved = {0, 1}},
    };
    struct callsign *c = open_client(NULL);
    struct callsign_mirror *m = NULL;

    (void)state;
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_int_equal(callsign_mirror_start(c, &wrong[i], NULL, NULL, &m), CALLSIGN_INVALID);
        assert_null(m);
    }
    callsign_mirror_stop(NULL);
    callsign_free(c);
}

/* --- Events --------------------------------------------------------------------------- */

struct listener {
    struct callsign_mirror *mirror;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    unsigned changes; /* after SYNCED */
    bool is_synced;
    bool wrong;
};

static void on_change(void *data, const struct callsign_event *e)
{
    struct listener *l = data;
    struct callsign_found f;

    (void)pthread_mutex_lock(&l->lock);
    /* After the last event of a revision, the mirror has all its changes. */
    if (l->is_synced && e->is_last) {
        l->wrong = l->wrong ||
                   callsign_mirror_get(l->mirror, "a", ANY_AGE, &f, NULL) != CALLSIGN_DONE ||
                   f.as_of < e->revision;
    }
    l->changes += l->is_synced;
    l->is_synced = l->is_synced || e->kind == CALLSIGN_EVENT_SYNCED;
    (void)pthread_cond_broadcast(&l->changed);
    (void)pthread_mutex_unlock(&l->lock);
}

static void reports_changes(void **state)
{
    static struct listener l = {.lock = PTHREAD_MUTEX_INITIALIZER,
                                .changed = PTHREAD_COND_INITIALIZER};
    const struct callsign_op ops[] = {
        {.kind = CALLSIGN_OP_PUT, .env_id = 1, .name = "a", .node_id = 1},
        {.kind = CALLSIGN_OP_PUT, .env_id = 1, .name = "b", .node_id = 1},
        {.kind = CALLSIGN_OP_PUT, .env_id = 2, .name = "c", .node_id = 1},
    };
    const struct callsign_batch batch = {.ops = ops, .ops_count = 3};
    struct callsign_op_result results[3];
    struct callsign *c = open_client(NULL);
    struct callsign_answer answer;
    size_t refused;

    (void)state;
    assert_int_equal(callsign_mirror_start(c, &all_names, on_change, &l, &l.mirror), CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_wait(l.mirror, 0, LONG_MS), CALLSIGN_DONE);
    assert_int_equal(callsign_batch(c, &batch, results, &refused, &answer), CALLSIGN_DONE);
    (void)pthread_mutex_lock(&l.lock);
    while (l.changes < 2) {
        (void)pthread_cond_wait(&l.changed, &l.lock);
    }
    assert_false(l.wrong);
    (void)pthread_mutex_unlock(&l.lock);
    callsign_mirror_stop(l.mirror);
    callsign_free(c);
}

enum {
    AGAIN = 50,           /* names */
    FORGOTTEN = 10000,    /* more changes than the registry of this process remembers */
    EVENT_WAIT_US = 4000, /* the least time of a look-up that waits for an event */
};

/* Looks each name up while all names are read again. */
struct slow_listener {
    struct callsign_mirror *mirror;
    pthread_mutex_t lock; /* held until the listener may go on */
    uint64_t fastest_us;
    atomic_bool is_reset, is_synced;
};

static uint64_t now_us(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

static void look_up_again(void *data, const struct callsign_event *e)
{
    struct slow_listener *l = data;
    const uint64_t began_us = now_us();
    struct callsign_found f;

    (void)pthread_mutex_lock(&l->lock);
    (void)pthread_mutex_unlock(&l->lock);
    if (e->kind == CALLSIGN_EVENT_RESET) {
        atomic_store(&l->is_reset, true);
    } else if (e->kind == CALLSIGN_EVENT_SYNCED) {
        atomic_store(&l->is_synced, atomic_load(&l->is_reset));
    } else if (atomic_load(&l->is_reset) && !atomic_load(&l->is_synced)) {
        (void)callsign_mirror_get(l->mirror, e->entry.name, ANY_AGE, &f, NULL);
        if (now_us() - began_us < l->fastest_us) {
            l->fastest_us = now_us() - began_us;
        }
    }
}

/* No event can make the copy newer then, so a look-up must not wait for one. */
static void does_not_wait_while_names_are_read_again(void **state)
{
    static struct slow_listener l = {.lock = PTHREAD_MUTEX_INITIALIZER, .fastest_us = UINT64_MAX};
    struct callsign *c = open_client(NULL);
    char name[32];

    (void)state;
    assert_int_equal(callsign_mirror_start(c, &all_names, look_up_again, &l, &l.mirror),
                     CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_wait(l.mirror, 0, LONG_MS), CALLSIGN_DONE);
    (void)pthread_mutex_lock(&l.lock);
    for (unsigned i = 0; i < FORGOTTEN; i++) {
        (void)snprintf(name, sizeof(name), "%u", i % AGAIN);
        (void)put(c, name, i);
    }
    (void)pthread_mutex_unlock(&l.lock);
    while (!atomic_load(&l.is_synced)) {
        (void)sched_yield();
    }
    callsign_mirror_stop(l.mirror);
    assert_true(l.fastest_us < EVENT_WAIT_US);
    callsign_free(c);
}

/* --- Long changes (the linker's --wrap) ------------------------------------------------- */

enum {
    FULL = 100,   /* more names than the first table has room for */
    LIMIT_S = 60, /* ends the test if a look-up waits for the copy */
};

static struct {
    pthread_mutex_t lock; /* a copy begins when this is free, */
    atomic_bool is_late;  /* or after LIMIT_S */
    atomic_bool is_waiting;
} copying = {.lock = PTHREAD_MUTEX_INITIALIZER};

void __real_mirror_table_copy(const struct mirror_table *from, uint64_t at,
                              struct mirror_table *to);
void __wrap_mirror_table_copy(const struct mirror_table *from, uint64_t at,
                              struct mirror_table *to);

void __wrap_mirror_table_copy(const struct mirror_table *from, uint64_t at, struct mirror_table *to)
{
    struct timespec until;

    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += LIMIT_S;
    atomic_store(&copying.is_waiting, true);
    if (pthread_mutex_timedlock(&copying.lock, &until) == 0) {
        (void)pthread_mutex_unlock(&copying.lock);
    } else {
        atomic_store(&copying.is_late, true);
    }
    __real_mirror_table_copy(from, at, to);
}

static void looks_up_while_the_table_is_copied(void **state)
{
    struct callsign *c = open_client(NULL);
    struct callsign_mirror *m = start(c, &all_names);
    struct callsign_found f;
    uint64_t last = 0;
    char name[32];

    (void)state;
    (void)pthread_mutex_lock(&copying.lock);
    for (unsigned i = 0; i < FULL; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        last = put(c, name, i);
    }
    while (!atomic_load(&copying.is_waiting)) {
        (void)sched_yield();
    }
    assert_int_equal(callsign_mirror_get(m, "0", ANY_AGE, &f, NULL), CALLSIGN_DONE);
    assert_int_equal(f.as_of, last);
    assert_int_equal(callsign_mirror_get(m, name, ANY_AGE, &f, NULL), CALLSIGN_DONE);
    assert_int_equal(f.as_of, last);
    assert_int_equal(callsign_mirror_wait(m, last, 1), CALLSIGN_UNAVAILABLE);
    assert_false(atomic_load(&copying.is_late));
    (void)pthread_mutex_unlock(&copying.lock);
    assert_int_equal(callsign_mirror_wait(m, last, LONG_MS), CALLSIGN_DONE);
    callsign_mirror_stop(m);
    callsign_free(c);
}

/* --- Watches -------------------------------------------------------------------------- */

/* The mirror continues after an event only while the lock is free. */
static void wait_for_lock(void *data, const struct callsign_event *e)
{
    pthread_mutex_t *lock = data;

    (void)e;
    (void)pthread_mutex_lock(lock);
    (void)pthread_mutex_unlock(lock);
}

struct watching {
    struct callsign_mirror *mirror;
    enum callsign_result result; /* of the look-up */
};

static bool look_up_after_node_down(void *data, const struct callsign_event *e)
{
    struct watching *w = data;
    struct callsign_found f;

    if (e->kind != CALLSIGN_EVENT_NODE_DOWN) {
        return true;
    }
    w->result = callsign_mirror_get(w->mirror, "a", ANY_AGE, &f, NULL);
    return false;
}

/* The lease expires without a call that returns the new revision. */
static void shows_what_a_watch_reported(void **state)
{
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    const struct callsign_node node = {.node_id = 3, .ttl_ms = CALLSIGN_TTL_MIN_MS};
    struct callsign *c = open_client(NULL);
    const struct callsign_watch watch = {.env_id = 1, .has_after = true, .after = put(c, "a", 42)};
    struct watching w = {.result = CALLSIGN_DONE};
    struct callsign_answer answer;

    (void)state;
    assert_int_equal(callsign_mirror_start(c, &all_names, wait_for_lock, &lock, &w.mirror),
                     CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_wait(w.mirror, 0, LONG_MS), CALLSIGN_DONE);
    (void)pthread_mutex_lock(&lock);
    assert_int_equal(callsign_node_register(c, &node, &answer), CALLSIGN_DONE);
    assert_int_equal(callsign_mirror_wait(w.mirror, answer.revision, LONG_MS), CALLSIGN_DONE);
    assert_int_equal(callsign_watch(c, &watch, look_up_after_node_down, &w, &answer),
                     CALLSIGN_DONE);
    assert_int_equal(w.result, CALLSIGN_NOT_FOUND);
    (void)pthread_mutex_unlock(&lock);
    callsign_mirror_stop(w.mirror);
    callsign_free(c);
}

/* --- Threads -------------------------------------------------------------------------- */

enum { WRITERS = 4, ROUNDS = 1000, AGE_MS = 1000 };

struct writer {
    pthread_t thread;
    struct callsign *client;
    struct callsign_mirror *mirror;
    unsigned number;
    unsigned wrong;
};

/* Only this thread writes the name. So the mirror must have what the last call returned. */
static void *write_and_look(void *data)
{
    struct writer *w = data;
    char name[32];

    (void)snprintf(name, sizeof(name), "own/%u", w->number);
    for (uint64_t i = 0; i < ROUNDS; i++) {
        const struct callsign_remove gone = {.env_id = 1, .name = name};
        struct callsign_answer a;
        struct callsign_found f;

        if (i % 5 == 4) {
            (void)callsign_remove(w->client, &gone, &a);
            w->wrong +=
                callsign_mirror_get(w->mirror, name, AGE_MS, &f, NULL) != CALLSIGN_NOT_FOUND;
        } else {
            (void)put(w->client, name, i);
            w->wrong += callsign_mirror_get(w->mirror, name, AGE_MS, &f, NULL) != CALLSIGN_DONE ||
                        f.process_id != i;
        }
    }
    return NULL;
}

static void shows_what_the_handle_returned(void **state)
{
    struct callsign *c = open_client(NULL);
    struct callsign_mirror *m = start(c, &all_names);
    struct writer writers[WRITERS];

    (void)state;
    for (unsigned i = 0; i < WRITERS; i++) {
        writers[i] = (struct writer){.client = c, .mirror = m, .number = i};
        assert_int_equal(pthread_create(&writers[i].thread, NULL, write_and_look, &writers[i]), 0);
    }
    for (unsigned i = 0; i < WRITERS; i++) {
        assert_int_equal(pthread_join(writers[i].thread, NULL), 0);
        assert_int_equal(writers[i].wrong, 0);
    }
    callsign_mirror_stop(m);
    callsign_free(c);
}

/* --- Probes ----------------------------------------------------------------------------- */

#define HEADERS                                                                                    \
    "Callsign-Revision: 1042\r\nCallsign-Mark: 9f86d081884c7d65\r\nConnection: close\r\n"

/* Sends one probe. `text` is the answer, and `sent` a part of the request. */
static bool probe(const char *text, const char *sent, struct mirror_probe *ret_probe)
{
    const struct callsign_watch watch = {
        .env_id = 7, .prefix = "a&", .has_node = true, .node_id = 3};
    const struct step step = {STEP_ANSWER, text};
    struct scripted_server *s = scripted_server_start(&step, 1);
    struct callsign *c = open_client(scripted_server_url(s));
    bool is_answered;

    *ret_probe = (struct mirror_probe){.has_copy = true, .after = 12, .after_mark = 11};
    is_answered = mirror_probe_ask(c, &watch, ret_probe);
    assert_non_null(strstr(scripted_server_last(s), sent));
    callsign_free(c);
    scripted_server_stop(s);
    return is_answered;
}

static void asks_what_has_changed(void **state)
{
    static const char with_after[] =
        "GET /api/registry?limit=1&env_id=7&prefix=a%26&node_id=3&after=12 HTTP/1.1\r\n";
    struct mirror_probe p;

    (void)state;
    assert_true(probe("HTTP/1.1 304 Not Modified\r\n" HEADERS "\r\n", with_after, &p));
    assert_true(p.unchanged);
    assert_int_equal(p.revision, 1042);
    assert_int_equal(p.mark, 0x9f86d081884c7d65u);
    assert_true(probe("HTTP/1.1 304 Not Modified\r\n" HEADERS "\r\n",
                      "\r\nCallsign-Mark: 000000000000000b\r\n", &p));
    assert_true(probe("HTTP/1.1 200 OK\r\n" HEADERS "Content-Length: 2\r\n\r\n{}", with_after, &p));
    assert_false(p.unchanged);
    assert_int_equal(p.revision, 1042);
    /* Without a revision it proves nothing. */
    assert_false(probe("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}",
                       "GET /api/registry", &p));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finds_names_in_memory),
        cmocka_unit_test(forgets_names_that_leave_the_node),
        cmocka_unit_test(refuses_what_is_invalid),
        cmocka_unit_test(reports_changes),
        cmocka_unit_test(does_not_wait_while_names_are_read_again),
        cmocka_unit_test(looks_up_while_the_table_is_copied),
        cmocka_unit_test(shows_what_a_watch_reported),
        cmocka_unit_test(shows_what_the_handle_returned),
        cmocka_unit_test(asks_what_has_changed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
