/* The operations of a transaction, in memory. */
#include <string.h>

#include "consul/keys/txn_internal.h"
#include "consul/sessions/session.h"
#include "consul/store/cache.h"
#include "consul/store/store.h"
#include "tests/unit/consul/task_fixture.h"

#define HOLDER "00000000-0000-0007-0000-000000000000"
#define RIVAL  "00000000-0000-0008-0000-000000000000"

enum { KEY_PLAIN, KEY_HELD, KEY_NEW, KEYS_N };

/* "plain" and "t/held" have the bytes "old" and the index 5. "t/new" is absent. */
static struct txn_key *make_keys(struct task *t)
{
    struct txn_key *keys = task_alloc(t, KEYS_N * sizeof(*keys));
    struct pair p = {.key = "plain",
                     .session = "",
                     .exists = true,
                     .bytes = "old",
                     .size = 3,
                     .created = 4,
                     .modified = 5};

    cache_digest(p.bytes, p.size, p.digest);
    keys[KEY_PLAIN].before = p;
    p.key = "t/held";
    p.session = HOLDER;
    p.lock_index = 1;
    keys[KEY_HELD].before = p;
    keys[KEY_NEW].before = pair_absent("t/new");
    return keys;
}

/* The attempt is a guess, which finds both sessions in the cache. */
static struct txn_attempt apply_ops(struct task *t, struct txn_op *ops, size_t count)
{
    struct txn_attempt a = {.task = t, .is_guess = true, .keys = make_keys(t), .count = KEYS_N};

    a.limits = task_alloc(t, sizeof(*a.limits));
    a.txn = task_alloc(t, sizeof(*a.txn));
    *a.txn = (struct txn){.ops = ops, .count = count};
    t->store = task_alloc(t, sizeof(*t->store));
    t->store->sessions = cache_new(4, sizeof(struct session));
    cache_put(t->store->sessions, HOLDER, &(struct session){.id = HOLDER});
    cache_put(t->store->sessions, RIVAL, &(struct session){.id = RIVAL, .ephemeral = true});
    txn_apply(&a);
    cache_free(t->store->sessions);
    t->store = NULL;
    assert_false(t->failed);
    return a;
}

static void each_verb_has_its_condition(void **state)
{
    struct task *t = *state;
    static const struct {
        enum txn_verb verb;
        const char *key;
        uint64_t index;
        const char *session;
        const char *error;
    } rows[] = {
        {TXN_SET, "t/held", 0, "", NULL},
        {TXN_CAS, "plain", 5, "", NULL},
        {TXN_CAS, "plain", 4, "", "stale"},
        {TXN_CAS, "plain", 0, "", "stale"},
        {TXN_CAS, "t/new", 0, "", NULL},
        {TXN_CAS, "t/new", 5, "", "stale"},
        {TXN_LOCK, "t/held", 0, HOLDER, NULL},
        {TXN_LOCK, "t/held", 0, RIVAL, "already held"},
        {TXN_LOCK, "plain", 0, "", "missing session"},
        {TXN_UNLOCK, "t/held", 0, RIVAL, "another session"},
        {TXN_UNLOCK, "plain", 0, "", "missing session"},
        {TXN_GET, "t/new", 0, "", "doesn't exist"},
        {TXN_GET_OR_EMPTY, "t/new", 0, "", NULL},
        {TXN_GET_TREE, "empty/", 0, "", NULL},
        {TXN_CHECK_INDEX, "plain", 5, "", NULL},
        {TXN_CHECK_INDEX, "plain", 6, "", "5 != 6"},
        {TXN_CHECK_INDEX, "t/new", 0, "", "doesn't exist"},
        {TXN_CHECK_SESSION, "t/held", 0, HOLDER, NULL},
        {TXN_CHECK_SESSION, "t/held", 0, RIVAL, "session check"},
        {TXN_CHECK_NOT_EXISTS, "t/new", 0, "", NULL},
        {TXN_CHECK_NOT_EXISTS, "plain", 0, "", "exists"},
        {TXN_DELETE_CAS, "plain", 5, "", NULL},
        {TXN_DELETE_CAS, "plain", 0, "", "stale"},
        {TXN_DELETE_CAS, "t/new", 5, "", NULL},
    };

    for (size_t i = 0; i < ROWS(rows); i++) {
        struct txn_op op = {.verb = rows[i].verb,
                            .key = rows[i].key,
                            .index = rows[i].index,
                            .session = rows[i].session};
        const struct txn_attempt a = apply_ops(t, &op, 1);

        if (a.txn->refused != (rows[i].error != NULL)) {
            fail_msg("row %zu has the wrong outcome", i);
        }
        if (rows[i].error != NULL) {
            assert_non_null(strstr(op.error, rows[i].error));
        }
    }
}

