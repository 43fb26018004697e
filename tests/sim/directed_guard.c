/*
 * Rules of the guard that random runs seldom need. Each rule has a sequence of events that needs
 * it, which runs once with the rule and once without. The events are the same, and the results
 * differ.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <string.h>

#include "directed.h"

static struct world world;
static struct world *const w = &world;

/* --- R1: figure 8 of the Raft paper ------------------------------------------------ */

/*
 * 1. Replica 1 received entries 2 to 4 from the leader of term 2. No other replica has them.
 * 2. Replica 3 led in term 3, and has a different entry 2.
 * 3. Replica 1 is elected in term 4 by replica 2, which then stores the old entries. Replica 1
 *    crashes before any entry of term 4 is durable.
 * 4. Replica 3 is elected in term 5, and overwrites the old entries. Raft allows this, because they
 *    were not committed.
 */
static bool figure_8(uint32_t off)
{
    struct node *n = directed_node(w);
    bool committed;

    directed_begin_with_log(w, off);
    /* Replica 1 knows term 3, because it was asked for a vote. */
    directed_ask_vote(w, &(struct raft_request_vote){.term = 3,
                                                     .candidate_id = 3,
                                                     .last_log_index = 1,
                                                     .last_log_term = 1,
                                                     .disrupt_leader = true});
    n->disk.hold = true;
    directed_elect(w);
    assert_int_equal(directed_raft(w)->current_term, 4);
    directed_say_result(w, 2, &(struct raft_append_entries_result){.term = 4, .last_log_index = 4});
    directed_settle(w);
    committed = directed_raft(w)->last_applied >= 2;
    node_crash(n);
    n->disk.count = 4; /* no entry of term 4 was durable */
    simdisk_release(&n->disk);
    node_start(n);
    world_pass(w, MS(300));
    directed_append(w, &(struct directed_append){.from = 3,
                                                 .term = 5,
                                                 .prev_index = 1,
                                                 .prev_term = 1,
                                                 .commit = 2,
                                                 .count = 1,
                                                 .terms = {3}});
    directed_settle(w);
    return committed;
}

static void r1_on(void **state)
{
    (void)state;
    assert_false(figure_8(0));
    assert_false(w->failed);
    assert_int_equal(directed_raft(w)->last_applied, 2);
    directed_end(w);
}

static void r1_off_loses_a_committed_entry(void **state)
{
    (void)state;
    assert_true(figure_8(RULE(GUARD_OWN_TERM_BARRIER)));
    assert_true(w->failed);
    assert_non_null(strstr(w->why, "applies another entry 2"));
    directed_end(w);
}

/* --- R2: positions never compared ------------------------------------------------------ */

static uint64_t acknowledged_to_new_leader(uint32_t off)
{
    struct raft_message m = {0};

    directed_begin_with_log(w, off);
    /* The leader of term 3 does not know entries 2 to 4, and sends a heartbeat after entry 1. */
    directed_append(w, &(struct directed_append){
                           .from = 3, .term = 3, .prev_index = 1, .prev_term = 1, .commit = 1});
    directed_settle(w);
    assert_true(directed_take(w, 3, RAFT_IO_APPEND_ENTRIES_RESULT, &m));
    assert_int_equal(m.append_entries_result.rejected, 0);
    directed_end(w);
    return m.append_entries_result.last_log_index;
}

static void r2_on(void **state)
{
    (void)state;
    assert_int_equal(acknowledged_to_new_leader(0), 1);
}

static void r2_off_acknowledges_entries_that_differ(void **state)
{
    (void)state;
    assert_int_equal(acknowledged_to_new_leader(RULE(GUARD_ACK_ONLY_COMPARED)), 4);
}

/* --- R3: results that outlive their term ---------------------------------------------- */

static bool late_result(uint32_t off, struct raft_message *ret)
{
    bool sent;

    directed_begin(w, off);
    directed_node(w)->disk.hold = true;
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 2, .prev_index = 1, .prev_term = 1, .count = 2, .terms = {2, 2}});
    directed_append(
        w, &(struct directed_append){.from = 3, .term = 3, .prev_index = 1, .prev_term = 1});
    directed_settle(w);
    directed_forget(w); /* the answer to the heartbeat */
    simdisk_release(&directed_node(w)->disk);
    directed_settle(w);
    sent = directed_take(w, 3, RAFT_IO_APPEND_ENTRIES_RESULT, ret);
    directed_end(w);
    return sent;
}

static void r3_on(void **state)
{
    struct raft_message m = {0};

    (void)state;
    assert_false(late_result(0, &m));
}

static void r3_off_acknowledges_old_entries_to_a_new_leader(void **state)
{
    struct raft_message m = {0};

    (void)state;
    assert_true(late_result(RULE(GUARD_DROP_STALE_RESULTS), &m));
    assert_int_equal(m.append_entries_result.term, 3);
    assert_int_equal(m.append_entries_result.rejected, 0);
    assert_int_equal(m.append_entries_result.last_log_index, 3);
}

