#include "client/c/net/roundtrip.h"

#include <curl/curl.h>
#include <http_parser.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <time.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/mark.h"

enum {
    RECEIVE_BYTES = 16 << 10,
    SOURCE_BYTES = 16 << 10,
    HEADERS_MAX = 64 << 10, /* limit for response headers; a replica sends about 300 bytes */
    CONTINUE_MS = 1000,     /* wait for "100 Continue" before the body is sent anyway */
    PINGS_MISSED_MS = 3000, /* a replica that promises pings sends one every second */
    /* Longer names and values are cut, because no header that is used is longer. */
    NAME_BYTES = 24,
    VALUE_BYTES = CHANNEL_TYPE_MAX - 1,
    DELAY_MAX_S = 24 * 3600, /* limit for Retry-After; longer than any call */
};

/* The state of a round trip. */
struct talk {
    struct roundtrip *x;
    size_t out_sent; /* bytes of `out` that were sent */
    uint64_t source_left;
    uint64_t source_ms; /* when the body is sent, if no 100 arrives before */
    bool send_failed;   /* the server does not read any more */
    bool moved;         /* bytes were sent or received since the last check of the time */
    http_parser parser;
    /* The current header, which may arrive in pieces. */
    char name[NAME_BYTES];
    size_t name_len;
    char value[VALUE_BYTES];
    size_t value_len;
    bool has_value;
    size_t header_bytes;
    bool has_headers; /* the final headers are complete; those of a 100 do not count */
    bool done;
};

/* --- The response ----------------------------------------------------------------------- */

/* Clears the headers of an incomplete response, or of a 100 before the response. */
static void forget(struct channel_answer *a)
{
    a->has_revision = false;
    a->mark = 0;
    a->etag = 0;
    a->served_by = 0;
    a->pings = false;
    a->retry_after_ms = 0;
    a->type[0] = '\0';
    a->date[0] = '\0';
}

static void append(char *to, size_t size, size_t *len, const char *bytes, size_t n)
{
    if (n > size - *len) {
        n = size - *len;
    }
    memcpy(to + *len, bytes, n);
    *len += n;
}

static bool is_name(const struct talk *t, const char *name)
{
    return t->name_len == strlen(name) && strncasecmp(t->name, name, t->name_len) == 0;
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

/* Stores the headers that the client uses. */
static void take_header(struct talk *t)
{
    struct channel_answer *a = t->x->answer;

    if (is_name(t, "Callsign-Revision")) {
        a->has_revision = decimal_parse(t->value, t->value_len, &a->revision);
    } else if (is_name(t, "Callsign-Mark")) {
        (void)mark_parse(t->value, t->value_len, &a->mark);
    } else if (is_name(t, "Callsign-Served-By")) {
        (void)decimal_parse(t->value, t->value_len, &a->served_by);
    } else if (is_name(t, "ETag") && t->value_len > 2) {
        (void)decimal_parse(t->value + 1, t->value_len - 2, &a->etag);
    } else if (is_name(t, "Callsign-Ping")) {
        a->pings = true;
    } else if (is_name(t, "Retry-After") && t->parser.status_code == CHANNEL_STATUS_LIMITED) {
        a->retry_after_ms = read_delay_ms(t->value, t->value_len);
    } else if (is_name(t, "Date")) {
        (void)text_copy(a->date, sizeof(a->date), t->value, t->value_len);
    } else if (is_name(t, "Content-Type")) {
        (void)text_copy(a->type, sizeof(a->type), t->value, t->value_len);
    }
}

static void end_header(struct talk *t)
{
    if (t->has_value && !t->has_headers) {
        take_header(t);
    }
    t->name_len = 0;
    t->value_len = 0;
    t->has_value = false;
}

static int on_name(http_parser *parser, const char *bytes, size_t n)
{
    struct talk *t = parser->data;

    if (t->has_value) {
        end_header(t);
    }
    append(t->name, sizeof(t->name), &t->name_len, bytes, n);
    return 0;
}

static int on_value(http_parser *parser, const char *bytes, size_t n)
{
    struct talk *t = parser->data;

    t->has_value = true;
    append(t->value, sizeof(t->value), &t->value_len, bytes, n);
    return 0;
}

/* Returns 0 normally, 1 if no body follows despite the headers, and -1 for an invalid response. */
static int on_headers(http_parser *parser)
{
    struct talk *t = parser->data;
    unsigned status = parser->status_code;

    end_header(t);
    if (parser->http_major != 1 || status < 100 || status == 101) {
        t->x->why = "not an HTTP/1.1 response";
        return -1;
    }
    t->has_headers = status >= 200;
    if (!t->has_headers) {
        forget(t->x->answer);
        t->source_ms = 0;
    }
    return status < 200 || status == 204 || status == 304 ||
           strcmp(t->x->request->method, "HEAD") == 0;
}

static int on_body(http_parser *parser, const char *bytes, size_t n)
{
    struct roundtrip *x = ((struct talk *)parser->data)->x;
    const struct channel_request *request = x->request;

    if (request->sink != NULL && parser->status_code == 200) {
        x->answer->unwanted = !request->sink(request->data, bytes, n);
        if (x->answer->unwanted) {
            x->why = "the client stopped reading the response";
            return -1;
        }
    } else {
        text_put(&x->answer->body, bytes, n);
        if (x->answer->body.failed) {
            x->why = "the response body is too long";
            return -1;
        }
    }
    x->why = NULL;
    return 0;
}

/* The parser stops after the response, because later bytes do not belong to a request. */
static int on_end(http_parser *parser)
{
    struct talk *t = parser->data;

    t->done = parser->status_code >= 200;
    if (t->done) {
        t->x->reusable = http_should_keep_alive(parser) != 0;
        http_parser_pause(parser, 1);
    }
    return 0;
}

static const http_parser_settings callbacks = {
    .on_header_field = on_name,
    .on_header_value = on_value,
    .on_headers_complete = on_headers,
    .on_body = on_body,
    .on_message_complete = on_end,
};

/* Parses n bytes; n is 0 if the connection was closed. Returns false if there is no valid
 * response. */
static bool read_bytes(struct talk *t, const char *bytes, size_t n)
{
    struct roundtrip *x = t->x;
    bool had_headers = t->has_headers;
    size_t read = http_parser_execute(&t->parser, &callbacks, bytes, n);
    enum http_errno error = HTTP_PARSER_ERRNO(&t->parser);

    if (t->done) {
        x->reusable = x->reusable && n > 0 && read == n;
        return true;
    }
    if (!had_headers) {
        t->header_bytes += n;
    }
    if (x->why != NULL) {
        return false; /* a callback has set the error */
    }
    if (error != HPE_OK) {
        x->why = http_errno_description(error);
    } else if (n == 0) {
        x->why = "the connection closed without a response";
    } else if (t->header_bytes > HEADERS_MAX) {
        x->why = "unterminated headers";
    }
    return x->why == NULL;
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

    while (!t->done) {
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

    if (t.source_left > 0) {
        t.source_ms = clock_now_ms() + CONTINUE_MS;
    }
    http_parser_init(&t.parser, HTTP_RESPONSE);
    t.parser.data = &t;
    if (!run(&t)) {
        forget(x->answer);
        return false;
    }
    x->answer->status = t.parser.status_code;
    x->reusable = x->reusable && t.out_sent == x->out->len && t.source_left == 0;
    return true;
}
