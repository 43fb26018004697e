#include "client/c/json_doc.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "tests/lib/cputime.h"

static struct json_doc doc;

static bool reads(const char *text)
{
    return json_doc_read(&doc, text, strlen(text));
}

static void takes_documents(void **state)
{
    static const char *const good[] = {
        "null",
        "true",
        " false\n",
        "0",
        "-0",
        "10",
        "-1.5e+10",
        "1E5",
        "0.1e-2",
        "\"\"",
        "\"\\u00e9\\ud83d\\ude00\\n\"",
        "\"\xf0\x9f\x98\x80\"",
        "[]",
        "[ ]",
        "[1,2, 3]",
        "{}",
        "{\"a\":1,\"b\":{\"a\":[]}}",
        "[[[[[[[[]]]]]]]]",
        "{\"a\":\"\\u0000\"}",
        "{\"\":0}",
        "{\"a\":{\"x\":1},\"b\":{\"x\":1}}",
        "\xef\xbb\xbf{}",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        if (!reads(good[i])) {
            fail_msg("refused: %s", good[i]);
        }
    }
}

static void refuses_what_is_none(void **state)
{
    static const char *const bad[] = {
        "",
        " ",
        "nul",
        "nulll",
        "True",
        "01",
        "1.",
        ".5",
        "-",
        "+1",
        "1e",
        "1e+",
        "0x10",
        "NaN",
        "Infinity",
        "\"",
        "\"\\\"",
        "\"\\x41\"",
        "\"\\u12\"",
        "\"\\u12g4\"",
        "\"\\ud800\"",
        "\"\\ud800x\"",
        "\"\\ud800\\u0041\"",
        "\"\\udc00\"",
        "\"\t\"",
        "\"\xff\"",
        "\"\xc0\x80\"",
        "\"\xed\xa0\x80\"",
        "'a'",
        "[",
        "]",
        "[1",
        "[1,",
        "[1,]",
        "[,1]",
        "[1 2]",
        "{",
        "}",
        "{\"a\"}",
        "{\"a\":}",
        "{\"a\":1,}",
        "{a:1}",
        "{1:1}",
        "{\"a\":1 \"b\":2}",
        "1 2",
        "{}x",
        "\xef\xbb\xbf\xef\xbb\xbf{}",
        "// c\n1",
        "[[[[[[[[[]]]]]]]]]",
        "{\"a\":1,\"a\":2}",
        "{\"a\":1,\"b\":2,\"\\u0061\":3}",
        "{\"\xc3\xa9\":1,\"\\u00E9\":2}",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (reads(bad[i])) {
            fail_msg("accepted: %s", bad[i]);
        }
        assert_int_equal(doc.count, 0);
    }
    assert_false(json_doc_read(&doc, "\"\0\"", 3));
    assert_false(json_doc_read(&doc, "1\0", 2));
}

static void bounds_its_nodes(void **state)
{
    size_t max = 2 * JSON_DOC_NODES_MAX + 1;
    char *text = malloc(max + 1);

    (void)state;
    assert_non_null(text);
    /* An array and its elements: the last that fits, and one more. */
    for (size_t elements = JSON_DOC_NODES_MAX - 1; elements <= JSON_DOC_NODES_MAX; elements++) {
        size_t n = 0;

        for (size_t i = 0; i < elements; i++) {
            text[n++] = i == 0 ? '[' : ',';
            text[n++] = '1';
        }
        text[n++] = ']';
        assert_int_equal(json_doc_read(&doc, text, n), elements < JSON_DOC_NODES_MAX);
    }
    free(text);
}

static void finds_members(void **state)
{
    static const char text[] =
        "{\"node_id\":18446744073709551615,\"n\\u0061me\":\"a/b \\\"\\u00e9\\ud83d\\ude00\","
        "\"up\":true,\"list\":[1,[2,3],{\"x\":4}],\"none\":null,\"empty\":[]}";
    uint64_t value = 0;
    char name[32];
    bool up = false;
    unsigned list;
    unsigned at;

    (void)state;
    assert_true(reads(text));
    assert_true(json_doc_u64(&doc, 0, "node_id", &value));
    assert_true(value == UINT64_MAX);
    assert_true(json_doc_string(&doc, 0, "name", name, sizeof(name)));
    assert_string_equal(name, "a/b \"\xc3\xa9\xf0\x9f\x98\x80");
    assert_true(json_doc_bool(&doc, 0, "up", &up));
    assert_true(up);

    list = json_doc_member(&doc, 0, "list");
    at = json_doc_first(&doc, list);
    assert_int_equal(doc.nodes[at].type, JSON_TYPE_NUMBER);
    at = json_doc_after(&doc, list, at);
    assert_int_equal(doc.nodes[at].type, JSON_TYPE_ARRAY);
    at = json_doc_after(&doc, list, at);
    assert_true(json_doc_u64(&doc, at, "x", &value));
    assert_int_equal(value, 4);
    assert_int_equal(json_doc_after(&doc, list, at), JSON_DOC_NONE);

    assert_int_equal(json_doc_first(&doc, json_doc_member(&doc, 0, "empty")), JSON_DOC_NONE);
    assert_int_equal(json_doc_member(&doc, 0, "x"), JSON_DOC_NONE);
    assert_int_equal(json_doc_member(&doc, list, "x"), JSON_DOC_NONE);
    assert_int_equal(json_doc_first(&doc, 0), JSON_DOC_NONE);
}

