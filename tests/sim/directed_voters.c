/*
 * Clusters of two voters in which one loses its disk, and logs that contain older configurations.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "directed.h"

enum { ANSWER_MS = 3000, BACK_MS = 20000 };

static struct world world;
static struct world *const w = &world;

static bool all_ready(struct world *unused, void *data)
{
    (void)data;
    (void)unused;
    for (unsigned i = 0; i < w->size; i++) {
        if (!w->nodes[i].up || !core_ready(w->nodes[i].core)) {
            return false;
        }
    }
    return true;
}

static void lose_disk(struct node *n)
{
    if (n->up) {
        node_crash(n);
    }
    simdisk_wipe(&n->disk);
    n->was_without_past = true;
    n->joins = true;
}

static const char *why(struct node *n)
{
    static char text[PROBATION_WHY_MAX];

    probation_why(&n->core->probation, text, sizeof text);
    return text;
}

/* --- The other voter holds everything ---------------------------------------------------- */

/* Bits of `how`:
 *   LEADERS     the leader loses its disk, not the follower
 *   RESTARTED   the other replica restarts, so its log alone does not show what is committed */
enum { LEADERS = 1, RESTARTED = 2 };

static void comes_back(unsigned how)
{
    struct node *leader, *follower, *lost, *other;

    directed_begin_real(w, 2);
    leader = world_leader(w);
    follower = &w->nodes[1 - leader->index];
    lost = (how & LEADERS) != 0 ? leader : follower;
    other = &w->nodes[1 - lost->index];
    assert_int_equal(directed_write(leader, "kept"), ERR_OK);
    if ((how & RESTARTED) != 0) {
        node_crash(other);
        node_start(other);
    }
    lose_disk(lost);
    world_pass(w, MS(2000)); /* there is no leader in this time */
    assert_null(world_leader(w));
    node_start(lost);
    assert_true(world_run(w, MS(BACK_MS), all_ready, NULL));
    assert_int_equal(directed_write(lost, "next"), ERR_OK);
    assert_true(lost->disk.voter);
    assert_false(w->failed); /* judge.h has checked that each leader had everything committed */
    directed_end(w);
}

/* probation.c, section 4: S alone is enough, and Z votes before it has caught up. */
static void one_disk_of_two_is_lost(void **state)
{
    (void)state;
    for (unsigned how = 0; how <= (LEADERS | RESTARTED); how++) {
        comes_back(how);
    }
}

/* Two such voters among four would leave the cluster without a majority for the next election. */
static void a_standby_on_probation_is_not_promoted(void **state)
{
    struct service_members removal = {.op = SERVICE_MEMBERS_REMOVE};
    struct service_members addition = {
        .op = SERVICE_MEMBERS_ADD, .peer_address = "new:7101", .http_address = "new:8101"};
    struct node *leader, *joining;

    (void)state;
    directed_begin_real(w, 3);
    leader = world_leader(w);
    joining = &w->nodes[(leader->index + 1) % 3];
    removal.id = joining->id;
    addition.id = joining->id;
    lose_disk(joining);
    clients_ask(leader, &removal, ANSWER_MS);
    world_pass(w, MS(ANSWER_MS));
    clients_ask(leader, &addition, ANSWER_MS);
    world_pass(w, MS(ANSWER_MS));

    /* It gets the log, but waits for the leader of another term. */
    node_start(joining);
    joining->core->probation.target_term = UINT64_MAX;
    joining->core->probation.target_index = 1;
    world_pass(w, MS(ANSWER_MS));
    assert_int_equal(consensus_last_index(&joining->core->consensus),
                     consensus_last_index(&leader->core->consensus));
    assert_false(consensus_is_voter(&leader->core->consensus, joining->id));

    joining->core->probation.target_index = 0;
    world_pass(w, MS(ANSWER_MS));
    assert_true(consensus_is_voter(&leader->core->consensus, joining->id));
    assert_false(w->failed);
    directed_end(w);
}

/* --- The other voter may lack something --------------------------------------------------- */

static bool leads_alone(struct world *unused, void *data)
{
    const struct node *n = data;

    (void)unused;
    return consensus_members(&n->core->consensus) == 1 && !n->core->consensus.changing;
}

/* probation.c, section 4: S is no witness after it has agreed to a change.
 * The follower is removed. The leader continues alone, and loses its disk before the follower
 * learns of its removal. The data of the follower is outdated, so it is not a witness. */
