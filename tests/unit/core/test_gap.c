/* The time without work before a holder. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/gap.h"
#include "raft_fsm/commands/command_restore.h"
#include "raft_fsm/registry/registry_internal.h"

/* Each test begins with three holders in a row. These are the times of their grants. */
enum { FIRST_MS = 10000, SECOND_MS = 20000, THIRD_MS = 30000, HOLDERS = 3 };
enum { HANDOVER_MS = 100, HELD_MS = SECOND_MS - FIRST_MS - HANDOVER_MS, UNKNOWN = -1 };

static int set_up(void **state)
{
    static struct singleton_holder holders[HOLDERS];

    for (uint64_t i = 0; i < HOLDERS; i++) {
        const uint64_t start_ms = FIRST_MS + i * (HELD_MS + HANDOVER_MS);

        holders[i] = (struct singleton_holder){.token = i + 1,
                                               .start_ms = start_ms,
                                               .end_ms = start_ms + HELD_MS,
                                               .loss.cause = SINGLETON_RELEASED,
                                               .report.outcome = SINGLETON_STOPPED};
    }
    *state = holders;
    return 0;
}

static int64_t gap_of(const struct singleton_holder *holders, unsigned index)
{
    struct singleton_item item = {
        .head = {.name = "a", .name_len = 1, .since_ms = 1, .count = HOLDERS}};
    struct registry *r = registry_new((const uint8_t *)"one hash key   ");
    struct service_gap gap;

    memcpy(item.holders, holders, HOLDERS * sizeof *holders);
    assert_int_equal(singletons_load(&r->singletons, &item, holders[HOLDERS - 1].token), ERR_OK);
    gap = gap_before(singletons_find(&r->singletons, &(struct record_key){0, "a", 1}), index);
    registry_free(r);
    return gap.is_known ? (int64_t)gap.ms : UNKNOWN;
}

static struct singleton_report worked_for(uint64_t ms)
{
    return (struct singleton_report){
        .has_duration = true, .has_worked = true, .duration_ms = HELD_MS, .worked_ms = ms};
}

static void a_gap_begins_at_the_earliest_end_of_work(void **state)
{
    struct singleton_holder *h = *state;

    assert_int_equal(gap_of(h, 0), UNKNOWN);
    assert_int_equal(gap_of(h, 1), HANDOVER_MS);
    h[0].loss.last_alive_ms = SECOND_MS - 1000;
    assert_int_equal(gap_of(h, 1), 1000);
    h[0].work.finished_ms = SECOND_MS - 2000;
    assert_int_equal(gap_of(h, 1), 2000);
    h[0].report = (struct singleton_report){.has_duration = true, .duration_ms = UINT64_MAX};
    assert_int_equal(gap_of(h, 1), 2000);
    h[0].report.duration_ms = 7000;
    assert_int_equal(gap_of(h, 1), 3000);
    h[0].report = worked_for(6000);
    assert_int_equal(gap_of(h, 1), 4000);
}

static void a_gap_covers_a_hang_a_failed_start_and_a_slow_one(void **state)
{
    struct singleton_holder *h = *state;

    h[0].report = worked_for(1000);
    h[1].work.is_checked = true;
    h[2].work.is_checked = true;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    assert_int_equal(gap_of(h, 2), UNKNOWN);
    h[2].work.begun_ms = THIRD_MS + 5000;
    assert_int_equal(gap_of(h, 2), THIRD_MS + 5000 - (FIRST_MS + 1000));
}

static void a_folded_row_counts_into_the_next_gap(void **state)
{
    struct singleton_holder *h = *state;

    h[1].work.folded = 1;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    assert_int_equal(gap_of(h, 2), THIRD_MS - h[0].end_ms);
}

static void a_dead_standby_counts_into_the_next_gap(void **state)
{
    struct singleton_holder *h = *state;

    h[1].loss.cause = SINGLETON_LEASE_EXPIRED;
    h[1].loss.last_alive_ms = h[0].end_ms - 1;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    assert_int_equal(gap_of(h, 2), THIRD_MS - h[0].end_ms);
    h[1].loss.last_alive_ms = THIRD_MS - 3000;
    assert_int_equal(gap_of(h, 1), HANDOVER_MS);
    assert_int_equal(gap_of(h, 2), 3000);
}

