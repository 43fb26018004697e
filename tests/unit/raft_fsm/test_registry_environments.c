/* What replicas refuse before a command is logged: names beyond the limit of a token, and names of
 * nodes without a lease. test_registry_model.c compares the counts of names with a model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_environments.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_quota.h"

enum { ENV = 7, NODE = 3 };

static struct command command_of(enum command_op op, const char *name)
{
    return (struct command){
        .op = op, .env_id = ENV, .name = name, .name_len = strlen(name), .node_id = NODE};
}

static void apply(struct registry *r, const struct command *c)
{
    struct verdict v;

    assert_int_equal(command_check(c), ERR_OK);
    registry_apply(r, c, 0, &v);
    assert_int_equal(v.err, ERR_OK);
    verdict_clear(&v);
}

static void put(struct registry *r, const char *name)
{
    const struct command c = command_of(COMMAND_PUT, name);

    apply(r, &c);
}

static struct registry *make(void)
{
    struct registry *r = registry_new((const uint8_t *)"0123456789abcdef");

    put(r, "a");
    put(r, "b");
    return r;
}

/* What `exceeds` says about a put or claim of this name with that limit. */
static enum err judge(const struct registry *r, enum command_op op, const char *name, uint64_t max)
{
    const struct command c = command_of(op, name);
    struct verdict v;

    return registry_quota_exceeds(r, &c, max, &v) ? v.err : ERR_OK;
}

static void a_token_registers_no_more_than_its_limit(void **state)
{
    struct registry *r = make();
    struct command other = command_of(COMMAND_PUT, "c");
    struct verdict v;

    (void)state;
    assert_int_equal(judge(r, COMMAND_PUT, "c", 3), ERR_OK);
    assert_int_equal(judge(r, COMMAND_PUT, "c", 2), ERR_TOO_MANY_NAMES);
    assert_int_equal(judge(r, COMMAND_CLAIM, "c", 2), ERR_TOO_MANY_NAMES);
    assert_int_equal(judge(r, COMMAND_PUT, "a", 2), ERR_OK); /* it may move */
    assert_int_equal(judge(r, COMMAND_REMOVE, "a", 2), ERR_OK);
    other.env_id = ENV + 1;
    assert_false(registry_quota_exceeds(r, &other, 2, &v));
    registry_free(r);
}

static void names_of_a_dead_node_do_not_count(void **state)
{
    struct registry *r = make();
    struct registry_view *view = registry_view_new(r); /* keeps their memory */
    const struct command down = {.op = COMMAND_NODE_DOWN, .node_id = NODE};

    (void)state;
    apply(r, &down);
    assert_int_equal(registry_nodes_gone(r), 2);
    assert_int_equal(judge(r, COMMAND_PUT, "c", 1), ERR_OK);
    registry_view_free(view);
    registry_free(r);
}

static void a_repeated_write_is_not_refused(void **state)
{
    struct registry *r = make();
    struct command first = command_of(COMMAND_PUT, "c");
    struct command removal = command_of(COMMAND_REMOVE, "c");
    struct verdict v;

    (void)state;
    first.flags = COMMAND_KEYED;
    first.key = "key";
    first.key_len = 3;
    assert_true(registry_quota_exceeds(r, &first, 2, &v));
    apply(r, &first);
    removal.node_id = 0;
    apply(r, &removal);
    assert_false(registry_quota_exceeds(r, &first, 2, &v));
    assert_false(registry_quota_lacks_lease(r, &first, &v));
    registry_free(r);
}

static void a_batch_is_refused_by_its_first_new_name(void **state)
{
    struct registry *r = make();
    const struct command ops[] = {
        {.op = COMMAND_REMOVE, .env_id = ENV, .name = "a", .name_len = 1},
        {.op = COMMAND_PUT, .env_id = ENV, .name = "b", .name_len = 1, .node_id = NODE},
        {.op = COMMAND_PUT, .env_id = ENV, .name = "c", .name_len = 1, .node_id = NODE},
    };
    struct command batch = {.op = COMMAND_BATCH, .env_id = ENV};
    struct verdict v;
    struct buf encoded;

    (void)state;
    buf_init(&encoded, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < 3; i++) {
        command_ops_add(&encoded, &ops[i]);
    }
    batch.ops = (struct command_ops){encoded.data, encoded.len, 3};
    assert_false(registry_quota_exceeds(r, &batch, 3, &v));
    assert_true(registry_quota_exceeds(r, &batch, 2, &v));
    assert_int_equal(v.err, ERR_BATCH_REFUSED);
    assert_int_equal(v.refused_at, 2);
    assert_int_equal(v.refused_by, ERR_TOO_MANY_NAMES);
    assert_true(registry_quota_lacks_lease(r, &batch, &v));
    assert_int_equal(v.refused_at, 1);
    assert_int_equal(v.refused_by, ERR_NODE_DOWN);
    buf_fini(&encoded);
    registry_free(r);
}

