#include "client/c/watch.h"

#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/c/call.h"
#include "client/callsign.h"
#include "scripted_server.h"

static struct callsign_answer answer;

/* The reported events: one letter for each kind, with the revision. The lock is for watchers in
 * other threads. */
struct told {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    char text[4096];
    unsigned count;
    unsigned stop_after;
    struct callsign_event last;
};

static struct told told;

static bool on_event(void *data, const struct callsign_event *e)
{
    static const char letters[] = "?PRNBXSDU";
    size_t len;
    bool go_on;

    (void)data;
    (void)pthread_mutex_lock(&told.lock);
    len = strlen(told.text);
    (void)snprintf(told.text + len, sizeof(told.text) - len, "%c%llu ", letters[e->kind],
                   (unsigned long long)e->revision);
    told.last = *e;
    go_on = ++told.count != told.stop_after;
    (void)pthread_cond_broadcast(&told.changed);
    (void)pthread_mutex_unlock(&told.lock);
    return go_on;
}

static int begin(void **state)
{
    (void)state;
    told.text[0] = '\0';
    told.count = 0;
    told.stop_after = 0;
    return 0;
}

static void wait_told(unsigned count)
{
    (void)pthread_mutex_lock(&told.lock);
    while (told.count < count) {
        (void)pthread_cond_wait(&told.changed, &told.lock);
    }
    (void)pthread_mutex_unlock(&told.lock);
}

static struct callsign *open_client(const char *first, const char *second)
{
    const char *endpoints[2] = {first, second};
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = endpoints,
                                     .endpoints_count = first == NULL    ? 0
                                                        : second != NULL ? 2
                                                                         : 1};
    struct callsign *c = NULL;

    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    return c;
}

/* --- Over a stream ------------------------------------------------------------- */

#define STREAM "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n"
#define ENTRY(revision)                                                                            \
    "{\"node_id\":3,\"process_id\":42,\"name\":\"a&\\u00e9\",\"env_id\":7,\"revision\":" revision
#define PREVIOUS ",\"previous\":{\"node_id\":1,\"process_id\":2,\"revision\":3}}"

static void follows_a_stream(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, STREAM "retry: 100\n\nevent: put\ndata: " ENTRY(
                          "5") "}\n\n"
                               "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n"
                               "id: 10\nevent: put\ndata: " ENTRY("10") PREVIOUS
         "\n\n"
         "event: later\ndata: of a version to come\n\n"},
        {STEP_ANSWER, STREAM "id: 12\nevent: remove\ndata: {\"name\":\"a&b\",\"env_id\":7,"
                             "\"revision\":12" PREVIOUS "\n\n"
                             "id: 13\nevent: node_down\ndata: {\"node_id\":4,\"removed\":2,"
                             "\"revision\":13}\n\nid: 14\nevent: put\ndata: unfin"},
        {STEP_ANSWER, STREAM "id: 20\nevent: bookmark\ndata: {\"revision\":20}\n\n"
                             "id: 21\nevent: put\ndata: " ENTRY("21") "}\n\n"},
    };
    struct scripted_server *s = scripted_server_start(steps, 3);
    struct callsign *c = open_client(scripted_server_url(s), NULL);
    struct callsign_watch watch = {.env_id = 7, .prefix = "a&"};

    (void)state;
    told.stop_after = 7;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "P5 S9 P10 R12 N13 B20 P21 ");
    assert_string_equal(told.last.entry.name, "a&\xc3\xa9");
    assert_false(told.last.has_previous);
    /* Mirrors of the handle must not show less. */
    assert_int_equal(atomic_load(transport_seen(c->transport)), 21);
    /* The third stream began after the last complete event. */
    assert_non_null(strstr(scripted_server_last(s),
                           "GET /api/watch?env_id=7&prefix=a%26&after=13 HTTP/1.1\r\n"));
    callsign_free(c);
    scripted_server_stop(s);
}

