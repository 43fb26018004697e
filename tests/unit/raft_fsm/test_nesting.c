/*
 * Locks within a job, on a drained host. The simulation covers them in random histories.
 */
#include <inttypes.h>

#include "raft_fsm/commands/command_node.h"
#include "raft_fsm/registry/registry_drains.h"
#include "raft_fsm/registry/registry_nesting.h"
#include "testlocks.h"

/* OTHER has no host. OUTER holds the lock that INNER inherits. */
enum { OTHER = 1, OUTER = 2, INNER = 3 };

static const struct command begin_drain = {.op = COMMAND_DRAIN_SET,
                                           .drain = {{{"a", 1}, {"", 0}}, 500000, 60000}};

static void put_attribute(struct buf *out, const char *key, const char *value)
{
    buf_put_u8(out, (uint8_t)strlen(key));
    buf_put_u16(out, (uint16_t)strlen(value));
    buf_put(out, key, strlen(key));
    buf_put(out, value, strlen(value));
}

/* The lease of a `run`. `role` and `parent` may be empty. */
static void lease_run(struct registry *r, uint64_t node_id, const char *host, const char *role,
                      const char *parent)
{
    struct command up = {.op = COMMAND_NODE_UP, .node_id = node_id};
    struct buf attributes;

    buf_init(&attributes, COMMAND_ATTRIBUTES_MAX);
    put_attribute(&attributes, "callsign.host", host);
    put_attribute(&attributes, "callsign.lead", "1");
    put_attribute(&attributes, "callsign.parent", parent);
    put_attribute(&attributes, "callsign.role", role);
    up.node.ttl_ms = TESTLOCKS_TTL_MS;
    up.node.attributes = (const char *)attributes.data;
    up.node.attributes_len = attributes.len;
    testlocks_apply(r, &up);
    buf_fini(&attributes);
}

/* Takes a free lock. Returns what a child inherits, until the next call. */
static const char *hold(struct registry *r, const char *name, uint64_t node_id)
{
    static char parent[2 * COMMAND_NAME_MAX];
    const struct verdict_result result = testlocks_item(r, testlocks_put(name, node_id, 1));

    assert_true(result.has_owner);
    snprintf(parent, sizeof parent, "1:%" PRIu64 ":%s", result.owner.revision, name);
    parent[COMMAND_ATTRIBUTE_VALUE_MAX] = '\0';
    return parent;
}

static bool is_nested(const struct registry *r, const char *name)
{
    return registry_nesting_has_holder(
        r, &(struct entry){.env_id = 1, .name = name, .name_len = strlen(name)});
}

/* Whether INNER on host "a" gets a free lock. It keeps no ticket. */
static bool is_granted(struct registry *r, const char *role, const char *parent)
{
    struct verdict_result result;

    lease_run(r, INNER, "a", role, parent);
    result = testlocks_item(r, testlocks_put("inner", INNER, 1));
    assert_true(result.has_owner != result.is_drained);
    assert_true(result.has_owner == is_nested(r, "inner"));
    testlocks_release(r, "inner", INNER, 1);
    return result.has_owner;
}

static int new_cluster_with_job(void **state)
{
    *state = testlocks_new(OTHER);
    lease_run(*state, OUTER, "a", "job", "");
    return 0;
}

static int free_cluster_with_job(void **state)
{
    registry_free(testlocks_reload(*state));
    registry_free(*state);
    return 0;
}

static void a_part_of_a_job_gets_its_lock_unless_it_is_a_service(void **state)
{
    const char *parent = hold(*state, "a:b", OUTER);

    testlocks_apply(*state, &begin_drain);
    assert_true(is_granted(*state, "", parent));
    assert_true(is_granted(*state, "job", parent));
    assert_false(is_granted(*state, "service", parent));
    assert_false(is_nested(*state, "a:b"));
}

static void lock_environment_and_token_must_match(void **state)
{
    static const char *const wrong[] = {"",        ":",       "1:2",      "1:2:",    "1:2:jo",
                                        "2:2:job", "1:1:job", "1:2:jobs", "x:2:job", "1::job"};
    struct registry *r = testlocks_new(0);

    (void)state;
    lease_run(r, OUTER, "a", "job", "");
    assert_string_equal(hold(r, "job", OUTER), "1:2:job");
    testlocks_apply(r, &begin_drain);
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_false(is_granted(r, "", wrong[i]));
    }
    registry_free(r);
}

