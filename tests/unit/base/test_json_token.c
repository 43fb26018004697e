/* Long strings, and names of members. The readers that use json_token.c test the rest. */
#include "base/json_token.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static struct json_text text_of(const char *raw)
{
    return (struct json_text){raw, strlen(raw), strchr(raw, '\\') != NULL};
}

static bool add(struct json_names *names, const char *raw)
{
    struct json_text text = text_of(raw);

    return json_names_add(names, &text);
}

static void a_name_is_found_however_it_is_escaped(void **state)
{
    static const char *const different[] = {"",    "a",        "b",    "ab", "aa",       "\\u0000",
                                            "\\n", "\xc3\xa9", "\x7f", "A",  "\\u0000a", "\\\\"};
    static const char *const known[] = {"\\u0061", "\\u0061b", "a\\u0062", "\\u000a",
                                        "\\u00e9", "\\u007F",  "\\u005c",  "\\u0000\\u0061"};
    struct json_names names = {.count = 0};

    (void)state;
    for (size_t i = 0; i < sizeof(different) / sizeof(different[0]); i++) {
        assert_true(add(&names, different[i]));
    }
    for (size_t i = 0; i < sizeof(different) / sizeof(different[0]); i++) {
        assert_false(add(&names, different[i]));
    }
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        assert_false(add(&names, known[i]));
    }
    assert_int_equal(names.count, sizeof(different) / sizeof(different[0]));
}

/* Pairs that have the same hash. */
static void equal_hashes_are_no_equal_names(void **state)
{
    static const char *const pairs[][2] = {
        {"costarring", "liquid"}, {"declinate", "macallums"}, {"altarage", "zinke"}};
    struct json_names names = {.count = 0};

    (void)state;
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        assert_true(add(&names, pairs[i][0]));
        assert_true(add(&names, pairs[i][1]));
    }
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        assert_false(add(&names, pairs[i][0]));
        assert_false(add(&names, pairs[i][1]));
    }
}

/* Strings are scanned a word at a time. */
static void each_byte_is_seen_at_each_place_of_a_string(void **state)
{
    (void)state;
    for (size_t at = 1; at <= 24; at++) {
        for (int byte = 0; byte < 0x80; byte++) {
            char text[] = "\"////////////////////////////\"";
            const bool is_special = byte == '"' || byte == '\\';
            struct json_value value;
            struct json_scan s;

            text[at] = (char)byte;
            assert_true(json_scan_start(&s, text, sizeof(text) - 1));
            assert_int_equal(json_scan_value(&s, NULL, NULL, &value), byte >= 0x20);
            if (byte >= 0x20) {
                assert_int_equal(value.text.raw_len == at - 1 || value.text.escaped, is_special);
            }
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_name_is_found_however_it_is_escaped),
        cmocka_unit_test(each_byte_is_seen_at_each_place_of_a_string),
        cmocka_unit_test(equal_hashes_are_no_equal_names),
    };

    return cmocka_run_group_tests_name("json_token", tests, NULL, NULL);
}
