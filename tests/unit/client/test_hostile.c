/*
 * What libcallsign makes of servers that lie, break or never end. Whatever comes,
 * a call ends as one of the three outcomes, at its deadline, in little memory; and
 * a good replica beside the bad one is found.
 */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include <cmocka.h>

#include "base/clock.h"
#include "client/c/watch.h"
#include "client/callsign.h"
#include "scripted_server.h"

enum {
    ALONE_MS = 150,
    BESIDE_MS = 2000,
    /* allowed delay after the deadline, for two threads on a busy machine */
    LATE_MS = 10000,
    RSS_GROWTH_KIB_MAX = 96 << 10, /* 11 MiB, but 52 under valgrind */
    JSON_BYTES = 3 << 20,
};

static struct callsign_answer answer;

#define HEAD   "HTTP/1.1 200 OK\r\n"
#define OWNER  "{\"node_id\":3,\"process_id\":42,"
#define ENTRY  OWNER "\"name\":\"n\",\"env_id\":1,\"revision\":9}"
#define CLOSED HEAD "Connection: close\r\n\r\n" /* the body ends with the connection */

static const struct step good[] = {{STEP_ANSWER, HEAD "Content-Length: 65\r\n\r\n" ENTRY "\n"}};

/* The results of a put and a get if this is the only server. A get is never "not found" because of
 * an outage. A put is never "failed" if the request may have arrived. */
