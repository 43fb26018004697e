#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "web/position.h"

static void reads_what_it_writes(void **state)
{
    static const struct {
        struct position p;
        const char *text;
    } cases[] = {
        {{0, 0}, "0"},
        {{1042, 0}, "1042"},
        {{1042, 0x9f86d081884c7d65}, "1042-9f86d081884c7d65"},
        {{UINT64_MAX, 1}, "18446744073709551615-0000000000000001"},
    };
    char text[POSITION_MAX];

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct position back = {7, 7};

        assert_int_equal(position_format(&cases[i].p, text), strlen(cases[i].text));
        assert_string_equal(text, cases[i].text);
        assert_true(position_parse(text, strlen(text), &back));
        assert_true(back.revision == cases[i].p.revision && back.mark == cases[i].p.mark);
    }
}

static void refuses_the_rest(void **state)
{
    static const char *const texts[] = {
        "",
        "-",
        "1-",
        "-9f86d081884c7d65",
        "1-9f86d081884c7d6",
        "1-9f86d081884c7d655",
        "1-9F86D081884C7D65",
        "1-0000000000000000",
        "01-9f86d081884c7d65",
        "1--f86d081884c7d65",
        "1-9f86d081884c7d6 ",
        "1 9f86d081884c7d65",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct position p = {7, 7};

        assert_false(position_parse(texts[i], strlen(texts[i]), &p));
        assert_true(p.revision == 7 && p.mark == 7);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reads_what_it_writes),
        cmocka_unit_test(refuses_the_rest),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
