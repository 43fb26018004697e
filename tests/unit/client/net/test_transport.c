#include "client/c/net/transport.h"

#include <arpa/inet.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/clock.h"
#include "client/callsign.h"
#include "tests/lib/fakedns.h"
#include "tests/unit/client/scripted_server.h"

/* SHORT_MS is for requests that get no answer in time. A busy machine may delay any other answer.
 */
enum { TIMEOUT_MS = 10000, SHORT_MS = 300 };

#define PROBLEM(status, length, code)                                                              \
    "HTTP/1.1 " status "\r\nContent-Type: application/problem+json\r\nContent-Length: " length     \
    "\r\nRetry-After: 1\r\n\r\n{\"code\":\"" code "\"}"

static const struct step ok[] = {
    {STEP_ANSWER, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\nCallsign-Revision: 1042\r\n"
                  "Callsign-Served-By: 3\r\n\r\n{\"a\":1}"}};
static const struct step no_leader[] = {
    {STEP_ANSWER, PROBLEM("503 Service Unavailable", "20", "no_leader")}};
static const struct step later_503[] = {
    {STEP_ANSWER, "HTTP/1.1 503 No\r\nCallsign-Served-By: 3\r\nContent-Length: 21\r\n\r\n"
                  "{\"code\":\"of_a_later\"}"}};
static const struct step limited[] = {
    {STEP_ANSWER, "HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\n\r\n"}};
