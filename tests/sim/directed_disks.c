/*
 * A leader whose disk is slow or does not answer. libraft commits only what the leader has stored,
 * and the other replicas hear its heartbeats.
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_without_a_disk_is_replaced),
        cmocka_unit_test(a_leader_without_writes_stays),
        cmocka_unit_test(a_leader_with_a_slow_disk_hands_over_once),
        cmocka_unit_test(a_leader_stays_if_no_other_one_would_be_faster),
    };

    return cmocka_run_group_tests_name("disks, directed", tests, NULL, NULL);
}
