#include "command/drill/judge.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static struct judge j;

/* Lines are separated by commas, and begin with their instance. One with "~" after that is read in
 * the next round, and any other two rounds later. One with "!" follows a freeze. During one
 * with "+", A has an open write. Before one with "?", lines may have been destroyed. */
static enum judge_rule rule_of(const char *lines)
{
    struct judge_line line = {.round = 0};
    char copy[512], *rest = NULL;

    j = (struct judge){.repeat = 1};
    (void)snprintf(copy, sizeof(copy), "%s", lines);
    for (char *at = strtok_r(copy, ",", &rest); at != NULL; at = strtok_r(NULL, ",", &rest)) {
        line.instance = (unsigned)(at[0] - 'A');
        line.round += at[1] == '~' ? 1 : 2;
        if (at[1] == '!') {
            line.blocked_round = line.round - 1;
        }
        if (at[1] == '?') {
            line.lossy_round = line.round;
        }
        if (at[1] == '+') {
            line.write_rounds[0] = line.round;
        }
        assert_string_equal(judge_parse(at, &line), "n");
        judge_take(&j, &line);
    }
    judge_check_handovers(&j);
    return j.finding.rule;
}

static void other_lines_are_ignored(void **state)
{
    char texts[][40] = {"",
                        "work",
                        "network n 1",
                        "work n 1 2 3",
                        "work n -1",
                        "work n 1 done",
                        "msg=\"work n 1\\",
                        "msg=\"work n 1 done\"",
                        "work n 18446744073709551616"};
    struct judge_line line;

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_null(judge_parse(texts[i], &line));
    }
}

static void lines_are_found_in_json_and_logfmt(void **state)
{
    char texts[][64] = {"{\"a\": \"\\\"\\\\\", \"msg\": \"work a/b 7 8\", \"pid\": 9}",
                        "{\"msg\":\"app: work a\\/b 7 8\\n\"}",
                        "level=info msg=\"work a/b 7 8\" pid=9", "\"try again 3\" work a/b 7 8"};

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct judge_line line = {.round = 0};

        assert_string_equal(judge_parse(texts[i], &line), "a/b");
        assert_int_equal(line.verb, JUDGE_WORK);
        assert_int_equal(line.token, 7);
        assert_int_equal(line.position, 8);
    }
}

static void retries_are_told_from_a_second_worker(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A work n 1 0,A work n 1 0,A work n 1 1,A work n 1 1,"
                             "A work n 1 2,A work n 1 2"),
                     JUDGE_POSITION);
    assert_int_equal(rule_of("A work n 1 0,A work n 1 0,A work n 1 0,A work n 1 1,A work n 1 1,"
                             "A work n 1 2,A work n 1 3,A work n 1 3"),
                     JUDGE_NO_RULE);
}

static void only_a_blocked_step_may_end_late(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A try n 1,B work n 2,A!work n 1"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A try n 1,B try n 2,A~work n 1"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A try n 1,B try n 2,A work n 1"), JUDGE_OVERLAP);
    assert_int_equal(rule_of("A!try n 1,B try n 2,A work n 1"), JUDGE_OVERLAP);
    assert_int_equal(rule_of("B try n 2,A work n 1"), JUDGE_OVERLAP);
    assert_int_equal(rule_of("B work n 2,A~try n 1,A!work n 1"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("B work n 2,A try n 1,A!work n 1"), JUDGE_OVERLAP);
    assert_int_equal(j.finding.proof_count, 3);
    assert_int_equal(rule_of("A work n 1,B work n 1"), JUDGE_OVERLAP);
}

static void a_write_forgives_only_if_it_is_open_when_the_successor_begins(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A try n 1,B+work n 2,A work n 1"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A+try n 1,B~work n 2,A work n 1"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A+try n 1,B work n 2,A work n 1"), JUDGE_OVERLAP);
    assert_int_equal(rule_of("A try n 1,B work n 2,A+work n 1"), JUDGE_OVERLAP);
    assert_int_equal(rule_of("B try n 1,A+work n 2,B work n 1"), JUDGE_OVERLAP);
    assert_int_equal(rule_of("B+work n 2,A work n 1,A work n 1"), JUDGE_OVERLAP);
}

static void one_copy_in_the_other_form_is_dropped(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A \"work n 1 0\",A work n 1 0,A \"work n 1 1\",A work n 1 1,"
                             "A work n 1 2,A \"work n 1 2\""),
                     JUDGE_NO_RULE);
    assert_int_equal(judge_newest(&j)->steps, 3);
    assert_int_equal(rule_of("A \"work n 1\",B try n 2,A work n 1"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A \"work n 1\",B try n 2,A work n 1,A work n 1"), JUDGE_OVERLAP);
}