static void reports_the_content_of_events(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, STREAM "id: 12\nevent: remove\ndata: {\"name\":\"b\",\"env_id\":7,"
                             "\"revision\":12" PREVIOUS "\n\n"},
        {STEP_ANSWER, STREAM "id: 13\nevent: node_down\ndata: {\"node_id\":4,\"removed\":2,"
                             "\"revision\":13}\n\n"},
    };
    struct scripted_server *s = scripted_server_start(steps, 2);
    struct callsign *c = open_client(scripted_server_url(s), NULL);
    struct callsign_watch watch = {
        .env_id = 7, .name = "b", .has_node = true, .node_id = 1, .has_after = true, .after = 11};

    (void)state;
    told.stop_after = 1;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_true(told.last.has_previous);
    assert_int_equal(told.last.previous_node_id, 1);
    assert_int_equal(told.last.previous_process_id, 2);
    assert_int_equal(told.last.previous_revision, 3);
    assert_string_equal(told.last.entry.name, "b");
    assert_non_null(
        strstr(scripted_server_last(s), "?env_id=7&name=b&node_id=1&after=11 HTTP/1.1\r\n"));
    told.count = 0;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_int_equal(told.last.node_id, 4);
    assert_int_equal(told.last.removed, 2);
    callsign_free(c);
    scripted_server_stop(s);
}

/* A new incarnation: two events of one revision, and only the last one has an id. Programs that do
 * not know the second one continue after it as well. */
static void reports_nodes_that_return(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, STREAM "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n"
                             "event: node_down\ndata: {\"node_id\":4,\"removed\":2,"
                             "\"revision\":10}\n\n"
                             "id: 10\nevent: node_up\ndata: {\"node_id\":4,\"revision\":10}\n\n"},
        {STEP_ANSWER, STREAM "id: 11\nevent: bookmark\ndata: {\"revision\":11}\n\n"},
    };
    struct callsign_watch watch = {.env_id = 7};

    (void)state;
    for (unsigned knows = 0; knows < 2; knows++) {
        struct scripted_server *s = scripted_server_start(steps, 2);
        struct callsign *c = open_client(scripted_server_url(s), NULL);

        (void)begin(NULL);
        watch.last_event = knows != 0 ? CALLSIGN_EVENT_NODE_UP : 0;
        told.stop_after = 3 + knows;
        assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
        assert_string_equal(told.text, knows != 0 ? "S9 N10 U10 B11 " : "S9 N10 B11 ");
        assert_non_null(strstr(scripted_server_last(s), "&after=10 HTTP/1.1\r\n"));
        callsign_free(c);
        scripted_server_stop(s);
    }
}

/* Streams end within a batch, at different events. Each change is reported once. */
static void reports_a_batch_once(void **state)
{
#define FIRST  "event: put\ndata: " ENTRY("10") "}\n\n"
#define SECOND "event: remove\ndata: {\"name\":\"b\",\"env_id\":7,\"revision\":10}\n\n"
    static const struct step steps[] = {
        {STEP_ANSWER, STREAM
         "event: put\ndata: " ENTRY("9") "}\n\n"
                                         "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n" FIRST},
        {STEP_ANSWER, STREAM FIRST SECOND},
        {STEP_ANSWER, STREAM FIRST},
        {STEP_ANSWER, STREAM FIRST SECOND "id: 10\nevent: put\ndata: " ENTRY("10") "}\n\n"},
        {STEP_ANSWER, STREAM "id: 10\nevent: bookmark\ndata: {\"revision\":10}\n\n"
                             "event: put\ndata: " ENTRY("11") "}\n\n"},
        {STEP_ANSWER, STREAM "event: reset\ndata: {\"revision\":11}\n\n"
                             "event: put\ndata: " ENTRY("11") "}\n\n"},
    };
    struct scripted_server *s = scripted_server_start(steps, 6);
    struct callsign *c = open_client(scripted_server_url(s), NULL);
    struct callsign_watch watch = {.env_id = 7};

    (void)state;
    told.stop_after = 9;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "P9 S9 P10 R10 P10 B10 P11 X11 P11 ");
    callsign_free(c);
    scripted_server_stop(s);
}