static const struct {
    const char *what;
    struct step step;
    enum callsign_result get;
    enum callsign_result put;
} bad[] = {
/* clang-format off */
#define WHOLE(what, text)      {what, {STEP_ANSWER, text}, CALLSIGN_FAILED, CALLSIGN_UNKNOWN}
#define HALF(what, kind, text) {what, {kind, text}, CALLSIGN_UNAVAILABLE, CALLSIGN_UNKNOWN}
    /* clang-format on */
    /* no HTTP */
    HALF("another protocol", STEP_ANSWER, "SSH-2.0-OpenSSH_9.2\r\n"),
    HALF("garbage", STEP_ANSWER, "\x01\xff\xfe\x80garbage\r\n\r\n{}"),
    HALF("no status line", STEP_ANSWER, ENTRY),
    HALF("a status that is none", STEP_ANSWER, "HTTP/1.1 abc\r\n\r\n" ENTRY),
    HALF("a version that is none", STEP_ANSWER, "HTTP/7.3 200 OK\r\n\r\n" ENTRY),
    /* lengths that lie */
    HALF("a body cut short", STEP_ANSWER, HEAD "Content-Length: 66\r\n\r\n" ENTRY),
    WHOLE("a length that cuts the body", HEAD "Content-Length: 20\r\n\r\n" ENTRY),
    HALF("a length below zero", STEP_ANSWER, HEAD "Content-Length: -1\r\n\r\n" ENTRY),
    HALF("a length beyond all", STEP_ANSWER,
         HEAD "Content-Length: 99999999999999999999999\r\n\r\n" ENTRY),
    HALF("two lengths", STEP_ANSWER, HEAD "Content-Length: 64\r\nContent-Length: 3\r\n\r\n" ENTRY),
    HALF("chunks that are none", STEP_ANSWER,
         HEAD "Transfer-Encoding: chunked\r\n\r\nzz\r\n" ENTRY),
    HALF("a chunk without an end", STEP_ANSWER,
         HEAD "Transfer-Encoding: chunked\r\n\r\nffffff\r\n" ENTRY),
    WHOLE("a coding nobody asked for", HEAD "Content-Encoding: gzip\r\nContent-Length: 3\r\n\r\n"
                                            "\x1f\x8b\x08"),
    /* what never ends */
    HALF("endless headers", STEP_FLOOD, HEAD "\0X-More: and more and more and more\r\n"),
    HALF("an endless header", STEP_FLOOD, HEAD "X-More: \0and more and more"),
    HALF("endless answers that are none", STEP_FLOOD, "\0HTTP/1.1 100 Continue\r\n\r\n"),
    HALF("an endless body", STEP_FLOOD, CLOSED "{\"name\":\"\0and more and more"),
    HALF("endless chunks", STEP_FLOOD,
         HEAD "Transfer-Encoding: chunked\r\n\r\n\0"
              "10\r\n[[[[[[[[[[[[[[[[\r\n"),
    HALF("a byte now and then", STEP_DRIP, HEAD "Content-Length: 64\r\n\r\n" ENTRY),
    HALF("headers, then silence", STEP_HANG, HEAD "Content-Length: 64\r\n"),
    HALF("half a body, then silence", STEP_HANG, HEAD "Content-Length: 64\r\n\r\n{\"node_id\":3"),
    HALF("silence", STEP_SILENCE, NULL),
    HALF("another protocol later", STEP_ANSWER,
         "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n" ENTRY),
    HALF("a reset", STEP_RESET, NULL),
    HALF("half an answer, then a reset", STEP_RESET, HEAD "Content-Length: 64\r\n\r\n{\"node_id"),
    HALF("a reset where the end belongs", STEP_RESET, CLOSED ENTRY),
    HALF("nobody who reads", STEP_DEAF, NULL),
    HALF("an end", STEP_CLOSE, NULL),
    /* bodies that are no entry */
    WHOLE("no body", HEAD "Content-Length: 0\r\n\r\n"),
    WHOLE("a page", CLOSED "<html>It works!</html>"),
    WHOLE("another name", CLOSED OWNER "\"name\":\"m\",\"env_id\":1,\"revision\":9}"),
    WHOLE("the name, and more", CLOSED OWNER "\"name\":\"n\\u0000m\",\"env_id\":1,\"revision\":9}"),
    WHOLE("another environment", CLOSED OWNER "\"name\":\"n\",\"env_id\":2,\"revision\":9}"),
    WHOLE("no owner", CLOSED "{\"name\":\"n\",\"env_id\":1,\"revision\":9}"),
    WHOLE("an id out of range", CLOSED "{\"node_id\":18446744073709551616,\"process_id\":42,"
                                       "\"name\":\"n\",\"env_id\":1,\"revision\":9}"),
    WHOLE("an id below zero", CLOSED "{\"node_id\":-3,\"process_id\":42,"
                                     "\"name\":\"n\",\"env_id\":1,\"revision\":9}"),
    WHOLE("an id with a fraction", CLOSED "{\"node_id\":3.0,\"process_id\":42,"
                                          "\"name\":\"n\",\"env_id\":1,\"revision\":9}"),
    WHOLE("two owners", CLOSED OWNER "\"node_id\":4,\"name\":\"n\",\"env_id\":1,\"revision\":9}"),
    WHOLE("two owners, one escaped",
          CLOSED OWNER "\"n\\u006fde_id\":4,\"name\":\"n\",\"env_id\":1,\"revision\":9}"),
    WHOLE("two entries", CLOSED ENTRY ENTRY),
    WHOLE("deep", CLOSED "[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]"),
    WHOLE("a byte that is no UTF-8", CLOSED OWNER "\"name\":\"n\",\"env_id\":1,\"revision\":9,"
                                                  "\"more\":\"\xff\"}"),
    /* statuses */
    WHOLE("a redirect", "HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\n"
                        "Content-Length: 0\r\n\r\n"),
    WHOLE("nothing to say", "HTTP/1.1 204 No Content\r\n\r\n"),
    WHOLE("a part", "HTTP/1.1 206 Partial Content\r\nContent-Length: 64\r\n\r\n" ENTRY),
    WHOLE("unchanged", "HTTP/1.1 304 Not Modified\r\n\r\n"),
    HALF("an error of somebody", STEP_ANSWER,
         "HTTP/1.1 500 No\r\nContent-Length: 18\r\n\r\n{\"code\":\"internal\"}"),
    {"a page that is not there",
     {STEP_ANSWER, "HTTP/1.1 404 No\r\nContent-Length: 25\r\n\r\n{\"code\":\"page_not_found\"}"},
     CALLSIGN_FAILED,
     CALLSIGN_FAILED},
    {"a refusal of somebody",
     {STEP_ANSWER, "HTTP/1.1 400 No\r\nContent-Length: 6\r\n\r\n<html>"},
     CALLSIGN_INVALID,
     CALLSIGN_INVALID},
#undef WHOLE
#undef HALF
};

