/*
 * A leader that goes silent (consensus/raftio_election.h), among real replicas.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "directed.h"

enum { ROUNDS = 30, ELECTION_MS = 400, HEARTBEAT_MS = 40 };

static struct world world;
static struct world *const w = &world;

static uint64_t term_of(struct node *n)
{
    return consensus_term(&n->core->consensus);
}

static void pause_leader(uint64_t ms)
{
    node_pause(world_leader(w), MS(ms));
    world_pass(w, MS(ms + 500));
}

static void replace_leaders(unsigned replicas)
{
    directed_begin_real(w, replicas);
    for (unsigned i = 0; i < ROUNDS; i++) {
        struct node *old;
        uint64_t term;

        world_pass(w, SECONDS(65) + MS(7 * i));
        old = world_leader(w);
        term = term_of(old);
        node_pause(old, SECONDS(2));
        assert_true(world_run(w, MS(ELECTION_MS + 3 * HEARTBEAT_MS), directed_another_leads, old));
        assert_int_equal(term_of(world_leader(w)), term + 1);
    }
    assert_false(w->failed);
    world_fini(w);
}

static void a_silent_leader_is_replaced_after_one_election_timeout(void **state)
{
    (void)state;
    replace_leaders(3);
    replace_leaders(5);
}

/* Pauses of this length replace a leader that has been regular. After a shorter one the random
 * timers decide, and most of them are longer. */
static void a_leader_that_was_late_before_gets_more_time(void **state)
{
    unsigned replaced = 0;

    (void)state;
    directed_begin_real(w, 3);
    for (unsigned i = 0; i < ROUNDS; i++) {
        uint64_t term;

        world_pass(w, SECONDS(10));
        pause_leader(ELECTION_MS / 2);
        term = term_of(world_leader(w));
        pause_leader(ELECTION_MS + 3 * HEARTBEAT_MS);
        replaced += term_of(world_leader(w)) != term;
    }
    assert_in_range(replaced, 0, ROUNDS / 4);
    assert_false(w->failed);
    world_fini(w);
}

static void one_follower_without_a_link_causes_no_election(void **state)
{
    struct node *leader;
    uint64_t term;

    (void)state;
    directed_begin_real(w, 3);
    leader = world_leader(w);
    term = term_of(leader);
    for (unsigned i = 1; i < 3; i++) {
        struct simnet_line *line = simnet_line(w, leader->index, (leader->index + i) % 3);

        world_pass(w, SECONDS(65));
        simnet_cut(line);
        world_pass(w, SECONDS(2));
        simnet_mend(line);
    }
    assert_ptr_equal(world_leader(w), leader);
    assert_int_equal(term_of(leader), term);
    assert_false(w->failed);
    world_fini(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_silent_leader_is_replaced_after_one_election_timeout),
        cmocka_unit_test(a_leader_that_was_late_before_gets_more_time),
        cmocka_unit_test(one_follower_without_a_link_causes_no_election),
    };

    return cmocka_run_group_tests_name("silence, directed", tests, NULL, NULL);
}