/* The mark of the last place goes back with it. */
static void sends_back_the_mark(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER,
         STREAM "id: 9\nevent: synced\ndata: {\"revision\":9,"
                "\"mark\":\"9f86d081884c7d65\"}\n\n"
                "event: put\ndata: " ENTRY("10") ",\"mark\":\"000000000000000a\"}\n\n"},
        {STEP_ANSWER, STREAM "id: 11\nevent: bookmark\ndata: {\"revision\":11,"
                             "\"mark\":\"000000000000000b\"}\n\n"},
        /* From a release without marks. */
        {STEP_ANSWER, STREAM "id: 12\nevent: bookmark\ndata: {\"revision\":12}\n\n"},
        {STEP_ANSWER, STREAM "id: 13\nevent: bookmark\ndata: {\"revision\":13}\n\n"},
    };
    static const char *const sent[] = {NULL, "\r\nCallsign-Mark: 9f86d081884c7d65\r\n",
                                       "\r\nCallsign-Mark: 000000000000000b\r\n", NULL};

    (void)state;
    for (unsigned last = 1; last <= 4; last++) {
        struct scripted_server *s = scripted_server_start(steps, last);
        struct callsign *c = open_client(scripted_server_url(s), NULL);
        struct callsign_watch watch = {.env_id = 7};
        const char *header;

        told.count = 0;
        told.stop_after = last + 1 - (last == 1);
        assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
        header = strstr(scripted_server_last(s), "\r\nCallsign-Mark: ");
        assert_true((header == NULL) == (sent[last - 1] == NULL));
        assert_true(header == NULL || strncmp(header, sent[last - 1], strlen(sent[last - 1])) == 0);
        callsign_free(c);
        scripted_server_stop(s);
    }
    assert_int_equal(told.last.mark, 0);
}

/* The caller has kept both. */
static void begins_at_a_position(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER,
         STREAM "event: reset\ndata: {\"revision\":3,\"mark\":\"000000000000000b\"}\n\n"},
    };
    struct scripted_server *s = scripted_server_start(steps, 1);
    struct callsign *c = open_client(scripted_server_url(s), NULL);
    struct callsign_watch watch = {.env_id = 7, .has_after = true, .after = 100, .mark = 10};

    (void)state;
    told.stop_after = 1;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "X3 ");
    assert_int_equal(told.last.mark, 11);
    assert_non_null(strstr(scripted_server_last(s), "&after=100 HTTP/1.1\r\n"));
    assert_non_null(strstr(scripted_server_last(s), "\r\nCallsign-Mark: 000000000000000a\r\n"));
    watch.has_after = false;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_INVALID);
    callsign_free(c);
    scripted_server_stop(s);
}

/* The stream ended after some names, but before a position. The next stream repeats them and begins
 * with a reset. */
static void resets_names_without_a_position(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, STREAM "event: put\ndata: " ENTRY("5") "}\n\n"},
        {STEP_ANSWER,
         STREAM "event: put\ndata: " ENTRY("5") "}\n\n"
                                                "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n"},
    };
    struct scripted_server *s = scripted_server_start(steps, 2);
    struct callsign *c = open_client(scripted_server_url(s), NULL);
    struct callsign_watch watch = {.env_id = 7};

    (void)state;
    told.stop_after = 4;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "P5 X0 P5 S9 ");
    callsign_free(c);
    scripted_server_stop(s);
}

/* The stream ends during a reset. The names from before it are not valid any more, so the next
 * stream has to send all names again. */
static void begins_again_until_it_is_synced(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, STREAM "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n"},
        {STEP_ANSWER, STREAM "event: reset\ndata: {\"revision\":20}\n\n"
                             "event: put\ndata: " ENTRY("5") "}\n\n"},
        {STEP_ANSWER, STREAM
         "event: put\ndata: " ENTRY("6") "}\n\n"
                                         "id: 21\nevent: synced\ndata: {\"revision\":21}\n\n"},
    };
    struct scripted_server *s = scripted_server_start(steps, 3);
    struct callsign *c = open_client(scripted_server_url(s), NULL);
    struct callsign_watch watch = {.env_id = 7};

    (void)state;
    told.stop_after = 6;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "S9 X20 P5 X9 P6 S21 ");
    assert_non_null(strstr(scripted_server_last(s), "GET /api/watch?env_id=7 HTTP/1.1\r\n"));
    callsign_free(c);
    scripted_server_stop(s);
}

/* A replica without an answer is skipped, and this is not reported. If no replica answers, this is
 * reported once. */