enum { BAD_N = sizeof(bad) / sizeof(bad[0]) };

static struct callsign *open_client(const struct scripted_server *first,
                                    const struct scripted_server *second, uint32_t timeout_ms)
{
    const char *urls[2] = {scripted_server_url(first),
                           second != NULL ? scripted_server_url(second) : NULL};
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = urls,
                                     .endpoints_count = second != NULL ? 2 : 1,
                                     .timeout_ms = timeout_ms,
                                     .token = "s3cret"};
    struct callsign *c = NULL;

    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    return c;
}

static enum callsign_result get(struct callsign *c)
{
    const struct callsign_get get = {.env_id = 1, .name = "n"};

    return callsign_get(c, &get, &answer);
}

static enum callsign_result put(struct callsign *c)
{
    const struct callsign_put put = {.env_id = 1, .name = "n", .node_id = 3, .process_id = 42};

    return callsign_put(c, &put, &answer);
}

/* Makes one call to a faulty server, alone or together with a correct one. Returns false if the
 * correct one had no time to answer: this may be due to a busy machine. */
static bool call_within(size_t i, enum callsign_result (*call)(struct callsign *), bool beside,
                        enum callsign_result expected, uint32_t timeout_ms)
{
    struct scripted_server *first = scripted_server_start(&bad[i].step, 1);
    struct scripted_server *second = beside ? scripted_server_start(good, 1) : NULL;
    struct callsign *c = open_client(first, second, timeout_ms);
    uint64_t began_ms = clock_now_ms();
    enum callsign_result result = call(c);
    bool in_time = !beside || clock_now_ms() - began_ms < timeout_ms;

    if (result != expected && (in_time || timeout_ms > LATE_MS)) {
        fail_msg("%s, %s, %s: %s, not %s: %s", bad[i].what, call == get ? "get" : "put",
                 beside ? "beside a good one" : "alone", callsign_result_name(result),
                 callsign_result_name(expected), answer.message);
    }
    assert_true(clock_now_ms() - began_ms < timeout_ms + LATE_MS);
    assert_int_equal(answer.has_entry, result == CALLSIGN_DONE);
    assert_false(answer.created);
    callsign_free(c);
    scripted_server_stop(first);
    if (second != NULL) {
        scripted_server_stop(second);
    }
    return result == expected;
}

static void call_it(size_t i, enum callsign_result (*call)(struct callsign *), bool beside,
                    enum callsign_result expected)
{
    uint32_t timeout_ms = beside ? BESIDE_MS : ALONE_MS;

    while (!call_within(i, call, beside, expected, timeout_ms)) {
        timeout_ms *= 2;
    }
}

static void reports_the_right_result(void **state)
{
    (void)state;
    for (size_t i = 0; i < BAD_N; i++) {
        call_it(i, get, false, bad[i].get);
        call_it(i, put, false, bad[i].put);
    }
}

static void finds_the_correct_server(void **state)
{
    (void)state;
    for (size_t i = 0; i < BAD_N; i++) {
        call_it(i, get, true, CALLSIGN_DONE);
        assert_int_equal(answer.entry.process_id, 42);
        call_it(i, put, true, CALLSIGN_DONE);
    }
}

/* The connection ends after each byte of a correct answer. */
static void survives_a_cut_anywhere(void **state)
{
    size_t len = strlen(good[0].text);

    (void)state;
    for (size_t n = 0; n < len; n++) {
        char text[256];
        struct step step = {STEP_ANSWER, text};
        struct scripted_server *first = scripted_server_start(&step, 1);
        struct scripted_server *second = scripted_server_start(good, 1);
        struct callsign *c = open_client(first, second, BESIDE_MS);

        assert_true(n < sizeof(text));
        memcpy(text, good[0].text, n);
        text[n] = '\0';
        assert_int_equal(put(c), CALLSIGN_DONE);
        assert_int_equal(scripted_server_requests(second), 1);
        callsign_free(c);
        scripted_server_stop(second);
        scripted_server_stop(first);
    }
}

