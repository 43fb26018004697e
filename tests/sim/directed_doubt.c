/*
 * Which replicas a replica in doubt asks, and when it continues, if the logs end in different
 * configurations. Replica 1 is in doubt and accepts the loss. In its own log the voters are 1, 2
 * and 3, unless the test says otherwise. The sections are those at the top of doubt.c.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <string.h>

#include "directed.h"

enum { SETTLE_MS = 20 };
enum { VOTES = 1, ACCEPTS = 2, SETTLED = 4, NOTED = 8 };

static struct world world;
static struct world *const w = &world;

static const struct directed_conf three = {.index = 1, .voters = {1, 2, 3}};
static const struct directed_conf three_and_standby = {
    .index = 3, .voters = {1, 2, 3}, .standby = 4};
static const struct directed_conf four = {.index = 5, .voters = {1, 2, 3, 4}};

/* Starts replica 1 with the configuration `own` in entry 1 of its log. */
static void begin(const struct directed_conf *own)
{
    struct node *n;

    directed_begin_with(w, &(struct world_options){.seed = 1, .replicas = 4, .puppets = 14});
    n = directed_node(w);
    node_crash(n);
    directed_store_conf(w, own);
    simdisk_doubt(&n->disk, false);
    node_start(n);
    world_pass(w, MS(SETTLE_MS));
}

/* The sender is in the term of its last entry. */
static void respond(uint64_t from, uint8_t flags, struct log_end last,
                    const struct directed_conf *c)
{
    struct buf b;

    buf_init(&b, 1024);
    buf_put_u8(&b, flags);
    buf_put_u64(&b, last.term);
    buf_put_u64(&b, last.term);
    buf_put_u64(&b, last.index);
    directed_put_conf(&b, c);
    directed_say(w, from, FRAME_DOUBT_RESULT, 1, &b);
    buf_fini(&b);
    world_pass(w, MS(SETTLE_MS));
}

/* Responds as a replica that has stored the loss. */
static void tell(uint64_t from, uint8_t flags, uint64_t last_index, const struct directed_conf *c)
{
    respond(from, flags | NOTED, (struct log_end){1, last_index}, c);
}

static bool accepted(void)
{
    return directed_node(w)->core->doubt.accepted;
}

static const char *why(void)
{
    static char text[PROBATION_WHY_MAX];

    doubt_why(&directed_node(w)->core->doubt, text, sizeof text);
    return text;
}

/* Sections 1 and 4: each voter has to respond, and to have its term and vote. */
static void all_voters_are_asked(void **state)
{
    (void)state;
    begin(&three);
    tell(2, ACCEPTS, 1, &three);
    assert_false(accepted());
    assert_string_equal(why(), "--accept-data-loss is not enough on its own; waiting for that "
                               "option, or persistent state, on replica 3");
    tell(3, 0, 1, &three); /* without a past, so it cannot accept */
    assert_false(accepted());
    tell(3, ACCEPTS, 7, &three);
    assert_true(accepted());
    assert_int_equal(directed_node(w)->core->consensus.raftio.gate.log_floor_index, 7);
    directed_end_checked(w);
}

/* Any of them may become the leader, also after a crash. */
static void all_members_store_the_loss_before_a_vote(void **state)
{
    (void)state;
    begin(&three);
    respond(2, ACCEPTS, (struct log_end){1, 1}, &three);
    assert_int_equal(directed_node(w)->disk.loss.index, 0);
    respond(3, VOTES, (struct log_end){1, 7}, &three);
    assert_int_equal(directed_node(w)->disk.loss.index, 7);
    tell(2, ACCEPTS, 1, &three);
    assert_false(accepted());
    assert_non_null(strstr(why(), "waiting for replica 3 to store the loss"));
    tell(3, VOTES, 7, &three);
    assert_true(accepted());
    directed_end_checked(w);
}

