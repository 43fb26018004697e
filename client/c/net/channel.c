#include "client/c/net/channel.h"

#include <curl/curl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/resolver.h"
#include "client/c/net/connection.h"
#include "client/c/net/credentials.h"
#include "client/c/net/numbering.h"
#include "client/c/net/roundtrip.h"

/* A page of values as a line of JSON, followed by their bytes. */
#define RAW_PAGE_TYPE "application/vnd.callsign.values"

enum {
    REQUEST_MAX = 1 << 20, /* enough for the largest batch */
    HEADERS_MAX = 16 << 10,
    STATUS_UNAUTHORIZED = 401,
    STATUS_FORBIDDEN = 403,
    STATUS_REQUEST_TIMEOUT = 408,
    STATUS_TOO_EARLY = 425,
    STATUS_UNAVAILABLE = 503,
    STATUS_GATEWAY_TIMEOUT = 504,
};

struct channel {
    const struct channel_config *config;
    struct connection *connection; /* on the heap, so that it can pass to another channel */
    struct text_buf target;
    struct text_buf body;
    struct text_buf common; /* headers of each request over the connection */
    struct text_buf out;    /* the request as it is sent */
    struct channel_answer answer;
    char token[TOKEN_FILE_MAX]; /* the token in `common`, if it was read from a file */
};

static pthread_once_t library_once = PTHREAD_ONCE_INIT;
static CURLcode library_code;

static void start_library(void)
{
    library_code = curl_global_init(CURL_GLOBAL_DEFAULT);
}

/* curl_global_cleanup() is never called: other code in the process may use libcurl, and the call is
 * not safe while its threads run. */
bool channel_start_library(void)
{
    return pthread_once(&library_once, start_library) == 0 && library_code == CURLE_OK;
}

/* --- Life --------------------------------------------------------- */

struct channel *channel_new(const struct channel_config *config)
{
    struct channel *ch = calloc(1, sizeof(*ch));

    if (ch == NULL) {
        return NULL;
    }
    ch->connection = malloc(sizeof(*ch->connection));
    if (ch->connection == NULL) {
        free(ch);
        return NULL;
    }
    ch->config = config;
    connection_init(ch->connection, config);
    text_init(&ch->target, REQUEST_MAX);
    text_init(&ch->body, REQUEST_MAX);
    text_init(&ch->common, HEADERS_MAX);
    text_init(&ch->out, 2 * REQUEST_MAX + HEADERS_MAX);
    text_init(&ch->answer.body, CHANNEL_BODY_MAX);
    text_init(&ch->answer.members, HEADERS_MAX);
    return ch;
}

struct channel *channel_new_like(const struct channel *ch)
{
    return channel_new(ch->config);
}

void channel_free(struct channel *ch)
{
    if (ch == NULL) {
        return;
    }
    connection_fini(ch->connection);
    free(ch->connection);
    text_fini(&ch->target);
    text_fini(&ch->body);
    text_fini(&ch->common);
    text_fini(&ch->out);
    text_fini(&ch->answer.body);
    text_fini(&ch->answer.members);
    json_doc_fini(&ch->answer.doc);
    free(ch);
}

void channel_interrupt(struct channel *ch)
{
    connection_interrupt(ch->connection);
}

void channel_resume(struct channel *ch)
{
    connection_resume(ch->connection);
}

void channel_steer(struct channel *ch, const struct channel *other, enum channel_course course)
{
    if (other->connection->host != NULL) {
        ch->connection->hint = other->connection->to;
        ch->connection->skips_hint = course == CHANNEL_ELSEWHERE;
    }
}

void channel_take_connection(struct channel *ch, struct channel *from)
{
    struct connection *old = ch->connection;
    struct connection *taken = from->connection;
    const struct text_buf common = ch->common;

    ch->connection = taken;
    from->connection = old;
    ch->common = from->common;
    from->common = common;
    memcpy(ch->token, from->token, sizeof(ch->token));
    if (taken->host != NULL) {
        resolver_prefer(taken->host, &taken->to);
    }
    connection_resume(taken);
}