static void continues_with_the_next_replica(void **state)
{
    static const struct step no_leader[] = {
        {STEP_ANSWER, "HTTP/1.1 503 No\r\nContent-Length: 24\r\n\r\n{\"code\":\"not_caught_up\"}"}};
    static const struct step steps[] = {
        {STEP_ANSWER, STREAM "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n"},
        {STEP_RESET, NULL},
        {STEP_CLOSE, NULL},
        {STEP_ANSWER, STREAM "id: 10\nevent: put\ndata: " ENTRY("10") "}\n\n"},
    };
    struct scripted_server *first = scripted_server_start(no_leader, 1);
    struct scripted_server *second = scripted_server_start(steps, 4);
    struct callsign *c = open_client(scripted_server_url(first), scripted_server_url(second));
    struct callsign_watch watch = {.env_id = 7};

    (void)state;
    told.stop_after = 3;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "S9 D9 P10 ");
    callsign_free(c);
    scripted_server_stop(first);
    scripted_server_stop(second);
}

static void ends_on_a_refusal(void **state)
{
    static const struct {
        const char *text;
        enum callsign_result result;
    } table[] = {
        {"HTTP/1.1 403 No\r\nContent-Length: 39\r\n\r\n{\"code\":\"forbidden\",\"message\":\"not "
         "yo\"}",
         CALLSIGN_INVALID},
        {"HTTP/1.1 404 No\r\nContent-Length: 26\r\n\r\n{\"code\":\"route_not_found\"}",
         CALLSIGN_UNAVAILABLE},
        {"HTTP/1.1 404 No\r\nContent-Length: 4\r\n\r\nnope", CALLSIGN_FAILED},
        {STREAM "event: put\ndata: {\"no\":\"entry\"}\n\n", CALLSIGN_FAILED},
        {STREAM "event: put\ndata: no json\n\n", CALLSIGN_FAILED},
    };
    const struct callsign_watch watch = {.env_id = 1};
    const struct callsign_watch both = {.env_id = 1, .name = "a", .prefix = "a"};

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct step step = {STEP_ANSWER, table[i].text};
        struct scripted_server *s = scripted_server_start(&step, 1);
        struct callsign *c = open_client(scripted_server_url(s), NULL);

        print_message("row %zu\n", i);
        assert_int_equal(callsign_watch(c, &both, on_event, NULL, &answer), CALLSIGN_INVALID);
        assert_int_equal(scripted_server_requests(s), 0);
        assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), table[i].result);
        assert_true(answer.message[0] != '\0');
        assert_int_equal(told.count, 0);
        callsign_free(c);
        scripted_server_stop(s);
    }
}

/* One watcher waits in a stream without events, and the other one finds no replica. */
static void stops_immediately(void **state)
{
    static const struct step silent[] = {{STEP_SILENCE, NULL}};
    struct scripted_server *s = scripted_server_start(silent, 1);
    struct callsign *c = open_client(scripted_server_url(s), NULL);
    struct callsign_watch watch = {.env_id = 1, .name = "n"};
    struct callsign_watcher *w = NULL;

    (void)state;
    assert_int_equal(callsign_watcher_start(c, &watch, on_event, NULL, &w), CALLSIGN_DONE);
    while (scripted_server_requests(s) == 0) {
        (void)sched_yield();
    }
    assert_int_equal(callsign_watcher_stop(w), CALLSIGN_DONE);
    scripted_server_stop(s);

    assert_int_equal(callsign_watcher_start(c, &watch, on_event, NULL, &w), CALLSIGN_DONE);
    wait_told(1);
    assert_int_equal(callsign_watcher_stop(w), CALLSIGN_DONE);
    /* Once for each attempt; how many there were depends on the machine. */
    assert_memory_equal(told.text, "D0 ", 3);
    assert_int_equal(callsign_watcher_stop(NULL), CALLSIGN_DONE);
    callsign_free(c);
}

/* --- In local mode -------------------------------------------------------------- */

static void put(struct callsign *c, uint64_t env_id, const char *name, uint64_t node_id)
{
    struct callsign_put p = {.env_id = env_id, .name = name, .node_id = node_id, .process_id = 1};

    assert_int_equal(callsign_put(c, &p, &answer), CALLSIGN_DONE);
}