static void a_handover_needs_work_from_both_instances(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A work n 1,B try n 2,A work n 3"), JUDGE_NO_RULE);
    assert_false(judge_has_handover(&j));
    assert_int_equal(rule_of("A work n 1,B work n 2"), JUDGE_NO_RULE);
    assert_true(judge_has_handover(&j));
}

static void the_fourth_late_line_makes_a_zombie(void **state)
{
    (void)state;
    assert_int_equal(rule_of("B work n 2,A try n 1,A try n 1,A try n 1"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("B work n 2,A try n 1,A try n 1,A try n 1,A try n 1,A try n 1"),
                     JUDGE_ZOMBIE);
}

static void one_step_may_be_repeated(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A work n 1 5,A work n 1 5,B work n 2 5"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A work n 1 5,A work n 1 4"), JUDGE_POSITION);
    assert_int_equal(rule_of("A work n 1 5,B work n 2 4"), JUDGE_POSITION);
}

static void a_step_that_was_tried_may_be_skipped(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A work n 1 5,A try n 1 6,A try n 1 7,A work n 1 7"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A work n 1 5,A try n 1 7,A work n 1 7"), JUDGE_POSITION);
    assert_int_equal(rule_of("A work n 1 5,B try n 2 6,A try n 3 7,A work n 3 7"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A work n 1 5,B try n 2 7,B work n 2 7"), JUDGE_POSITION);
    assert_int_equal(rule_of("A work n 1 5,B work n 2 7"), JUDGE_NO_RULE);
    assert_int_equal(rule_of("A work n 1 5,B work n 2 8"), JUDGE_POSITION);
}

static void a_skip_is_doubtful_only_where_lines_may_be_missing(void **state)
{
    (void)state;
    assert_int_equal(rule_of("A work n 1 1,B?work n 2 9,B work n 2 10"), JUDGE_NO_RULE);
    assert_true(j.has_doubtful_skip);
    assert_int_equal(rule_of("A work n 1 1,A?try n 1 9,A work n 1 9"), JUDGE_NO_RULE);
    assert_true(j.has_doubtful_skip);
    assert_int_equal(rule_of("A work n 1 1,B?work n 2 2"), JUDGE_NO_RULE);
    assert_false(j.has_doubtful_skip);

    assert_int_equal(rule_of("A work n 1 1,A?work n 1 2,B work n 2 9"), JUDGE_POSITION);
    assert_int_equal(rule_of("A work n 1 1,B?work n 2 9,B work n 2 19"), JUDGE_POSITION);
    assert_int_equal(rule_of("A work n 1 9,B?work n 2 1"), JUDGE_POSITION);
}

static void the_lowest_tokens_are_forgotten(void **state)
{
    (void)state;
    j = (struct judge){.repeat = 1};
    for (unsigned i = 1; i <= 1000; i++) {
        judge_take(&j, &(struct judge_line){.verb = JUDGE_WORK, .token = i, .position = i});
    }
    judge_check_handovers(&j);
    assert_int_equal(j.finding.rule, JUDGE_NO_RULE);
    assert_int_equal(judge_newest(&j)->first.token, 1000);
    assert_null(judge_find(&j, 1000 - JUDGE_TERMS_MAX));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(other_lines_are_ignored),
        cmocka_unit_test(lines_are_found_in_json_and_logfmt),
        cmocka_unit_test(retries_are_told_from_a_second_worker),
        cmocka_unit_test(only_a_blocked_step_may_end_late),
        cmocka_unit_test(a_write_forgives_only_if_it_is_open_when_the_successor_begins),
        cmocka_unit_test(one_copy_in_the_other_form_is_dropped),
        cmocka_unit_test(a_handover_needs_work_from_both_instances),
        cmocka_unit_test(the_fourth_late_line_makes_a_zombie),
        cmocka_unit_test(one_step_may_be_repeated),
        cmocka_unit_test(a_step_that_was_tried_may_be_skipped),
        cmocka_unit_test(a_skip_is_doubtful_only_where_lines_may_be_missing),
        cmocka_unit_test(the_lowest_tokens_are_forgotten),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