/* A token is for the endpoints that the program named. */
static void takes_no_token_elsewhere(void **state)
{
    static const char *const statuses[] = {"301 Moved", "302 Found", "303 See Other", "307 Moved",
                                           "308 Moved"};
    struct scripted_server *elsewhere = scripted_server_start(good, 1);

    (void)state;
    for (size_t i = 0; i < sizeof(statuses) / sizeof(statuses[0]); i++) {
        char text[256];
        struct step step = {STEP_ANSWER, text};
        struct scripted_server *s;
        struct callsign *c;

        (void)snprintf(text, sizeof(text),
                       "HTTP/1.1 %s\r\nLocation: %s/api/registry?name=n\r\n"
                       "Content-Length: 0\r\n\r\n",
                       statuses[i], scripted_server_url(elsewhere));
        s = scripted_server_start(&step, 1);
        c = open_client(s, NULL, ALONE_MS);
        assert_int_equal(get(c), CALLSIGN_FAILED);
        assert_int_equal(put(c), CALLSIGN_UNKNOWN);
        callsign_free(c);
        scripted_server_stop(s);
    }
    assert_int_equal(scripted_server_requests(elsewhere), 0);
    scripted_server_stop(elsewhere);
}

/* Answers that are unusual but valid. */
static void accepts_unusual_answers(void **state)
{
    static const struct step odd[] = {
        {STEP_ANSWER, "HTTP/1.0 200 OK\r\n\r\n" ENTRY},
        {STEP_ANSWER, "HTTP/1.1 100 Continue\r\n\r\n" CLOSED ENTRY},
        {STEP_ANSWER, HEAD "Transfer-Encoding: chunked\r\n\r\n40\r\n" ENTRY "\r\n0\r\n\r\n"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(odd) / sizeof(odd[0]); i++) {
        struct scripted_server *s = scripted_server_start(&odd[i], 1);
        struct callsign *c = open_client(s, NULL, BESIDE_MS);

        assert_int_equal(put(c), CALLSIGN_DONE);
        assert_int_equal(get(c), CALLSIGN_DONE);
        callsign_free(c);
        scripted_server_stop(s);
    }
}

/* --- Other calls ------------------------------------------------------------------- */

static void open_one(struct scripted_server **s, struct callsign **c, struct step *step)
{
    *s = scripted_server_start(step, 1);
    *c = open_client(*s, NULL, ALONE_MS);
}

static void close_one(struct scripted_server *s, struct callsign *c)
{
    callsign_free(c);
    scripted_server_stop(s);
}

#define OTHER OWNER "\"name\":\"m\",\"env_id\":1,\"revision\":9}"

static void believes_no_batch(void **state)
{
    static const char *const bodies[] = {
        "{}",
        "{\"results\":7}",
        "{\"results\":[]}",
        "{\"results\":[{\"status\":200,\"entry\":" ENTRY "}]}",
        "{\"results\":[{\"status\":200,\"entry\":" ENTRY "},{\"status\":404},{\"status\":404}]}",
        "{\"results\":[{\"status\":200,\"entry\":" ENTRY "},{\"status\":500}]}",
        "{\"results\":[{\"status\":200,\"entry\":" OTHER "},{\"status\":404}]}",
        "{\"results\":[{\"status\":404},{\"status\":404}]}",
        "{\"results\":[{\"status\":200},{\"status\":404}]}",
    };
    static const struct callsign_op ops[] = {
        {.kind = CALLSIGN_OP_PUT, .env_id = 1, .name = "n", .node_id = 3, .process_id = 42},
        {.kind = CALLSIGN_OP_GET, .env_id = 1, .name = "o"}};
    const struct callsign_batch batch = {.ops = ops, .ops_count = 2};
    struct callsign_op_result results[2] = {{.created = true}};
    struct scripted_server *s;
    struct callsign *c;
    size_t refused = 99;
    char text[1024];
    struct step step = {STEP_ANSWER, text};

    (void)state;
    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        (void)snprintf(text, sizeof(text), CLOSED "%s", bodies[i]);
        open_one(&s, &c, &step);
        assert_int_equal(callsign_batch(c, &batch, results, &refused, &answer), CALLSIGN_UNKNOWN);
        assert_true(results[0].created && refused == 99);
        close_one(s, c);
    }
    /* An operation that there is not. */
    (void)snprintf(text, sizeof(text),
                   "HTTP/1.1 409 No\r\nConnection: close\r\n\r\n"
                   "{\"code\":\"batch_refused\",\"message\":\"m\",\"index\":2}");
    open_one(&s, &c, &step);
    assert_int_equal(callsign_batch(c, &batch, results, &refused, &answer), CALLSIGN_FAILED);
    assert_int_equal(refused, 99);
    close_one(s, c);
}