bool channel_is_at(const struct channel *ch, const char *endpoint)
{
    return ch->connection->endpoint != NULL && strcmp(ch->connection->endpoint, endpoint) == 0;
}

uint64_t channel_used_ms(const struct channel *ch)
{
    return ch->connection->used_ms;
}

void channel_disconnect(struct channel *ch)
{
    connection_close(ch->connection);
}

void channel_reject_answer(struct channel *ch)
{
    channel_forget_answer(ch);
    ch->answer.is_foreign = true;
    connection_avoid(ch->connection);
    connection_close(ch->connection);
}

void channel_swap_answers(struct channel *a, struct channel *b)
{
    const struct channel_answer of_a = a->answer;

    a->answer = b->answer;
    b->answer = of_a;
}

const struct channel_answer *channel_answer(const struct channel *ch)
{
    return &ch->answer;
}

bool channel_is_type(const struct channel *ch, const char *type)
{
    const char *is = ch->answer.type;
    size_t n = strlen(type);

    return strncasecmp(is, type, n) == 0 && (is[n] == '\0' || is[n] == ';' || is[n] == ' ');
}

int64_t channel_date(const struct channel *ch)
{
    const time_t date = curl_getdate(ch->answer.date, NULL);

    return (int64_t)MAX(date, 0);
}

struct text_buf *channel_target(struct channel *ch)
{
    return &ch->target;
}

struct text_buf *channel_body(struct channel *ch)
{
    return &ch->body;
}

void channel_keep_certificate(struct channel *ch)
{
    ch->connection->keeps_certificate = true;
}

int64_t channel_certificate_end(const struct channel *ch)
{
    return ch->connection->certificate_end;
}

const char *channel_last_certificate(const struct channel *ch)
{
    return ch->connection->last_certificate;
}

/* --- The request ------------------------------------------------------------------ */

/* A value with a line feed sets t->failed, because it would add another header. */
static void put_header(struct text_buf *t, const char *name, const char *value)
{
    if (value != NULL) {
        text_put_string(t, name);
        text_put_string(t, value);
        text_put(t, "\r\n", 2);
        t->failed = t->failed || !text_is_line(value);
    }
}

static void put_ending(struct text_buf *t, const struct channel_ending *ending)
{
    if (ending == NULL || ending->outcome == NULL) {
        return;
    }
    put_header(t, "Callsign-Outcome: ", ending->outcome);
    put_header(t, "Callsign-Reason: ", ending->reason);
    if (ending->has_duration) {
        text_put_string(t, "Callsign-Duration-Ms: ");
        text_put_u64(t, ending->duration_ms);
        text_put(t, "\r\n", 2);
    }
    if (ending->has_worked) {
        text_put_string(t, "Callsign-Worked-Ms: ");
        text_put_u64(t, ending->worked_ms);
        text_put(t, "\r\n", 2);
    }
}

static void put_token(struct channel *ch)
{
    const char *token = ch->config->token;

    if (ch->config->token_file != NULL) {
        credentials_read_token(ch->config->credentials, ch->token);
        token = ch->token;
    }
    put_header(&ch->common, "Authorization: Bearer ", token);
}

/* Builds the headers that all requests share. Host omits the zone of "[fe80::1%25eth0]:port". */
static void set_common(struct channel *ch, const char *endpoint)
{
    struct text_buf *t = &ch->common;
    const char *host = strstr(endpoint, "://") + 3;
    size_t n = strcspn(host, "%");

    text_clear(t);
    text_put_string(t, " HTTP/1.1\r\nHost: ");
    text_put(t, host, n);
    put_header(t, "", host + n + strcspn(host + n, "]"));
    put_header(t, "User-Agent: ", "callsign/" PACKAGE_VERSION);
    put_token(ch);
}

