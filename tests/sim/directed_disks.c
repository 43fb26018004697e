/*
 * A leader whose disk is slow or does not answer. libraft commits only what the leader has stored,
 * and the other replicas hear its heartbeats. Also whether a cluster with such disks can commit.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "directed.h"

enum { SOON_MS = 5000 };

static struct world world;
static struct world *const w = &world;

static void a_leader_without_a_disk_is_replaced(void **state)
{
    struct node *old;
    bool done = false;
    enum err err = ERR_N;

    (void)state;
    directed_begin_real(w, 3);
    old = world_leader(w);
    old->disk.hold = true;
    clients_put(old, "name", SOON_MS, NULL, NULL);
    assert_true(world_run(w, MS(SOON_MS), directed_another_leads, old));
    clients_put(world_leader(w), "another", SOON_MS, &done, &err);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &done));
    assert_int_equal(err, ERR_OK);
    simdisk_release(&old->disk);
    world_pass(w, MS(SOON_MS));
    assert_false(w->failed);
    world_fini(w);
}

/* Without entries that wait for the disk, the leader stays. */
static void a_leader_without_writes_stays(void **state)
{
    struct node *old;

    (void)state;
    directed_begin_real(w, 3);
    world_pass(w, MS(SOON_MS));
    old = world_leader(w);
    old->disk.hold = true;
    world_pass(w, SECONDS(60));
    assert_ptr_equal(world_leader(w), old);
    assert_false(w->failed);
    world_fini(w);
}

static void slow_down(struct node *n, uint64_t ms, uint64_t for_ms)
{
    n->disk.slow_us = MS(ms);
    n->disk.slow_until_us = w->now_us + MS(for_ms);
}

/* One client writes through `n`. Returns the term at the end. */
static uint64_t write_for(struct node *n, uint64_t ms)
{
    const uint64_t end_us = w->now_us + MS(ms);

    while (w->now_us < end_us) {
        bool done = false;
        enum err err = ERR_N;

        clients_put(n, "name", SOON_MS, &done, &err);
        assert_true(world_run(w, MS(SOON_MS), directed_is_done, &done));
        assert_int_equal(err, ERR_OK);
        world_pass(w, MS(50));
    }
    assert_false(w->failed);
    return consensus_term(&n->core->consensus);
}

static void a_leader_with_a_slow_disk_hands_over_once(void **state)
{
    struct node *old;
    uint64_t term;

    (void)state;
    directed_begin_real(w, 3);
    old = world_leader(w);
    term = write_for(old, 1000);
    slow_down(old, 200, 100000);
    assert_int_equal(write_for(old, 9000), term + 1);
    assert_ptr_not_equal(world_leader(w), old);
    assert_int_equal(write_for(old, 60000), term + 1);
    world_fini(w);
}

static void a_leader_stays_if_no_other_one_would_be_faster(void **state)
{
    struct node *leader, *other;
    uint64_t term;

    (void)state;
    directed_begin_real(w, 3);
    leader = world_leader(w);
    other = &w->nodes[(leader->index + 1) % 3];
    term = write_for(leader, 1000);
    for (unsigned i = 0; i < 5; i++) { /* slow only for a moment */
        slow_down(leader, 200, 2000);
        assert_int_equal(write_for(leader, 4000), term);
    }
    slow_down(leader, 200, 100000);
    slow_down(other, 200, 30000); /* a majority needs one of the two */
    assert_int_equal(write_for(leader, 29000), term);
    node_crash(other);
    assert_int_equal(write_for(leader, 30000), term);
    world_fini(w);
}

static struct node *get_other(const struct node *n, unsigned distance)
{
    return &w->nodes[(n->index + distance) % 3];
}

static bool any_cannot_commit(struct world *unused, void *data)
{
    (void)unused;
    (void)data;
    for (unsigned i = 0; i < 3; i++) {
        if (core_condition_cannot_commit(w->nodes[i].core)) {
            return true;
        }
    }
    return false;
}

static void a_majority_without_disks_is_reported_once_an_entry_waits(void **state)
{
    struct node *leader;

    (void)state;
    directed_begin_real(w, 3);
    world_pass(w, MS(SOON_MS));
    leader = world_leader(w);
    get_other(leader, 1)->disk.hold = true;
    get_other(leader, 2)->disk.hold = true;
    assert_false(world_run(w, SECONDS(60), any_cannot_commit, NULL));
    clients_put(leader, "name", SOON_MS, NULL, NULL);
    assert_false(world_run(w, MS(CORE_BLOCKED_MS - 500), any_cannot_commit, NULL));
    assert_true(world_run(w, SECONDS(1), any_cannot_commit, NULL));
    simdisk_release(&get_other(leader, 1)->disk);
    world_pass(w, SECONDS(1));
    assert_false(any_cannot_commit(w, NULL));
    directed_end_checked(w);
}

/* The follower has entries that it cannot commit, first without a disk and then with a slow one. */
static void a_follower_that_is_behind_is_no_reason_for_a_report(void **state)
{
    struct node *leader, *follower;

    (void)state;
    directed_begin_real(w, 3);
    world_pass(w, MS(SOON_MS));
    leader = world_leader(w);
    follower = get_other(leader, 1);
    follower->disk.hold = true;
    for (unsigned i = 0; i < 30; i++) {
        assert_int_equal(directed_write(leader, "name"), ERR_OK);
        assert_false(world_run(w, SECONDS(1), any_cannot_commit, NULL));
    }
    slow_down(follower, 2000, 60000);
    simdisk_release(&follower->disk);
    assert_false(world_run(w, SECONDS(60), any_cannot_commit, NULL));
    directed_end_checked(w);
}

static void a_pause_with_a_waiting_entry_is_no_reason_for_a_report(void **state)
{
    struct node *leader;

    (void)state;
    directed_begin_real(w, 3);
    world_pass(w, MS(SOON_MS));
    leader = world_leader(w);
    for (unsigned i = 0; i < 3; i++) {
        w->nodes[i].disk.hold = true;
    }
    clients_put(leader, "name", 60000, NULL, NULL);
    world_pass(w, MS(100));
    for (unsigned i = 0; i < 3; i++) {
        node_pause(&w->nodes[i], SECONDS(30));
    }
    assert_false(world_run(w, SECONDS(33), any_cannot_commit, NULL));
    directed_end_checked(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_without_a_disk_is_replaced),
        cmocka_unit_test(a_leader_without_writes_stays),
        cmocka_unit_test(a_leader_with_a_slow_disk_hands_over_once),
        cmocka_unit_test(a_leader_stays_if_no_other_one_would_be_faster),
        cmocka_unit_test(a_majority_without_disks_is_reported_once_an_entry_waits),
        cmocka_unit_test(a_follower_that_is_behind_is_no_reason_for_a_report),
        cmocka_unit_test(a_pause_with_a_waiting_entry_is_no_reason_for_a_report),
    };

    return cmocka_run_group_tests_name("disks, directed", tests, NULL, NULL);
}
