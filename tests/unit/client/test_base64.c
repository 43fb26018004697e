#include "client/c/base64.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/c/json_doc.h"
#include "client/c/text.h"

static bool decode(const char *text, struct text_buf *ret_bytes)
{
    struct json_doc doc = {0};
    char json[64];
    bool is_valid;

    (void)snprintf(json, sizeof(json), "{\"v\":\"%s\"}", text);
    assert_true(json_doc_read(&doc, json, strlen(json)));
    is_valid = base64_read(&doc, json_doc_member(&doc, 0, "v"), ret_bytes);
    json_doc_fini(&doc);
    return is_valid;
}

static void pads_each_length(void **state)
{
    static const uint8_t bytes[] = {0xfb, 0xff, 0, 'a'};
    static const char *const texts[] = {"", "+w==", "+/8=", "+/8A", "+/8AYQ=="};
    struct text_buf t;

    (void)state;
    text_init(&t, 16);
    for (size_t n = 0; n <= sizeof(bytes); n++) {
        text_clear(&t);
        base64_put(&t, bytes, n);
        assert_string_equal(text_string(&t), texts[n]);
        assert_true(decode(texts[n], &t));
        assert_int_equal(t.len, n);
        assert_memory_equal(text_string(&t), bytes, n);
    }
    text_fini(&t);
}

static void checks_each_digit_of_a_long_text(void **state)
{
    struct text_buf text, decoded;
    uint8_t bytes[600];

    (void)state;
    text_init(&text, 2 * sizeof(bytes));
    text_init(&decoded, sizeof(bytes));
    for (size_t n = 1; n <= sizeof(bytes); n++) {
        bytes[n - 1] = (uint8_t)(n * 37);
        text_clear(&text);
        text_clear(&decoded);
        base64_put(&text, bytes, n);
        assert_true(base64_decode(text.data, text.len, &decoded));
        assert_int_equal(decoded.len, n);
        assert_memory_equal(decoded.data, bytes, n);

        text_clear(&decoded);
        text.data[n] = '\xc1';
        assert_false(base64_decode(text.data, text.len, &decoded));
    }
    text_fini(&text);
    text_fini(&decoded);
}

static void refuses_what_is_malformed_or_too_long(void **state)
{
    static const char *const texts[] = {
        "YQ", "====", "Y===", "Y=Q=", "YQ==YQ==", "-_8=", "YWFhYWFh"};
    struct text_buf t;

    (void)state;
    text_init(&t, 4);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_false(decode(texts[i], &t));
    }
    text_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pads_each_length),
        cmocka_unit_test(checks_each_digit_of_a_long_text),
        cmocka_unit_test(refuses_what_is_malformed_or_too_long),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