static const struct step limited_once[] = {
    {STEP_ANSWER, "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n"},
    {STEP_ANSWER, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}"}};
static const struct step limited_for_long[] = {
    {STEP_ANSWER, "HTTP/1.1 429 No\r\nRetry-After: Fri, 01 Jan 2100 00:00:00 GMT\r\n"
                  "Content-Length: 0\r\n\r\n"}};
static const struct step closes[] = {{STEP_CLOSE, NULL}};
static const struct step resets[] = {{STEP_RESET, NULL}};
static const struct step silent[] = {{STEP_SILENCE, NULL}};
static const struct step unknown[] = {
    {STEP_ANSWER, PROBLEM("504 Gateway Timeout", "26", "outcome_unknown")}};
static const struct step alien_503[] = {
    {STEP_ANSWER, "HTTP/1.1 503 Busy\r\nContent-Length: 4\r\n\r\nbusy"}};
static const struct step alien_502[] = {
    {STEP_ANSWER, "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 3\r\n\r\nbad"}};
static const struct step short_body[] = {
    {STEP_ANSWER, "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{\"a\""}};
static const struct step garbage[] = {{STEP_ANSWER, "SSH-2.0-OpenSSH_9.2\r\n"}};
static const struct step moved[] = {
    {STEP_ANSWER, "HTTP/1.1 307 Temporary Redirect\r\nLocation: http://127.0.0.1:1/\r\n"
                  "Content-Length: 0\r\n\r\n"}};
static const struct step exhausted[] = {
    {STEP_ANSWER, PROBLEM("507 Insufficient Storage", "29", "revision_exhausted")}};

static const struct step superseded[] = {
    {STEP_ANSWER, PROBLEM("409 Conflict", "27", "write_superseded")}};

static const struct channel_request read_request = {.method = "GET", .target = "/api/registry"};
static const struct channel_request write_request = {
    .method = "POST", .target = "/api/registry", .body = "{}"};

/* A transport, the channel of one call, and its result. */
struct rig {
    struct transport *transport;
    struct channel *channel;
    struct transport_result result;
    const struct channel_answer *answer;
    uint32_t timeout_ms;
};

/* Returns an address at which no server listens. */
static const char *dead_url(void)
{
    static char url[64];
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr = {.s_addr = htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof(address);
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    assert_true(fd >= 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    (void)close(fd);
    (void)snprintf(url, sizeof(url), "http://127.0.0.1:%u", (unsigned)ntohs(address.sin_port));
    return url;
}

static void rig_open(struct rig *r, const char *first, const char *second, uint32_t timeout_ms)
{
    const char *endpoints[2] = {first, second};
    struct channel_config config = {.token = NULL};
    char why[CHANNEL_WHY_MAX];

    assert_true(transport_new(endpoints, second != NULL ? 2 : 1, &config, why, &r->transport));
    r->channel = transport_take(r->transport, &(struct transport_session){.ttl_ms = 0});
    assert_non_null(r->channel);
    r->answer = channel_answer(r->channel);
    r->timeout_ms = timeout_ms;
}

static void rig_close(struct rig *r)
{
    transport_give(r->transport, r->channel);
    transport_free(r->transport);
}

static enum transport_outcome rig_do(struct rig *r, const struct channel_request *http,
                                     enum transport_kind kind)
{
    struct transport_request request = {
        .kind = kind, .http = *http, .deadline_ms = clock_now_ms() + r->timeout_ms};

    transport_do(r->transport, r->channel, &request, &r->result);
    assert_true((r->result.outcome == TRANSPORT_ANSWERED) == (r->result.why[0] == '\0'));
    return r->result.outcome;
}

/*
 * Tests the table in transport.h: the first server fails in some way, and the second one answers.
 * Checks the results of a read and of a write, and whether the second server was asked.
 */
static void follows_the_table(void **state)
{
    static const struct {
        const struct step *first; /* NULL: no server listens */
        bool once_unknown;
        bool once_second; /* whether the second server gets a request */
        bool other_second;
    } table[] = {
        {NULL, false, true, true},       {no_leader, false, true, true},
        {limited, false, true, true},    {later_503, false, true, true},
        {closes, true, false, true},     {resets, true, false, true},
        {silent, true, false, true},     {unknown, true, false, true},
        {alien_503, true, false, true},  {alien_502, true, false, true},
        {short_body, true, false, true}, {garbage, true, false, true},
        {moved, false, false, false},    {exhausted, false, false, false},
        {ok, false, false, false},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        for (int kind = TRANSPORT_READ; kind <= TRANSPORT_ONCE; kind++) {
            bool once = kind == TRANSPORT_ONCE;
            uint32_t timeout_ms = table[i].first == silent ? TIMEOUT_MS / 4 : TIMEOUT_MS;
            struct scripted_server *first =
                table[i].first != NULL ? scripted_server_start(table[i].first, 1) : NULL;
            struct scripted_server *second = scripted_server_start(ok, 1);
            struct rig r;

            print_message("row %zu, kind %d\n", i, kind);
            rig_open(&r, first != NULL ? scripted_server_url(first) : dead_url(),
                     scripted_server_url(second), timeout_ms);
            assert_int_equal(
                rig_do(&r, kind == TRANSPORT_READ ? &read_request : &write_request, kind),
                once && table[i].once_unknown ? TRANSPORT_UNKNOWN : TRANSPORT_ANSWERED);
            assert_int_equal(scripted_server_requests(second),
                             once ? table[i].once_second : table[i].other_second);
            assert_true(first == NULL || scripted_server_requests(first) == 1);
            rig_close(&r);
            scripted_server_stop(second);
            if (first != NULL) {
                scripted_server_stop(first);
            }
        }
    }
}

/* Both addresses of a host name belong to servers. */
struct two_addresses {
    char url[64];
    int first; /* accepts connections, but does not answer */
    struct scripted_server *second;
};

static void two_open(struct two_addresses *two, const struct step *step)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr = {.s_addr = htonl(INADDR_LOOPBACK + 1)}};
    uint16_t port;

    two->second = scripted_server_start(step, 1);
    port = (uint16_t)strtoul(strrchr(scripted_server_url(two->second), ':') + 1, NULL, 10);
    at.sin_port = htons(port);
    two->first = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(two->first, (struct sockaddr *)&at, sizeof(at)), 0);
    assert_int_equal(listen(two->first, 8), 0);
    fakedns_set("two.example", "127.0.0.2 127.0.0.1");
    (void)snprintf(two->url, sizeof(two->url), "http://two.example:%u", port);
}

static void asks_all_addresses_of_a_name(void **state)
{
    struct two_addresses two;
    struct rig r;

    (void)state;
    two_open(&two, ok);
    for (int kind = TRANSPORT_READ; kind < TRANSPORT_ONCE; kind++) {
        rig_open(&r, two.url, NULL, TIMEOUT_MS);
        assert_int_equal(rig_do(&r, &write_request, kind), TRANSPORT_ANSWERED);
        rig_close(&r);
    }
    (void)close(two.first);
    /* Now the first address refuses connections: a request that is sent once arrives as well. */
    rig_open(&r, two.url, NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_ONCE), TRANSPORT_ANSWERED);
    rig_close(&r);
    scripted_server_stop(two.second);
}