/* The entries become durable after the replica has left the term of their leader, so there is no
 * leader to acknowledge them to. GUARD_STORE_BEFORE_ELECTION is off in both runs, because with it
 * the replica would not become a candidate while entries are being written. */
static void answer_nobody(uint32_t off)
{
    directed_begin(w, off | RULE(GUARD_STORE_BEFORE_ELECTION));
    directed_node(w)->disk.hold = true;
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 2, .prev_index = 1, .prev_term = 1, .count = 1, .terms = {2}});
    world_pass(w, MS(1000));
    assert_int_equal(directed_raft(w)->state, RAFT_CANDIDATE);
    directed_ask_vote(w,
                      &(struct raft_request_vote){
                          .term = 9, .candidate_id = 3, .last_log_index = 1, .last_log_term = 1});
    assert_int_equal(directed_raft(w)->state, RAFT_FOLLOWER);
    simdisk_release(&directed_node(w)->disk);
    directed_settle(w);
}

static void r3_on_sends_no_answer(void **state)
{
    (void)state;
    answer_nobody(0);
    assert_false(w->failed);
    directed_end(w);
}

static void r3_off_sends_without_a_leader(void **state)
{
    (void)state;
    answer_nobody(RULE(GUARD_DROP_STALE_RESULTS));
    assert_true(w->failed);
    assert_non_null(strstr(w->why, "to replica 0"));
    directed_end(w);
}

/* --- R4: storage that failed -------------------------------------------------------------- */

static void fail_a_write(uint32_t off)
{
    directed_begin(w, off);
    directed_node(w)->disk.fail_appends = 1;
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 2, .prev_index = 1, .prev_term = 1, .count = 1, .terms = {2}});
    directed_settle(w);
}

static void r4_on_ends_the_process(void **state)
{
    (void)state;
    fail_a_write(0);
    assert_false(w->failed);
    assert_int_equal(directed_node(w)->fatals, 1);
    assert_false(directed_node(w)->up);
    directed_end(w);
}

static void r4_off_acknowledges_missing_entries(void **state)
{
    struct raft_message m = {0};

    (void)state;
    fail_a_write(RULE(GUARD_EXIT_ON_ERROR));
    assert_true(directed_node(w)->up);
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 2, .prev_index = 2, .prev_term = 2, .count = 1, .terms = {2}});
    directed_settle(w);
    assert_true(directed_take_last(w, 2, RAFT_IO_APPEND_ENTRIES_RESULT, &m));
    assert_int_equal(m.append_entries_result.rejected, 0);
    /* Entry 3 was acknowledged, but was written at the position of entry 2. */
    assert_int_equal(simdisk_last(&directed_node(w)->disk), 2);
    directed_end(w);
}

static void r4_on_ends_for_a_term_that_cannot_be_written(void **state)
{
    (void)state;
    directed_begin(w, 0);
    directed_node(w)->disk.fail_metadata = true;
    directed_append(
        w, &(struct directed_append){.from = 2, .term = 7, .prev_index = 1, .prev_term = 1});
    assert_int_equal(directed_node(w)->fatals, 1);
    assert_false(w->failed);
    directed_end(w);
}

/* --- R5: two votes in a term ------------------------------------------------------------------ */

static void begin_transfer(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_transfer(&n->core->consensus, 2), ERR_OK);
}

static unsigned votes_while_handing_over(uint32_t off)
{
    struct raft_message m = {0};
    unsigned votes = 0;

    directed_begin(w, off);
    directed_elect(w);
    directed_settle(w);
    directed_forget(w);
    node_run(directed_node(w), begin_transfer, NULL);
    for (uint64_t candidate = 3; candidate >= 2; candidate--) {
        directed_ask_vote(w, &(struct raft_request_vote){.term = 9,
                                                         .candidate_id = candidate,
                                                         .last_log_index = 100,
                                                         .last_log_term = 8,
                                                         .disrupt_leader = true});
        directed_settle(w);
        if (directed_take(w, candidate, RAFT_IO_REQUEST_VOTE_RESULT, &m)) {
            assert_int_equal(m.request_vote_result.term, 9);
            votes += m.request_vote_result.vote_granted;
        }
    }
    directed_end(w);
    return votes;
}

static void r5_on(void **state)
{
    (void)state;
    assert_int_equal(votes_while_handing_over(0), 1);
}

static void r5_off_votes_twice(void **state)
{
    (void)state;
    assert_int_equal(votes_while_handing_over(RULE(GUARD_ONE_VOTE_PER_TERM)), 2);
}

/* --- R6: elections with a log that is not on disk -------------------------------------- */

static bool campaigns_unpersisted(uint32_t off)
{
    struct raft_message m = {0};
    bool campaigns;

    directed_begin(w, off);
    directed_node(w)->disk.hold = true;
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 2, .prev_index = 1, .prev_term = 1, .count = 1, .terms = {2}});
    directed_say_timeout_now(
        w, 2, &(struct raft_timeout_now){.term = 2, .last_log_index = 2, .last_log_term = 2});
    directed_settle(w);
    campaigns = directed_take(w, 3, RAFT_IO_REQUEST_VOTE, &m);
    assert_true(!campaigns || m.request_vote.last_log_index == 2);
    directed_end(w);
    return campaigns;
}

