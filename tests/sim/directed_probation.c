/*
 * A scene for each step of the argument at the top of probation.c. More scenes for section 3 are in
 * directed_members.c, and for section 4 in directed_voters.c and directed_consent.c.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "directed.h"

static struct world world;
static struct world *const w = &world;

static const struct directed_conf two = {.index = 1, .voters = {1, 2}};
static const struct directed_conf three = {.index = 1, .voters = {1, 2, 3}};
/* The log of a candidate that no voter refuses for its log. */
static const struct log_end long_log = {5, 50};

static void begin_empty(unsigned replicas)
{
    directed_begin_with(w,
                        &(struct world_options){.seed = 1, .replicas = replicas, .puppets = ~1u});
    directed_wipe(directed_node(w));
    directed_connect(w);
}

/* The response of one of three voters, whose last entry is of its current term. */
static void report(uint64_t from, uint8_t flags, uint64_t term, uint64_t last_index)
{
    directed_say_report(w, from,
                        &(struct directed_report){flags, term, {term, last_index}, &three, &three});
}

static enum probation_state phase(void)
{
    return directed_node(w)->core->probation.state;
}

/* Replica 1 is Z, and floor is 5. */
static void begin_rejoining(void)
{
    begin_empty(3);
    report(2, 0, 5, 2);
    report(3, 0, 5, 2);
    assert_int_equal(phase(), PROBATION_REJOINING);
}

/* First assumption: at most f voters are without persistent state, and each of them says so. */
static void two_empty_voters_of_three_do_not_continue(void **state)
{
    (void)state;
    begin_empty(3);
    assert_true(directed_probe(w).flags & REPORT_PROBATION);
    report(2, REPORT_WHOLE, 5, 4);
    report(3, REPORT_PROBATION | REPORT_PRISTINE, 1, 1);
    assert_int_equal(phase(), PROBATION_FORMING);
    report(3, 0, 5, 4);
    assert_int_equal(phase(), PROBATION_REJOINING);
    assert_true(directed_probe(w).flags & REPORT_PROBATION);
    directed_end_checked(w);
}

/* --- 1. A new cluster ------------------------------------------------------------------- */

/* Section 1: a replica is no longer pristine when it votes, although it has only one entry. */
static void a_vote_ends_the_pristine_state(void **state)
{
    (void)state;
    directed_begin(w, 0);
    assert_true(directed_probe(w).flags & REPORT_PRISTINE);
    assert_true(directed_grants_vote(w, 3, 2, (struct log_end){1, 1}));
    assert_false(directed_probe(w).flags & REPORT_PRISTINE);
    directed_end_checked(w);
}

/* Section 1: Z may vote if all voters are pristine. A majority is not enough. */
static void a_cluster_is_new_if_all_are_pristine(void **state)
{
    (void)state;
    begin_empty(3);
    report(2, REPORT_PROBATION | REPORT_PRISTINE, 1, 1);
    assert_int_equal(phase(), PROBATION_FORMING);
    report(3, 0, 2, 1);
    assert_int_equal(phase(), PROBATION_FORMING);
    report(3, REPORT_PROBATION | REPORT_PRISTINE, 1, 1); /* it has lost its disk too */
    assert_true(directed_grants_vote(w, 2, 2, (struct log_end){1, 1}));
    directed_end_checked(w);
}

/* Section 1: "all voters" includes Z. */
static void a_replica_with_entries_begins_no_cluster(void **state)
{
    (void)state;
    begin_rejoining();
    assert_true(directed_replicate(w, 2, 5, 2));
    directed_restart(w);
    report(2, REPORT_PROBATION | REPORT_PRISTINE, 1, 1);
    report(3, REPORT_PROBATION | REPORT_PRISTINE, 1, 1);
    assert_int_equal(phase(), PROBATION_FORMING);
    directed_end_checked(w);
}

/* --- 2. Rejoining a cluster ------------------------------------------------------------- */

/* Section 2: no message passes until all have answered. The last one may be a candidate that has
 * the vote of the former self. */
static void nothing_passes_until_all_have_answered(void **state)
{
    static const struct directed_conf five = {.index = 1, .voters = {1, 2, 3, 4, 5}};
    const struct directed_report r = {0, 5, {5, 2}, &five, &five};

    (void)state;
    begin_empty(5);
    for (uint64_t from = 2; from <= 5; from++) {
        assert_false(directed_replicate(w, 2, 5, 2));
        assert_false(directed_grants_vote(w, 3, 6, long_log));
        assert_int_equal(directed_node(w)->disk.term, 1);
        directed_say_report(w, from, &r);
    }
    assert_true(directed_replicate(w, 2, 5, 2));
    directed_end_checked(w);
}