/* The request has another channel, as in another thread. */
static void rig_renew(struct rig *r)
{
    channel_free(r->channel);
    r->channel = transport_new_channel(r->transport);
    assert_non_null(r->channel);
    r->answer = channel_answer(r->channel);
}

/* A request that is sent once would be lost at the silent address. */
static void a_new_channel_knows_the_addresses_and_the_silent_one(void **state)
{
    struct two_addresses two;
    struct rig r;

    (void)state;
    two_open(&two, ok);
    rig_open(&r, two.url, NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    fakedns_set("two.example", NULL);
    rig_renew(&r);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_ONCE), TRANSPORT_ANSWERED);
    fakedns_set("two.example", "none");
    rig_close(&r);
    (void)close(two.first);
    scripted_server_stop(two.second);
}

static void follows_a_host_that_has_moved(void **state)
{
    struct two_addresses two;
    struct rig r;

    (void)state;
    two_open(&two, ok);
    (void)close(two.first);
    fakedns_set("two.example", "127.0.0.2");
    rig_open(&r, two.url, NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_NOTHING_DONE);
    fakedns_set("two.example", "127.0.0.1");
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    rig_close(&r);
    scripted_server_stop(two.second);
}

static void leaves_the_connection_of_a_replica_without_a_leader(void **state)
{
    const struct step steps[] = {{STEP_KEEP, no_leader[0].text}, ok[0]};
    struct scripted_server *s = scripted_server_start(steps, 2);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_IDEMPOTENT), TRANSPORT_ANSWERED);
    assert_int_equal(scripted_server_requests(s), 2);
    rig_close(&r);
    scripted_server_stop(s);
}

static bool take_event(void *data, const struct callsign_event *e)
{
    atomic_store((atomic_int *)data, (int)e->kind);
    return false;
}

/* The replica at the first address ends the stream before its first event, as one that stops. The
 * next one answers, so no outage is reported. */
static void a_watch_asks_all_addresses_of_a_name(void **state)
{
    static const struct step synced[] = {
        {STEP_ANSWER, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
                      "id: 9\nevent: synced\ndata: {\"revision\":9}\n\n"}};
    const struct callsign_watch watch = {.env_id = 1};
    atomic_int event = 0;
    struct two_addresses two;
    const char *const urls[] = {two.url};
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = urls, .endpoints_count = 1};
    struct callsign_watcher *w;
    struct callsign *c;
    char byte;
    int fd;

    (void)state;
    two_open(&two, synced);
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    assert_int_equal(callsign_watcher_start(c, &watch, take_event, &event, &w), CALLSIGN_DONE);
    fd = accept(two.first, NULL, NULL);
    assert_int_equal(read(fd, &byte, 1), 1);
    (void)close(fd);
    while (atomic_load(&event) == 0) {
        (void)sched_yield();
    }
    assert_int_equal(atomic_load(&event), CALLSIGN_EVENT_SYNCED);
    (void)callsign_watcher_stop(w);
    callsign_free(c);
    (void)close(two.first);
    scripted_server_stop(two.second);
}

/* The value of Idempotency-Key in the last request; fails without one. */
static void last_key(const struct scripted_server *s, char *ret_key)
{
    const char *at = strstr(scripted_server_last(s), "\r\nIdempotency-Key: ");

    assert_non_null(at);
    assert_int_equal(sscanf(at, "\r\nIdempotency-Key: %39s", ret_key), 1);
    assert_int_equal(strlen(ret_key), 32);
}

/* A write without an answer is repeated with the same key; the next write has another key. If no
 * attempt gets an answer, the outcome is unknown, even if the last attempt was certainly refused.
 */
