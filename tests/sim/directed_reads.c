/*
 * A scene for each step of the argument at the top of readgate.c. That for
 * GUARD_BARRIER_BEFORE_CHANGE is in directed_members.c.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "directed.h"

static struct world world;
static struct world *const w = &world;

enum { READ_MS = 5000, PAYLOAD_BYTES_MAX = 32 };

struct scene_read {
    uint64_t round; /* the newest one in which puppet 2 was asked after the read had arrived */
    bool done;
    enum err outcome;
};

static void submit_read(struct scene_read *r)
{
    struct node *n = directed_node(w);

    *r = (struct scene_read){0};
    clients_read(n, "name", READ_MS, &r->done, &r->outcome);
    directed_settle(w);
    r->round = directed_take_id(w, 2, node_leads(n) ? FRAME_TERM_QUESTION : FRAME_READ_INDEX);
}

static bool is_served(const struct scene_read *r)
{
    return r->done && (r->outcome == ERR_OK || r->outcome == ERR_PROCESS_NOT_FOUND);
}

/* Puppet `from` says whether it is still in the term of replica 1. */
static void answer_term(uint64_t from, uint64_t round, bool yes)
{
    struct buf b;

    buf_init(&b, PAYLOAD_BYTES_MAX);
    buf_put_u8(&b, yes);
    buf_put_u64(&b, directed_raft(w)->current_term);
    directed_say(w, from, FRAME_TERM_ANSWER, round, &b);
    buf_fini(&b);
    directed_settle(w);
}

/* Puppet 2 reports its commit index. 0: it refuses. */
static void answer_index(uint64_t round, uint64_t index)
{
    struct buf b;

    buf_init(&b, PAYLOAD_BYTES_MAX);
    buf_put_u8(&b, index != 0);
    buf_put_u64(&b, directed_raft(w)->current_term);
    buf_put_u64(&b, index);
    directed_say(w, 2, FRAME_READ_INDEX_RESULT, round, &b);
    buf_fini(&b);
    directed_settle(w);
}

/* Puppet 2 sends a TERM_QUESTION or a READ_INDEX. */
static void ask_in_term(enum frame_type type, uint64_t term)
{
    struct buf b;

    buf_init(&b, PAYLOAD_BYTES_MAX);
    buf_put_u64(&b, term);
    directed_say(w, 2, type, 1, &b);
    buf_fini(&b);
    directed_settle(w);
}

static bool confirms_term(uint64_t term)
{
    struct cursor c = {0};

    ask_in_term(FRAME_TERM_QUESTION, term);
    if (!directed_take_payload(w, 2, FRAME_TERM_ANSWER, &c)) {
        return false;
    }
    return cursor_u8(&c) != 0;
}

static void acknowledge_all(void)
{
    for (uint64_t from = 2; from <= w->size; from++) {
        directed_acknowledge(w, from);
    }
}

/* Replica 1 leads in term 2, and has applied its barrier. */
static void begin_as_leader(unsigned replicas)
{
    directed_begin_with(w,
                        &(struct world_options){.seed = 1, .replicas = replicas, .puppets = ~1u});
    directed_elect(w);
    acknowledge_all();
}

/* --- Steps 1 to 4 ----------------------------------------------------------------------- */

/* Step 1, and step 3 with T_w < T: the previous leader may have committed entries 2 to 4. */
static void a_new_leader_waits_for_its_barrier(void **state)
{
    struct scene_read r;

    (void)state;
    directed_begin_with_log(w, 0);
    directed_elect(w);
    submit_read(&r);
    answer_term(2, r.round, true);
    assert_false(r.done);
    directed_acknowledge(w, 2);
    answer_term(2, directed_take_id(w, 2, FRAME_TERM_QUESTION), true);
    assert_true(is_served(&r));
    directed_end_checked(w);
}

/* Step 1: a majority says yes. Half is not enough, no voter counts twice, and a no never counts. */
static void a_read_needs_a_majority(void **state)
{
    struct scene_read r;

    (void)state;
    begin_as_leader(4);
    submit_read(&r);
    answer_term(2, r.round, true);
    answer_term(2, r.round, true);
    answer_term(3, r.round, false);
    assert_false(r.done);
    answer_term(4, r.round, true);
    assert_true(is_served(&r));
    directed_end_checked(w);
}

/* Step 1: the request was asked after t. */
static void an_earlier_round_confirms_no_later_read(void **state)
{
    struct scene_read early, late;

    (void)state;
    begin_as_leader(3);
    submit_read(&early);
    submit_read(&late);
    answer_term(2, early.round, true);
    assert_true(is_served(&early));
    assert_false(late.done);
    answer_term(2, late.round, true);
    assert_true(is_served(&late));
    directed_end_checked(w);
}

/* Step 2: a voter that has voted in T' does not confirm T, also after a restart. */
static void a_voter_of_a_newer_term_says_no(void **state)
{
    (void)state;
    directed_begin_with_log(w, 0);
    assert_true(confirms_term(2));
    assert_true(directed_grants_vote(w, 3, 3, (struct log_end){2, 4}));
    assert_false(confirms_term(2));
    directed_restart(w);
    directed_connect(w);
    assert_false(confirms_term(2));
    assert_true(confirms_term(3));
    directed_end_checked(w);
}