/* Section 2, votes of the former self: only the candidate knows term 5, whether it has won or not.
 * Z takes no entries from the leader of term 4. */
static void a_leader_below_the_floor_is_ignored(void **state)
{
    (void)state;
    for (uint64_t candidate = 2; candidate <= 3; candidate++) {
        const uint64_t old_leader = 5 - candidate;

        begin_empty(3);
        directed_say_report(w, candidate, &(struct directed_report){0, 5, {1, 1}, &three, &three});
        report(old_leader, 0, 4, 3);
        assert_false(directed_replicate(w, old_leader, 4, 3));
        assert_true(directed_replicate(w, candidate, 5, 2));
        directed_end_checked(w);
    }
}

/* Section 2, acknowledged entries: leaders are elected without Z. */
static void it_takes_no_part_in_elections(void **state)
{
    (void)state;
    begin_rejoining();
    assert_true(directed_replicate(w, 2, 5, 2));
    directed_say_timeout_now(
        w, 2, &(struct raft_timeout_now){.term = 5, .last_log_index = 2, .last_log_term = 5});
    assert_false(directed_campaigns(w));
    assert_false(directed_grants_vote(w, 3, 6, long_log));
    directed_end_checked(w);
}

/* Section 2, the end: L has applied its barrier, and reports also its uncommitted entries. */
static void a_leader_reports_its_whole_log_after_the_barrier(void **state)
{
    struct directed_report r;

    (void)state;
    directed_begin(w, 0);
    directed_elect(w);
    assert_false(directed_probe(w).flags & REPORT_LEADS);
    directed_acknowledge(w, 3);
    directed_node(w)->disk.hold = true;
    clients_put(directed_node(w), "uncommitted", 3000, NULL, NULL);
    directed_settle(w);
    r = directed_probe(w);
    assert_true(r.flags & REPORT_LEADS);
    assert_int_equal(r.last.index, directed_raft(w)->commit_index + 1);
    directed_end_checked(w);
}

/* Section 2, the end: a report counts only from a leader of a term T >= floor, and only after all
 * have answered. */
static void only_a_current_leader_sets_the_target(void **state)
{
    (void)state;
    begin_empty(3);
    report(2, REPORT_LEADS, 5, 2);
    report(3, REPORT_LEADS, 4, 2);
    report(3, REPORT_LEADS, 4, 2);
    assert_int_equal(directed_node(w)->core->probation.target_index, 0);
    report(3, 0, 5, 2);
    assert_true(directed_replicate(w, 2, 5, 4));
    assert_int_equal(phase(), PROBATION_REJOINING);
    report(2, REPORT_LEADS, 5, 4);
    assert_int_equal(phase(), PROBATION_VOTING);
    directed_end_checked(w);
}

/* Section 2, the end: Z has stored and acknowledged everything up to the reported index. */
static void the_probation_lasts_until_the_last_entry_is_stored(void **state)
{
    (void)state;
    begin_rejoining();
    report(2, REPORT_LEADS, 5, 4);
    assert_true(directed_replicate(w, 2, 5, 3));
    directed_node(w)->disk.hold = true;
    assert_false(directed_replicate(w, 2, 5, 4));
    assert_int_equal(phase(), PROBATION_REJOINING);
    simdisk_release(&directed_node(w)->disk);
    directed_settle(w);
    assert_int_equal(phase(), PROBATION_VOTING);
    directed_end_checked(w);
}

/* Section 2, the end: "to L in term T". The log of Z is long enough, but has other entries. */
static void entries_of_another_leader_do_not_count(void **state)
{
    (void)state;
    begin_rejoining();
    report(2, REPORT_LEADS, 5, 9);
    assert_true(directed_replicate(w, 2, 5, 4));
    report(3, REPORT_LEADS, 6, 3);
    directed_append(
        w, &(struct directed_append){.from = 3, .term = 6, .prev_index = 3, .prev_term = 6});
    assert_true(directed_replicate(w, 3, 6, 2));
    assert_int_equal(phase(), PROBATION_REJOINING);
    assert_true(directed_replicate(w, 3, 6, 3));
    assert_int_equal(phase(), PROBATION_VOTING);
    directed_end_checked(w);
}