static bool count_entry(void *data, const struct callsign_entry *entry)
{
    unsigned *count = data;

    assert_int_equal(entry->env_id, 1);
    (*count)++;
    return true;
}

static void lists_no_circles(void **state)
{
    static const struct {
        const char *body;
        enum callsign_result result;
        unsigned told;
    } table[] = {
        /* the same page repeatedly: its names are reported once */
        {"{\"entries\":[" OTHER "," ENTRY "],\"next\":\"x\"}", CALLSIGN_FAILED, 2},
        {"{\"entries\":[],\"next\":\"x\"}", CALLSIGN_UNAVAILABLE, 0},
        {"{\"entries\":[" ENTRY "," ENTRY "]}", CALLSIGN_FAILED, 0},
        {"{\"entries\":[" ENTRY "," OTHER "]}", CALLSIGN_FAILED, 0},
        {"{\"entries\":[" ENTRY ",7]}", CALLSIGN_FAILED, 0},
        {"{\"entries\":{}}", CALLSIGN_FAILED, 0},
        {"{\"entries\":[],\"next\":7}", CALLSIGN_FAILED, 0},
        {"{}", CALLSIGN_FAILED, 0},
    };
    const struct callsign_list list = {.env_id = 1};
    struct scripted_server *s;
    struct callsign *c;
    char text[1024];
    struct step step = {STEP_ANSWER, text};

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        uint64_t began_ms = clock_now_ms();
        unsigned told = 0;

        (void)snprintf(text, sizeof(text), CLOSED "%s", table[i].body);
        open_one(&s, &c, &step);
        print_message("%s\n", table[i].body);
        assert_int_equal(callsign_list(c, &list, count_entry, &told, &answer), table[i].result);
        assert_int_equal(told, table[i].told);
        assert_true(clock_now_ms() - began_ms < ALONE_MS + LATE_MS);
        close_one(s, c);
    }
}

/* Whatever says 200 keeps no lease alive, gives no right to spawn, and is no cluster. */
static void takes_no_page_for_a_replica(void **state)
{
    static struct step page = {STEP_ANSWER, CLOSED "<html>It works!</html>"};
    const struct callsign_node node = {.node_id = 3, .ttl_ms = 1000};
    const struct callsign_claim claim = {.env_id = 1, .name = "n", .node_id = 3, .ttl_ms = 1000};
    struct callsign_claimed claimed = {.id = "7"};
    static struct callsign_cluster cluster;
    struct scripted_server *s;
    struct callsign *c;
    uint64_t removed = 99;

    (void)state;
    open_one(&s, &c, &page);
    assert_int_equal(callsign_node_register(c, &node, &answer), CALLSIGN_UNKNOWN);
    assert_int_equal(callsign_node_heartbeat(c, 3, &answer), CALLSIGN_FAILED);
    assert_int_equal(callsign_node_remove(c, 3, &removed, &answer), CALLSIGN_UNKNOWN);
    assert_int_equal(removed, 99);
    assert_int_equal(callsign_claim(c, &claim, &claimed, &answer), CALLSIGN_UNKNOWN);
    assert_string_equal(claimed.id, "7");
    assert_int_equal(callsign_claim_confirm(c, &claimed, 42, &answer), CALLSIGN_UNKNOWN);
    assert_int_equal(callsign_claim_abort(c, &claimed, &answer), CALLSIGN_UNKNOWN);
    assert_int_equal(callsign_status(c, &cluster, &answer), CALLSIGN_FAILED);
    assert_int_equal(callsign_member_remove(c, 3, &answer), CALLSIGN_UNKNOWN);
    assert_int_equal(callsign_transfer_leader(c, 3, &answer), CALLSIGN_UNKNOWN);
    close_one(s, c);
}