/* Step 3 with T_w = T, for the request of a follower: the leader notes c after t, and reports it
 * only after a round. */
static void the_read_index_includes_the_last_write(void **state)
{
    struct cursor c = {0};
    enum err outcome = ERR_N;
    bool done = false;

    (void)state;
    begin_as_leader(3);
    clients_put(directed_node(w), "name", READ_MS, &done, &outcome);
    directed_settle(w);
    directed_acknowledge(w, 3);
    assert_int_equal(outcome, ERR_OK);
    ask_in_term(FRAME_READ_INDEX, 2);
    assert_false(directed_take_payload(w, 2, FRAME_READ_INDEX_RESULT, &c));
    answer_term(3, directed_take_id(w, 3, FRAME_TERM_QUESTION), true);
    assert_true(directed_take_payload(w, 2, FRAME_READ_INDEX_RESULT, &c));
    assert_true(cursor_u8(&c));
    assert_int_equal(cursor_u64(&c), 2);
    assert_int_equal(cursor_u64(&c), simdisk_last(&directed_node(w)->disk));
    directed_end_checked(w);
}

/* Step 4: the state has applied c. It is not enough that the log has it. */
static void a_read_waits_until_its_index_is_applied(void **state)
{
    struct scene_read r;

    (void)state;
    directed_begin_with_log(w, 0);
    submit_read(&r);
    answer_index(r.round, 4);
    for (uint64_t commit = 2; commit <= 4; commit++) {
        assert_false(r.done);
        directed_append(
            w, &(struct directed_append){
                   .from = 2, .term = 2, .prev_index = 4, .prev_term = 2, .commit = commit});
        directed_settle(w);
    }
    assert_true(is_served(&r));
    directed_end_checked(w);
}

/* --- Followers, slow responses and clocks -------------------------------------------------- */

/* A follower asks for c after t. Neither an earlier response nor a refusal serves the read. */
static void a_follower_needs_an_index_from_after_the_read(void **state)
{
    struct scene_read early, late;

    (void)state;
    directed_begin_with_log(w, 0);
    submit_read(&early);
    submit_read(&late);
    answer_index(early.round, 1);
    assert_true(is_served(&early));
    answer_index(late.round, 0);
    assert_false(late.done);
    directed_end_checked(w);
}

/* A follower asks for c after t, so a request from before its restart does not count. */
static void a_response_to_an_earlier_process_is_ignored(void **state)
{
    struct scene_read early, late;

    (void)state;
    directed_begin_with_log(w, 0);
    submit_read(&early);
    directed_restart(w);
    directed_connect(w);
    assert_true(directed_replicate(w, 2, 2, 4));
    submit_read(&late);
    answer_index(early.round, 1);
    assert_false(late.done);
    answer_index(late.round, 1);
    assert_true(is_served(&late));
    directed_end_checked(w);
}

/* Slow answers: the response to a round also counts for the reads of earlier ones. */
static void a_later_round_confirms_earlier_reads(void **state)
{
    struct scene_read early, late;

    (void)state;
    begin_as_leader(3);
    submit_read(&early);
    submit_read(&late);
    answer_term(2, late.round, true);
    assert_true(is_served(&early));
    assert_true(is_served(&late));
    directed_end_checked(w);
}

/* No clock is trusted: neither a recent round nor recent heartbeats replace a new round. */
static void a_recent_confirmation_is_not_reused(void **state)
{
    struct scene_read r;

    (void)state;
    begin_as_leader(3);
    submit_read(&r);
    answer_term(2, r.round, true);
    assert_true(is_served(&r));
    submit_read(&r);
    acknowledge_all();
    assert_false(r.done);
    directed_end_checked(w);
}

/* A replica without persistent state confirms no term until its probation is over. */
static void a_replica_on_probation_confirms_nothing(void **state)
{
    static const struct directed_conf three = {.index = 1, .voters = {1, 2, 3}};
    struct directed_report report = {0, 2, {2, 4}, &three, &three};

    (void)state;
    directed_begin(w, 0);
    directed_wipe(directed_node(w));
    directed_connect(w);
    assert_false(confirms_term(1));
    directed_say_report(w, 2, &report);
    directed_say_report(w, 3, &report);
    assert_true(directed_replicate(w, 2, 2, 4));
    assert_false(confirms_term(2));
    report.flags = REPORT_LEADS;
    directed_say_report(w, 2, &report);
    assert_true(confirms_term(2));
    directed_end_checked(w);
}

/* "Leadership lost" in the diagram: the read waits for the index of the next leader. */
static void a_replaced_leader_asks_its_successor(void **state)
{
    struct scene_read r;

    (void)state;
    begin_as_leader(3);
    submit_read(&r);
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 3,
                                                 .prev_index = 2,
                                                 .prev_term = 2,
                                                 .commit = 3,
                                                 .count = 1,
                                                 .terms = {3}});
    directed_settle(w);
    assert_false(r.done);
    answer_index(directed_take_id(w, 2, FRAME_READ_INDEX), 3);
    assert_true(is_served(&r));
    directed_end_checked(w);
}

