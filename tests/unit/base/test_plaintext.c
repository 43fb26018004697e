#include "base/plaintext.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

static const struct {
    const char *saved;
    const char *clean;
} accepted[] = {
    {"", ""},
    {"a\nb\n", "a\nb\n"},
    {"a\r\nb\r\n", "a\nb\n"},
    {"a\r\nb\r", "a\nb"}, /* the end of the file ends the last line */
    {"a\r\r\nb", "a\nb"}, /* converted twice */
    {"\xef\xbb\xbf", ""},
    {"\xef\xbb\xbf# caf\xc3\xa9\r\n", "# caf\xc3\xa9\n"},
    {"a\xef\xbb\xbf", "a\xef\xbb\xbf"}, /* a mark after the beginning is text */
};

#define BYTES(TEXT) TEXT, sizeof(TEXT) - 1

static const struct {
    const char *saved;
    size_t len;
    const char *why;
} refused[] = {
    {BYTES("\xff\xfe#\0a\0\n\0"), "UTF-16"},
    {BYTES("\xfe\xff\0#\0a"), "UTF-16"},
    {BYTES("#\0a\0"), "UTF-16"},
    {BYTES("\0#\0a"), "UTF-16"},
    {BYTES("ab\0c"), "NUL byte"},
    {BYTES("\0"), "NUL byte"},
    {BYTES("# a\rid = 2\r"), "CR alone"},
    {BYTES("# a\rid = 2\r\nb"), "CR alone"},
};

static void test_one_form(void **state)
{
    char text[64];

    (void)state;
    for (size_t i = 0; i < sizeof accepted / sizeof accepted[0]; i++) {
        size_t len = strlen(accepted[i].saved);

        memcpy(text, accepted[i].saved, len + 1);
        assert_null(plaintext_clean(text, &len));
        assert_string_equal(text, accepted[i].clean);
        assert_int_equal(len, strlen(text));
    }
}

static void test_what_would_be_misread_is_refused(void **state)
{
    char text[64] = "";

    (void)state;
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        size_t len = refused[i].len;
        const char *why;

        memcpy(text, refused[i].saved, len + 1);
        why = plaintext_clean(text, &len);
        assert_non_null(why);
        assert_non_null(strstr(why, refused[i].why));
        assert_memory_equal(text, refused[i].saved, refused[i].len + 1);
        assert_int_equal(len, refused[i].len);
    }
}

static void test_quotes_and_comments(void **state)
{
    static const char *const cases[][2] = {
        {"", ""},
        {"# none", ""},
        {"/srv/one   # big", "/srv/one"},
        {"/srv/one\t;big", "/srv/one"},
        {"/srv/one;2#3", "/srv/one;2#3"},
        {"it's", "it's"},
        {"''", ""},
        {"\"/srv/one\"", "/srv/one"},
        {"'one # 2' ; big", "one # 2"},
        {"'a\\'", "a\\"},
        {"\"a\\\"b\\\\c\\d\" # e \"", "a\"b\\c\\d"},
    };
    char text[64];

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        memcpy(text, cases[i][0], strlen(cases[i][0]) + 1);
        assert_null(plaintext_unquote(text, false));
        assert_string_equal(text, cases[i][1]);
    }
    memcpy(text, "a ; b # c", 10);
    assert_null(plaintext_unquote(text, true));
    assert_string_equal(text, "a ; b");
    memcpy(text, "'a' ; 'b'", 10);
    assert_non_null(plaintext_unquote(text, true));
    memcpy(text, "'a", 3);
    assert_string_equal(plaintext_unquote(text, false), "the closing quote is missing");
    memcpy(text, "'a' b", 6);
    assert_string_equal(plaintext_unquote(text, false), "there is text after the closing quote");
    memcpy(text, "\t a b \t", 8);
    assert_string_equal(plaintext_trim(text), "a b");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_form),
        cmocka_unit_test(test_what_would_be_misread_is_refused),
        cmocka_unit_test(test_quotes_and_comments),
    };

    return cmocka_run_group_tests_name("plaintext", tests, NULL, NULL);
}
