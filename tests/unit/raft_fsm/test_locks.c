/*
 * Locks at their limits, and in situations that the simulation (tests/sim) does not reach.
 */
#include "testlocks.h"

#include <time.h>

enum { MANY = 10000 };

static const struct command node_1_down = {.op = COMMAND_NODE_DOWN, .node_id = 1};

/* --- Limits -------------------------------------------------------------------- */

static void a_full_queue_refuses_only_new_tickets(void **state)
{
    struct registry *r = testlocks_new(2);

    (void)state;
    for (uint64_t process = 1; process <= LOCKS_QUEUE_MAX; process++) {
        assert_int_equal(testlocks_acquire(r, "a", 1, process), ERR_OK);
    }
    assert_int_equal(testlocks_acquire(r, "a", 2, 1), ERR_TOO_MANY_LOCKS);
    assert_int_equal(testlocks_acquire(r, "a", 1, LOCKS_QUEUE_MAX), ERR_OK);
    assert_int_equal(testlocks_acquire(r, "b", 2, 1), ERR_OK);
    assert_int_equal(testlocks_release(r, "a", 1, 1), ERR_OK);
    assert_int_equal(testlocks_acquire(r, "a", 2, 1), ERR_OK);
    registry_free(r);
}

static void a_full_node_can_still_pass_a_lock_on(void **state)
{
    struct registry *r = testlocks_new(2);
    struct command next = testlocks_put("shard/0", 1, 2);
    const struct command plain = testlocks_put("plain", 1, 1); /* its ticket does not count */

    (void)state;
    testlocks_apply(r, &plain);
    assert_int_equal(testlocks_acquire(r, "plain", 2, 1), ERR_OK);
    testlocks_acquire_shards(r, 1, LOCKS_NODE_MAX);
    assert_int_equal(testlocks_acquire(r, "a", 1, 1), ERR_TOO_MANY_LOCKS);
    assert_int_equal(testlocks_acquire(r, "a", 2, 1), ERR_OK);
    next.flags = COMMAND_IF_REVISION;
    next.if_revision = testlocks_item(r, testlocks_put("shard/0", 1, 1)).owner.revision;
    assert_true(testlocks_item(r, next).owner.revision > next.if_revision);
    assert_int_equal(registry_locks_proof(r, 1).held, LOCKS_NODE_MAX);
    registry_free(r);
}

/* Acquires names of the greatest length until one is refused, and returns their weight. */
static uint64_t fill_environment(struct registry *r, uint64_t env_id)
{
    char name[COMMAND_NAME_MAX + 1];
    uint64_t count = 0;
    enum err err;

    do {
        struct command item;

        snprintf(name, sizeof name, "%0*u", COMMAND_NAME_MAX, (unsigned)count);
        item = testlocks_put(name, 1, 1);
        item.env_id = env_id;
        err = testlocks_item(r, item).err;
        count += err == ERR_OK;
    } while (err == ERR_OK);
    assert_int_equal(err, ERR_TOO_MANY_LOCKS);
    return count * (1 + COMMAND_NAME_MAX / LOCKS_WEIGHT_BYTES);
}

static void an_environment_gets_two_thirds_of_what_is_free(void **state)
{
    enum { TICKET = 1 + COMMAND_NAME_MAX / LOCKS_WEIGHT_BYTES };
    struct registry *r = testlocks_new(1);
    uint64_t left = LOCKS_MAX;

    (void)state;
    for (uint64_t env_id = 1; left >= TICKET; env_id++) {
        const uint64_t weight = fill_environment(r, env_id);

        assert_true(weight <= left);
        assert_true(weight + TICKET > left * 2 / 3 && weight <= left * 2 / 3 + TICKET);
        left -= weight;
    }
    testlocks_apply(r, &node_1_down);
    testlocks_end_all(r);
    testlocks_lease(r, 1, TESTLOCKS_TTL_MS);
    assert_int_equal(testlocks_acquire(r, "a", 1, 1), ERR_OK);
    registry_free(r);
}