static void a_grant_whose_work_never_began_ends_no_gap(void **state)
{
    struct singleton_holder *h = *state;

    h[1].report = (struct singleton_report){.outcome = SINGLETON_STOPPED, .has_duration = true};
    assert_int_equal(gap_of(h, 2), THIRD_MS - h[0].end_ms);
    h[2].work.is_awaited = true;
    h[2].loss.cause = SINGLETON_LEASE_EXPIRED;
    assert_int_equal(gap_of(h, 2), UNKNOWN);
    h[2].work.begun_ms = THIRD_MS + 1;
    assert_int_equal(gap_of(h, 2), THIRD_MS + 1 - h[0].end_ms);
}

static void a_gap_without_evidence_is_unknown(void **state)
{
    static const char hang[] = "the health check failed 3 times";
    struct singleton_holder *h = *state;

    h[0].loss.cause = SINGLETON_NODE_DELETED;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    h[0].report = worked_for(HELD_MS);
    assert_int_equal(gap_of(h, 1), HANDOVER_MS);
    h[0].held_before = true;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    h[0].held_before = false;
    h[0].loss.cause = SINGLETON_RESTORE;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    h[1].report.reason = (struct singleton_text){hang, sizeof hang - 1};
    assert_int_equal(gap_of(h, 2), UNKNOWN);
}

static void the_first_gap_after_a_restore_is_unknown(void **state)
{
    struct singleton_holder *h = *state;

    h[0].loss.cause = SINGLETON_PAUSED;
    h[1].token += RESTORE_REVISIONS;
    h[2].token += RESTORE_REVISIONS;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    assert_int_equal(gap_of(h, 2), HANDOVER_MS);
    h[1].work.is_checked = true;
    assert_int_equal(gap_of(h, 2), UNKNOWN);
    h[0].loss.revision = h[1].token - 1; /* the cluster was merely busy */
    assert_int_equal(gap_of(h, 2), THIRD_MS - h[0].end_ms);
}

static void a_failure_without_a_sign_of_life_counts_into_the_next_gap(void **state)
{
    struct singleton_holder *h = *state;

    h[1].work.is_awaited = true;
    h[1].report = (struct singleton_report){
        .outcome = SINGLETON_FAILED, .has_duration = true, .duration_ms = HELD_MS};
    assert_int_equal(gap_of(h, 2), THIRD_MS - h[0].end_ms);
}

static void a_release_without_a_report_is_no_evidence(void **state)
{
    struct singleton_holder *h = *state;

    h[0].report.outcome = SINGLETON_NO_OUTCOME;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    assert_int_equal(gap_of(h, 2), HANDOVER_MS);
}

static void a_duration_beyond_the_expiry_is_no_evidence(void **state)
{
    struct singleton_holder *h = *state;

    h[0].loss.cause = SINGLETON_LEASE_EXPIRED;
    h[0].report = (struct singleton_report){.has_duration = true, .duration_ms = HELD_MS + 1};
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    h[0].report.duration_ms = 7000;
    assert_int_equal(gap_of(h, 1), 3000);
}

static void a_gap_across_a_step_back_of_the_clock_is_unknown(void **state)
{
    struct singleton_holder *h = *state;

    h[0].end_ms = SECOND_MS + 1;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    h[0].end_ms = FIRST_MS - 1;
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    h[0].end_ms = FIRST_MS + HELD_MS / 2;
    h[0].report = worked_for(1000);
    assert_int_equal(gap_of(h, 1), UNKNOWN);
    h[2].work.begun_ms = THIRD_MS - 1;
    assert_int_equal(gap_of(h, 2), UNKNOWN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_gap_begins_at_the_earliest_end_of_work, set_up),
        cmocka_unit_test_setup(a_gap_covers_a_hang_a_failed_start_and_a_slow_one, set_up),
        cmocka_unit_test_setup(a_folded_row_counts_into_the_next_gap, set_up),
        cmocka_unit_test_setup(a_dead_standby_counts_into_the_next_gap, set_up),
        cmocka_unit_test_setup(a_grant_whose_work_never_began_ends_no_gap, set_up),
        cmocka_unit_test_setup(a_gap_without_evidence_is_unknown, set_up),
        cmocka_unit_test_setup(the_first_gap_after_a_restore_is_unknown, set_up),
        cmocka_unit_test_setup(a_failure_without_a_sign_of_life_counts_into_the_next_gap, set_up),
        cmocka_unit_test_setup(a_release_without_a_report_is_no_evidence, set_up),
        cmocka_unit_test_setup(a_duration_beyond_the_expiry_is_no_evidence, set_up),
        cmocka_unit_test_setup(a_gap_across_a_step_back_of_the_clock_is_unknown, set_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