static void only_nodes_with_a_lease_register(void **state)
{
    struct registry *r = make();
    const struct command claim = command_of(COMMAND_CLAIM, "c");
    const struct command removal = command_of(COMMAND_REMOVE, "a");
    const struct command up = {
        .op = COMMAND_NODE_UP, .node_id = NODE, .node.ttl_ms = COMMAND_TTL_MIN_MS};
    const struct command down = {.op = COMMAND_NODE_DOWN, .node_id = NODE};
    struct verdict v;

    (void)state;
    assert_true(registry_quota_lacks_lease(r, &claim, &v));
    assert_int_equal(v.err, ERR_NODE_DOWN);
    assert_true(v.revision == registry_revision(r));
    assert_false(registry_quota_lacks_lease(r, &removal, &v));
    assert_false(registry_quota_lacks_lease(r, &up, &v));
    apply(r, &up);
    assert_false(registry_quota_lacks_lease(r, &claim, &v));
    apply(r, &down);
    assert_true(registry_quota_lacks_lease(r, &claim, &v));
    registry_free(r);
}

static void raise_level(struct registry *r, unsigned level)
{
    apply(r, &(struct command){.op = COMMAND_LEVEL, .origin.level = level});
}

static enum err get_outcome(struct registry *r, struct command c, const char *key)
{
    struct verdict v;
    enum err err;

    c.flags |= COMMAND_KEYED;
    c.key = key;
    c.key_len = strlen(key);
    registry_apply(r, &c, 0, &v);
    err = v.err;
    verdict_clear(&v);
    return err;
}

static void the_first_copy_in_the_log_decides(void **state)
{
    struct registry *r = make();
    struct command plain = command_of(COMMAND_PUT, "c");
    struct command refused = plain;

    (void)state;
    command_ensure_context(&refused)->refusal.reason = COMMAND_REFUSED_CROWDED;
    assert_int_equal(command_check(&refused), ERR_MALFORMED); /* it has no key */
    plain.flags = COMMAND_KEYED;
    raise_level(r, 15);
    assert_false(registry_quota_must_log(r, &plain));
    raise_level(r, 16);
    assert_true(registry_quota_must_log(r, &plain));

    assert_int_equal(get_outcome(r, refused, "1"), ERR_TOO_MANY_NAMES);
    assert_int_equal(get_outcome(r, plain, "1"), ERR_TOO_MANY_NAMES);
    assert_int_equal(registry_count(r), 2);
    assert_int_equal(get_outcome(r, plain, "2"), ERR_OK);
    assert_int_equal(get_outcome(r, refused, "2"), ERR_OK);
    registry_free(r);
}

static enum err get_guarded_outcome(struct registry *r, uint64_t node_id, const char *key)
{
    struct command guard = command_of(COMMAND_GUARD, "a");
    struct command batch = {.op = COMMAND_VALUES, .env_id = ENV};
    struct buf encoded;
    enum err err;

    guard.flags = COMMAND_IF_REVISION | COMMAND_IF_OWNER;
    guard.node_id = node_id;
    buf_init(&encoded, COMMAND_ENCODED_MAX);
    command_ops_add(&encoded, &guard);
    batch.ops = (struct command_ops){encoded.data, encoded.len, 1};
    err = get_outcome(r, batch, key);
    buf_fini(&encoded);
    return err;
}

static void the_key_of_a_bound_guard_survives_the_upgrade(void **state)
{
    struct registry *r = make();

    (void)state;
    raise_level(r, 15);
    assert_int_equal(get_guarded_outcome(r, NODE, "old"), ERR_BATCH_REFUSED);
    assert_int_equal(get_guarded_outcome(r, NODE + 1, "old"), ERR_IDEMPOTENCY_MISMATCH);
    raise_level(r, 16);
    assert_int_equal(get_guarded_outcome(r, NODE, "old"), ERR_BATCH_REFUSED);
    assert_int_equal(get_guarded_outcome(r, NODE, "new"), ERR_BATCH_REFUSED);
    assert_int_equal(get_guarded_outcome(r, NODE + 1, "new"), ERR_BATCH_REFUSED);
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_token_registers_no_more_than_its_limit),
        cmocka_unit_test(names_of_a_dead_node_do_not_count),
        cmocka_unit_test(a_repeated_write_is_not_refused),
        cmocka_unit_test(a_batch_is_refused_by_its_first_new_name),
        cmocka_unit_test(only_nodes_with_a_lease_register),
        cmocka_unit_test(the_first_copy_in_the_log_decides),
        cmocka_unit_test(the_key_of_a_bound_guard_survives_the_upgrade),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