/* Section 1. In the logs of 1, 2 and 3, replica 4 is a standby. Its promotion was in their lost
 * last write. Replica 4 has the entries that were committed after it. */
static void a_promotion_in_the_lost_tail(void **state)
{
    (void)state;
    begin(&three_and_standby);
    tell(2, ACCEPTS, 4, &three_and_standby);
    tell(3, ACCEPTS, 4, &three_and_standby);
    assert_false(accepted());
    assert_non_null(strstr(why(), "on replica 4"));
    tell(4, VOTES, 6, &four);
    assert_true(accepted());
    assert_int_equal(directed_node(w)->core->consensus.raftio.gate.log_floor_index, 6);
    directed_end_checked(w);
}

/* Sections 1 and 4. Only the log of replica 2 names replica 4. Members that other replicas name are
 * asked too. */
static void members_that_others_know(void **state)
{
    (void)state;
    begin(&three);
    tell(2, ACCEPTS, 3, &three_and_standby);
    tell(3, ACCEPTS, 1, &three);
    assert_false(accepted());
    assert_non_null(strstr(why(), "on replica 4"));
    tell(4, 0, 2, &three); /* it joins, so it cannot have forgotten a vote */
    assert_true(accepted());
    assert_int_equal(directed_node(w)->core->consensus.raftio.gate.log_floor_index, 3);
    directed_end_checked(w);
}

/* Section 2: a replica with the best log must be able to lead. */
static void a_standby_that_has_most(void **state)
{
    (void)state;
    begin(&three_and_standby);
    tell(2, ACCEPTS, 4, &three_and_standby);
    tell(3, ACCEPTS, 4, &three_and_standby);
    tell(4, VOTES, 6, &three_and_standby);
    assert_false(accepted());
    assert_non_null(strstr(why(), "without a vote holds more"));
    directed_end_checked(w);
}

/* Section 1: configurations before a committed one do not count. */
static void a_removed_voter_is_not_waited_for(void **state)
{
    static const struct directed_conf two = {.index = 4, .voters = {1, 2}};

    (void)state;
    begin(&three);
    tell(2, VOTES, 4, &two); /* this configuration may never have been committed */
    assert_false(accepted());
    assert_non_null(strstr(why(), "on replica 3"));
    tell(2, VOTES | SETTLED, 4, &two);
    assert_true(accepted());
    directed_end_checked(w);
}

/* Section 2. Two voters have a past. In the configuration of replica 4 they are no majority, but in
 * that of the other replicas they are. */
static void a_majority_that_kept_its_data_decides(void **state)
{
    (void)state;
    begin(&three);
    tell(2, VOTES, 1, &three);
    tell(3, VOTES, 1, &three);
    tell(4, ACCEPTS, 5, &four);
    assert_false(accepted());
    assert_non_null(strstr(why(), "could still elect"));
    directed_end_checked(w);
}

/* Section 2. Replica 3 needs the vote of replica 2, whose log is better. Replica 2 needs the vote
 * of a replica in doubt. */
static void replicas_that_kept_their_data_cannot_elect(void **state)
{
    (void)state;
    begin(&three);
    tell(2, VOTES, 5, &four);
    tell(3, VOTES, 1, &three);
    tell(4, ACCEPTS, 5, &four);
    assert_true(accepted());
    directed_end_checked(w);
}

/* Section 1: only a member of a committed configuration makes the older ones obsolete. */
static void a_removed_replica_settles_nothing(void **state)
{
    static const struct directed_conf without_2 = {.index = 4, .voters = {1, 3}};

    (void)state;
    begin(&three);
    tell(2, SETTLED, 4, &without_2);
    tell(3, ACCEPTS, 4, &without_2);
    assert_false(accepted());
    tell(3, ACCEPTS | SETTLED, 4, &without_2);
    assert_true(accepted());
    directed_end_checked(w);
}