static void the_holder_must_say_that_it_is_a_job_on_this_host(void **state)
{
    const char *parent = hold(*state, "job", OUTER);

    testlocks_apply(*state, &begin_drain);
    lease_run(*state, OUTER, "b", "job", "");
    assert_false(is_granted(*state, "", parent));
    lease_run(*state, OUTER, "a", "service", "");
    assert_false(is_granted(*state, "", parent));
    lease_run(*state, OUTER, "a", "", parent); /* it names itself */
    assert_false(is_granted(*state, "", parent));
}

static void a_job_that_has_lost_its_lock_has_no_parts(void **state)
{
    const char *parent = hold(*state, "job", OUTER);
    const struct command pause = testlocks_steer(SINGLETON_PAUSE, "job", "");

    testlocks_apply(*state, &begin_drain);
    testlocks_apply(*state, &pause);
    assert_true(is_granted(*state, "", parent)); /* it still holds while it stops */
    testlocks_remove(*state, "job");
    assert_false(is_granted(*state, "", parent));
}

static void nesting_continues_to_its_limit(void **state)
{
    struct registry *r = *state;
    const char *parent = hold(r, "job", OUTER);
    char name[32];

    testlocks_apply(r, &begin_drain);
    for (unsigned i = 0; i < REGISTRY_NESTING_DEPTH_MAX; i++) {
        snprintf(name, sizeof name, "step/%u", i);
        lease_run(r, 10 + i, "a", "", parent);
        parent = hold(r, name, 10 + i);
    }
    assert_false(is_granted(r, "", parent));
    assert_true(is_nested(r, name));
    testlocks_release(r, "job", OUTER, 1);
    assert_false(is_nested(r, name));
}

static void a_long_name_is_found_by_its_beginning(void **state)
{
    char name[COMMAND_NAME_MAX + 1] = "";
    const char *parent;

    memset(name, 'n', COMMAND_NAME_MAX - 1);
    lease_run(*state, OTHER, "a", "service", "");
    hold(*state, name, OTHER);
    name[COMMAND_NAME_MAX - 1] = 'n';
    parent = hold(*state, name, OUTER);
    testlocks_apply(*state, &begin_drain);
    assert_true(is_granted(*state, "", parent));
}

static void a_queued_part_gets_its_lock_only_while_its_job_runs(void **state)
{
    struct registry *r = *state;

    lease_run(r, INNER, "a", "", hold(r, "job", OUTER));
    hold(r, "early", OTHER);
    hold(r, "late", OTHER);
    testlocks_acquire(r, "early", INNER, 1);
    testlocks_acquire(r, "late", INNER, 1);
    testlocks_apply(r, &begin_drain);
    testlocks_release(r, "early", OTHER, 1);
    assert_int_equal(testlocks_owner(r, "early"), INNER);
    testlocks_apply(r, &(struct command){.op = COMMAND_NODE_DOWN, .node_id = OUTER});
    testlocks_release(r, "late", OTHER, 1);
    assert_int_equal(testlocks_owner(r, "late"), 0);
    assert_false(registry_drains_can_wake(r));
}

static void a_part_that_was_withheld_wakes_after_the_upgrade(void **state)
{
    const struct command upgrade = {.op = COMMAND_LEVEL, .origin.level = FEATURE_LEVEL_MAX};
    struct registry *r = testlocks_new_at(feature_level(FEATURE_NESTED_LOCKS) - 1, 0);

    (void)state;
    lease_run(r, OUTER, "a", "job", "");
    lease_run(r, INNER, "a", "", hold(r, "job", OUTER));
    testlocks_apply(r, &begin_drain);
    assert_true(testlocks_item(r, testlocks_put("inner", INNER, 1)).is_drained);
    assert_false(registry_drains_can_wake(r));
    testlocks_apply(r, &upgrade);
    assert_true(registry_drains_can_wake(r));
    testlocks_apply(r, &(struct command){.op = COMMAND_DRAIN_WAKE});
    assert_int_equal(testlocks_owner(r, "inner"), INNER);
    registry_free(r);
}

#define JOB_TEST(test)                                                                             \
    cmocka_unit_test_setup_teardown(test, new_cluster_with_job, free_cluster_with_job)

int main(void)
{
    const struct CMUnitTest tests[] = {
        JOB_TEST(a_part_of_a_job_gets_its_lock_unless_it_is_a_service),
        cmocka_unit_test(lock_environment_and_token_must_match),
        JOB_TEST(the_holder_must_say_that_it_is_a_job_on_this_host),
        JOB_TEST(a_job_that_has_lost_its_lock_has_no_parts),
        JOB_TEST(nesting_continues_to_its_limit),
        JOB_TEST(a_long_name_is_found_by_its_beginning),
        JOB_TEST(a_queued_part_gets_its_lock_only_while_its_job_runs),
        cmocka_unit_test(a_part_that_was_withheld_wakes_after_the_upgrade),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