/* --- Bodies that are costly to read -------------------------------------------------- */

/* Repeats `unit`, in which # stands for a counter, until there are JSON_BYTES. */
static char *make_json(const char *begin, const char *unit, const char *end)
{
    const char *hole = strchr(unit, '#');
    const size_t unit_len = strlen(unit);
    size_t size = JSON_BYTES + 4096;
    char *text = malloc(size);
    size_t len;

    assert_non_null(text);
    len = (size_t)snprintf(text, size, CLOSED "%s", begin);
    for (unsigned i = 0; len < JSON_BYTES; i++) {
        if (hole != NULL) {
            len += (size_t)snprintf(text + len, size - len, "%.*s%06u%s", (int)(hole - unit), unit,
                                    i, hole + 1);
        } else {
            memcpy(text + len, unit, unit_len + 1);
            len += unit_len;
        }
    }
    (void)snprintf(text + len, size - len, "%s", end);
    return text;
}

/* The search for repeated members is quadratic, and each comparison goes over
 * all that two names have in common. */
static void reads_no_longer_than_its_time(void **state)
{
    static char unit[600];
    static const char *const ends[][3] = {
        {"{", unit, "\"z\":1}"},
        {"[", "{\"a#\":[[[]]]},", "1]"},
        {"{\"name\":\"", "\\u0041", "\"}"},
        {"", "[", ""},
        {"", " ", ENTRY},
    };

    (void)state;
    memset(unit, 'a', sizeof(unit) - 1);
    memcpy(unit, "\"\\u0061", 7);
    memcpy(unit + sizeof(unit) - 6, "#\":1,", 5);
    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        char *text = make_json(ends[i][0], ends[i][1], ends[i][2]);
        struct step step = {STEP_ANSWER, text};
        struct scripted_server *s = scripted_server_start(&step, 1);
        struct callsign *c = open_client(s, NULL, BESIDE_MS);
        uint64_t began_ms = clock_now_ms();

        assert_int_equal(get(c), i == 4 ? CALLSIGN_DONE : CALLSIGN_FAILED);
        assert_true(clock_now_ms() - began_ms < BESIDE_MS + LATE_MS);
        close_one(s, c);
        free(text);
    }
}

/* --- Streams ------------------------------------------------------------------------- */

#define STREAM HEAD "Content-Type: text/event-stream\r\nConnection: close\r\n\r\n"
#define SYNCED "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n"
#define PUT(rev, id)                                                                               \
    "id: " id "\nevent: put\ndata: " OWNER "\"name\":\"n\",\"env_id\":1,\"revision\":" rev "}\n\n"

struct told {
    char text[256];
    unsigned count;
    unsigned stop_after;
};

static bool on_event(void *data, const struct callsign_event *e)
{
    struct told *told = data;
    size_t len = strlen(told->text);

    (void)snprintf(told->text + len, sizeof(told->text) - len, "%c%llu ", "?PRNBXSD"[e->kind],
                   (unsigned long long)e -> revision);
    return ++told->count != told->stop_after;
}

/* An event that callsign never sends ends the connection and is not reported. The next replica
 * continues after the last valid event. */
