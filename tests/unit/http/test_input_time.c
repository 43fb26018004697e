/* The time to read targets, headers and cursors grows with their length, not with its square.
 * test_json.c tests the same for JSON. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "http/cursor.h"
#include "http/query.h"
#include "tests/lib/cputime.h"
#include "web/condition.h"
#include "web/head.h"
#include "web/uri.h"

enum { LEN = 100 * 1000 };

/* Text of any length, which may be changed where it stands. */
struct input {
    const char *begin;
    const char *piece; /* repeated */
    void (*read)(char *text, size_t len);
    struct buf text;
    char *copy;
};

static void read_target(char *text, size_t len)
{
    struct uri uri;
    struct query query;
    const char *why;

    assert_true(uri_split(text, len, &uri));
    (void)query_read(&uri, QUERY_NAME | QUERY_CURSOR, &query, &why);
}

static void read_path(char *text, size_t len)
{
    assert_true(uri_decode_path(text, len, &len));
}

static void read_cursor(char *text, size_t len)
{
    assert_false(cursor_text_read(text, len, &len)); /* it is too long for a name */
}

static void read_member(char *text, size_t len)
{
    struct json_text key = {text, len, true};

    assert_false(condition_is_member(&key));
}

static void read_header(char *text, size_t len)
{
    struct head head = {0};
    bool match;

    (void)len;
    head_add(&head, "If-None-Match", text);
    assert_int_equal(head.err, ERR_OK);
    assert_true(head_none_match(&head, 2, &match));
    assert_false(match);
}

static void make(void *data, size_t len)
{
    struct input *i = data;

    buf_reset(&i->text);
    buf_put_string(&i->text, i->begin);
    while (i->text.len < len) {
        buf_put_string(&i->text, i->piece);
    }
    assert_false(i->text.overflow);
}

static void read_copy(void *data)
{
    struct input *i = data;

    memcpy(i->copy, i->text.data, i->text.len);
    i->copy[i->text.len] = '\0';
    i->read(i->copy, i->text.len);
}

static void time_grows_with_the_length(void **state)
{
    struct input inputs[] = {
        {.begin = "/?name=", .piece = "%61+", .read = read_target},
        {.begin = "/?cursor=01", .piece = "61", .read = read_target},
        {.begin = "/?", .piece = "&", .read = read_target},
        {.begin = "http://a", .piece = "/", .read = read_target},
        {.begin = "/", .piece = "%2Fa", .read = read_path},
        {.begin = "01", .piece = "61", .read = read_cursor},
        {.begin = "a", .piece = "-\\u002d", .read = read_member},
        {.begin = "\"1\"", .piece = ", W/\"1\"", .read = read_header},
        {.begin = "\"1\"", .piece = "       ", .read = read_header},
    };

    (void)state;
    for (size_t n = 0; n < sizeof(inputs) / sizeof(inputs[0]); n++) {
        struct input *i = &inputs[n];

        buf_init(&i->text, 11 * (size_t)LEN);
        i->copy = malloc(11 * (size_t)LEN);
        assert_non_null(i->copy);
        if (!cputime_is_linear(make, read_copy, i, LEN)) {
            fail_msg("input %zu: %s%s...", n, i->begin, i->piece);
        }
        free(i->copy);
        buf_fini(&i->text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(time_grows_with_the_length),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
