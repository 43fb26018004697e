#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "web/condition.h"

static bool is_member(const char *key)
{
    return condition_is_member(&(struct json_text){key, strlen(key), strchr(key, '\\') != NULL});
}

static void misspelt_conditions_are_found(void **state)
{
    static const char *const names[] = {
        "if_absent",      "if_revision",   "if",          "if_",       "if-absent",
        "ifAbsent",       "IfAbsent",      "IF_ABSENT",   "IF-ABSENT", "ifabsent",
        "IFABSENT",       "if absent",     "if.revision", "If-Match",  "ifNoneMatch",
        "ifnonematch",    "if_whatsoever", "absent",      "Absent",    "revision",
        "REVISION",       "_revision",     "if_owner",    "ifowner",   "i\\u0066_absent",
        "\\u0069fAbsent", "abs\\u0065nt",  "if\\u005f"};

    (void)state;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (!is_member(names[i])) {
            fail_msg("%s", names[i]);
        }
    }
}

static void other_names_are_left_alone(void **state)
{
    static const char *const names[] = {"",
                                        "i",
                                        "f",
                                        "iffy",
                                        "iface",
                                        "IFACE",
                                        "ifconfig",
                                        "life_",
                                        "name",
                                        "node_id",
                                        "revisions",
                                        "absent_since",
                                        "gif_size",
                                        "previous",
                                        "xif_absent",
                                        "\xc3\xa4"
                                        "absent",
                                        "absent\\u00e4",
                                        "a name that is longer than any condition is",
                                        "tags",
                                        "notif-absent"};

    (void)state;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (is_member(names[i])) {
            fail_msg("%s", names[i]);
        }
    }
}

static void headers_are_recognized_by_their_beginning(void **state)
{
    (void)state;
    assert_true(condition_is_header("If"));
    assert_true(condition_is_header("If-Range"));
    assert_true(condition_is_header("IF-MODIFIED-SINCE"));
    assert_true(condition_is_header("if_match"));
    assert_true(condition_is_header("X-If-Match"));
    assert_true(condition_is_header("Callsign-Incarnation"));
    assert_false(condition_is_header("I"));
    assert_false(condition_is_header("Iffy"));
    assert_false(condition_is_header("X-Forwarded-For"));
    assert_false(condition_is_header("Revision"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(misspelt_conditions_are_found),
        cmocka_unit_test(other_names_are_left_alone),
        cmocka_unit_test(headers_are_recognized_by_their_beginning),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