/* Returns false if out of memory, or if a value is not valid in a header. */
static bool set_out(struct channel *ch, const struct channel_request *request)
{
    struct text_buf *t = &ch->out;

    text_clear(t);
    text_put_string(t, request->method);
    text_put(t, " ", 1);
    text_put_string(t, request->target);
    if (request->cluster != NULL && !request->may_be_older) {
        text_put_string(t, strchr(request->target, '?') != NULL ? "&cluster=" : "?cluster=");
        text_put_string(t, request->cluster);
    }
    text_put(t, ch->common.data, ch->common.len);
    if (request->may_be_older) {
        put_header(t, "Callsign-Cluster: ", request->cluster);
    }
    put_header(t, "Callsign-Members: ", request->members_version);
    put_header(t, "", request->condition);
    put_header(t, "Idempotency-Key: ", request->key);
    if (request->sequence != 0) {
        text_put_string(t, "Callsign-Sequence: ");
        text_put_u64(t, request->sequence);
        text_put(t, "\r\n", 2);
    }
    if (request->write != NULL) {
        numbering_put_header(request->write, t);
    }
    put_ending(t, request->ending);
    if (request->keys_only) {
        put_header(t, "Callsign-Keys-Only: ", "1");
    }
    if (request->accepts_raw_page) {
        put_header(t, "Accept: ", RAW_PAGE_TYPE ", application/json");
    }
    if (request->idle_ms != 0) {
        put_header(t, "Callsign-Ping: ", "1");
    }
    if (request->body != NULL) {
        size_t n = strlen(request->body);

        text_put_string(t, "Content-Type: application/json\r\nContent-Length: ");
        text_put_u64(t, n);
        text_put(t, "\r\n\r\n", 4);
        text_put(t, request->body, n);
    } else if (request->value != NULL) {
        text_put_string(t, "Content-Type: application/octet-stream\r\nContent-Length: ");
        text_put_u64(t, request->value_size);
        text_put(t, "\r\n\r\n", 4);
        text_put(t, request->value, request->value_size);
    } else if (request->source != NULL) {
        /* Without "Expect", an early refusal may be lost while the body is sent. */
        text_put_string(t, "Expect: 100-continue\r\nContent-Length: ");
        text_put_u64(t, request->source_bytes);
        text_put(t, "\r\n\r\n", 4);
    } else {
        text_put(t, "\r\n", 2);
    }
    return !t->failed && !ch->common.failed && text_is_line(request->target) &&
           strchr(request->target, ' ') == NULL;
}

/* --- The response ------------------------------------------------------------------- */

/* Clears the response, but keeps its buffers unless they are large. */
static void reset_answer(struct channel_answer *a)
{
    if (a->body.cap > CHANNEL_KEEP_MAX) {
        text_fini(&a->body);
        json_doc_fini(&a->doc);
    }
    text_clear(&a->body);
    text_clear(&a->members);
    a->doc.count = 0;
    *a = (struct channel_answer){.body = a->body, .members = a->members, .doc = a->doc};
}

void channel_forget_answer(struct channel *ch)
{
    reset_answer(&ch->answer);
}

/* Finds the bytes of the values if the response is a raw page. */
static void find_raw_values(struct channel_answer *a)
{
    const char *body = text_string(&a->body);
    const size_t type_len = strcspn(a->type, "; ");
    const char *line_end;

    if (type_len != strlen(RAW_PAGE_TYPE) || memcmp(a->type, RAW_PAGE_TYPE, type_len) != 0) {
        return;
    }
    line_end = memchr(body, '\n', a->body.len);
    if (line_end != NULL) {
        a->raw_values = line_end + 1;
        a->raw_values_size = a->body.len - (size_t)(a->raw_values - body);
    }
}