static void limits_on_names_refuse_only_free_names(void **state)
{
    const struct command_limits full = {.bytes_max = 1};
    const struct command_limits crowded = {.crowded = {1}};
    const struct command held = testlocks_put("a", 1, 1);
    struct registry *r = testlocks_new_at(feature_level(FEATURE_RESERVES) - 1, 3);

    (void)state;
    assert_int_equal(testlocks_item(r, held).err, ERR_OK);
    assert_int_equal(testlocks_limited(r, testlocks_put("b", 1, 1), full).err, ERR_REGISTRY_FULL);
    assert_int_equal(testlocks_limited(r, testlocks_put("b", 1, 1), crowded).err,
                     ERR_TOO_MANY_NAMES);
    assert_int_equal(testlocks_limited(r, testlocks_put("a", 2, 1), full).err, ERR_OK);
    assert_int_equal(testlocks_limited(r, testlocks_put("a", 3, 1), crowded).err, ERR_OK);
    assert_int_equal(testlocks_limited(r, testlocks_release_of(held), full).err, ERR_OK);
    assert_int_equal(testlocks_owner(r, "a"), 2);
    registry_free(r);
}

/* --- Nodes with many tickets ----------------------------------------------------- */

/* Node 1 holds MANY locks, and node 2 waits for each. */
static struct registry *new_with_standby(void)
{
    struct registry *r = testlocks_new(3);

    testlocks_acquire_shards(r, 1, MANY);
    testlocks_acquire_shards(r, 2, MANY);
    return r;
}

/* Applies the command, which must grant node 2 a limited number of locks. */
static void apply_step(struct registry *r, const struct command *c)
{
    const uint32_t held = registry_locks_proof(r, 2).held;
    const uint64_t revision = registry_revision(r);

    testlocks_apply(r, c);
    assert_in_range(registry_locks_proof(r, 2).held - held, 1, REGISTRY_LOCKS_STEP);
    assert_in_range(registry_revision(r) - revision, 1, 2);
}

static void the_locks_of_a_dead_node_pass_on_in_steps(void **state)
{
    struct registry *r = new_with_standby();
    struct registry *loaded;

    (void)state;
    apply_step(r, &node_1_down);
    assert_int_equal(registry_count(r), REGISTRY_LOCKS_STEP);
    loaded = testlocks_reload(r);
    while (registry_locks_proof(r, 2).waiting > 0) {
        const struct command end = testlocks_next_end(r);

        apply_step(r, &end);
        apply_step(loaded, &end);
        assert_int_equal(registry_digest(loaded), registry_digest(r));
    }
    assert_int_equal(registry_count(r), MANY);
    assert_int_equal(testlocks_next_end(r).session, 0);
    registry_free(loaded);
    registry_free(r);
}

static void a_newcomer_does_not_overtake_between_the_steps(void **state)
{
    struct registry *r = new_with_standby();
    struct command item = testlocks_put("shard/9999", 3, 1);

    (void)state;
    testlocks_apply(r, &node_1_down);
    assert_int_equal(testlocks_owner(r, item.name), 0);
    item.flags = COMMAND_IF_ABSENT;
    assert_int_equal(testlocks_item(r, item).err, ERR_NAME_TAKEN);
    assert_int_equal(testlocks_owner(r, item.name), 2);
    registry_free(r);
}

static void tickets_of_an_ended_lease_are_never_granted(void **state)
{
    const struct command down = {.op = COMMAND_NODE_DOWN, .node_id = 2};
    struct registry *r = new_with_standby();

    (void)state;
    testlocks_apply(r, &down);
    testlocks_lease(r, 2, TESTLOCKS_TTL_MS);
    assert_int_equal(registry_locks_proof(r, 2).waiting, 0);
    assert_int_equal(testlocks_release(r, "shard/9999", 1, 1), ERR_OK);
    assert_int_equal(testlocks_owner(r, "shard/9999"), 0);
    assert_true(testlocks_item(r, testlocks_put("shard/9999", 2, 1)).has_owner);
    testlocks_end_all(r);
    assert_int_equal(testlocks_owner(r, "shard/9999"), 2);
    assert_int_equal(registry_locks_proof(r, 2).held, 1);
    registry_free(r);
}

