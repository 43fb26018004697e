#include "client/c/net/response_parser.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define OK      "HTTP/1.1 200 OK\r\n"
#define CHUNKED OK "Transfer-Encoding: Chunked\r\n\r\n"
#define EMPTY   "Content-Length: 0\r\n\r\n"

static struct response_parser parser;
static char reported[1024]; /* "name=value;" for each header, then the body */

static void on_header(void *data, const char *name, const char *value)
{
    const size_t len = strlen(reported);

    (void)data;
    (void)snprintf(reported + len, sizeof(reported) - len, "%s=%s;", name, value);
}

static const char *on_body(void *data, const char *bytes, size_t n)
{
    const size_t len = strlen(reported);

    (void)snprintf(reported + len, sizeof(reported) - len, "%.*s", (int)n, bytes);
    return data;
}

static void feed(const char *text)
{
    response_parser_feed(&parser, text, strlen(text));
}

static void feed_repeatedly(const char *text, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        feed(text);
    }
}

static void begin(const char *text)
{
    parser = (struct response_parser){.on_header = on_header, .on_body = on_body};
    reported[0] = '\0';
    feed(text);
}

/* Tries every split into three pieces. `expected` is NULL for an invalid response. */
static void expect(const char *text, const char *expected, bool keeps_alive)
{
    const size_t len = strlen(text);

    for (size_t i = 0; i <= len; i++) {
        for (size_t j = i; j <= len; j++) {
            begin("");
            response_parser_feed(&parser, text, i);
            response_parser_feed(&parser, text + i, j - i);
            feed(text + j);
            assert_int_equal(response_parser_keeps_alive(&parser), keeps_alive);
            if (expected != NULL) {
                response_parser_end(&parser);
                assert_int_equal(parser.state, RESPONSE_PARSER_DONE);
                assert_string_equal(reported, expected);
            } else if (parser.state != RESPONSE_PARSER_FAILED) {
                fail_msg("not refused: %s", text);
            }
        }
    }
}

static void parses_valid_responses(void **state)
{
    (void)state;
    expect(OK "ETag: \t A b \r\nB:\r\ncontent-LENGTH:002\r\n\r\nhi", "etag=A b;b=;hi", true);
    expect(CHUNKED "A ;x=y\r\n0123456789\r\n02\r\n\r\n\r\n0\r\nA: b\r\n\r\n", "0123456789\r\n",
           true);
    expect("\r\nHTTP/1.1 204\r\n\r\n", "", true);
    expect("HTTP/1.1 304 \xff\r\nContent-Length: 9\r\n\r\n", "", true);
    expect("HTTP/1.1 100 Continue\r\nA: b\r\n" EMPTY OK EMPTY, "", true);
    assert_true(parser.had_interim);
    assert_int_equal(parser.status, 200);
}

static void knows_whether_the_connection_stays_open(void **state)
{
    (void)state;
    expect(OK "\r\nuntil the end", "until the end", false);
    expect(OK EMPTY "more", "", false);
    expect(OK "Connection: keep-alive, Close\r\n" EMPTY, "", false);
    expect(OK "Connection: closed\r\n" EMPTY, "", true);
    expect("HTTP/1.0 200 OK\r\n" EMPTY, "", false);
    expect("HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\n" EMPTY, "", true);
}