static void r6_on(void **state)
{
    (void)state;
    assert_false(campaigns_unpersisted(0));
}

static void r6_off_campaigns_with_entries_that_are_not_durable(void **state)
{
    (void)state;
    assert_true(campaigns_unpersisted(RULE(GUARD_STORE_BEFORE_ELECTION)));
}

/* --- R11: rejections that hide the term ------------------------------------------------ */

static uint64_t term_told_to_candidate(uint32_t off)
{
    struct raft_message m = {0};

    directed_begin_with_log(w, off);
    directed_append(
        w, &(struct directed_append){.from = 2, .term = 8, .prev_index = 4, .prev_term = 2});
    world_pass(w, MS(1000)); /* longer than an election timeout */
    directed_forget(w);
    /* Replica 3 has an old term and a shorter log. */
    directed_ask_vote(w, &(struct raft_request_vote){.term = 3,
                                                     .candidate_id = 3,
                                                     .last_log_index = 1,
                                                     .last_log_term = 1,
                                                     .pre_vote = true});
    directed_settle(w);
    assert_true(directed_take(w, 3, RAFT_IO_REQUEST_VOTE_RESULT, &m));
    assert_false(m.request_vote_result.vote_granted);
    directed_end(w);
    return m.request_vote_result.term;
}

static void r11_on(void **state)
{
    (void)state;
    assert_int_equal(term_told_to_candidate(0), 8);
}

static void r11_off_hides_its_term(void **state)
{
    (void)state;
    assert_int_equal(term_told_to_candidate(RULE(GUARD_REJECT_WITH_OWN_TERM)), 3);
}

/* --- R12: commit indexes beyond what was compared
 * -------------------------------------------------- */

static uint64_t commits_of_new_leader(uint32_t off)
{
    uint64_t commit;

    directed_begin_with_log(w, off);
    /* In term 3 different entries 2 to 4 were committed. */
    directed_append(w, &(struct directed_append){
                           .from = 3, .term = 3, .prev_index = 1, .prev_term = 1, .commit = 4});
    directed_settle(w);
    commit = directed_raft(w)->commit_index;
    directed_end(w);
    return commit;
}

static void r12_on(void **state)
{
    (void)state;
    assert_int_equal(commits_of_new_leader(0), 1);
}

static void r12_off_commits_entries_that_differ(void **state)
{
    (void)state;
    assert_int_equal(commits_of_new_leader(RULE(GUARD_COMMIT_ONLY_COMPARED)), 4);
}

/* --- R14: a follower that lost its disk
 * -------------------------------------------------------------- */

static bool begins_anew(uint32_t off)
{
    struct raft_message m = {0};
    bool anew = false;

    directed_begin_with_log(w, off);
    directed_elect(w);
    directed_settle(w);
    directed_say_result(w, 2, &(struct raft_append_entries_result){.term = 3, .last_log_index = 5});
    directed_settle(w);
    directed_forget(w);
    for (unsigned i = 0; i < 5; i++) {
        /* Replica 2 has only the entry of the bootstrap. */
        directed_say_result(
            w, 2,
            &(struct raft_append_entries_result){.term = 3, .rejected = 5, .last_log_index = 1});
        world_pass(w, MS(50));
    }
    while (directed_take(w, 2, RAFT_IO_APPEND_ENTRIES, &m)) {
        anew = anew || m.append_entries.prev_log_index == 1;
    }
    directed_end(w);
    return anew;
}

static void r14_on(void **state)
{
    (void)state;
    assert_true(begins_anew(0));
}

static void r14_off_never_sends_the_lost_entries(void **state)
{
    (void)state;
    assert_false(begins_anew(RULE(GUARD_RESET_LOST_PROGRESS)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(r1_on),
        cmocka_unit_test(r1_off_loses_a_committed_entry),
        cmocka_unit_test(r2_on),
        cmocka_unit_test(r2_off_acknowledges_entries_that_differ),
        cmocka_unit_test(r3_on),
        cmocka_unit_test(r3_off_acknowledges_old_entries_to_a_new_leader),
        cmocka_unit_test(r3_on_sends_no_answer),
        cmocka_unit_test(r3_off_sends_without_a_leader),
        cmocka_unit_test(r4_on_ends_the_process),
        cmocka_unit_test(r4_off_acknowledges_missing_entries),
        cmocka_unit_test(r4_on_ends_for_a_term_that_cannot_be_written),
        cmocka_unit_test(r5_on),
        cmocka_unit_test(r5_off_votes_twice),
        cmocka_unit_test(r6_on),
        cmocka_unit_test(r6_off_campaigns_with_entries_that_are_not_durable),
        cmocka_unit_test(r11_on),
        cmocka_unit_test(r11_off_hides_its_term),
        cmocka_unit_test(r12_on),
        cmocka_unit_test(r12_off_commits_entries_that_differ),
        cmocka_unit_test(r14_on),
        cmocka_unit_test(r14_off_never_sends_the_lost_entries),
    };

    return cmocka_run_group_tests_name("guard, directed", tests, NULL, NULL);
}