static void equal_bytes_and_flags_are_not_written(void **state)
{
    struct task *t = *state;
    struct txn_op op = {.verb = TXN_SET, .key = "plain", .bytes = "old", .size = 3};
    struct txn_attempt a = apply_ops(t, &op, 1);

    assert_null(a.keys[KEY_PLAIN].writer);
    assert_int_equal(a.txn->results[0].modified, 5);
    op.flags = 1;
    a = apply_ops(t, &op, 1);
    assert_ptr_equal(a.keys[KEY_PLAIN].writer, &op);
    assert_int_equal(a.txn->results[0].created, 4);
    assert_int_equal(a.txn->results[0].size, 0);
}

static void no_index_matches_a_key_that_was_just_written(void **state)
{
    struct task *t = *state;
    struct txn_op ops[] = {
        {.verb = TXN_SET, .key = "plain"},
        {.verb = TXN_CAS, .key = "plain", .index = 5},
        {.verb = TXN_CAS, .key = "plain", .index = 0},
    };

    assert_true(apply_ops(t, ops, ROWS(ops)).txn->refused);
    assert_null(ops[0].error);
    assert_non_null(ops[1].error);
    assert_non_null(ops[2].error);
}

static void only_a_new_holder_raises_the_lock_index(void **state)
{
    struct task *t = *state;
    struct txn_op ops[] = {
        {.verb = TXN_LOCK, .key = "t/held", .session = HOLDER},
        {.verb = TXN_UNLOCK, .key = "t/held", .session = HOLDER},
        {.verb = TXN_LOCK, .key = "t/held", .session = RIVAL},
    };
    const struct txn_attempt a = apply_ops(t, ops, ROWS(ops));
    const struct txn_key *k = &a.keys[KEY_HELD];

    assert_false(a.txn->refused);
    assert_int_equal(k->after.lock_index, 2);
    assert_string_equal(k->after.session, RIVAL);
    assert_true(k->after.ephemeral);
    assert_ptr_equal(k->locker, &ops[2]);
}

static void trees_show_the_effects_of_earlier_operations(void **state)
{
    struct task *t = *state;
    struct txn_op ops[] = {
        {.verb = TXN_GET_TREE, .key = "t/"},
        {.verb = TXN_DELETE_TREE, .key = "t/"},
        {.verb = TXN_SET, .key = "t/new", .bytes = "new", .size = 3},
        {.verb = TXN_GET_TREE, .key = ""},
    };
    static const char *const keys[] = {"t/held", "t/new", "plain", "t/new"};
    const struct txn_attempt a = apply_ops(t, ops, ROWS(ops));

    assert_int_equal(a.txn->results_count, ROWS(keys));
    for (size_t i = 0; i < ROWS(keys); i++) {
        assert_string_equal(a.txn->results[i].key, keys[i]);
    }
    assert_int_equal(a.txn->results[3].size, 3);
    assert_false(pair_is_held(&a.keys[KEY_HELD].after));
    assert_null(a.keys[KEY_PLAIN].writer);

    assert_ptr_equal(txn_find_tree(&a, "t/held", false), &ops[0]);
    assert_ptr_equal(txn_find_tree(&a, "t/held", true), &ops[1]);
    assert_null(txn_find_tree(&a, "plain", true));
    assert_null(txn_find_tree(&a, SESSION_PREFIX, false));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TASK_TEST(each_verb_has_its_condition),
        TASK_TEST(equal_bytes_and_flags_are_not_written),
        TASK_TEST(no_index_matches_a_key_that_was_just_written),
        TASK_TEST(only_a_new_holder_raises_the_lock_index),
        TASK_TEST(trees_show_the_effects_of_earlier_operations),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
