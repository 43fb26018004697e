#include "client/c/net/roundtrip.h"

#include <curl/curl.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/mark.h"
#include "client/c/net/members/learning.h"
#include "client/c/net/response_parser.h"

enum {
    STATUS_MISDIRECTED = 421,
    RECEIVE_BYTES = 16 << 10,
    SOURCE_BYTES = 16 << 10,
    CONTINUE_MS = 1000,     /* wait for "100 Continue" before the body is sent anyway */
    PINGS_MISSED_MS = 3000, /* a replica that promises pings sends one every second */
    /* Longer values are cut, because no header that is used is longer. */
    VALUE_BYTES = CHANNEL_TYPE_MAX - 1,
    DELAY_MAX_S = 24 * 3600, /* limit for Retry-After; longer than any call */
};

static const char not_of_cluster[] = CHANNEL_FOREIGN;

/* The state of a round trip. */
struct talk {
    struct roundtrip *x;
    size_t out_sent;     /* bytes of `out` that were sent */
    uint64_t timeout_ms; /* the time that was left at the beginning */
    uint64_t source_left;
    uint64_t source_ms; /* when the body is sent, if no 100 arrives before */
    bool send_failed;   /* the server does not read any more */
    bool moved;         /* bytes were sent or received since the last check of the time */
    bool is_foreign;    /* the response is not of the request's cluster, by its headers */
    struct response_parser parser;
};

/* --- The response ----------------------------------------------------------------------- */

/* Clears the headers of an incomplete response. */
static void forget(struct channel_answer *a)
{
    a->has_revision = false;
    a->mark = 0;
    a->etag = 0;
    a->is_encoded = false;
    a->served_by = 0;
    a->staleness_ms = 0;
    a->pings = false;
    a->retry_after_ms = 0;
    a->type[0] = '\0';
    a->date[0] = '\0';
    a->cluster[0] = '\0';
    text_clear(&a->members);
}

/* Returns how long a server wants the client to wait: seconds or a date (RFC 9110, 10.2.3). */
static uint64_t read_delay_ms(const char *value, size_t len)
{
    char text[VALUE_BYTES + 1];
    uint64_t seconds = 0;
    time_t now = time(NULL), then;

    if (!text_copy(text, sizeof(text), value, len)) {
        return 0;
    }
    if (!decimal_parse(value, len, &seconds)) {
        then = curl_getdate(text, NULL);
        if (then > now) {
            seconds = (uint64_t)(then - now);
        } else {
            seconds = 0;
        }
    }
    return MIN(seconds, DELAY_MAX_S) * 1000;
}

/* Returns the revision in an ETag, or 0. A proxy may turn "7" into W/"7" or "7-gzip". */
static uint64_t read_etag(const char *tag)
{
    uint64_t revision = 0;

    if (strncmp(tag, "W/", 2) == 0) {
        tag += 2;
    }
    if (tag[0] == '"') {
        (void)decimal_parse(tag + 1, strcspn(tag + 1, "\"-"), &revision);
    }
    return revision;
}