static void refuses_invalid_responses(void **state)
{
    static const char *const invalid[] = {
        "S",
        "HTTP/2",
        "HTTP/1.x 200 OK\r\n",
        "HTTP/1.1 20\r\n",
        "HTTP/1.1 2000\r\n",
        "HTTP/1.1 099 No\r\n",
        "HTTP/1.1 101 Switching\r\n",
        "HTTP/1.1 200 OK\n",
        "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n",
        OK "A: b\rc",
        OK "A: \x1b",
        OK "A : b\r\n",
        OK ": b\r\n",
        OK "A\r\n",
        OK "A: b\r\n c: d\r\n",
        OK "Content-Length:\r\n",
        OK "Content-Length: +1\r\n",
        OK "Content-Length: 1, 1\r\n",
        OK "Content-Length: 18446744073709551616\r\n",
        OK "Content-Length: 0\r\n" EMPTY,
        OK "Content-Length: 0\r\nTransfer-Encoding: chunked\r\n",
        OK "Transfer-Encoding: chunked\r\n" EMPTY,
        OK "Transfer-Encoding: gzip, chunked\r\n",
        CHUNKED "\r\n",
        CHUNKED "0x1\r\n",
        CHUNKED "10000000000000000\r\n",
        CHUNKED "1\r\nab\r\n",
        CHUNKED "0\r\nA\r\n",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        expect(invalid[i], NULL, false);
    }
}

static void refuses_incomplete_responses(void **state)
{
    static const char *const texts[] = {OK "Content-Length: 2\r\n\r\nhi",
                                        CHUNKED "2\r\nhi\r\n0\r\n\r\n"};

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        for (size_t n = 0; n < strlen(texts[i]); n++) {
            begin("");
            response_parser_feed(&parser, texts[i], n);
            response_parser_end(&parser);
            assert_int_equal(parser.state, RESPONSE_PARSER_FAILED);
        }
    }
}

static void expects_no_body_for_head(void **state)
{
    (void)state;
    begin("");
    parser.is_head = true;
    feed(OK "Content-Length: 2\r\n\r\n");
    assert_true(response_parser_keeps_alive(&parser));
}

static void stops_for_the_callback(void **state)
{
    static char why[] = "enough";

    (void)state;
    begin("");
    parser.data = why;
    feed(OK "Content-Length: 2\r\n\r\nhi");
    assert_int_equal(parser.state, RESPONSE_PARSER_FAILED);
    assert_string_equal(parser.why, why);
}

static enum response_parser_state state_after_long_line(const char *start)
{
    begin(start);
    feed_repeatedly("0", RESPONSE_PARSER_LINE_MAX);
    feed("1\r\n");
    return parser.state;
}

static void truncates_lines_but_no_lengths(void **state)
{
    (void)state;
    assert_int_equal(state_after_long_line(OK "Set-Cookie: "), RESPONSE_PARSER_HEADER);
    assert_int_equal(state_after_long_line(CHUNKED "1;"), RESPONSE_PARSER_CHUNK);
    assert_int_equal(state_after_long_line(OK "Content-Length: "), RESPONSE_PARSER_FAILED);
    assert_int_equal(state_after_long_line(CHUNKED), RESPONSE_PARSER_FAILED);
}

static void limits_everything_except_the_body(void **state)
{
    static const char *const endless[][2] = {
        {"", "HTTP/1.1 100 Continue\r\n\r\n"},
        {OK, "A: b\r\n"},
        {CHUNKED "1;", "x"},
        {CHUNKED "0\r\n", "A: b\r\n"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(endless) / sizeof(endless[0]); i++) {
        begin(endless[i][0]);
        feed_repeatedly(endless[i][1], RESPONSE_PARSER_FRAMING_MAX);
        assert_int_equal(parser.state, RESPONSE_PARSER_FAILED);
    }
    begin(CHUNKED);
    feed_repeatedly("1\r\na\r\n", RESPONSE_PARSER_FRAMING_MAX);
    assert_int_equal(parser.state, RESPONSE_PARSER_CHUNK_SIZE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parses_valid_responses),
        cmocka_unit_test(knows_whether_the_connection_stays_open),
        cmocka_unit_test(refuses_invalid_responses),
        cmocka_unit_test(refuses_incomplete_responses),
        cmocka_unit_test(expects_no_body_for_head),
        cmocka_unit_test(stops_for_the_callback),
        cmocka_unit_test(truncates_lines_but_no_lengths),
        cmocka_unit_test(limits_everything_except_the_body),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