/* Replica 2 has the best log, which ends with entry 4 of term 5. That of replica 3 is longer. */
static void begin_accepted(void)
{
    begin(&three);
    directed_connect(w);
    respond(2, ACCEPTS | NOTED, (struct log_end){5, 4}, &three);
    respond(3, ACCEPTS | NOTED, (struct log_end){3, 9}, &three);
    assert_true(accepted());
}

/* Section 2: a replica of A votes only for a log that is at least as good as b. */
static void only_the_best_log_gets_a_vote(void **state)
{
    (void)state;
    begin_accepted();
    assert_false(directed_grants_vote(w, 3, 6, (struct log_end){3, 9}));
    assert_false(directed_grants_vote(w, 3, 6, (struct log_end){5, 3}));
    assert_true(directed_grants_vote(w, 2, 6, (struct log_end){5, 4}));
    directed_end_checked(w);
}

/* Section 2: it becomes a candidate only if its own log is as good. */
static void only_the_best_log_campaigns(void **state)
{
    (void)state;
    begin_accepted();
    assert_true(directed_replicate(w, 2, 5, 3));
    assert_false(directed_campaigns(w));
    assert_true(directed_replicate(w, 2, 5, 4));
    assert_true(directed_campaigns(w));
    directed_end_checked(w);
}

/* Section 2: leaders of earlier terms are ignored, but not that of the latest one. */
static void an_earlier_leader_is_ignored(void **state)
{
    (void)state;
    begin_accepted();
    assert_false(directed_replicate(w, 3, 3, 9));
    assert_true(directed_replicate(w, 2, 5, 4));
    directed_end_checked(w);
}

/* Replica 1 votes for replica 3 in term 7, and is then in doubt. Replica 2 has the best log, and is
 * still in term 5. */
static void begin_accepted_after_a_vote(void)
{
    directed_begin(w, 0);
    assert_true(directed_grants_vote(w, 3, 7, (struct log_end){1, 1}));
    node_crash(directed_node(w));
    simdisk_doubt(&directed_node(w)->disk, false);
    node_start(directed_node(w));
    directed_connect(w);
    respond(2, ACCEPTS | NOTED, (struct log_end){5, 4}, &three);
    tell(3, ACCEPTS, 1, &three);
    assert_true(accepted());
}

/* First assumption: the term and the vote are intact. */
static void it_does_not_vote_twice_in_a_term(void **state)
{
    (void)state;
    begin_accepted_after_a_vote();
    assert_false(directed_grants_vote(w, 2, 7, (struct log_end){5, 4}));
    assert_true(directed_grants_vote(w, 2, 8, (struct log_end){5, 4}));
    directed_end_checked(w);
}

/* Section 2: requests for votes in terms below the floor pass. */
static void the_best_candidate_learns_the_term(void **state)
{
    struct raft_message m = {0};

    (void)state;
    begin_accepted_after_a_vote();
    directed_ask_vote(w,
                      &(struct raft_request_vote){
                          .term = 6, .candidate_id = 2, .last_log_index = 4, .last_log_term = 5});
    directed_settle(w);
    assert_true(directed_take(w, 2, RAFT_IO_REQUEST_VOTE_RESULT, &m));
    assert_int_equal(m.request_vote_result.term, 7);
    directed_end_checked(w);
}

/* Section 3: an entry is lost only if every replica has lost it. */
static void one_copy_of_a_write_is_enough(void **state)
{
    (void)state;
    for (unsigned keeper = 0; keeper < 3; keeper++) {
        directed_begin_real(w, 3);
        assert_int_equal(directed_write(world_leader(w), "kept"), ERR_OK);
        directed_settle(w);
        for (unsigned i = 0; i < 3; i++) {
            node_crash(&w->nodes[i]);
            simdisk_doubt(&w->nodes[i].disk, i != keeper);
        }
        world_start(w);
        assert_true(world_run(w, SECONDS(30), directed_another_leads, NULL));
        assert_ptr_equal(world_leader(w), &w->nodes[keeper]);
        directed_end_checked(w);
    }
}