static void repeats_a_write_under_its_key(void **state)
{
    struct scripted_server *first = scripted_server_start(closes, 1);
    struct scripted_server *second = scripted_server_start(ok, 1);
    char keys[3][CHANNEL_KEY_MAX];
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(first), scripted_server_url(second), TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_ANSWERED);
    last_key(first, keys[0]);
    last_key(second, keys[1]);
    assert_string_equal(keys[0], keys[1]);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_ANSWERED);
    last_key(second, keys[2]);
    assert_string_not_equal(keys[0], keys[2]);
    rig_close(&r);
    scripted_server_stop(second);

    second = scripted_server_start(no_leader, 1);
    rig_open(&r, scripted_server_url(first), scripted_server_url(second), SHORT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_UNKNOWN);
    rig_close(&r);
    scripted_server_stop(second);
    scripted_server_stop(first);

    /* The answer is lost, and then no server listens any more. The transport tries again until the
     * time is over. */
    first = scripted_server_start(closes, 1);
    rig_open(&r, scripted_server_url(first), dead_url(), SHORT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_UNKNOWN);
    assert_true(scripted_server_requests(first) > 1);
    rig_close(&r);
    scripted_server_stop(first);
}

/* An error answer can name the leader. If the transport knows its address, it asks it first. */
static void turns_to_the_leader(void **state)
{
    static const struct step led_by_7[] = {
        {STEP_ANSWER, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\nCallsign-Served-By: 7\r\n\r\n"
                      "{\"a\":1}"}};
    struct scripted_server *first = scripted_server_start(ok, 1);
    struct scripted_server *second = scripted_server_start(led_by_7, 1);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(first), scripted_server_url(second), TIMEOUT_MS);
    transport_note_leader(r.transport, 7); /* no server has answered with this replica id yet */
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(r.answer->served_by, 3);
    scripted_server_stop(first);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(r.answer->served_by, 7);
    transport_note_leader(r.transport, 3);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(r.answer->served_by, 7);
    rig_close(&r);
    scripted_server_stop(second);
}

static void reads_the_answer(void **state)
{
    struct scripted_server *s = scripted_server_start(ok, 1);
    struct channel_request request = write_request;
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    request.condition = "If-Match: \"7\"";
    assert_int_equal(rig_do(&r, &request, TRANSPORT_ONCE), TRANSPORT_ANSWERED);
    assert_int_equal(r.answer->status, 200);
    assert_string_equal(r.answer->body.data, "{\"a\":1}");
    assert_true(r.answer->has_revision);
    assert_int_equal(r.answer->revision, 1042);
    assert_int_equal(r.answer->served_by, 3);
    assert_string_equal(r.result.endpoint, scripted_server_url(s));
    assert_non_null(strstr(scripted_server_last(s), "POST /api/registry HTTP/1.1\r\n"));
    assert_non_null(strstr(scripted_server_last(s), "\r\nIf-Match: \"7\"\r\n"));
    assert_non_null(strstr(scripted_server_last(s), "\r\nContent-Length: 2\r\n"));
    assert_null(strstr(scripted_server_last(s), "Expect"));
    assert_null(strstr(scripted_server_last(s), "Idempotency-Key"));
    rig_close(&r);
    scripted_server_stop(s);
}

/* If every replica answers 503, there is an election. The transport asks again until the time is
 * over. */
static void waits_for_an_election(void **state)
{
    struct step steps[3] = {no_leader[0], no_leader[0], ok[0]};
    struct scripted_server *s = scripted_server_start(steps, 3);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_ONCE), TRANSPORT_ANSWERED);
    assert_int_equal(scripted_server_requests(s), 3);
    rig_close(&r);
    scripted_server_stop(s);

    s = scripted_server_start(no_leader, 1);
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS / 4);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_ONCE), TRANSPORT_NOTHING_DONE);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_NOTHING_DONE);
    assert_string_equal(r.answer->code, "no_leader");
    rig_close(&r);
    scripted_server_stop(s);
}

static void fails_immediately_if_no_server_listens(void **state)
{
    uint64_t before = clock_now_ms();
    struct rig r;

    (void)state;
    rig_open(&r, dead_url(), NULL, 60000);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_NOTHING_DONE);
    assert_true(clock_now_ms() - before < 30000);
    rig_close(&r);
}

static void keeps_its_time(void **state)
{
    struct scripted_server *s = scripted_server_start(silent, 1);
    uint64_t before = clock_now_ms();
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, SHORT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_NOTHING_DONE);
    assert_true(clock_now_ms() - before < TIMEOUT_MS);
    rig_close(&r);
    scripted_server_stop(s);
}