static const struct command node_2_away = {.op = COMMAND_LOCKS_AWAY, .node_id = 2};
static const struct command node_2_back = {.op = COMMAND_LOCKS_BACK, .node_id = 2};
static const struct command node_2_skip = {.op = COMMAND_LOCKS_SKIP, .node_id = 2};

static void waiters_that_were_passed_over_come_back_in_steps(void **state)
{
    struct registry *r = new_with_standby();

    (void)state;
    testlocks_apply(r, &node_2_away);
    testlocks_apply(r, &node_2_skip);
    testlocks_apply(r, &node_1_down);
    testlocks_end_all(r);
    assert_int_equal(registry_count(r), 0);
    while (registry_locks_standing(r, 2).is_away) {
        apply_step(r, &node_2_back);
    }
    assert_int_equal(registry_locks_proof(r, 2).held, MANY);
    registry_free(r);
}

/* --- Former holders ---------------------------------------------------------------- */

static void a_lease_that_ends_early_keeps_its_locks_for_a_timer(void **state)
{
    const struct command early = {.op = COMMAND_NODE_DOWN,
                                  .flags = COMMAND_IF_REVISION | COMMAND_EARLY,
                                  .node_id = 1,
                                  .if_revision = 1};
    struct registry *r = new_with_standby();

    (void)state;
    testlocks_apply(r, &early);
    assert_int_equal(registry_count(r), 0);
    testlocks_end_all(r);
    assert_int_equal(registry_locks_proof(r, 2).held, MANY);
    registry_free(r);
}

static void a_late_end_does_not_affect_a_live_session(void **state)
{
    struct registry *r = testlocks_new(1);
    uint64_t digest;

    (void)state;
    assert_int_equal(testlocks_acquire(r, "a", 1, 1), ERR_OK);
    digest = registry_digest(r);
    for (uint64_t number = 0; number <= registry_locks_version(r); number++) {
        testlocks_apply(
            r, &(struct command){.op = COMMAND_LOCKS_END, .node_id = 1, .session = number});
    }
    assert_int_equal(registry_digest(r), digest);
    registry_free(r);
}

/* Node 1 holds "a". Node 2 has the attribute of a leader, and an operator gives it the name and
 * takes it away again. */
static struct registry *new_with_mistake(uint64_t waiter)
{
    static const char lead[] = "\15\1\0callsign.lead1";
    const struct command up = {.op = COMMAND_NODE_UP,
                               .node_id = 2,
                               .node = {.ttl_ms = TESTLOCKS_TTL_MS,
                                        .attributes = lead,
                                        .attributes_len = sizeof lead - 1}};
    const struct command put = testlocks_put("a", 2, 7);
    struct registry *r = testlocks_new(3);

    testlocks_apply(r, &up);
    assert_int_equal(testlocks_acquire(r, "a", 1, 1), ERR_OK);
    assert_int_equal(testlocks_acquire(r, "a", waiter, 1), ERR_OK);
    testlocks_apply(r, &put);
    testlocks_remove(r, "a");
    assert_int_equal(testlocks_release(r, "a", 1, 1), ERR_OK);
    assert_int_equal(testlocks_owner(r, "a"), 0);
    return r;
}

static void a_candidate_does_not_wait_for_its_own_lease(void **state)
{
    struct registry *r = new_with_mistake(2);

    (void)state;
    testlocks_end_all(r);
    assert_int_equal(testlocks_owner(r, "a"), 2);
    registry_free(r);
}