/* Section 4: a voter without persistent state cannot accept, although it has the option. */
static void an_empty_replica_does_not_accept(void **state)
{
    struct cursor c = {0};

    (void)state;
    directed_begin(w, 0);
    directed_wipe(directed_node(w));
    directed_connect(w);
    directed_say(w, 2, FRAME_DOUBT, 1, &(struct buf){0});
    directed_settle(w);
    assert_true(directed_take_payload(w, 2, FRAME_DOUBT_RESULT, &c));
    assert_int_equal(cursor_u8(&c) & (VOTES | ACCEPTS), 0);
    directed_end_checked(w);
}

static void the_only_voter_continues_alone(void **state)
{
    static const struct directed_conf one = {.index = 1, .voters = {1}};

    (void)state;
    begin(&one);
    assert_true(accepted());
    world_pass(w, MS(1000)); /* longer than an election timeout */
    assert_true(directed_node(w)->disk.voter);
    assert_false(directed_node(w)->disk.doubt);
    directed_end_checked(w);
}

static bool is_ready(struct world *of, void *data)
{
    (void)data;
    return core_ready(of->nodes[0].core);
}

/* After a pause, writes wait until a leader is confirmed, which in turn waits for the raise. */
static void a_leader_that_was_paused_raises_the_revision(void **state)
{
    enum { REPLICAS = 3 };

    (void)state;
    directed_begin_real(w, REPLICAS);
    world_pass(w, SECONDS(1));
    for (unsigned i = 0; i < REPLICAS; i++) {
        node_crash(&w->nodes[i]);
        simdisk_doubt(&w->nodes[i].disk, false);
    }
    for (unsigned i = 0; i < REPLICAS; i++) {
        node_start(&w->nodes[i]);
        world_pass(w, MS(SETTLE_MS));
        node_pause(&w->nodes[i], SECONDS(2));
    }
    assert_true(world_run(w, SECONDS(30), is_ready, NULL));
    assert_false(w->failed);
    world_fini(w);
}

static void nonsense_is_refused(void **state)
{
    uint8_t bytes[40] = {0};
    struct frame f = {.type = FRAME_DOUBT_RESULT, .id = 1, .payload = bytes};

    (void)state;
    begin(&three);
    for (f.payload_len = 0; f.payload_len < sizeof bytes; f.payload_len++) {
        assert_int_equal(core_on_frame(directed_node(w)->core, 2, &f), ERR_MALFORMED);
    }
    directed_end_checked(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_voters_are_asked),
        cmocka_unit_test(all_members_store_the_loss_before_a_vote),
        cmocka_unit_test(a_promotion_in_the_lost_tail),
        cmocka_unit_test(members_that_others_know),
        cmocka_unit_test(a_standby_that_has_most),
        cmocka_unit_test(a_removed_voter_is_not_waited_for),
        cmocka_unit_test(a_majority_that_kept_its_data_decides),
        cmocka_unit_test(replicas_that_kept_their_data_cannot_elect),
        cmocka_unit_test(a_removed_replica_settles_nothing),
        cmocka_unit_test(only_the_best_log_gets_a_vote),
        cmocka_unit_test(only_the_best_log_campaigns),
        cmocka_unit_test(an_earlier_leader_is_ignored),
        cmocka_unit_test(it_does_not_vote_twice_in_a_term),
        cmocka_unit_test(the_best_candidate_learns_the_term),
        cmocka_unit_test(one_copy_of_a_write_is_enough),
        cmocka_unit_test(an_empty_replica_does_not_accept),
        cmocka_unit_test(the_only_voter_continues_alone),
        cmocka_unit_test(a_leader_that_was_paused_raises_the_revision),
        cmocka_unit_test(nonsense_is_refused),
    };

    return cmocka_run_group_tests_name("doubt, directed", tests, NULL, NULL);
}
