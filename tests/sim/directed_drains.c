/*
 * Which voters the leader counts for a drain. Each of the three replicas has a host of its own.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "core/core_space.h"
#include "directed.h"

enum { ANSWER_MS = 5000 };

static struct world world;
static struct world *const w = &world;
static struct node *leader, *first, *second;

static bool is_done;
static enum err outcome;

static int begin_cluster(void **state)
{
    (void)state;
    directed_begin_real(w, 3);
    leader = world_leader(w);
    first = &w->nodes[(leader->index + 1) % 3];
    second = &w->nodes[(leader->index + 2) % 3];
    assert_int_equal(directed_write(leader, "x"), ERR_OK);
    world_pass(w, MS(1000));
    return 0;
}

static int end_cluster(void **state)
{
    (void)state;
    directed_end_checked(w);
    return 0;
}

static void submit_drain(struct node *through, const struct node *of)
{
    struct client_call *c = clients_call(through, ANSWER_MS);

    is_done = false;
    c->ret_done = &is_done;
    c->ret_err = &outcome;
    c->request.op = SERVICE_WRITE;
    c->request.command = (struct command){.op = COMMAND_DRAIN_SET,
                                          .drain = {.key.host = model_drains_host_of(of->id),
                                                    .time_ms = NODE_EPOCH_MS + w->now_us / 1000,
                                                    .ttl_ms = MODEL_DRAINS_TTL_MAX_MS}};
    clients_submit(c);
}

static enum err await_drain(void)
{
    assert_true(world_run(w, MS(2 * ANSWER_MS), directed_is_done, &is_done));
    return outcome;
}

static enum err drain_host(struct node *through, const struct node *of)
{
    submit_drain(through, of);
    return await_drain();
}

/* The second follower does not count, so only its own host can be drained. */
static void assert_second_does_not_count(void)
{
    assert_int_equal(drain_host(first, first), ERR_MAJORITY_AT_RISK);
    assert_int_equal(drain_host(first, leader), ERR_MAJORITY_AT_RISK);
    assert_int_equal(drain_host(first, second), ERR_OK);
}

static void a_disk_that_hangs_in_an_idle_cluster_is_noticed(void **state)
{
    (void)state;
    second->disk.hold = true;
    assert_second_does_not_count();
}

static void a_voter_without_space_does_not_count(void **state)
{
    (void)state;
    core_space_set(second->core, true);
    assert_second_does_not_count();
}

static void a_voter_that_leaves_does_not_count(void **state)
{
    (void)state;
    core_leave(second->core);
    assert_second_does_not_count();
}

static void a_voter_that_has_just_crashed_does_not_count(void **state)
{
    (void)state;
    node_crash(second);
    assert_second_does_not_count();
}

static void a_voter_that_has_lost_its_data_does_not_count(void **state)
{
    (void)state;
    directed_wipe(second);
    second->disk.hold = true;
    assert_second_does_not_count();
}

static void a_new_leader_waits_for_the_voters(void **state)
{
    (void)state;
    core_leave(leader->core);
    assert_true(world_run(w, MS(ANSWER_MS), directed_another_leads, leader));
    assert_int_equal(drain_host(world_leader(w), first), ERR_MAJORITY_AT_RISK);
    assert_int_equal(drain_host(world_leader(w), leader), ERR_OK);
}

static void a_drain_that_waits_goes_to_the_next_leader(void **state)
{
    (void)state;
    second->disk.hold = true;
    submit_drain(leader, first);
    world_pass(w, MS(100));
    assert_false(is_done);
    assert_int_equal(consensus_transfer(&leader->core->consensus, first->id), ERR_OK);
    simdisk_release(&second->disk);
    assert_int_equal(await_drain(), ERR_OK);
    assert_ptr_equal(world_leader(w), first);
}

#define CLUSTER_TEST(test) cmocka_unit_test_setup_teardown(test, begin_cluster, end_cluster)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CLUSTER_TEST(a_disk_that_hangs_in_an_idle_cluster_is_noticed),
        CLUSTER_TEST(a_voter_without_space_does_not_count),
        CLUSTER_TEST(a_voter_that_leaves_does_not_count),
        CLUSTER_TEST(a_voter_that_has_just_crashed_does_not_count),
        CLUSTER_TEST(a_voter_that_has_lost_its_data_does_not_count),
        CLUSTER_TEST(a_new_leader_waits_for_the_voters),
        CLUSTER_TEST(a_drain_that_waits_goes_to_the_next_leader),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
