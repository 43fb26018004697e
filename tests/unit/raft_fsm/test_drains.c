/*
 * Drains in the state machine. The simulation covers them in random histories.
 */
#include "raft_fsm/registry/registry_drains.h"
#include "testlocks.h"

/* DRAINED runs singletons on host "a". OTHER has no host. */
enum { OTHER = 1, DRAINED = 2 };
enum { NOW_MS = 500000, TTL_MS = 60000 };

static const struct command begin_drain = {.op = COMMAND_DRAIN_SET,
                                           .drain = {{{"a", 1}, {"kernel", 6}}, NOW_MS, TTL_MS}};
static const struct command end_drain = {.op = COMMAND_DRAIN_END,
                                         .drain.key = {{"a", 1}, {"kernel", 6}}};
static const struct command wake = {.op = COMMAND_DRAIN_WAKE};

static int new_drained_cluster(void **state)
{
    static const char attributes[] = "\15\1\0callsign.hosta\15\1\0callsign.lead1";
    const struct command up = {
        .op = COMMAND_NODE_UP,
        .node_id = DRAINED,
        .node = {TESTLOCKS_TTL_MS, "", 0, attributes, sizeof attributes - 1}};
    struct registry *r = testlocks_new(OTHER);

    testlocks_apply(r, &up);
    testlocks_apply(r, &begin_drain);
    *state = r;
    return 0;
}

static int free_drained_cluster(void **state)
{
    testsnapshot_assert_invariants(*state);
    registry_free(testlocks_reload(*state));
    registry_free(*state);
    return 0;
}

static unsigned count_drains(const struct registry *r)
{
    return registry_drains_list(r, (struct singleton_text){.len = 0}).count;
}

static void waiters_wake_in_steps_also_after_a_snapshot(void **state)
{
    struct registry *r = *state;
    struct registry *loaded;

    testlocks_acquire_shards(r, DRAINED, 2 * REGISTRY_LOCKS_STEP + 1);
    assert_false(registry_drains_can_wake(r));
    testlocks_apply(r, &end_drain);
    assert_int_equal(registry_locks_proof(r, DRAINED).held, REGISTRY_LOCKS_STEP);
    testsnapshot_assert_invariants(r);
    loaded = testlocks_reload(r);
    for (unsigned step = 0; step < 2; step++) {
        assert_true(registry_drains_can_wake(loaded));
        testlocks_apply(r, &wake);
        testlocks_apply(loaded, &wake);
        assert_int_equal(registry_digest(loaded), registry_digest(r));
    }
    assert_false(registry_drains_can_wake(r));
    assert_int_equal(registry_locks_proof(r, DRAINED).waiting, 0);
    registry_free(loaded);
}

static void a_withheld_waiter_is_not_away_until_it_disconnects(void **state)
{
    struct registry *r = *state;

    assert_true(testlocks_item(r, testlocks_put("x", DRAINED, 1)).is_drained);
    assert_false(registry_locks_standing(r, DRAINED).is_away);
    assert_true(registry_locks_standing(r, DRAINED).has_waiters);
    testlocks_apply(r, &(struct command){.op = COMMAND_LOCKS_AWAY, .node_id = DRAINED});
    testlocks_apply(r, &(struct command){.op = COMMAND_LOCKS_SKIP, .node_id = DRAINED});
    testlocks_apply(r, &end_drain);
    assert_int_equal(testlocks_owner(r, "x"), 0);
    testlocks_apply(r, &(struct command){.op = COMMAND_LOCKS_BACK, .node_id = DRAINED});
    assert_int_equal(testlocks_owner(r, "x"), DRAINED);
}

static void a_withheld_waiter_refuses_no_registration(void **state)
{
    struct registry *r = *state;
    struct command put = testlocks_put("x", OTHER, 1);

    testlocks_acquire(r, "x", DRAINED, 1);
    put.flags = COMMAND_IF_ABSENT;
    testlocks_apply(r, &put);
    testlocks_apply(r, &end_drain);
    assert_int_equal(testlocks_owner(r, "x"), OTHER);
    testlocks_apply(r, &(struct command){.op = COMMAND_NODE_DOWN, .node_id = OTHER});
    assert_int_equal(testlocks_owner(r, "x"), DRAINED);
}

static void an_expiry_spares_a_renewed_drain(void **state)
{
    struct registry *r = *state;
    struct command expiry = {.op = COMMAND_DRAIN_EXPIRE, .drain_revision = registry_revision(r)};

    testlocks_apply(r, &begin_drain);
    testlocks_apply(r, &expiry);
    assert_int_equal(count_drains(r), 1);
    expiry.drain_revision = registry_revision(r);
    testlocks_apply(r, &expiry);
    assert_int_equal(count_drains(r), 0);
}

static void a_view_keeps_its_drains(void **state)
{
    struct registry *r = *state;
    struct registry_view *view = registry_view_new(r);
    const uint64_t digest = registry_digest(r);
    struct registry *loaded;
    struct buf bytes;

    testlocks_apply(r, &end_drain);
    testsnapshot_of_view(view, &bytes);
    assert_int_equal(
        snapshot_read(bytes.data, bytes.len, (const uint8_t *)"another key    ", &loaded), ERR_OK);
    assert_int_equal(registry_digest(loaded), digest);
    assert_int_equal(count_drains(loaded), 1);
    registry_free(loaded);
    buf_fini(&bytes);
    registry_view_free(view);
}

static void drains_need_their_level(void **state)
{
    struct registry *r = testlocks_new_at(feature_level(FEATURE_DRAINS) - 1, 0);
    struct verdict v;

    (void)state;
    assert_false(registry_permits(r, &begin_drain));
    registry_apply(r, &begin_drain, 1, &v);
    assert_int_equal(v.err, ERR_PRECONDITION_FAILED);
    assert_int_equal(count_drains(r), 0);
    registry_free(r);
}

#define DRAINED_TEST(test)                                                                         \
    cmocka_unit_test_setup_teardown(test, new_drained_cluster, free_drained_cluster)

int main(void)
{
    const struct CMUnitTest tests[] = {
        DRAINED_TEST(waiters_wake_in_steps_also_after_a_snapshot),
        DRAINED_TEST(a_withheld_waiter_is_not_away_until_it_disconnects),
        DRAINED_TEST(a_withheld_waiter_refuses_no_registration),
        DRAINED_TEST(an_expiry_spares_a_renewed_drain),
        DRAINED_TEST(a_view_keeps_its_drains),
        cmocka_unit_test(drains_need_their_level),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