static void read_answer(struct channel_answer *a)
{
    find_raw_values(a);
    (void)json_doc_read(&a->doc, text_string(&a->body), a->body.len - a->raw_values_size);
    if (a->status >= 400) {
        (void)json_doc_string(&a->doc, 0, "code", a->code, sizeof(a->code));
        (void)json_doc_u64(&a->doc, 0, "leader", &a->leader);
    }
    a->leaderless = strcmp(a->code, "no_leader") == 0;
    a->superseded = strcmp(a->code, "write_superseded") == 0;
    a->unauthorized = strcmp(a->code, "unauthorized") == 0;
    a->denied = a->unauthorized || strcmp(a->code, "forbidden") == 0;
    if (a->status == CHANNEL_STATUS_LIMITED && a->code[0] == '\0') {
        (void)snprintf(a->code, sizeof(a->code), "too_many_requests");
    }
}

/* Whether the response comes from a replica, and not from a load balancer. */
static bool is_own(const struct channel_answer *a)
{
    static const char *const codes[] = {"no_leader",     "overloaded", "shutting_down",
                                        "not_caught_up", "disk_low",   "revision_exhausted"};

    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        if (strcmp(a->code, codes[i]) == 0) {
            return true;
        }
    }
    return a->served_by != 0 && a->code[0] != '\0';
}

/* Whether nothing was done, and a later attempt may succeed: a replica is busy, or a gateway did
 * not get the whole request in time, or takes no more now (RFC 9110, 15.5.9; 6585, 4; 8470, 5.2).
 */
static bool is_temporary(long status)
{
    return status == STATUS_REQUEST_TIMEOUT || status == STATUS_TOO_EARLY ||
           status == CHANNEL_STATUS_LIMITED || status == STATUS_UNAVAILABLE;
}

/* Classifies a status. A 5xx of a load balancer counts as lost, because the load balancer may have
 * forwarded the request. */
static enum channel_attempt judge_status(const struct channel_answer *a)
{
    if (a->status == STATUS_GATEWAY_TIMEOUT || (a->status >= 500 && !is_own(a))) {
        return CHANNEL_LOST;
    }
    if (is_temporary(a->status)) {
        return CHANNEL_REFUSED;
    }
    return CHANNEL_ANSWERED;
}

void channel_explain(char *why, const char *endpoint, const char *reason, long status)
{
    size_t len = strlen(why);
    const char *separator = len > 0 ? "; " : "";

    (void)snprintf(why + len, CHANNEL_WHY_MAX - len, "%s%s: ", separator, endpoint);
    len = strlen(why);
    if (status != 0) {
        (void)snprintf(why + len, CHANNEL_WHY_MAX - len, "%ld %s", status, reason);
    } else {
        (void)snprintf(why + len, CHANNEL_WHY_MAX - len, "%s", reason);
    }
}

/* --- One attempt ------------------------------------------------------------------- */

/* Starts the source and the sink of a request from the beginning. */
static bool begin_bytes(const struct channel_request *request, struct channel_answer *a)
{
    a->unwanted = request->sink != NULL && !request->sink(request->data, NULL, 0);
    if (a->unwanted) {
        return false;
    }
    if (request->source == NULL) {
        return true;
    }
    return request->source(request->data, NULL, 0) != CHANNEL_SOURCE_FAILED;
}

static bool open_connection(struct channel *ch, struct roundtrip *x, const char *endpoint)
{
    uint64_t now_ms = clock_now_ms();
    uint64_t left_ms = now_ms < x->until_ms ? x->until_ms - now_ms : 1;

    if (x->request->connect_ms != 0) {
        left_ms = MIN(left_ms, x->request->connect_ms);
    }
    if (ch->config->update_ca != NULL && ch->config->ca_file != NULL) {
        ch->config->update_ca(ch->config->ca_file);
    }
    set_common(ch, endpoint);
    if (x->request->host != NULL) {
        connection_share_host(x->connection, x->request->host);
    }
    if (connection_open(x->connection, endpoint, left_ms)) {
        return true;
    }
    ch->answer.stalled = x->connection->stalled;
    ch->answer.unresolved = x->connection->unresolved;
    ch->answer.starved = x->connection->starved;
    ch->answer.untrusted = x->connection->untrusted;
    ch->answer.guarded = x->connection->guarded;
    x->why = x->connection->error;
    return false;
}

