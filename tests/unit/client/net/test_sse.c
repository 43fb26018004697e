#include "client/c/net/sse.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/cputime.h"

/* The reported events as text: "type|data|id;" each. */
static char told[4096];
static unsigned left; /* events until the reader is stopped */

static bool on_event(void *data, const struct sse_event *e)
{
    size_t len = strlen(told);

    (void)data;
    (void)snprintf(told + len, sizeof(told) - len, "%s|%s|%s;", e->type, e->data,
                   e->id != NULL ? e->id : "-");
    return --left > 0;
}

/* Feeds the stream in pieces of n bytes. */
static bool feed(struct sse *s, const char *stream, size_t n)
{
    size_t len = strlen(stream);

    told[0] = '\0';
    left = 100;
    for (size_t at = 0; at < len; at += n) {
        if (!sse_feed(s, stream + at, len - at < n ? len - at : n)) {
            return false;
        }
    }
    return true;
}

static void reads_in_any_pieces(void **state)
{
    static const char stream[] = ": hello\n"
                                 "retry: 100\n\n"
                                 "id: 1042\nevent: put\ndata: {\"a\":1}\n\n"
                                 "event:remove\rdata:x\r\r"
                                 "data: one\r\ndata: two\r\n\r\n"
                                 "event: nothing\n\n"
                                 "unknown: y\ndata\n\n"
                                 "data: unfinished\n";
    struct sse s;

    (void)state;
    for (size_t n = 1; n < sizeof(stream); n++) {
        sse_init(&s, on_event, NULL);
        assert_true(feed(&s, stream, n));
        assert_string_equal(told, "put|{\"a\":1}|1042;remove|x|-;message|one\ntwo|-;message||-;");
        sse_fini(&s);
    }
}

static void stops_and_begins_again(void **state)
{
    struct sse s;

    (void)state;
    sse_init(&s, on_event, NULL);
    assert_true(feed(&s, "id: 7\nevent: put\ndata: half", 3));
    sse_restart(&s);
    assert_true(feed(&s, "data: whole\n\n", 3));
    assert_string_equal(told, "message|whole|-;");
    told[0] = '\0';
    left = 1;
    assert_false(sse_feed(&s, "data: a\n\ndata: b\n\n", 18));
    assert_string_equal(told, "message|a|-;");
    sse_fini(&s);
}

static void bounds_its_lines(void **state)
{
    char *line = malloc(SSE_LINE_MAX + 2);
    struct sse s;

    (void)state;
    assert_non_null(line);
    memset(line, 'x', SSE_LINE_MAX + 1);
    line[SSE_LINE_MAX + 1] = '\0';
    sse_init(&s, on_event, NULL);
    assert_true(feed(&s, line + 1, 1000));
    assert_false(sse_feed(&s, "x", 1));
    sse_fini(&s);
    /* Many lines of data, each of which fits. */
    sse_init(&s, on_event, NULL);
    memcpy(line, "data: ", 6);
    line[SSE_LINE_MAX / 2] = '\n';
    assert_true(sse_feed(&s, line, SSE_LINE_MAX / 2 + 1));
    assert_true(sse_feed(&s, line, SSE_LINE_MAX / 2 + 1));
    assert_false(sse_feed(&s, line, SSE_LINE_MAX / 2 + 1));
    sse_fini(&s);
    free(line);
}

struct stream {
    const char *piece; /* of an event without an end */
    size_t len;
    char *bytes;
};

static void make_stream(void *data, size_t len)
{
    struct stream *s = data;
    size_t piece_len = strlen(s->piece);

    for (s->len = 0; s->len + piece_len <= len; s->len += piece_len) {
        memcpy(s->bytes + s->len, s->piece, piece_len);
    }
}

/* Reads the stream in pieces of random length, as from the network. */
static void read_stream(void *data)
{
    const struct stream *s = data;
    struct sse sse;

    sse_init(&sse, on_event, NULL);
    for (size_t at = 0; at < s->len; at += 10) {
        assert_true(sse_feed(&sse, s->bytes + at, s->len - at < 10 ? s->len - at : 10));
    }
    sse_fini(&sse);
}

static void time_grows_with_the_length(void **state)
{
    static const char *const pieces[] = {"a", "data: a\n", "data\r\n", ": a\n", "id: 1\n"};

    (void)state;
    for (size_t i = 0; i < sizeof(pieces) / sizeof(pieces[0]); i++) {
        struct stream s = {.piece = pieces[i], .bytes = malloc(SSE_LINE_MAX)};

        assert_non_null(s.bytes);
        assert_true(cputime_is_linear(make_stream, read_stream, &s, SSE_LINE_MAX / 10));
        free(s.bytes);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reads_in_any_pieces),
        cmocka_unit_test(stops_and_begins_again),
        cmocka_unit_test(bounds_its_lines),
        cmocka_unit_test(time_grows_with_the_length),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