/* --- Changes of the configuration --------------------------------------------------------- */

static void promote_fourth(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_promote(&n->core->consensus, 4), ERR_OK);
}

static void remove_fourth(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_remove(&n->core->consensus, 4), ERR_OK);
}

/* Changes: C counts although it is not committed, and the round asks the added voter. */
static void a_voter_that_is_added_in_a_round_counts(void **state)
{
    static const struct directed_conf before = {.index = 1, .voters = {1, 2, 3}, .standby = 4};
    struct scene_read r;

    (void)state;
    directed_begin_with(w, &(struct world_options){.seed = 1, .replicas = 4, .puppets = 14});
    node_crash(directed_node(w));
    directed_store_conf(w, &before);
    node_start(directed_node(w));
    directed_elect(w);
    acknowledge_all();
    submit_read(&r);
    assert_int_equal(directed_take_id(w, 4, FRAME_TERM_QUESTION), 0);
    node_run(directed_node(w), promote_fourth, NULL);
    answer_term(2, r.round, true);
    world_pass(w, MS(w->tuning.heartbeat_ms));
    assert_false(r.done);
    answer_term(4, directed_take_id(w, 4, FRAME_TERM_QUESTION), true);
    assert_true(is_served(&r));
    directed_end_checked(w);
}

/* Changes: a voter that is removed during a round is no longer counted. */
static void a_voter_that_is_removed_in_a_round_does_not_count(void **state)
{
    struct scene_read r;

    (void)state;
    begin_as_leader(4);
    submit_read(&r);
    answer_term(4, r.round, true);
    node_run(directed_node(w), remove_fourth, NULL);
    directed_settle(w);
    assert_false(r.done);
    answer_term(2, r.round, true);
    assert_true(is_served(&r));
    directed_end_checked(w);
}

/* Changes, first case: L makes a change only after the previous one is committed. */
static void a_change_waits_for_the_previous_one(void **state)
{
    (void)state;
    begin_as_leader(4);
    node_run(directed_node(w), remove_fourth, NULL);
    directed_settle(w);
    assert_false(consensus_may_change(&directed_node(w)->core->consensus));
    directed_acknowledge(w, 2);
    assert_true(consensus_may_change(&directed_node(w)->core->consensus));
    directed_end_checked(w);
}

/* Changes, second case: a voter with an entry of T does not vote for a log without one. */
static void a_longer_log_of_an_earlier_term_gets_no_vote(void **state)
{
    (void)state;
    directed_begin(w, 0);
    assert_true(directed_replicate(w, 2, 3, 2));
    assert_false(directed_grants_vote(w, 3, 4, (struct log_end){2, 9}));
    assert_true(directed_grants_vote(w, 3, 5, (struct log_end){3, 2}));
    directed_end_checked(w);
}

/* Changes: a leader is never removed. */
static void a_leader_transfers_leadership_before_its_removal(void **state)
{
    struct service_members removal = {.op = SERVICE_MEMBERS_REMOVE};
    struct node *old;

    (void)state;
    directed_begin_real(w, 3);
    old = world_leader(w);
    removal.id = old->id;
    clients_ask(old, &removal, READ_MS);
    assert_true(world_run(w, MS(READ_MS), directed_another_leads, old));
    assert_true(consensus_is_voter(&world_leader(w)->core->consensus, old->id));
    world_pass(w, MS(READ_MS));
    assert_null(consensus_find_member(&w->members, old->id));
    directed_end_checked(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_leader_waits_for_its_barrier),
        cmocka_unit_test(a_read_needs_a_majority),
        cmocka_unit_test(an_earlier_round_confirms_no_later_read),
        cmocka_unit_test(a_voter_of_a_newer_term_says_no),
        cmocka_unit_test(the_read_index_includes_the_last_write),
        cmocka_unit_test(a_read_waits_until_its_index_is_applied),
        cmocka_unit_test(a_follower_needs_an_index_from_after_the_read),
        cmocka_unit_test(a_response_to_an_earlier_process_is_ignored),
        cmocka_unit_test(a_later_round_confirms_earlier_reads),
        cmocka_unit_test(a_recent_confirmation_is_not_reused),
        cmocka_unit_test(a_replica_on_probation_confirms_nothing),
        cmocka_unit_test(a_replaced_leader_asks_its_successor),
        cmocka_unit_test(a_voter_that_is_added_in_a_round_counts),
        cmocka_unit_test(a_voter_that_is_removed_in_a_round_does_not_count),
        cmocka_unit_test(a_change_waits_for_the_previous_one),
        cmocka_unit_test(a_longer_log_of_an_earlier_term_gets_no_vote),
        cmocka_unit_test(a_leader_transfers_leadership_before_its_removal),
    };

    return cmocka_run_group_tests_name("reads, directed", tests, NULL, NULL);
}