/* Stores the headers that the client uses. */
static void on_header(void *data, const char *name, const char *value)
{
    struct talk *t = data;
    const struct channel_request *request = t->x->request;
    const size_t len = strnlen(value, VALUE_BYTES);
    struct channel_answer *a = t->x->answer;

    if (strcmp(name, "callsign-revision") == 0) {
        a->has_revision = decimal_parse(value, len, &a->revision);
    } else if (strcmp(name, "callsign-mark") == 0) {
        (void)mark_parse(value, len, &a->mark);
    } else if (strcmp(name, "callsign-served-by") == 0) {
        (void)decimal_parse(value, len, &a->served_by);
    } else if (strcmp(name, "callsign-staleness-ms") == 0) {
        (void)decimal_parse(value, len, &a->staleness_ms);
    } else if (strcmp(name, "etag") == 0) {
        a->etag = read_etag(value);
    } else if (strcmp(name, "content-encoding") == 0) {
        a->is_encoded = strcmp(value, "identity") != 0;
    } else if (strcmp(name, "callsign-ping") == 0) {
        a->pings = true;
    } else if (strcmp(name, "retry-after") == 0 && t->parser.status == CHANNEL_STATUS_LIMITED) {
        a->retry_after_ms = read_delay_ms(value, len);
    } else if (strcmp(name, "date") == 0) {
        (void)text_copy(a->date, sizeof(a->date), value, len);
    } else if (strcmp(name, "content-type") == 0) {
        (void)text_copy(a->type, sizeof(a->type), value, len);
    } else if (strcmp(name, "callsign-members") == 0) {
        text_put_string(&a->members, value);
        if (request->cluster != NULL && request->may_be_older) {
            t->is_foreign = learning_is_foreign(value, request->cluster);
        }
    } else if (strcmp(name, "callsign-cluster") == 0) {
        (void)text_copy(a->cluster, sizeof(a->cluster), value, len);
        if (request->cluster != NULL && !request->may_be_older) {
            t->is_foreign = strcmp(value, request->cluster) != 0;
        }
    }
}

static void renew_timeout(const struct talk *t)
{
    struct roundtrip *x = t->x;

    if (!x->request->renews) {
        return;
    }
    x->until_ms = clock_now_ms() + t->timeout_ms;
    if (t->source_left == 0) {
        x->until_ms += x->request->apply_ms;
    }
}

static const char *on_body(void *data, const char *bytes, size_t n)
{
    const struct talk *t = data;
    const struct channel_request *request = t->x->request;
    struct channel_answer *a = t->x->answer;

    if (t->is_foreign) {
        return not_of_cluster;
    }
    if (request->sink != NULL && t->parser.status == 200) {
        a->unwanted = !request->sink(request->data, bytes, n);
        if (a->unwanted) {
            return "the client stopped reading the response";
        }
        renew_timeout(t);
    } else {
        text_put(&a->body, bytes, n);
        if (a->body.failed) {
            return "the response body is too long";
        }
    }
    return NULL;
}

/* Parses n bytes; n is 0 if the connection was closed. Returns false if there is no valid
 * response. */
static bool read_bytes(struct talk *t, const char *bytes, size_t n)
{
    if (n == 0) {
        response_parser_end(&t->parser);
    } else {
        response_parser_feed(&t->parser, bytes, n);
    }
    if (t->parser.had_interim) {
        t->source_ms = 0;
    }
    t->x->why = t->parser.why;
    return t->parser.state != RESPONSE_PARSER_FAILED;
}

/* --- Sending and receiving ------------------------------------------------------------ */

static bool has_more(const struct talk *t, uint64_t now_ms)
{
    return !t->send_failed &&
           (t->out_sent < t->x->out->len || (t->source_left > 0 && now_ms >= t->source_ms));
}

/* Reads the next piece from the source into `out`. */
static bool refill(struct talk *t)
{
    struct roundtrip *x = t->x;
    char bytes[SOURCE_BYTES];
    size_t wanted = MIN(t->source_left, sizeof(bytes));
    size_t n = x->request->source(x->request->data, bytes, wanted);

    text_clear(x->out);
    t->out_sent = 0;
    if (n > 0 && n <= wanted) {
        text_put(x->out, bytes, n);
        t->source_left -= n;
        renew_timeout(t);
    }
    if (x->out->len == 0) {
        x->why = "the request body cannot be read";
    }
    return x->out->len > 0;
}