static void a_later_candidate_does_not_wait_for_its_own_lease(void **state)
{
    struct registry *r = new_with_mistake(3);

    (void)state;
    testlocks_end_all(r);
    assert_int_equal(testlocks_owner(r, "a"), 0);
    assert_int_equal(testlocks_acquire(r, "a", 2, 1), ERR_OK);
    testlocks_end_all(r);
    assert_int_equal(testlocks_owner(r, "a"), 3);
    registry_free(r);
}

static bool count_ticket(void *data, const struct lock_info *i)
{
    (void)i;
    ++*(unsigned *)data;
    return true;
}

static void a_name_has_one_timer_however_often_it_is_replaced(void **state)
{
    const struct entry name = {.env_id = 1, .name = "a", .name_len = 1};
    struct registry *r = testlocks_new(2);
    unsigned count = 0;

    (void)state;
    for (uint64_t process = 1; process <= 2 * LOCKS_QUEUE_MAX; process++) {
        const struct command put = testlocks_put("a", 1, process);

        testlocks_apply(r, &put);
        assert_int_equal(testlocks_acquire(r, "a", 2, 1), ERR_OK);
    }
    registry_locks_walk_name(r, &name, count_ticket, &count);
    assert_int_equal(count, 3); /* the entry, the timer and the waiter */
    registry_free(r);
}

static const struct command node_1_restart = {.op = COMMAND_NODE_UP,
                                              .flags = COMMAND_INCARNATION,
                                              .node_id = 1,
                                              .node.ttl_ms = COMMAND_TTL_MIN_MS};

static void a_deletion_ends_many_expiring_locks_in_steps(void **state)
{
    struct registry *r = new_with_standby();
    struct lock_stats stats;

    (void)state;
    testlocks_apply(r, &node_1_restart);
    testlocks_apply(r, &node_1_down);
    registry_locks_get_stats(r, &stats);
    assert_int_equal(stats.blocking, 0);
    assert_true(stats.held <= REGISTRY_LOCKS_STEP);
    testlocks_end_all(r);
    assert_int_equal(registry_locks_proof(r, 2).held, MANY);
    registry_free(r);
}

static void a_deletion_leaves_the_timer_that_covers_another_node(void **state)
{
    const struct command first = testlocks_put("a", 2, 1);
    const struct command second = testlocks_put("a", 1, 1);
    struct registry *r = testlocks_new(3);

    (void)state;
    testlocks_apply(r, &node_1_restart);
    testlocks_apply(r, &first);
    assert_int_equal(testlocks_acquire(r, "a", 3, 1), ERR_OK);
    testlocks_apply(r, &second);
    testlocks_remove(r, "a");
    testlocks_apply(r, &node_1_down);
    assert_int_equal(testlocks_owner(r, "a"), 0);
    registry_free(r);
}

/* Node 1 holds "a", and nodes 2 and 3 wait. A connection of node 2 has ended. */
static struct registry *new_with_disconnect(unsigned level)
{
    struct registry *r = testlocks_new_at(level, 3);

    assert_int_equal(testlocks_acquire(r, "b", 2, 1), ERR_OK);
    for (uint64_t id = 1; id <= 3; id++) {
        assert_int_equal(testlocks_acquire(r, "a", id, 1), ERR_OK);
    }
    testlocks_apply(r, &node_2_away);
    return r;
}

static void each_end_of_a_roll_call_grants_the_reserved_name(void **state)
{
    struct command ends[] = {node_2_back, node_2_skip, node_1_down, node_1_restart};

    (void)state;
    for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++) {
        struct registry *r = new_with_disconnect(FEATURE_LEVEL_MAX);

        assert_int_equal(testlocks_release(r, "a", 1, 1), ERR_OK);
        assert_int_equal(testlocks_owner(r, "a"), 0);
        ends[i].node_id = 2;
        testlocks_apply(r, &ends[i]);
        assert_int_equal(testlocks_owner(r, "a"), ends[i].op == COMMAND_LOCKS_BACK ? 2 : 3);
        registry_free(r);
    }
}