/*
 * A request goes out again when a kept connection closes under it. A write
 * without a key must not go out that way: it would be applied twice.
 */
static void never_repeats_a_write_on_a_kept_connection(void **state)
{
    struct step steps[2] = {{STEP_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}"},
                            {STEP_CLOSE, NULL}};
    struct scripted_server *s = scripted_server_start(steps, 2);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, SHORT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_ONCE), TRANSPORT_UNKNOWN);
    rig_close(&r);
    /* The thread has read everything that was sent once it was joined. */
    assert_true(scripted_server_requests(s) <= 2);
    scripted_server_stop(s);
}

/* A request that may be repeated is sent again immediately on a new connection. If that also fails,
 * the result is "lost". */
static void repeats_the_rest_on_a_new_connection(void **state)
{
    struct step steps[3] = {{STEP_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}"},
                            {STEP_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":2}"},
                            {STEP_CLOSE, NULL}};
    struct scripted_server *s = scripted_server_start(steps, 3);
    struct channel_request request = write_request;
    struct rig r;
    char why[CHANNEL_WHY_MAX] = "";

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_ANSWERED);
    assert_string_equal(r.answer->body.data, "{\"a\":2}");
    assert_int_equal(scripted_server_requests(s), 3);
    assert_int_equal(channel_try(r.channel, scripted_server_url(s), &request, TIMEOUT_MS, why),
                     CHANNEL_LOST);
    assert_int_equal(scripted_server_requests(s), 5);
    rig_close(&r);
    scripted_server_stop(s);
}

/* The refusal of the second copy says nothing about the first. */
static void a_write_that_was_sent_again_may_have_an_effect(void **state)
{
    static const struct step steps[] = {
        {STEP_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}"},
        {STEP_ANSWER, "HTTP/1.1 503 No\r\nContent-Length: 20\r\n\r\n{\"code\":\"no_leader\"}"}};
    struct scripted_server *s = scripted_server_start(steps, 2);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, SHORT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_UNKNOWN);
    rig_close(&r);
    scripted_server_stop(s);
}

/* Data after an answer does not belong to it, and must not be taken for the next answer. */
static void takes_no_answer_for_the_next(void **state)
{
    static const struct step steps[] = {
        {STEP_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}"
                    "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":2}"},
        {STEP_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\nConnection: close\r\n\r\n{\"a\":3}"},
        {STEP_KEEP, "HTTP/1.1 304 Not Modified\r\nContent-Length: 7\r\n\r\n{\"a\":4}"},
        {STEP_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":5}"},
    };
    static const char *const bodies[] = {"{\"a\":1}", "{\"a\":3}", "", "{\"a\":5}"};
    struct scripted_server *s = scripted_server_start(steps, 4);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
        assert_string_equal(text_string(&r.answer->body), bodies[i]);
        assert_int_equal(scripted_server_requests(s), i + 1);
    }
    rig_close(&r);
    scripted_server_stop(s);
}

static void reads_an_answer_in_any_pieces(void **state)
{
    static const struct step drip[] = {
        {STEP_DRIP,
         "HTTP/1.1 200 OK\r\nCallsign-Served-By: 12\r\nTransfer-Encoding: chunked\r\n\r\n"
         "3\r\n{\"a\r\n4;b=c\r\n\":1}\r\n0\r\nCallsign-Served-By: 13\r\n\r\n"}};
    struct scripted_server *s = scripted_server_start(drip, 1);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, 60000);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_string_equal(r.answer->body.data, "{\"a\":1}");
    assert_int_equal(r.answer->served_by, 12);
    rig_close(&r);
    scripted_server_stop(s);
}

/* No argument of a request can add a header or a second request. */
static void sends_no_second_header(void **state)
{
    static const struct channel_request bad[] = {
        {.method = "GET", .target = "/ HTTP/1.1\r\nA: b"},
        {.method = "GET", .target = "/a b"},
        {.method = "GET", .target = "/", .condition = "If-Match: 1\r\nA: b"},
        {.method = "GET", .target = "/", .key = "1\nA: b"},
    };
    struct scripted_server *s = scripted_server_start(ok, 1);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        char why[CHANNEL_WHY_MAX] = "";

        assert_int_equal(channel_try(r.channel, scripted_server_url(s), &bad[i], TIMEOUT_MS, why),
                         CHANNEL_UNREACHABLE);
    }
    rig_close(&r);
    scripted_server_stop(s);
}