/* Sends one piece. If the server stops reading, its response is still read. */
static bool send_some(struct talk *t)
{
    struct roundtrip *x = t->x;
    ssize_t n;

    if (t->out_sent == x->out->len && !refill(t)) {
        return false;
    }
    n = connection_send(x->connection, x->out->data + t->out_sent, x->out->len - t->out_sent);
    if (n == CONNECTION_BROKEN) {
        t->send_failed = true;
        x->ended = true;
        if (!x->sent) {
            x->why = "the connection broke";
            return false;
        }
        x->why = NULL;
        return true;
    }
    x->sent = true; /* even after CONNECTION_LATER, TLS may have sent half a record */
    if (n > 0) {
        t->out_sent += (size_t)n;
        t->moved = true;
    }
    return true;
}

/* Receives and parses the next bytes. True if none arrived yet. */
static bool receive_some(struct talk *t, uint64_t now_ms)
{
    struct roundtrip *x = t->x;
    uint64_t left_ms = x->until_ms - now_ms;
    bool sending = has_more(t, now_ms);
    char bytes[RECEIVE_BYTES];
    ssize_t n;

    if (t->source_ms > now_ms && t->source_ms < x->until_ms) {
        left_ms = t->source_ms - now_ms;
    }
    if (!connection_ring(x->connection, now_ms, &left_ms)) {
        x->why = "no response to the request or to a liveness probe";
        return false;
    }
    n = connection_receive(x->connection, bytes, sizeof(bytes), sending ? 0 : left_ms);
    if (n == CONNECTION_LATER && sending) {
        connection_wait(x->connection, left_ms);
    }
    switch (n) {
    case CONNECTION_LATER:
        return true;
    case CONNECTION_BROKEN:
        x->ended = true;
        x->why = "the connection broke";
        return false;
    case CONNECTION_END:
        x->ended = true;
        return read_bytes(t, bytes, 0);
    default:
        x->heard = true;
        x->connection->alarm = NULL;
        t->moved = true;
        return read_bytes(t, bytes, (size_t)n);
    }
}

static bool run(struct talk *t)
{
    struct roundtrip *x = t->x;
    uint64_t idle_ms = x->request->idle_ms;

    while (t->parser.state != RESPONSE_PARSER_DONE) {
        uint64_t now_ms = clock_now_ms();

        if (x->heard && idle_ms != 0 && t->moved) {
            x->until_ms = now_ms + (x->answer->pings ? PINGS_MISSED_MS : idle_ms);
        }
        t->moved = false;
        if (now_ms >= x->until_ms) {
            x->why = "no complete response in time";
            return false;
        }
        if (has_more(t, now_ms) && !send_some(t)) {
            return false;
        }
        if (!receive_some(t, now_ms)) {
            return false;
        }
    }
    return true;
}

bool roundtrip_run(struct roundtrip *x)
{
    struct talk t = {.x = x, .source_left = x->request->source_bytes};
    bool is_complete, sent_all;

    if (x->request->renews) {
        const uint64_t now_ms = clock_now_ms();

        t.timeout_ms = x->until_ms - MIN(now_ms, x->until_ms);
    }
    if (t.source_left > 0) {
        t.source_ms = clock_now_ms() + CONTINUE_MS;
    }
    t.parser.is_head = strcmp(x->request->method, "HEAD") == 0;
    t.parser.on_header = on_header;
    t.parser.on_body = on_body;
    t.parser.data = &t;
    t.is_foreign = x->request->cluster != NULL && !x->request->may_be_older;
    is_complete = run(&t);
    if (x->request->cluster != NULL && t.parser.status == STATUS_MISDIRECTED) {
        t.is_foreign = true;
    }
    if (t.is_foreign && (is_complete || x->why == not_of_cluster)) {
        x->why = not_of_cluster;
        x->answer->is_foreign = true;
        x->declined = t.parser.status >= 400 && t.parser.status < 500;
        is_complete = false;
    }
    if (!is_complete) {
        forget(x->answer);
        return false;
    }
    x->answer->status = t.parser.status;
    sent_all = t.out_sent == x->out->len && t.source_left == 0;
    x->reusable = sent_all && response_parser_keeps_alive(&t.parser);
    return true;
}
