/* Whose an idempotency key is (FEATURE_KEY_SCOPES): each request below may use the key that all
 * others use. */
#include "raft_fsm/commands/command_scope.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"

static const uint8_t hash_key[16] = "test_scope.....";

/* Of the requests under one key; the bytes that they point to. */
struct requests {
    struct buf ops[2], bindings[2];
    struct command commands[12];
    unsigned count;
};

static struct command *add(struct requests *q, struct command c)
{
    c.flags |= COMMAND_KEYED;
    c.key = "1";
    c.key_len = 1;
    q->commands[q->count] = c;
    return &q->commands[q->count++];
}

/* As a replica has it: the query names no environment. */
static void add_batch(struct requests *q, unsigned which, uint64_t env_id)
{
    const struct command op = {.op = COMMAND_PUT, .env_id = env_id, .name = "n", .name_len = 1};
    struct buf *ops = &q->ops[which];

    buf_init(ops, COMMAND_ENCODED_MAX);
    command_ops_add(ops, &op);
    add(q, (struct command){.op = COMMAND_BATCH, .env_id = 1, .ops = {ops->data, ops->len, 1}});
}

static void add_confirm(struct requests *q, unsigned which, uint64_t env_id)
{
    const struct command_binding b = {.envs_count = 1, .envs = {env_id}};
    struct buf *bytes = &q->bindings[which];

    buf_init(bytes, COMMAND_BINDING_BYTES_MAX);
    command_binding_encode(&b, bytes);
    add(q, (struct command){
               .op = COMMAND_CLAIM_CONFIRM,
               .flags = COMMAND_BOUND,
               .process_id = 5,
               .claim = {.id = 9, .nonce = 1, .binding = bytes->data, .binding_len = bytes->len}});
}

static void fill(struct requests *q)
{
    *q = (struct requests){.count = 0};
    add(q, (struct command){.op = COMMAND_REMOVE, .env_id = 0, .name = "n", .name_len = 1});
    add(q, (struct command){.op = COMMAND_REMOVE, .env_id = 1, .name = "n", .name_len = 1});
    add_batch(q, 0, 7);
    add_batch(q, 1, 8);
    add_confirm(q, 0, 7);
    add_confirm(q, 1, 8);
    add(q, (struct command){.op = COMMAND_CLAIM_ABORT, .claim = {.id = 9, .nonce = 1}});
    add(q, (struct command){.op = COMMAND_NODE_DOWN, .node_id = 3});
    add(q, (struct command){.op = COMMAND_NODE_DOWN, .node_id = 4});
}

static void drop(struct requests *q)
{
    for (unsigned i = 0; i < 2; i++) {
        buf_fini(&q->ops[i]);
        buf_fini(&q->bindings[i]);
    }
}

static void raise_level(struct registry *r, unsigned level)
{
    const struct command c = {.op = COMMAND_LEVEL, .origin.level = level};
    struct verdict v;

    registry_apply(r, &c, 0, &v);
}

/* How often another client's use of the key was told. */
static unsigned apply_all(struct registry *r, const struct requests *q, unsigned *ret_replayed)
{
    unsigned refused = 0, replayed = 0;

    for (unsigned i = 0; i < q->count; i++) {
        struct verdict v;

        registry_apply(r, &q->commands[i], 0, &v);
        refused += v.err == ERR_IDEMPOTENCY_MISMATCH;
        replayed += v.replayed;
        verdict_clear(&v);
    }
    *ret_replayed = replayed;
    return refused;
}

static void nobody_meets_the_keys_of_others(void **state)
{
    struct registry *r = registry_new(hash_key);
    struct requests q;
    unsigned replayed;

    (void)state;
    fill(&q);
    raise_level(r, feature_level(FEATURE_KEY_SCOPES));
    assert_int_equal(apply_all(r, &q, &replayed), 0);
    assert_int_equal(replayed, 0);
    assert_int_equal(apply_all(r, &q, &replayed), 0);
    assert_int_equal(replayed, q.count);
    /* What a client did before with the key is its own. */
    q.commands[5].process_id++;
    q.commands[7].flags |= COMMAND_IF_REVISION;
    assert_int_equal(apply_all(r, &q, &replayed), 2);
    drop(&q);
    registry_free(r);
}

/* A request of before the level that is repeated, each under its own key. */
static void first_outcomes_outlast_the_upgrade(void **state)
{
    struct registry *r = registry_new(hash_key);
    struct requests q;
    unsigned replayed;

    (void)state;
    fill(&q);
    for (unsigned i = 0; i < q.count; i++) {
        q.commands[i].key = &"abcdefghijkl"[i];
    }
    raise_level(r, feature_level(FEATURE_KEY_SCOPES) - 1);
    apply_all(r, &q, &replayed);
    assert_int_equal(replayed, 0);
    raise_level(r, feature_level(FEATURE_KEY_SCOPES));
    assert_int_equal(apply_all(r, &q, &replayed), 0);
    assert_int_equal(replayed, q.count);
    drop(&q);
    registry_free(r);
}

/* Whose token is bound to something else does not hear of it that way. */
static void an_outcome_of_before_is_told_within_its_bindings(void **state)
{
    struct registry *r = registry_new(hash_key);
    const struct command claim = {.op = COMMAND_CLAIM,
                                  .env_id = 7,
                                  .name = "n",
                                  .name_len = 1,
                                  .node_id = 3,
                                  .claim = {.nonce = 1, .ttl_ms = COMMAND_TTL_MIN_MS}};
    struct requests q;
    struct verdict v;

    (void)state;
    fill(&q);
    registry_apply(r, &claim, 0, &v);
    for (unsigned i = 4; i <= 5; i++) {
        q.commands[i].claim.id = v.claim.id;
    }
    q.commands[4].flags &= ~(unsigned)COMMAND_BOUND;
    registry_apply(r, &q.commands[4], 0, &v);
    assert_int_equal(v.err, ERR_OK);
    verdict_clear(&v);
    raise_level(r, feature_level(FEATURE_KEY_SCOPES));
    registry_apply(r, &q.commands[5], 0, &v);
    assert_int_equal(v.err, ERR_CLAIM_NOT_FOUND);
    q.commands[4].flags |= COMMAND_BOUND;
    registry_apply(r, &q.commands[4], 0, &v);
    assert_true(v.err == ERR_OK && v.replayed);
    verdict_clear(&v);
    drop(&q);
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nobody_meets_the_keys_of_others),
        cmocka_unit_test(first_outcomes_outlast_the_upgrade),
        cmocka_unit_test(an_outcome_of_before_is_told_within_its_bindings),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