static void stays_with_the_server_that_answered(void **state)
{
    struct scripted_server *s = scripted_server_start(ok, 1);
    struct rig r;

    (void)state;
    rig_open(&r, dead_url(), scripted_server_url(s), TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(scripted_server_requests(s), 2);
    rig_close(&r);
    scripted_server_stop(s);
}

/* A body that is delivered in pieces begins again with each attempt. */
struct pieces {
    unsigned begun;
    size_t bytes;
};

static bool on_piece(void *data, const char *bytes, size_t n)
{
    struct pieces *p = data;

    p->begun += bytes == NULL;
    p->bytes = bytes == NULL ? 0 : p->bytes + n;
    return true;
}

static void hands_out_a_body_in_pieces(void **state)
{
    struct scripted_server *first = scripted_server_start(short_body, 1);
    struct scripted_server *second = scripted_server_start(ok, 1);
    struct channel_request request = read_request;
    struct pieces pieces = {0};
    struct rig r;

    (void)state;
    request.sink = on_piece;
    request.data = &pieces;
    rig_open(&r, scripted_server_url(first), scripted_server_url(second), TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_int_equal(pieces.begun, 2);
    assert_int_equal(pieces.bytes, 7);
    assert_int_equal(r.answer->body.len, 0);
    rig_close(&r);
    scripted_server_stop(second);
    scripted_server_stop(first);
}

static bool end_at_first_piece(void *data, const char *bytes, size_t n)
{
    (void)data;
    (void)n;
    return bytes == NULL;
}

/* For example, the disk is full. Another attempt would fail too. */
static void ends_when_a_body_is_not_wanted(void **state)
{
    struct scripted_server *s = scripted_server_start(ok, 1);
    struct channel_request request = read_request;
    struct rig r;

    (void)state;
    request.sink = end_at_first_piece;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &request, TRANSPORT_READ), TRANSPORT_NOTHING_DONE);
    assert_int_equal(scripted_server_requests(s), 1);
    rig_close(&r);
    scripted_server_stop(s);
}

static void sends_the_token(void **state)
{
    struct scripted_server *s = scripted_server_start(ok, 1);
    const char *url = scripted_server_url(s);
    struct channel_config config = {.token = strdup("s3cret")};
    char why[CHANNEL_WHY_MAX];
    struct rig r = {.timeout_ms = TIMEOUT_MS};

    (void)state;
    assert_true(transport_new(&url, 1, &config, why, &r.transport));
    r.channel = transport_take(r.transport, &(struct transport_session){.ttl_ms = 0});
    for (int kind = TRANSPORT_READ; kind <= TRANSPORT_ONCE; kind++) {
        assert_int_equal(rig_do(&r, kind == TRANSPORT_READ ? &read_request : &write_request, kind),
                         TRANSPORT_ANSWERED);
        assert_non_null(strstr(scripted_server_last(s), "\r\nAuthorization: Bearer s3cret\r\n"));
    }
    rig_close(&r);
    scripted_server_stop(s);
}

/* Returns why a new transport with a token refuses an endpoint; "" if it accepts it. */
static const char *judge_endpoint(const char *url, bool insecure_token)
{
    static char why[CHANNEL_WHY_MAX];
    struct channel_config config = {.token = strdup("s3cret"), .insecure_token = insecure_token};
    struct transport *t = NULL;

    why[0] = '\0';
    (void)transport_new(&url, 1, &config, why, &t);
    transport_free(t);
    return why;
}

