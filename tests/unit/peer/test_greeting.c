#include "peer/greeting.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft_fsm/feature.h"

enum { NOW = FEATURE_LEVEL_MAX };

static const struct greeting in_a = {NOW, true, true, "cluster a"};
static const struct greeting in_b = {NOW, true, true, "cluster b"};
static const struct greeting adopted_a = {NOW, false, true, "cluster a"};
static const struct greeting new_one = {NOW, false, false, ""};
static const struct greeting lagging = {NOW, true, false, ""};

struct row {
    const struct greeting *own, *theirs;
    bool open, sealed; /* whether they may talk before and after the cluster is sealed */
};

static void test_the_table(void **state)
{
    const struct row rows[] = {
        {&in_a, &in_a, true, true},       {&in_a, &in_b, false, false},
        {&in_a, &new_one, true, true},    {&in_a, &lagging, true, false},
        {&in_a, &adopted_a, true, true},  {&adopted_a, &in_b, false, false},
        {&new_one, &new_one, true, true},
    };
    const unsigned sealed = feature_level(FEATURE_SEALED);

    (void)state;
    for (unsigned i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct row *r = &rows[i];

        assert_int_equal(greeting_judge(r->own, sealed - 1, r->theirs) == NULL, r->open);
        assert_int_equal(greeting_judge(r->theirs, sealed - 1, r->own) == NULL, r->open);
        assert_int_equal(greeting_judge(r->own, sealed, r->theirs) == NULL, r->sealed);
    }
}

static void test_an_older_program(void **state)
{
    struct greeting older = in_a;

    (void)state;
    for (unsigned level = FEATURE_LEVEL_RELEASED; level < FEATURE_LEVEL_OLDEST; level++) {
        older.level = level;
        assert_string_equal(greeting_judge(&in_a, level, &older), GREETING_TOO_OLD);
    }
    assert_string_equal(greeting_judge(&lagging, FEATURE_LEVEL_RELEASED, &greeting_released),
                        GREETING_TOO_OLD);
    older.level = FEATURE_LEVEL_OLDEST;
    assert_null(greeting_judge(&in_a, FEATURE_LEVEL_OLDEST, &older));
    assert_string_equal(greeting_judge(&in_a, FEATURE_LEVEL_OLDEST + 1, &older), GREETING_TOO_OLD);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_table),
        cmocka_unit_test(test_an_older_program),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