/* Section 2, the end: Z votes only in terms above T, also after a restart. */
static void it_does_not_vote_in_the_term_of_its_leader(void **state)
{
    (void)state;
    begin_rejoining();
    report(2, REPORT_LEADS, 5, 2);
    assert_true(directed_replicate(w, 2, 5, 2));
    assert_false(directed_grants_vote(w, 3, 5, long_log));
    directed_restart(w);
    directed_connect(w);
    assert_false(directed_grants_vote(w, 3, 5, long_log));
    assert_true(directed_grants_vote(w, 3, 6, long_log));
    directed_end_checked(w);
}

/* Section 2 as a whole, with real replicas. Only the leader and Z have a write. Z loses its disk,
 * and the leader crashes as soon as Z votes again. The judge checks the log of the next leader. */
static void a_write_outlasts_the_disk_and_then_the_leader(void **state)
{
    struct node *leader, *emptied;

    (void)state;
    directed_begin_real(w, 3);
    leader = world_leader(w);
    emptied = &w->nodes[(leader->index + 1) % 3];
    /* Z has to catch up in two steps: a snapshot, and then entries. */
    for (unsigned i = 0; i < w->tuning.snapshot_threshold + w->tuning.snapshot_trailing; i++) {
        assert_int_equal(directed_write(leader, "filler"), ERR_OK);
    }
    simnet_cut_pair(w, leader->index, (leader->index + 2) % 3);
    assert_int_equal(directed_write(leader, "kept"), ERR_OK);
    directed_wipe(emptied);
    assert_true(world_run(w, SECONDS(20), directed_is_done, &emptied->disk.voter));
    node_crash(leader);
    assert_true(world_run(w, SECONDS(20), directed_another_leads, leader));
    directed_end_checked(w);
}

/* --- 3. Changes of the configuration ---------------------------------------------------- */

/* Section 3: N and m also refer to an uncommitted configuration, and Z counts in N. */
static void each_configuration_needs_an_intact_majority(void **state)
{
    static const struct directed_conf four = {.index = 4, .voters = {1, 2, 3, 4}};
    struct directed_report r = {0, 5, {5, 4}, &four, &three};

    (void)state;
    begin_empty(4);
    directed_say_report(w, 2, &r);
    report(3, 0, 5, 3);
    report(4, REPORT_PROBATION, 1, 1);
    assert_int_equal(phase(), PROBATION_FORMING);
    directed_say_report(w, 4, &r);
    assert_int_equal(phase(), PROBATION_REJOINING);
    directed_end_checked(w);
}

/* Section 3: a replica that joins is no voter, and does not count in N. */
static void a_joining_replica_is_not_counted(void **state)
{
    static const struct directed_conf joining = {.index = 3, .voters = {2}, .standby = 1};

    (void)state;
    begin_empty(2);
    directed_say_report(w, 2, &(struct directed_report){0, 5, {5, 4}, &joining, &joining});
    assert_int_equal(phase(), PROBATION_REJOINING);
    directed_end_checked(w);
}

/* Section 3: replica 1 has the removal of replica 4. Replica 3 lacks it, and may still count an old
 * acknowledgement or vote of replica 4. */
static void a_voter_rejects_a_replica_that_missed_a_removal(void **state)
{
    (void)state;
    directed_begin_with(w, &(struct world_options){.seed = 1, .replicas = 4, .puppets = 14});
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 3,
                                                 .prev_index = 1,
                                                 .prev_term = 1,
                                                 .count = 2,
                                                 .terms = {3, 3},
                                                 .change = 3});
    directed_settle(w);
    assert_false(directed_replicate(w, 3, 2, 4));
    assert_false(directed_grants_vote(w, 3, 4, (struct log_end){3, 2}));
    assert_true(directed_grants_vote(w, 3, 5, (struct log_end){3, 3}));
    directed_end_checked(w);
}

/* --- 4. Two voters ---------------------------------------------------------------------- */

static void add_third(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_add(&n->core->consensus, 3, "new:7101 new:8101"), ERR_OK);
}

static bool sends_the_change(unsigned within_ms)
{
    struct raft_message m = {0};
    const uint64_t change = consensus_configuration_index(&directed_node(w)->core->consensus);

    world_pass(w, MS(within_ms));
    while (directed_take(w, 2, RAFT_IO_APPEND_ENTRIES, &m)) {
        const struct raft_append_entries *a = &m.append_entries;

        if (a->prev_log_index < change && a->prev_log_index + a->n_entries >= change) {
            return true;
        }
    }
    return false;
}

