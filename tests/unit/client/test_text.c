#include "client/c/text.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

static void stops_at_the_limit(void **state)
{
    struct text_buf t;

    (void)state;
    text_init(&t, 10);
    assert_string_equal(text_string(&t), "");
    text_put_string(&t, "0123456789");
    assert_false(t.failed);
    text_put_string(&t, "x");
    assert_true(t.failed);
    assert_string_equal(text_string(&t), "0123456789");
    text_clear(&t);
    assert_false(t.failed);
    assert_string_equal(text_string(&t), "");
    text_fini(&t);
}

static void grows(void **state)
{
    struct text_buf t;

    (void)state;
    text_init(&t, 100000);
    for (int i = 0; i < 10000; i++) {
        text_put_string(&t, "0123456789");
    }
    assert_false(t.failed);
    assert_int_equal(strlen(t.data), 100000);
    text_fini(&t);
}

struct encoding {
    void (*put)(struct text_buf *t, const char *s);
    const char *in;
    const char *out;
};

static void encodes(void **state)
{
    static const struct encoding table[] = {
        {text_put_percent, "az-09._~AZ", "az-09._~AZ"},
        {text_put_percent, "a/b c%2F&?#+<>\xf0\x9f\x98\x80",
         "a%2Fb%20c%252F%26%3F%23%2B%3C%3E%F0%9F%98%80"},
        {text_put_percent, "..", ".."},
        {text_put_json, "a\"b\\c/\xc3\xa9", "\"a\\\"b\\\\c/\xc3\xa9\""},
        {text_put_json, "\x01\n\x1f\x7f", "\"\\u0001\\u000A\\u001F\x7f\""},
        {text_put_visible, "a b\xc3\xa9\xf0\x9f\x98\x80", "a b\xc3\xa9\xf0\x9f\x98\x80"},
        {text_put_visible, "\x1b[2J\n\x7f", "\\x1B[2J\\x0A\\x7F"},
        {text_put_visible, "\xc2\x9b\xc2\xa0", "\\xC2\\x9B\xc2\xa0"},
        {text_put_visible, "a\xe2\x80\xaez\xe2\x80\xac", "a\\xE2\\x80\\xAEz\\xE2\\x80\\xAC"},
        {text_put_visible, "\xd7\x90\xe2\x80\x8d\xd8\x9c", "\xd7\x90\xe2\x80\x8d\\xD8\\x9C"},
        {text_put_json, "\xe2\x80\x8f\xc2\x9b\xd7\x90", "\"\\u200F\\u009B\xd7\x90\""},
        {text_put_visible, "\xff\xe2\x82", "\\xFF\\xE2\\x82"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct text_buf t;

        text_init(&t, 1000);
        table[i].put(&t, table[i].in);
        assert_string_equal(text_string(&t), table[i].out);
        text_fini(&t);
    }
}

static void writes_integers(void **state)
{
    struct text_buf t;

    (void)state;
    text_init(&t, 100);
    text_put_u64(&t, 0);
    text_put_u64(&t, 10);
    text_put_u64(&t, UINT64_MAX);
    assert_string_equal(text_string(&t), "01018446744073709551615");
    text_fini(&t);
}

static void copies_what_fits(void **state)
{
    char to[4] = "old";

    (void)state;
    assert_false(text_copy(to, sizeof(to), "1234", 4));
    assert_string_equal(to, "old");
    assert_true(text_copy(to, sizeof(to), "1234", 3));
    assert_string_equal(to, "123");
    assert_true(text_copy(to, 1, "", 0));
    assert_string_equal(to, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stops_at_the_limit),
        cmocka_unit_test(grows),
        cmocka_unit_test(encodes),
        cmocka_unit_test(writes_integers),
        cmocka_unit_test(copies_what_fits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
