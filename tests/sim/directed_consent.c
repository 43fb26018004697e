/*
 * A scene for each rule at the top of consent.h.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "directed.h"

static struct world world;
static struct world *const w = &world;

/* Longer than the time after which a failed note is written again. */
enum { CHANGE_MS = 15000 };

/* --- The voter that is asked ------------------------------------------------------------ */

/* Replica 2 asks replica 1 for its consent, or ends it. */
static void request_consent(uint64_t term, uint64_t round, bool agrees)
{
    struct buf b;

    buf_init(&b, 16);
    buf_put_u64(&b, term);
    buf_put_u8(&b, agrees);
    directed_say(w, 2, FRAME_CONSENT, round, &b);
    buf_fini(&b);
}

static bool is_witness(void)
{
    return (directed_probe(w).flags & REPORT_WHOLE) != 0;
}

static void fail_notes(bool fail)
{
    w->tuning.snapshot_error_per_mille = fail ? 1000 : 0;
}

/* Replica 1 follows puppet 2 in term 2. */
static void begin_as_witness(void)
{
    directed_begin_with(w, &(struct world_options){.seed = 1, .replicas = 2, .puppets = 2});
    assert_true(directed_replicate(w, 2, 2, 2));
    request_consent(2, 2, false);
    assert_true(is_witness());
    directed_forget(w);
}

/* The voter notes on its disk that it may lack entries, until the leader ends the consent. */
static void a_consent_outlasts_a_restart(void **state)
{
    (void)state;
    begin_as_witness();
    request_consent(2, 3, true);
    directed_restart(w);
    directed_connect(w);
    assert_false(is_witness());
    request_consent(2, 4, false);
    assert_true(is_witness());
    directed_end_checked(w);
}

/* If a note cannot be written, the request is not answered, and the note in memory is used. */
static void the_response_waits_for_the_note(void **state)
{
    (void)state;
    begin_as_witness();
    fail_notes(true);
    request_consent(2, 3, true);
    assert_false(is_witness());
    assert_int_equal(directed_take_id(w, 2, FRAME_CONSENT_RESULT), 0);
    fail_notes(false);
    world_pass(w, MS(CHANGE_MS));
    assert_int_equal(directed_take_id(w, 2, FRAME_CONSENT_RESULT), 3);
    assert_true(directed_node(w)->disk.note.agreed);
    directed_end_checked(w);
}

/* End of consent: a request that is older than the note is ignored. */
static void a_late_request_ends_no_consent(void **state)
{
    (void)state;
    begin_as_witness();
    request_consent(2, 3, true);
    request_consent(2, 2, false);
    assert_false(is_witness());
    request_consent(3, 1, true);
    request_consent(2, 4, false);
    assert_false(is_witness());
    directed_end_checked(w);
}

/* The consent ends with a stored entry of a later term. The term alone is not enough. */
static void an_entry_of_a_later_term_ends_the_consent(void **state)
{
    (void)state;
    begin_as_witness();
    request_consent(2, 3, true);
    directed_node(w)->disk.hold = true;
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 3, .prev_index = 2, .prev_term = 2, .count = 1, .terms = {3}});
    assert_false(is_witness());
    simdisk_release(&directed_node(w)->disk);
    directed_settle(w);
    assert_true(is_witness());
    directed_end_checked(w);
}

/* Before FEATURE_TWO_VOTERS, nothing is asked or noted. */
static void an_older_cluster_has_no_witness(void **state)
{
    (void)state;
    directed_begin_with(
        w, &(struct world_options){.seed = 1, .replicas = 2, .puppets = 2, .lacks_level = true});
    directed_elect(w);
    directed_acknowledge(w, 2);
    assert_true(consent_given(&directed_node(w)->core->consent, 2));
    assert_false(is_witness());
    directed_end_checked(w);
}

/* --- Real replicas, of which replica 2 leads ---------------------------------------------- */

static struct node *const follower = &world.nodes[0];
static struct node *const leader = &world.nodes[1];

static void request_change(const struct service_members *change)
{
    clients_ask(leader, change, 2 * CHANGE_MS);
    world_pass(w, SECONDS(3));
}

static void begin_real(unsigned replicas)
{
    directed_begin_real(w, replicas);
    request_change(&(struct service_members){.op = SERVICE_MEMBERS_TRANSFER, .id = leader->id});
    assert_ptr_equal(world_leader(w), leader);
    assert_true(consent_is_whole(&follower->core->consent));
}

static void begin_without_the_third(void)
{
    begin_real(3);
    node_crash(&w->nodes[2]);
    simdisk_wipe(&w->nodes[2].disk);
    w->nodes[2].joins = true;
    request_change(&(struct service_members){.op = SERVICE_MEMBERS_REMOVE, .id = 3});
    assert_int_equal(consensus_members(&follower->core->consensus), 2);
}

static const struct service_members addition = {
    .op = SERVICE_MEMBERS_ADD, .id = 3, .peer_address = "new:7101", .http_address = "new:8101"};

/* The leader asks before it removes one of two voters. */
static void a_removal_waits_for_the_consent(void **state)
{
    (void)state;
    begin_real(2);
    fail_notes(true);
    request_change(&(struct service_members){.op = SERVICE_MEMBERS_REMOVE, .id = follower->id});
    assert_int_equal(consensus_voters(&leader->core->consensus), 2);
    fail_notes(false);
    world_pass(w, MS(CHANGE_MS));
    assert_int_equal(consensus_voters(&leader->core->consensus), 1);
    directed_end_checked(w);
}