/* Section 4: a configuration that S makes is on its disk before it is sent. */
static void a_leader_stores_a_change_before_it_sends_it(void **state)
{
    struct node *n = directed_node(w);

    (void)state;
    directed_begin(w, 0);
    node_crash(n);
    directed_store_conf(w, &two);
    node_start(n);
    directed_elect(w);
    directed_acknowledge(w, 2);
    directed_forget(w);
    n->disk.hold = true;
    node_run(n, add_third, NULL);
    assert_false(sends_the_change(3 * w->tuning.heartbeat_ms));
    simdisk_release(&n->disk);
    assert_true(sends_the_change(w->tuning.heartbeat_ms / 8)); /* before the next heartbeat */
    directed_end_checked(w);
}

/* Section 4: nothing is committed until it is on the disk of S, whether S leads or follows. */
static void two_voters_commit_only_together(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        enum err outcome = ERR_N;
        bool done = false;

        directed_begin_real(w, 2);
        w->nodes[i].disk.hold = true;
        clients_put(world_leader(w), "both", 3000, &done, &outcome);
        assert_false(world_run(w, MS(200), directed_is_done, &done));
        simdisk_release(&w->nodes[i].disk);
        assert_true(world_run(w, SECONDS(1), directed_is_done, &done));
        assert_int_equal(outcome, ERR_OK);
        directed_end_checked(w);
    }
}

/* Section 4: Z raises its term to floor, so that it votes for itself only above it. */
static void a_needed_voter_campaigns_above_the_floor(void **state)
{
    (void)state;
    begin_empty(2);
    directed_say_report(w, 2, &(struct directed_report){REPORT_WHOLE, 5, {1, 1}, &two, &two});
    directed_elect(w);
    assert_int_equal(directed_node(w)->disk.term, 6);
    directed_end_checked(w);
}

/* Section 4: if a configuration with more voters counts too, b is the best log of all. */
static void the_best_log_may_be_that_of_a_third_voter(void **state)
{
    static const struct directed_conf grown = {.index = 4, .voters = {1, 2, 3}};

    (void)state;
    begin_empty(3);
    directed_say_report(w, 2, &(struct directed_report){REPORT_WHOLE, 5, {4, 9}, &grown, &two});
    directed_say_report(w, 3, &(struct directed_report){0, 5, {5, 6}, &grown, &two});
    assert_false(directed_grants_vote(w, 2, 6, (struct log_end){4, 9}));
    assert_true(directed_grants_vote(w, 3, 6, (struct log_end){5, 6}));
    directed_end_checked(w);
}

/* Section 4: the probation also ends when Z leads. */
static void the_probation_ends_when_it_leads(void **state)
{
    (void)state;
    begin_empty(2);
    directed_say_report(w, 2, &(struct directed_report){REPORT_WHOLE, 5, {5, 3}, &two, &two});
    assert_true(directed_replicate(w, 2, 5, 3));
    directed_elect(w);
    assert_int_equal(phase(), PROBATION_REJOINING);
    directed_acknowledge(w, 2);
    assert_int_equal(phase(), PROBATION_VOTING);
    directed_end_checked(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_empty_voters_of_three_do_not_continue),
        cmocka_unit_test(a_vote_ends_the_pristine_state),
        cmocka_unit_test(a_cluster_is_new_if_all_are_pristine),
        cmocka_unit_test(a_replica_with_entries_begins_no_cluster),
        cmocka_unit_test(nothing_passes_until_all_have_answered),
        cmocka_unit_test(a_leader_below_the_floor_is_ignored),
        cmocka_unit_test(it_takes_no_part_in_elections),
        cmocka_unit_test(a_leader_reports_its_whole_log_after_the_barrier),
        cmocka_unit_test(only_a_current_leader_sets_the_target),
        cmocka_unit_test(the_probation_lasts_until_the_last_entry_is_stored),
        cmocka_unit_test(entries_of_another_leader_do_not_count),
        cmocka_unit_test(it_does_not_vote_in_the_term_of_its_leader),
        cmocka_unit_test(a_write_outlasts_the_disk_and_then_the_leader),
        cmocka_unit_test(each_configuration_needs_an_intact_majority),
        cmocka_unit_test(a_joining_replica_is_not_counted),
        cmocka_unit_test(a_voter_rejects_a_replica_that_missed_a_removal),
        cmocka_unit_test(a_leader_stores_a_change_before_it_sends_it),
        cmocka_unit_test(two_voters_commit_only_together),
        cmocka_unit_test(a_needed_voter_campaigns_above_the_floor),
        cmocka_unit_test(the_best_log_may_be_that_of_a_third_voter),
        cmocka_unit_test(the_probation_ends_when_it_leads),
    };

    return cmocka_run_group_tests_name("probation, directed", tests, NULL, NULL);
}