static void reports_no_invalid_events(void **state)
{
    static const struct step lies[] = {
        {STEP_ANSWER, STREAM SYNCED "event: put\ndata: garbage\n\n"},
        {STEP_ANSWER, STREAM SYNCED "event: put\n\xff\xfe\ndata: [[[[[[[[[[[[\n\n"},
        {STEP_ANSWER, STREAM SYNCED PUT("10", "11")},
        {STEP_ANSWER, STREAM SYNCED PUT("10", "ten")},
        {STEP_ANSWER, STREAM SYNCED PUT("10", "99999999999999999999999999999999999999")},
        {STEP_ANSWER, STREAM SYNCED PUT("9", "9")},
        {STEP_ANSWER, STREAM SYNCED PUT("3", "3")},
        {STEP_ANSWER, STREAM SYNCED "id: 8\nevent: bookmark\ndata: {\"revision\":8}\n\n"},
        {STEP_ANSWER, STREAM SYNCED "id: 10\nevent: put\ndata: " OTHER "\n\n"},
        {STEP_FLOOD, STREAM SYNCED "data: \0endless and more"},
        {STEP_FLOOD, STREAM SYNCED "event: put\n\0data: more and more\n"},
    };
    static const struct step truth[] = {{STEP_ANSWER, STREAM PUT("10", "10")}};
    const struct callsign_watch watch = {.env_id = 1, .name = "n"};

    (void)state;
    for (size_t i = 0; i < sizeof(lies) / sizeof(lies[0]); i++) {
        struct scripted_server *first = scripted_server_start(&lies[i], 1);
        struct scripted_server *second = scripted_server_start(truth, 1);
        struct callsign *c = open_client(first, second, BESIDE_MS);
        struct told told = {.stop_after = 2};

        print_message("stream %zu\n", i);
        assert_int_equal(callsign_watch(c, &watch, on_event, &told, &answer), CALLSIGN_DONE);
        assert_string_equal(told.text, "S9 P10 ");
        assert_non_null(strstr(scripted_server_last(second), "&after=9 "));
        callsign_free(c);
        scripted_server_stop(second);
        scripted_server_stop(first);
    }
}

/* Comments keep a connection open, but contain no events. */
static void gives_up_a_stream_without_events(void **state)
{
    static const struct step idle[] = {
        {STEP_DRIP,
         STREAM ":::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::"
                ":::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::::"}};
    static const struct step truth[] = {{STEP_ANSWER, STREAM SYNCED}};
    const struct callsign_watch wanted = {.env_id = 1, .name = "n"};
    struct scripted_server *first = scripted_server_start(idle, 1);
    struct scripted_server *second = scripted_server_start(truth, 1);
    struct callsign *c = open_client(first, second, BESIDE_MS);
    struct told told = {.stop_after = 1};
    struct watch w;

    (void)state;
    watch_init(&w, c, &wanted, &answer);
    w.on_event = on_event;
    w.data = &told;
    w.idle_ms = 2 * strlen(STREAM) * STEP_DRIP_MS;
    assert_int_equal(watch_run(&w), CALLSIGN_DONE);
    assert_string_equal(told.text, "S9 ");
    watch_fini(&w);
    callsign_free(c);
    scripted_server_stop(second);
    scripted_server_stop(first);
}

/* --- Memory -------------------------------------------------------------------------- */

static long peak_kib(void)
{
    struct rusage usage;

    assert_int_equal(getrusage(RUSAGE_SELF, &usage), 0);
    return usage.ru_maxrss;
}

/* Has to run last, after all tests in which a server sends endless data. */
static void has_kept_little(void **state)
{
    const long *before_kib = *state;

    print_message("peak memory grew by %ld KiB\n", peak_kib() - *before_kib);
#ifdef __SANITIZE_ADDRESS__
    print_message("not judged: AddressSanitizer keeps what was freed\n");
    skip();
#endif
    assert_in_range(peak_kib() - *before_kib, 0, RSS_GROWTH_KIB_MAX);
}

int main(void)
{
    long before_kib = peak_kib();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reports_the_right_result),
        cmocka_unit_test(finds_the_correct_server),
        cmocka_unit_test(survives_a_cut_anywhere),
        cmocka_unit_test(takes_no_token_elsewhere),
        cmocka_unit_test(accepts_unusual_answers),
        cmocka_unit_test(believes_no_batch),
        cmocka_unit_test(lists_no_circles),
        cmocka_unit_test(takes_no_page_for_a_replica),
        cmocka_unit_test(reads_no_longer_than_its_time),
        cmocka_unit_test(reports_no_invalid_events),
        cmocka_unit_test(gives_up_a_stream_without_events),
        cmocka_unit_test_prestate(has_kept_little, &before_kib),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