static void if_absent_does_not_take_a_reserved_name(void **state)
{
    struct registry *r = new_with_disconnect(FEATURE_LEVEL_MAX);
    struct command put = testlocks_put("a", 1, 2);
    struct verdict v;

    (void)state;
    put.flags = COMMAND_IF_ABSENT;
    assert_int_equal(testlocks_release(r, "a", 3, 1), ERR_OK);
    assert_int_equal(testlocks_release(r, "a", 1, 1), ERR_OK);
    registry_apply(r, &put, 1, &v);
    assert_int_equal(v.err, ERR_NAME_LOCKED);
    testlocks_apply(r, &node_2_skip);
    testlocks_apply(r, &put);
    registry_free(r);
}

static void a_late_skip_does_not_affect_a_client_that_is_back(void **state)
{
    struct registry *r = new_with_disconnect(FEATURE_LEVEL_MAX);

    (void)state;
    testlocks_apply(r, &node_2_back);
    testlocks_apply(r, &node_2_skip);
    assert_int_equal(testlocks_release(r, "a", 1, 1), ERR_OK);
    assert_int_equal(testlocks_owner(r, "a"), 2);
    registry_free(r);
}

static void one_step_grants_all_reserved_names(void **state)
{
    struct registry *r = new_with_standby();

    (void)state;
    testlocks_apply(r, &node_2_away);
    testlocks_apply(r, &node_1_down);
    testlocks_end_all(r);
    apply_step(r, &node_2_back);
    assert_int_equal(registry_locks_proof(r, 2).held, MANY);
    registry_free(r);
}

/* Replicas of release 0.4.0 apply the same log. */
static void the_first_level_with_locks_keeps_its_rules(void **state)
{
    struct registry *r = new_with_disconnect(feature_level(FEATURE_LOCKS));
    const uint64_t version = registry_locks_version(r);
    struct command put = testlocks_put("a", 3, 2);
    struct verdict v;

    (void)state;
    assert_false(registry_permits(r, &node_2_skip));
    testlocks_apply(r, &node_1_restart);
    assert_int_equal(registry_locks_version(r), version); /* no session keeps the longer ttl */
    testlocks_apply(r, &node_1_down);
    put.flags = COMMAND_IF_ABSENT;
    registry_apply(r, &put, 1, &v);
    assert_int_equal(v.err, ERR_NAME_CLAIMED);
    testlocks_end_all(r);
    assert_int_equal(testlocks_owner(r, "a"), 3);
    registry_free(r);
}

static void an_older_level_has_no_locks(void **state)
{
    const struct command away = {.op = COMMAND_LOCKS_AWAY, .node_id = 1};
    struct registry *r = registry_new((const uint8_t *)"one hash key   ");
    struct verdict v;

    (void)state;
    testlocks_lease(r, 1, TESTLOCKS_TTL_MS);
    testlocks_lease(r, 1, COMMAND_TTL_MIN_MS);
    assert_false(registry_permits(r, &away));
    registry_apply(r, &away, 1, &v);
    assert_int_equal(v.err, ERR_PRECONDITION_FAILED);
    assert_int_equal(registry_locks_version(r), 0); /* older programs can read its snapshots */
    registry_free(r);
}

/* --- Work ---------------------------------------------------------------------- */

enum { FLEET = LOCKS_QUEUE_MAX, FLEET_SHARDS = 8 };

static void apply_to_fleet(struct registry *r, enum command_op op)
{
    for (uint64_t id = 1; id <= FLEET; id++) {
        testlocks_apply(r, &(struct command){.op = op, .node_id = id});
    }
}

/* The nodes acquire names in groups of `queue_length`, disconnect and end. Returns the CPU time. */
static clock_t run_fleet(unsigned queue_length)
{
    struct registry *r = testlocks_new(FLEET);
    const clock_t began = clock();
    clock_t spent;
    char name[32];

    for (unsigned i = 0; i < FLEET; i++) {
        for (unsigned shard = 0; shard < FLEET_SHARDS; shard++) {
            snprintf(name, sizeof name, "%u/%u", i / queue_length, shard);
            assert_int_equal(testlocks_acquire(r, name, i + 1, 1), ERR_OK);
            assert_int_equal(testlocks_release(r, name, i + 1, 2), ERR_PROCESS_NOT_FOUND);
        }
    }
    apply_to_fleet(r, COMMAND_LOCKS_AWAY);
    apply_to_fleet(r, COMMAND_LOCKS_SKIP);
    apply_to_fleet(r, COMMAND_NODE_DOWN);
    spent = clock() - began;
    registry_free(r);
    return spent;
}

