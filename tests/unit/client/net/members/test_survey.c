#include "client/c/net/members/survey.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { START_MS = 100000, STEP_MS = 2000 };

static const struct learning_list own = {.cluster = "1", .count = 2, .addresses = {"a:1", "b:1"}};

/* A character for each address: '-' silent, '=' own, '!' unusable, and a letter for each other
 * cluster. 'R' has all addresses of the own one. */
static struct survey survey_of(const char *addresses)
{
    struct survey s = {.has_familiar = true, .now_ms = START_MS};

    for (const char *at = addresses; *at != '\0'; at++) {
        struct learning_list list = own;
        enum survey_finding finding = SURVEY_OTHER;

        list.cluster[0] = *at;
        list.count = *at == 'R' ? 2 : 1;
        if (*at == '-') {
            finding = SURVEY_SILENT;
        } else if (*at == '=') {
            finding = SURVEY_OWN;
        } else if (*at == '!') {
            finding = SURVEY_UNUSABLE;
        }
        survey_count(&s, finding, &list);
    }
    return s;
}

/* Repeats the survey for that time, and returns the last decision. */
static enum survey_decision repeat(struct survey *s, struct survey_absence *absence, uint64_t ms)
{
    for (const uint64_t end_ms = s->now_ms + ms; s->now_ms < end_ms; s->now_ms += STEP_MS) {
        (void)survey_decide(s, &own, absence);
    }
    return survey_decide(s, &own, absence);
}

static void the_first_matching_row_applies(void **state)
{
    static const struct {
        const char *addresses;
        bool has_familiar, has_own_learned;
        enum survey_decision at_first, later;
    } rows[] = {
        {"==", true, false, SURVEY_STAY, SURVEY_STAY},
        {"--", false, false, SURVEY_STAY, SURVEY_STAY},
        {"A-", false, true, SURVEY_NAMES_MOVED, SURVEY_NAMES_MOVED},
        {"A--", false, false, SURVEY_STAY_AND_WARN, SURVEY_STAY_AND_WARN},
        {"AA=", false, false, SURVEY_STAY_AND_WARN, SURVEY_STAY_AND_WARN},
        {"BAA", false, false, SURVEY_STAY_AND_WARN, SURVEY_STAY_AND_WARN},
        {"!", false, false, SURVEY_STAY_AND_WARN, SURVEY_STAY_AND_WARN},
        {"R", true, true, SURVEY_STAY_AND_WARN, SURVEY_STAY_AND_WARN},
        {"R", true, false, SURVEY_CLUSTER_REPLACED, SURVEY_CLUSTER_REPLACED},
        {"A!", true, false, SURVEY_STAY_AND_WARN, SURVEY_CLUSTER_GONE},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct survey s = survey_of(rows[i].addresses);
        struct survey_absence absence = {.first_ms = 0};

        s.has_familiar = rows[i].has_familiar;
        s.has_own_learned = rows[i].has_own_learned;
        assert_int_equal(repeat(&s, &absence, 0), rows[i].at_first);
        assert_int_equal(repeat(&s, &absence, SURVEY_GONE_MS), rows[i].later);
    }
}

static void any_doubt_begins_the_wait_again(void **state)
{
    const uint64_t almost_ms = SURVEY_GONE_MS - STEP_MS;
    const struct survey silence = survey_of("-");
    struct survey_absence absence = {.first_ms = 0};
    struct survey s = survey_of("A");

    (void)state;
    assert_int_equal(repeat(&s, &absence, almost_ms), SURVEY_STAY_AND_WARN);
    s.heard_ms = s.now_ms;
    assert_int_equal(repeat(&s, &absence, almost_ms), SURVEY_STAY_AND_WARN);
    s.other.cluster[0] = 'B';
    assert_int_equal(repeat(&s, &absence, almost_ms), SURVEY_STAY_AND_WARN);
    assert_int_equal(survey_decide(&silence, &own, &absence), SURVEY_STAY);
    assert_int_equal(repeat(&s, &absence, almost_ms), SURVEY_STAY_AND_WARN);
    s.now_ms += SURVEY_GONE_MS; /* the machine was suspended */
    assert_int_equal(repeat(&s, &absence, almost_ms), SURVEY_STAY_AND_WARN);
    assert_int_equal(repeat(&s, &absence, STEP_MS), SURVEY_CLUSTER_GONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_matching_row_applies),
        cmocka_unit_test(any_doubt_begins_the_wait_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
