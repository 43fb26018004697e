/* Each row of the table "Work and condition" in the manual has an example, and gives its value. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/appraisal.h"
#include "http/holder.h"
#include "raft_fsm/registry/registry_internal.h"

enum { FORMER_MS = 1000, START_MS = 2000, BEGUN_MS = 2500, END_MS = 3000, LINE_BYTES = 4096 };

#define RELEASED .end_ms = END_MS, .loss.cause = SINGLETON_RELEASED
#define EXPIRED  .end_ms = END_MS, .loss.cause = SINGLETON_LEASE_EXPIRED
#define FAILED   .report.outcome = SINGLETON_FAILED, .report.has_duration = true
#define STOPPED  .report.outcome = SINGLETON_STOPPED, .report.has_duration = true
#define CHECKED  .work.is_checked = true
#define AWAITED  .work.is_awaited = true
#define BEGUN    .work.begun_ms = BEGUN_MS
#define SERVICE  .work.kind = SINGLETON_SERVICE

struct example {
    const char *field;
    const char *rule;               /* as in the manual */
    struct singleton_holder holder; /* the second one in the record */
    struct appraisal_facts facts;
};

/* If it can, an example also meets a later rule. That tests the order of the rows. */
static const struct example examples[] = {
    {"work", "the row has a `count`", .holder = {RELEASED, FAILED, BEGUN, .work.folded = 1}},
    {"work", "it has `worked_ms`, or has `succeeded`",
     .holder = {RELEASED, FAILED, CHECKED, .report.has_worked = true}},
    {"work", "it has `worked_ms`, or has `succeeded`",
     .holder = {RELEASED, AWAITED, BEGUN, .report.outcome = SINGLETON_SUCCEEDED}},
    {"work", "it is awaited, and has `working_since`", .holder = {AWAITED, BEGUN}},
    {"work", "it has `working_since`", .holder = {RELEASED, STOPPED, CHECKED, BEGUN}},
    {"work", "it was `stopped` after 0 ms", .holder = {RELEASED, STOPPED, AWAITED}},
    {"work", "it is awaited, has the cause `released`, and has not `failed`",
     .holder = {RELEASED, AWAITED}},
    {"work", "it is awaited, has the cause `released`, and has not `failed`",
     .holder = {RELEASED, STOPPED, AWAITED, .report.duration_ms = 900}},
    {"work", "it is checked or awaited, and has `end` or `finished`",
     .holder = {RELEASED, FAILED, AWAITED, .report.duration_ms = 900}},
    {"work", "it is checked or awaited, and has `end` or `finished`",
     .holder = {FAILED, CHECKED, .work.finished_ms = END_MS}},
    {"work", "it is checked or awaited", .holder = {CHECKED}},
    {"work", "it is checked or awaited", .holder = {AWAITED}},
    {"work", "it has been silent since before its predecessor's end",
     .holder = {EXPIRED, .loss.last_alive_ms = START_MS - 1}},
    {"work", "otherwise", .holder = {EXPIRED, .loss.last_alive_ms = BEGUN_MS}},
    {"work", "otherwise", .holder = {SERVICE}},

    {"condition", "a holder must stop, and may still work",
     .holder = {CHECKED, .loss.cause = SINGLETON_MOVED}},
    {"condition", "a holder must stop, and may still work", .holder = {RELEASED},
     .facts = {.is_blocked = true, .is_paused = true}},
    {"condition", "the holder has `finished` and `failed`, and its kind is not `job`",
     .holder = {FAILED, SERVICE, .work.finished_ms = END_MS}},
    {"condition", "the holder has `finished` and `failed`, and its kind is not `job`",
     .holder = {FAILED, .work.finished_ms = END_MS}},
    {"condition", "the holder has `finished`",
     .holder = {FAILED, CHECKED, .work.kind = SINGLETON_JOB, .work.finished_ms = END_MS}},
    {"condition", "the holder's work is `pending`", .holder = {CHECKED}},
    {"condition", "it has a holder", .holder = {CHECKED, BEGUN}, .facts.has_entry = true},
    {"condition", "it has a pause", .holder = {RELEASED, SERVICE}, .facts.is_paused = true},
    {"condition", "the name has an entry without a lock", .holder = {RELEASED, SERVICE},
     .facts.has_entry = true},
    {"condition", "its kind is `service`", .holder = {RELEASED, SERVICE}},
    {"condition", "otherwise", .holder = {RELEASED, .work.kind = SINGLETON_JOB}},
};

enum { EXAMPLES = sizeof examples / sizeof examples[0] };

static const char *appraise(const struct example *e)
{
    struct singleton_item item = {
        .head = {.name = "a", .name_len = 1, .since_ms = 1, .count = 2},
        .holders = {
            {.token = 1, .start_ms = FORMER_MS, .end_ms = START_MS, .loss.cause = SINGLETON_MOVED},
            e->holder}};
    struct registry *r = registry_new((const uint8_t *)"one hash key   ");
    struct appraisal_facts facts = e->facts;
    const char *value;

    item.holders[1].token = 2;
    item.holders[1].start_ms = START_MS;
    assert_int_equal(singletons_load(&r->singletons, &item, 2), ERR_OK);
    facts.record = singletons_find(&r->singletons, &(struct record_key){0, "a", 1});
    if (strcmp(e->field, "work") == 0) {
        value = holder_work_name(appraisal_work(facts.record, 1));
    } else {
        value = holder_condition_name(appraisal_condition(&facts));
    }
    registry_free(r);
    return value;
}

/* Checks the examples from `first` on that belong to the row. Returns the index after them. */
static unsigned check_row(unsigned first, const char *field, const char *rule, const char *value)
{
    unsigned i = first;

    for (; i < EXAMPLES; i++) {
        if (strcmp(examples[i].field, field) != 0 || strcmp(examples[i].rule, rule) != 0) {
            break;
        }
        if (strcmp(appraise(&examples[i]), value) != 0) {
            fail_msg("%s is %s if %s", field, appraise(&examples[i]), rule);
        }
    }
    if (i == first) {
        fail_msg("the next example is not for this row: %s", rule);
    }
    return i;
}

static FILE *open_manual(void)
{
    const char *folder = getenv("CALLSIGN_SRCDIR");
    char path[LINE_BYTES];

    (void)snprintf(path, sizeof path, "%s/docs/api/singletons.md", folder != NULL ? folder : ".");
    return fopen(path, "re");
}

static void the_table_in_the_manual_is_true(void **state)
{
    FILE *manual = open_manual();
    char line[LINE_BYTES], field[LINE_BYTES], rule[LINE_BYTES], value[LINE_BYTES];
    bool is_in_section = false;
    unsigned checked = 0;

    (void)state;
    assert_non_null(manual);
    while (fgets(line, sizeof line, manual) != NULL) {
        if (line[0] == '#') {
            is_in_section = strcmp(line, "### Work and condition\n") == 0;
        }
        if (!is_in_section || strncmp(line, "| `", strlen("| `")) != 0) {
            continue;
        }
        assert_int_equal(sscanf(line, "| `%[^`]` | %[^|]| `%[^`]", field, rule, value), 3);
        rule[strlen(rule) - 1] = '\0';
        checked = check_row(checked, field, rule, value);
    }
    (void)fclose(manual);
    assert_int_equal(checked, EXAMPLES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_table_in_the_manual_is_true),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