static void keeps_the_token_on_this_machine(void **state)
{
    static const char *const good[] = {
        "127.0.0.1:1",    "http://127.9.8.7",     "localhost:1",
        "http://[::1]:1", "[::ffff:127.0.0.1]:1", "0.0.0.0:1",
        "http://[::]:1",  "https://h:1",          "https://192.0.2.1:1"};
    static const char *const bad[] = {"192.0.2.1",        "http://192.0.2.1:1",
                                      "[2001:db8::1]:1",  "[::ffff:192.0.2.1]:1",
                                      "[fe80::1%25lo]:1", "3221225985:1"};

    (void)state;
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        assert_string_equal(judge_endpoint(good[i], false), "");
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_non_null(strstr(judge_endpoint(bad[i], false), CHANNEL_GUARDED));
        assert_string_equal(judge_endpoint(bad[i], true), "");
    }
}

static void prefers_https_where_there_is_a_file_for_it(void **state)
{
    char file[] = "f";
    const struct channel_config configs[] = {
        {.ca_file = file}, {.cert_file = file}, {.key_file = file}};
    const struct channel_config none = {.token = NULL};
    static const char *const cases[][3] = {
        {"h:1", "http://h:1", "https://h:1"},
        {"ftp.example", "http://ftp.example", "https://ftp.example"},
        {"http://h:1", "http://h:1", "http://h:1"},
        {"https://h:1", "https://h:1", "https://h:1"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char *url = attempt_normalize_url(cases[i][0], &none);

        assert_string_equal(url, cases[i][1]);
        free(url);
        for (size_t k = 0; k < sizeof(configs) / sizeof(configs[0]); k++) {
            url = attempt_normalize_url(cases[i][0], &configs[k]);
            assert_string_equal(url, cases[i][2]);
            free(url);
        }
    }
}

static void checks_endpoints(void **state)
{
    static const char *const good[] = {"http://127.0.0.1:8101", "https://h", "h:8101",
                                       "http://[::1]:1/", "ftp.example:80"};
    static const char *const bad[] = {"",
                                      "http://",
                                      "ftp://h:1",
                                      "http://h:1/x",
                                      "http://h:1?a=b",
                                      "http://u:p@h:1",
                                      "http://h:99999",
                                      "http://h:1#f",
                                      "a b:1"};
    struct channel_config config = {.token = NULL};
    char why[CHANNEL_WHY_MAX];
    struct transport *t = NULL;

    (void)state;
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        assert_true(transport_new(&good[i], 1, &config, why, &t));
        transport_free(t);
        t = NULL;
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (transport_new(&bad[i], 1, &config, why, &t)) {
            fail_msg("accepted: %s", bad[i]);
        }
        assert_null(strstr(why, "u:p"));
        assert_null(t);
    }
    assert_false(transport_new(good, 0, &config, why, &t));
    transport_free(NULL);
}

/* A gateway that limits requests says when to ask again. The transport waits until then, or fails
 * immediately if that is too late. */
static void waits_as_long_as_a_gateway_wants(void **state)
{
    struct scripted_server *s = scripted_server_start(limited_once, 2);
    uint64_t begun_ms = clock_now_ms();
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, 4 * TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_ONCE), TRANSPORT_ANSWERED);
    assert_int_equal(scripted_server_requests(s), 2);
    assert_true(clock_now_ms() - begun_ms >= 1000);
    rig_close(&r);
    scripted_server_stop(s);

    s = scripted_server_start(limited_for_long, 1);
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_NOTHING_DONE);
    assert_int_equal(scripted_server_requests(s), 1);
    assert_non_null(strstr(r.result.why, "429 too_many_requests"));
    rig_close(&r);
    scripted_server_stop(s);
}

static void jitters(void **state)
{
    uint64_t low = UINT64_MAX;
    uint64_t high = 0;

    (void)state;
    for (int i = 0; i < 1000; i++) {
        uint64_t ms = transport_jitter_ms(1000);

        low = ms < low ? ms : low;
        high = ms > high ? ms : high;
    }
    assert_in_range(low, 500, 600);
    assert_in_range(high, 900, 1000);
    assert_int_equal(transport_jitter_ms(0), 0);
}

static void a_timeout_has_the_last_cause(void **state)
{
    const struct step steps[] = {no_leader[0], silent[0]};
    struct scripted_server *server = scripted_server_start(steps, 2);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(server), NULL, 1500);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_NOTHING_DONE);
    assert_non_null(strstr(r.result.why, "in time; last cause: "));
    assert_non_null(strstr(r.result.why, "503 no_leader"));
    rig_close(&r);
    scripted_server_stop(server);
}