static void rem(struct callsign *c, const char *name)
{
    struct callsign_remove r = {.env_id = 1, .name = name};

    assert_int_equal(callsign_remove(c, &r, &answer), CALLSIGN_DONE);
}

static void watches_the_local_table(void **state)
{
    struct callsign *c = open_client(NULL, NULL);
    struct callsign_watch watch = {.env_id = 1, .prefix = "a"};
    struct callsign_watcher *w = NULL;
    uint64_t removed;

    (void)state;
    put(c, 1, "a1", 1);
    put(c, 1, "b1", 1);
    put(c, 2, "a2", 1);
    assert_int_equal(callsign_watcher_start(c, &watch, on_event, NULL, &w), CALLSIGN_DONE);
    wait_told(2);
    put(c, 1, "a3", 2);
    put(c, 1, "b3", 2);
    wait_told(3);
    assert_string_equal(told.last.entry.name, "a3");
    rem(c, "a1");
    wait_told(4);
    assert_int_equal(told.last.previous_revision, 1);
    assert_int_equal(callsign_node_remove(c, 2, &removed, &answer), CALLSIGN_DONE);
    assert_int_equal(removed, 2);
    wait_told(5);
    assert_string_equal(told.text, "P1 S3 P4 R6 N7 ");
    assert_int_equal(told.last.node_id, 2);
    assert_int_equal(callsign_watcher_stop(w), CALLSIGN_DONE);
    callsign_free(c);
}

static void reports_nodes_that_return_in_local_mode(void **state)
{
    const struct callsign_node node = {
        .node_id = 4, .ttl_ms = 60000, .incarnation = CALLSIGN_INCARNATION_NEW};
    struct callsign *c = open_client(NULL, NULL);
    struct callsign_watch watch = {.env_id = 1, .has_after = true};

    (void)state;
    put(c, 1, "a", 4);
    assert_int_equal(callsign_node_register(c, &node, &answer), CALLSIGN_DONE);
    put(c, 1, "b", 1);
    told.stop_after = 3;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "P1 N2 P3 ");
    (void)begin(NULL);
    watch.last_event = CALLSIGN_EVENT_NODE_UP;
    told.stop_after = 4;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "P1 N2 U2 P3 ");
    callsign_free(c);
}

static void continues_after_a_revision(void **state)
{
    struct callsign *c = open_client(NULL, NULL);
    struct callsign_watch watch = {.env_id = 1, .has_after = true, .after = 1};

    (void)state;
    put(c, 1, "a", 1);
    put(c, 1, "b", 1);
    rem(c, "a");
    told.stop_after = 2;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "P2 R3 ");
    for (unsigned i = 0; i < 5000; i++) {
        put(c, 2, "other", i % 2);
    }
    begin(NULL);
    told.stop_after = 3; /* the history does not go back to revision 1 any more */
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "X5003 P2 S5003 ");
    begin(NULL);
    watch.has_after = false;
    watch.has_node = true;
    watch.node_id = 1;
    watch.name = "b";
    told.stop_after = 2;
    assert_int_equal(callsign_watch(c, &watch, on_event, NULL, &answer), CALLSIGN_DONE);
    assert_string_equal(told.text, "P2 S5003 ");
    callsign_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(follows_a_stream, begin),
        cmocka_unit_test_setup(reports_the_content_of_events, begin),
        cmocka_unit_test_setup(reports_nodes_that_return, begin),
        cmocka_unit_test_setup(reports_a_batch_once, begin),
        cmocka_unit_test_setup(sends_back_the_mark, begin),
        cmocka_unit_test_setup(begins_at_a_position, begin),
        cmocka_unit_test_setup(resets_names_without_a_position, begin),
        cmocka_unit_test_setup(begins_again_until_it_is_synced, begin),
        cmocka_unit_test_setup(continues_with_the_next_replica, begin),
        cmocka_unit_test_setup(ends_on_a_refusal, begin),
        cmocka_unit_test_setup(stops_immediately, begin),
        cmocka_unit_test_setup(watches_the_local_table, begin),
        cmocka_unit_test_setup(reports_nodes_that_return_in_local_mode, begin),
        cmocka_unit_test_setup(continues_after_a_revision, begin),
    };

    (void)pthread_mutex_init(&told.lock, NULL);
    (void)pthread_cond_init(&told.changed, NULL);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