static void a_removed_replica_is_no_witness(void **state)
{
    struct service_members ask = {.op = SERVICE_MEMBERS_REMOVE};
    struct node *leader, *removed;
    char expected[64];

    (void)state;
    directed_begin_real(w, 2);
    leader = world_leader(w);
    removed = &w->nodes[1 - leader->index];
    ask.id = removed->id;
    clients_ask(leader, &ask, ANSWER_MS);
    assert_true(world_run(w, MS(ANSWER_MS), leads_alone, leader));
    assert_int_equal(consensus_members(&removed->core->consensus), 2);
    node_crash(removed);
    assert_int_equal(directed_write(leader, "late"), ERR_OK);
    lose_disk(leader);
    w->faults.half_lost = true; /* its options name the other replica */
    node_start(removed);
    node_start(leader);
    world_pass(w, MS(5000));
    assert_false(w->failed);
    assert_null(world_leader(w));
    snprintf(expected, sizeof expected, "callsignd recover on replica %u", (unsigned)removed->id);
    assert_non_null(strstr(why(leader), expected));
    directed_end(w);
}

/* --- Answers of the other voter ------------------------------------------------------------ */

static const struct directed_conf two = {.index = 1, .voters = {1, 2}};

static void begin_wiped(void)
{
    directed_begin_with(w, &(struct world_options){.seed = 1, .replicas = 2, .puppets = 2});
    lose_disk(directed_node(w));
    node_start(directed_node(w));
    directed_connect(w);
}

/* Replica 2 answers that it is in term 6, and that its log ends with entry 50 of term 5. `log`: the
 * answer contains the term of the last entry, which the first release does not send. */
static void tell(uint8_t flags, bool log)
{
    const struct directed_report r = {
        .flags = flags, .term = 6, .last = {log ? 5 : 0, 50}, .newest = &two, .committed = &two};

    directed_say_report(w, 2, &r);
}

/* probation.c, section 4: if S is not a witness, Z does not continue. */
static void only_a_witness_is_enough(void **state)
{
    const struct probation *p;

    (void)state;
    begin_wiped();
    p = &directed_node(w)->core->probation;
    tell(0, false); /* as from the first release */
    assert_int_equal(p->state, PROBATION_FORMING);
    tell(0, true);
    assert_int_equal(p->state, PROBATION_FORMING);
    assert_non_null(strstr(why(directed_node(w)), "callsignd recover on replica 2"));
    tell(REPORT_WHOLE, true);
    assert_int_equal(p->state, PROBATION_REJOINING);
    directed_end(w);
}

static bool votes(raft_term term, raft_term last_term, raft_index last_index)
{
    return directed_grants_vote(w, 2, term, (struct log_end){last_term, last_index});
}

/* probation.c, section 4: Z votes only above floor, and for a log that is not behind b.
 * Replica 1 votes although its own log is empty and has no configuration. It does not vote in term
 * 6, because it may have voted there before it lost its disk. */
static void it_votes_for_a_complete_log(void **state)
{
    (void)state;
    begin_wiped();
    tell(REPORT_WHOLE, true);
    assert_int_equal(consensus_members(&directed_node(w)->core->consensus), 0);
    assert_false(votes(6, 5, 50));
    assert_false(votes(7, 5, 49));
    assert_false(votes(7, 4, 90));
    assert_true(votes(7, 5, 50));
    assert_int_equal(directed_node(w)->disk.term, 7);
    assert_int_equal(directed_node(w)->disk.vote, 2);
    directed_end(w);
}

/* --- An older configuration -------------------------------------------------------- */

/* probation.c, section 4: Z is no candidate until its log has reached b.
 * Replica 1 was once the only voter. While it catches up, its log ends for some time with that
 * configuration. Then neither its election timer nor a restart may make it the leader. */
static void a_replica_that_catches_up_does_not_lead(void **state)
{
    struct node *n;

    (void)state;
    begin_wiped();
    n = directed_node(w);
    tell(REPORT_WHOLE, true);
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 7, .commit = 2, .count = 2, .terms = {1, 2}, .change = 1});
    directed_settle(w);
    assert_int_equal(simdisk_last(&n->disk), 2);
    assert_int_equal(consensus_voters(&n->core->consensus), 1);
    world_pass(w, MS(3000));
    assert_false(node_leads(n));
    directed_restart(w);
    assert_false(node_leads(n));
    assert_int_equal(consensus_voters(&n->core->consensus), 1);
    assert_true(consensus_is_voter(&n->core->consensus, 1));
    world_pass(w, MS(3000));
    assert_false(node_leads(n));
    assert_false(w->failed);
    directed_end(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_disk_of_two_is_lost),
        cmocka_unit_test(a_standby_on_probation_is_not_promoted),
        cmocka_unit_test(a_removed_replica_is_no_witness),
        cmocka_unit_test(only_a_witness_is_enough),
        cmocka_unit_test(it_votes_for_a_complete_log),
        cmocka_unit_test(a_replica_that_catches_up_does_not_lead),
    };

    return cmocka_run_group_tests_name("two voters, directed", tests, NULL, NULL);
}