static void long_queues_cost_little_more_than_short_ones(void **state)
{
    enum { ATTEMPTS = 5, RATIO_MAX = 3 };

    (void)state;
    for (unsigned i = 0; i < ATTEMPTS; i++) {
        const clock_t with_short = run_fleet(10);
        const clock_t with_long = run_fleet(LOCKS_QUEUE_MAX);

        if (with_long <= RATIO_MAX * with_short) {
            return;
        }
    }
    fail_msg("the cost of a ticket grows with its queue");
}

static void the_estimate_counts_a_step_for_each_command_on_a_session(void **state)
{
    const struct command put = testlocks_put("a", 1, 1);
    struct registry *r = new_with_standby();
    struct command end;

    (void)state;
    assert_int_equal(registry_locks_estimate(r, &put), 0);
    assert_int_equal(registry_locks_estimate(r, &node_1_down), REGISTRY_LOCKS_STEP);
    assert_int_equal(registry_locks_estimate(r, &node_1_restart), REGISTRY_LOCKS_STEP);
    assert_int_equal(registry_locks_estimate(r, &node_2_back), REGISTRY_LOCKS_STEP);
    assert_int_equal(registry_locks_estimate(r, &node_2_skip), REGISTRY_LOCKS_STEP);
    testlocks_apply(r, &node_1_down);
    end = testlocks_next_end(r);
    assert_int_equal(registry_locks_estimate(r, &end), REGISTRY_LOCKS_STEP);
    testlocks_end_all(r);
    assert_int_equal(registry_locks_estimate(r, &node_1_down), 0);
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_queue_refuses_only_new_tickets),
        cmocka_unit_test(a_full_node_can_still_pass_a_lock_on),
        cmocka_unit_test(an_environment_gets_two_thirds_of_what_is_free),
        cmocka_unit_test(limits_on_names_refuse_only_free_names),
        cmocka_unit_test(the_locks_of_a_dead_node_pass_on_in_steps),
        cmocka_unit_test(a_newcomer_does_not_overtake_between_the_steps),
        cmocka_unit_test(tickets_of_an_ended_lease_are_never_granted),
        cmocka_unit_test(waiters_that_were_passed_over_come_back_in_steps),
        cmocka_unit_test(a_lease_that_ends_early_keeps_its_locks_for_a_timer),
        cmocka_unit_test(a_late_end_does_not_affect_a_live_session),
        cmocka_unit_test(a_candidate_does_not_wait_for_its_own_lease),
        cmocka_unit_test(a_later_candidate_does_not_wait_for_its_own_lease),
        cmocka_unit_test(a_name_has_one_timer_however_often_it_is_replaced),
        cmocka_unit_test(a_deletion_ends_many_expiring_locks_in_steps),
        cmocka_unit_test(a_deletion_leaves_the_timer_that_covers_another_node),
        cmocka_unit_test(each_end_of_a_roll_call_grants_the_reserved_name),
        cmocka_unit_test(if_absent_does_not_take_a_reserved_name),
        cmocka_unit_test(a_late_skip_does_not_affect_a_client_that_is_back),
        cmocka_unit_test(one_step_grants_all_reserved_names),
        cmocka_unit_test(the_first_level_with_locks_keeps_its_rules),
        cmocka_unit_test(an_older_level_has_no_locks),
        cmocka_unit_test(long_queues_cost_little_more_than_short_ones),
        cmocka_unit_test(the_estimate_counts_a_step_for_each_command_on_a_session),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