static void is_strict_about_values(void **state)
{
    static const char *const no_u64[] = {"-1",    "7.0", "1e3",  "18446744073709551616",
                                         "\"7\"", "-0",  "true", "null"};
    uint64_t value = 42;
    char small[4] = "old";
    bool flag = true;

    (void)state;
    for (size_t i = 0; i < sizeof(no_u64) / sizeof(no_u64[0]); i++) {
        char text[64];

        (void)snprintf(text, sizeof(text), "{\"a\":%s}", no_u64[i]);
        assert_true(reads(text));
        assert_false(json_doc_u64(&doc, 0, "a", &value));
        assert_int_equal(value, 42);
    }
    assert_true(reads("{\"a\":\"abcd\",\"b\":\"abc\",\"c\":\"\\u0000\",\"d\":0}"));
    assert_false(json_doc_string(&doc, 0, "a", small, sizeof(small)));
    assert_string_equal(small, "old");
    assert_true(json_doc_string(&doc, 0, "b", small, sizeof(small)));
    assert_string_equal(small, "abc");
    assert_false(json_doc_string(&doc, 0, "c", small, sizeof(small)));
    assert_false(json_doc_string(&doc, 0, "d", small, sizeof(small)));
    assert_false(json_doc_bool(&doc, 0, "d", &flag));
    assert_false(json_doc_u64(&doc, 0, "e", &value));
}

/* Any cut and any change of a byte is answered, and within the bytes given:
 * the sanitizers watch. */
static void survives_damage(void **state)
{
    static const char text[] = "{\"a\":[1,-2.5e3,\"\\ud83d\\ude00\\n\xc3\xa9\"],\"b\":{\"c\":null},"
                               "\"d\":true}";
    const char *given = getenv("CALLSIGN_SEED");
    unsigned seed = given != NULL ? (unsigned)strtoul(given, NULL, 10) : (unsigned)time(NULL);
    size_t n = strlen(text);

    (void)state;
    print_message("seed %u\n", seed);
    for (size_t cut = 0; cut < n; cut++) {
        char *copy = malloc(cut + 1);

        assert_non_null(copy);
        memcpy(copy, text, cut);
        assert_false(json_doc_read(&doc, copy, cut));
        free(copy);
    }
    for (unsigned i = 0; i < 20000; i++) {
        char *copy = malloc(n);

        assert_non_null(copy);
        memcpy(copy, text, n);
        for (int k = 0; k < 3; k++) {
            seed = seed * 1103515245U + 12345U;
            copy[(seed >> 8) % n] = (char)(seed >> 16);
        }
        if (json_doc_read(&doc, copy, n)) {
            char value[64];

            (void)json_doc_string(&doc, 0, "a", value, sizeof(value));
        }
        free(copy);
    }
}

/* An object of `count` members whose names, of 1 MB together, differ at their ends alone. */
static char *make_object(unsigned count, size_t *ret_len)
{
    enum { BYTES = 1000 * 1000, FRAME = 32 };
    size_t len = BYTES / count;
    char *text = malloc((len + FRAME) * count + FRAME);
    char *at = text;

    assert_non_null(text);
    for (unsigned i = 0; i < count; i++) {
        at += snprintf(at, FRAME, "%c\"\\u0061", i == 0 ? '{' : ',');
        memset(at, 'a', len);
        at += len;
        at += snprintf(at, FRAME, "%02u\":0", i);
    }
    *at++ = '}';
    *ret_len = (size_t)(at - text);
    return text;
}

static void bounds_the_members_of_an_object(void **state)
{
    (void)state;
    for (unsigned count = JSON_MEMBERS_MAX; count <= JSON_MEMBERS_MAX + 1; count++) {
        size_t len;
        char *text = make_object(count, &len);

        assert_int_equal(json_doc_read(&doc, text, len), count == JSON_MEMBERS_MAX);
        free(text);
    }
}

struct text {
    char *bytes;
    size_t len;
};

static void read_text(void *data)
{
    const struct text *text = data;

    assert_true(json_doc_read(&doc, text->bytes, text->len));
}

static uint64_t time_of(unsigned count)
{
    struct text text;
    uint64_t ns;

    text.bytes = make_object(count, &text.len);
    ns = cputime_of(read_text, &text);
    free(text.bytes);
    return ns;
}

/* Long names are not compared with each other one by one. */
static void many_names_take_as_long_as_few(void **state)
{
    enum { RATIO_MAX = 10 };

    (void)state;
    assert_in_range(time_of(60), 1, RATIO_MAX * time_of(2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(takes_documents),
        cmocka_unit_test(refuses_what_is_none),
        cmocka_unit_test(bounds_its_nodes),
        cmocka_unit_test(finds_members),
        cmocka_unit_test(is_strict_about_values),
        cmocka_unit_test(survives_damage),
        cmocka_unit_test(bounds_the_members_of_an_object),
        cmocka_unit_test(many_names_take_as_long_as_few),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