/* The leader asks before it adds a third voter. */
static void a_promotion_waits_for_the_consent(void **state)
{
    (void)state;
    begin_without_the_third();
    request_change(&addition);
    fail_notes(true);
    node_start(&w->nodes[2]);
    world_pass(w, SECONDS(3));
    assert_true(w->nodes[2].disk.voter);
    assert_int_equal(consensus_voters(&leader->core->consensus), 2);
    fail_notes(false);
    world_pass(w, MS(CHANGE_MS));
    assert_int_equal(consensus_voters(&leader->core->consensus), 3);
    directed_end_checked(w);
}

/* End of consent: only after the other voter has everything that was committed. */
static void the_consent_lasts_while_entries_are_missing(void **state)
{
    (void)state;
    begin_real(3);
    assert_false(consent_given(&leader->core->consent, follower->id));
    follower->disk.hold = true;
    assert_int_equal(directed_write(leader, "missing"), ERR_OK);
    world_pass(w, SECONDS(3));
    assert_false(consent_is_whole(&follower->core->consent));
    simdisk_release(&follower->disk);
    world_pass(w, SECONDS(3));
    assert_true(consent_is_whole(&follower->core->consent));
    directed_end_checked(w);
}

static bool has_later_configuration(struct world *unused, void *index)
{
    (void)unused;
    return consensus_configuration_index(&follower->core->consensus) > *(uint64_t *)index;
}

static bool knows_as_committed(struct world *unused, void *index)
{
    (void)unused;
    return consensus_committed_configuration_index(&follower->core->consensus) >=
           *(uint64_t *)index;
}

/* Runs until the log of the follower has a configuration after `index`, and returns its index. */
static uint64_t await_configuration(uint64_t index)
{
    assert_true(world_run(w, MS(CHANGE_MS), has_later_configuration, &index));
    index = consensus_configuration_index(&follower->core->consensus);
    assert_false(knows_as_committed(w, &index));
    return index;
}

/* The consent ends when a later configuration is known to be committed, and not before. An addition
 * makes two configurations, and the consent is given between them. */
static void a_later_committed_configuration_ends_the_consent(void **state)
{
    uint64_t index;

    (void)state;
    begin_without_the_third();
    clients_ask(leader, &addition, CHANGE_MS);
    index = await_configuration(w->members.index);
    request_consent(leader->disk.term, 1, true);
    index = await_configuration(index);
    assert_false(consent_is_whole(&follower->core->consent));
    assert_true(world_run(w, MS(CHANGE_MS), knows_as_committed, &index));
    assert_true(consent_is_whole(&follower->core->consent));
    directed_end_checked(w);
}

/* So the leader asks again after each change, and takes no response to the earlier request. */
static void a_consent_is_valid_for_one_configuration(void **state)
{
    struct frame late = {.type = FRAME_CONSENT_RESULT};
    struct consent *consent;
    struct buf b;

    (void)state;
    begin_without_the_third();
    consent = &leader->core->consent;
    assert_false(consent_given(consent, follower->id));
    directed_settle(w);
    assert_true(consent_given(consent, follower->id));
    late.id = consent->round;
    clients_ask(leader, &addition, CHANGE_MS);
    world_pass(w, MS(200));
    assert_true(consensus_may_change(&leader->core->consensus));
    assert_false(consent_given(consent, follower->id));

    buf_init(&b, 16);
    buf_put_u64(&b, leader->disk.term);
    late.payload = b.data;
    late.payload_len = b.len;
    assert_int_equal(core_on_frame(leader->core, follower->id, &late), ERR_OK);
    buf_fini(&b);
    assert_false(consent_given(consent, follower->id));
    directed_settle(w);
    assert_true(consent_given(consent, follower->id));
    directed_end_checked(w);
}

/* The note holds the newest committed configuration (also probation.c, section 4). Without it the
 * emptied replica would wait for the removed one. */
static void a_restarted_witness_knows_the_committed_configuration(void **state)
{
    (void)state;
    begin_without_the_third();
    directed_restart(w);
    directed_wipe(leader);
    assert_true(world_run(w, MS(CHANGE_MS), directed_is_done, &leader->disk.voter));
    directed_end_checked(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_consent_outlasts_a_restart),
        cmocka_unit_test(the_response_waits_for_the_note),
        cmocka_unit_test(a_late_request_ends_no_consent),
        cmocka_unit_test(an_entry_of_a_later_term_ends_the_consent),
        cmocka_unit_test(an_older_cluster_has_no_witness),
        cmocka_unit_test(a_removal_waits_for_the_consent),
        cmocka_unit_test(a_promotion_waits_for_the_consent),
        cmocka_unit_test(the_consent_lasts_while_entries_are_missing),
        cmocka_unit_test(a_later_committed_configuration_ends_the_consent),
        cmocka_unit_test(a_consent_is_valid_for_one_configuration),
        cmocka_unit_test(a_restarted_witness_knows_the_committed_configuration),
    };

    return cmocka_run_group_tests_name("consent, directed", tests, NULL, NULL);
}