/* Whether the last request has that number and floor, as in "2 0". */
static bool has_numbers(const struct scripted_server *s, const char *numbers)
{
    const char *header = strstr(scripted_server_last(s), "\r\nCallsign-Writer: ");
    char found[64];

    return header != NULL &&
           sscanf(header, " Callsign-Writer: %*16[0-9a-f] %63[^\r]", found) == 1 &&
           strcmp(found, numbers) == 0;
}

static void only_a_lost_write_with_a_key_raises_the_floor(void **state)
{
    const struct step steps[] = {ok[0], no_leader[0], ok[0], closes[0],
                                 ok[0], closes[0],    ok[0], ok[0]};
    struct scripted_server *s = scripted_server_start(steps, 8);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, TIMEOUT_MS);
    assert_int_equal(rig_do(&r, &read_request, TRANSPORT_READ), TRANSPORT_ANSWERED);
    assert_null(strstr(scripted_server_last(s), "Callsign-Writer"));
    channel_disconnect(r.channel); /* a write on a connection that the server closes is lost */
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_ANSWERED);
    assert_true(has_numbers(s, "1 0"));
    channel_disconnect(r.channel);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_IDEMPOTENT), TRANSPORT_ANSWERED);
    assert_true(has_numbers(s, "2 0"));
    channel_disconnect(r.channel);
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_ANSWERED);
    assert_true(has_numbers(s, "3 0"));
    assert_int_equal(rig_do(&r, &write_request, TRANSPORT_ONCE), TRANSPORT_ANSWERED);
    assert_true(has_numbers(s, "4 4"));
    rig_close(&r);
    scripted_server_stop(s);
}

/* No replica refuses a number that is not below the floor, so the attempts have pauses. */
static void a_superseded_write_is_never_the_response(void **state)
{
    struct scripted_server *s = scripted_server_start(superseded, 1);
    struct rig r;

    (void)state;
    rig_open(&r, scripted_server_url(s), NULL, 1000);
    assert_int_not_equal(rig_do(&r, &write_request, TRANSPORT_KEYED), TRANSPORT_ANSWERED);
    assert_in_range(scripted_server_requests(s), 0, 12);
    rig_close(&r);
    scripted_server_stop(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(follows_the_table),
        cmocka_unit_test(asks_all_addresses_of_a_name),
        cmocka_unit_test(a_watch_asks_all_addresses_of_a_name),
        cmocka_unit_test(repeats_a_write_under_its_key),
        cmocka_unit_test(a_new_channel_knows_the_addresses_and_the_silent_one),
        cmocka_unit_test(follows_a_host_that_has_moved),
        cmocka_unit_test(leaves_the_connection_of_a_replica_without_a_leader),
        cmocka_unit_test(turns_to_the_leader),
        cmocka_unit_test(hands_out_a_body_in_pieces),
        cmocka_unit_test(ends_when_a_body_is_not_wanted),
        cmocka_unit_test(sends_the_token),
        cmocka_unit_test(jitters),
        cmocka_unit_test(waits_as_long_as_a_gateway_wants),
        cmocka_unit_test(reads_the_answer),
        cmocka_unit_test(waits_for_an_election),
        cmocka_unit_test(fails_immediately_if_no_server_listens),
        cmocka_unit_test(keeps_its_time),
        cmocka_unit_test(a_timeout_has_the_last_cause),
        cmocka_unit_test(never_repeats_a_write_on_a_kept_connection),
        cmocka_unit_test(repeats_the_rest_on_a_new_connection),
        cmocka_unit_test(a_write_that_was_sent_again_may_have_an_effect),
        cmocka_unit_test(takes_no_answer_for_the_next),
        cmocka_unit_test(reads_an_answer_in_any_pieces),
        cmocka_unit_test(sends_no_second_header),
        cmocka_unit_test(stays_with_the_server_that_answered),
        cmocka_unit_test(keeps_the_token_on_this_machine),
        cmocka_unit_test(prefers_https_where_there_is_a_file_for_it),
        cmocka_unit_test(checks_endpoints),
        cmocka_unit_test(only_a_lost_write_with_a_key_raises_the_floor),
        cmocka_unit_test(a_superseded_write_is_never_the_response),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