/* Whether the token of the connection was refused, and the file has another one now. */
static bool has_old_token(const struct channel *ch)
{
    const long status = ch->answer.status;
    const bool is_refused = status == STATUS_UNAUTHORIZED || status == STATUS_FORBIDDEN;
    char token[TOKEN_FILE_MAX];

    if (!is_refused || ch->config->token_file == NULL) {
        return false;
    }
    credentials_read_token(ch->config->credentials, token);
    return strcmp(token, ch->token) != 0;
}

/* Uses the kept connection or opens a new one. */
static bool send_request(struct channel *ch, struct roundtrip *x, const char *endpoint, bool kept)
{
    bool answered;

    if (!kept && !open_connection(ch, x, endpoint)) {
        return false;
    }
    if (!set_out(ch, x->request) || !begin_bytes(x->request, x->answer)) {
        x->why = "no memory, or the request is not valid";
        return false;
    }
    answered = roundtrip_run(x);
    if (!answered || !x->reusable) {
        connection_close(x->connection);
    }
    if (x->answer->is_foreign && x->request->reports_foreign) {
        ch->config->on_foreign(ch->config->foreign_data);
    }
    return answered;
}

static enum channel_attempt judge(const struct channel_answer *a, const char *endpoint,
                                  char *ret_why)
{
    enum channel_attempt attempt = judge_status(a);

    if (attempt != CHANNEL_ANSWERED) {
        channel_explain(ret_why, endpoint, a->code[0] != '\0' ? a->code : "not a callsign response",
                        a->status);
    }
    return attempt;
}

enum channel_attempt channel_try(struct channel *ch, const char *endpoint,
                                 const struct channel_request *request, uint64_t timeout_ms,
                                 char *ret_why)
{
    uint64_t now_ms = clock_now_ms();
    uint64_t until_ms = now_ms + timeout_ms;
    enum channel_attempt attempt;
    struct roundtrip x;
    bool answered;
    bool kept;
    bool is_outdated;
    bool sent = false;

    if (ch->connection->switches != request->switches) {
        ch->connection->switches = request->switches;
        connection_close(ch->connection);
    }
    /* A kept connection may turn out to be closed only after the request was sent. */
    do {
        reset_answer(&ch->answer);
        ch->answer.resent = sent;
        x = (struct roundtrip){.connection = ch->connection,
                               .request = request,
                               .out = &ch->out,
                               .answer = &ch->answer,
                               .until_ms = until_ms};
        ch->connection->alarm = request->alarm;
        kept = connection_is_idle(ch->connection, endpoint, now_ms) && !request->fresh;
        answered = send_request(ch, &x, endpoint, kept);
        is_outdated = answered && kept && has_old_token(ch);
        if (is_outdated) {
            connection_close(ch->connection);
        } else if (x.declined) {
            connection_avoid(ch->connection);
        } else {
            sent = sent || x.sent; /* a refused request had no effect */
        }
    } while (is_outdated || (!answered && kept && x.ended && !x.heard));
    ch->connection->alarm = NULL;
    if (ch->out.cap > CHANNEL_KEEP_MAX) {
        text_fini(&ch->out);
    }
    if (!answered) {
        channel_explain(ret_why, endpoint, x.why, 0);
        if (sent) {
            connection_avoid(ch->connection);
            return CHANNEL_LOST;
        }
        return CHANNEL_UNREACHABLE;
    }
    read_answer(&ch->answer);
    attempt = judge(&ch->answer, endpoint, ret_why);
    if (attempt != CHANNEL_ANSWERED || ch->answer.denied) {
        connection_avoid(ch->connection);
    }
    if (ch->answer.leaderless) {
        connection_close(ch->connection); /* a load balancer then chooses a replica again */
    }
    return attempt;
}

unsigned channel_addresses(struct channel *ch, const struct host *host, uint64_t timeout_ms)
{
    return connection_addresses(ch->connection, host, timeout_ms);
}
