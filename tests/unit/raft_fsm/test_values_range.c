/*
 * Operations on prefixes, applied to a registry and compared with a model.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/invariants.h"
#include "raft_fsm/registry/registry_internal.h"
#include "testrandom.h"

/* The model's keys are all strings of 1 to 5 letters from a to c. */
enum { KEY_LEN_MAX = 5, KEYS = 3 + 9 + 27 + 81 + 243, ROUNDS = 2000 };

struct fixture {
    struct registry *registry;
    struct buf ops;
    unsigned count;
    struct verdict verdict; /* of the last batch */
    struct testrandom random;
    char keys[KEYS][KEY_LEN_MAX + 1]; /* in order */
    unsigned keys_count;
};

struct range_model {
    uint64_t revisions[KEYS]; /* 0: the key has no value */
};

static void make_keys(struct fixture *f, char *key, size_t len)
{
    for (unsigned i = 0; i < 3 && len < KEY_LEN_MAX; i++) {
        key[len] = (char)('a' + i);
        memcpy(f->keys[f->keys_count++], key, len + 1);
        make_keys(f, key, len + 1);
    }
}

static int start(void **state)
{
    static const uint8_t hash_key[16] = "values_range";
    const struct command level = {.op = COMMAND_LEVEL, .origin.level = FEATURE_LEVEL_MAX};
    struct fixture *f = calloc(1, sizeof *f);
    char key[KEY_LEN_MAX];

    f->registry = registry_new(hash_key);
    registry_apply(f->registry, &level, 1, &f->verdict);
    buf_init(&f->ops, COMMAND_ENCODED_MAX);
    testrandom_init(&f->random);
    make_keys(f, key, 0);
    *state = f;
    return 0;
}

static int finish(void **state)
{
    struct fixture *f = *state;

    assert_null(invariants_find_broken(f->registry));
    verdict_clear(&f->verdict);
    buf_fini(&f->ops);
    registry_free(f->registry);
    free(f);
    return 0;
}

static void add(struct fixture *f, struct command op, const char *name)
{
    op.name = name;
    op.name_len = strlen(name);
    command_ops_add(&f->ops, &op);
    f->count++;
}

static struct command batch_of(const struct fixture *f)
{
    return (struct command){.op = COMMAND_VALUES, .ops = {f->ops.data, f->ops.len, f->count}};
}

/* Also passes the verdict through its encoding. */
static void apply(struct fixture *f)
{
    const struct command c = batch_of(f);
    struct verdict v;
    struct cursor in;

    assert_int_equal(command_check(&c), ERR_OK);
    registry_apply(f->registry, &c, 1, &v);
    buf_reset(&f->ops);
    verdict_encode(&v, &f->ops);
    verdict_clear(&v);
    verdict_clear(&f->verdict);
    cursor_init(&in, f->ops.data, f->ops.len);
    assert_true(verdict_decode(&in, &f->verdict));
    buf_reset(&f->ops);
    f->count = 0;
}

static void fill(struct fixture *f, uint64_t env_id, unsigned count)
{
    char key[16];

    for (unsigned i = 0; i < count; i++) {
        (void)snprintf(key, sizeof key, "%05u", i);
        add(f, (struct command){.op = COMMAND_SET, .env_id = env_id}, key);
        apply(f);
    }
}

static unsigned draw(struct fixture *f, unsigned n)
{
    return (unsigned)testrandom_below(&f->random, n);
}

static bool begins_with(const char *key, const char *prefix)
{
    return strncmp(key, prefix, strlen(prefix)) == 0;
}

static bool is_linked(const struct fixture *f, const struct range_model *m, const char *key)
{
    for (unsigned i = 0; i < KEYS; i++) {
        if (m->revisions[i] != 0 && begins_with(f->keys[i], key) &&
            f->keys[i][strlen(key)] == 'c') {
            return true;
        }
    }
    return strchr(key, 'c') != NULL;
}

/* Adds an operation on a prefix that succeeds. Returns the number of values that it removes. */
static unsigned add_random_range(struct fixture *f, struct range_model *m)
{
    struct command op = {.op = COMMAND_CHECK_PREFIX, .range = {.from = "", .link = "c"}};
    struct command_range *range = &op.range;
    const char *key = f->keys[draw(f, KEYS)];
    char prefix[KEY_LEN_MAX + 1] = "";
    unsigned covered = 0, removed = 0;

    memcpy(prefix, key, draw(f, KEY_LEN_MAX + 1));
    if (draw(f, 2) == 0) {
        range->from = f->keys[draw(f, KEYS)];
        range->from_len = strlen(range->from);
    }
    if (draw(f, 2) == 0) {
        op.op = COMMAND_UNSET_PREFIX;
        range->link_len = draw(f, 2);
        range->limit = draw(f, 5);
    }
    for (unsigned i = 0; i < KEYS && (range->limit == 0 || covered < range->limit); i++) {
        key = f->keys[i];
        if (m->revisions[i] == 0 || !begins_with(key, prefix) || strcmp(key, range->from) < 0) {
            continue;
        }
        covered++;
        if (op.op == COMMAND_CHECK_PREFIX) {
            range->count++;
            range->max_revision = MAX(range->max_revision, m->revisions[i]);
        } else if (range->link_len == 0 || !is_linked(f, m, key)) {
            m->revisions[i] = 0;
            removed++;
        }
    }
    add(f, op, prefix);
    return removed;
}

/* Adds a set or an unset, on condition that the key is as in the model. */
static void add_random_change(struct fixture *f, struct range_model *m)
{
    const unsigned i = draw(f, KEYS);
    struct command op = {
        .op = COMMAND_SET, .flags = COMMAND_IF_REVISION, .if_revision = m->revisions[i]};

    m->revisions[i] = registry_revision(f->registry) + 1;
    if (op.if_revision == 0) {
        op.flags = COMMAND_IF_ABSENT;
    } else if (draw(f, 4) == 0) {
        op.op = COMMAND_UNSET;
        m->revisions[i] = 0;
    }
    add(f, op, f->keys[i]);
}

static void apply_random_batch(struct fixture *f, struct range_model *m)
{
    const unsigned count = 1 + draw(f, COMMAND_OPS_MAX - 1);
    unsigned removed[COMMAND_OPS_MAX] = {0};
    struct range_model after = *m;

    for (unsigned i = 0; i < count; i++) {
        if (draw(f, 4) == 0) {
            removed[i] = add_random_range(f, &after);
        } else {
            add_random_change(f, &after);
        }
    }
    if (draw(f, 3) == 0) {
        add(f, (struct command){.op = COMMAND_CHECK_PREFIX, .range.count = KEYS + 1}, "");
        apply(f);
        assert_int_equal(f->verdict.refused_by, ERR_PRECONDITION_FAILED);
        assert_int_equal(f->verdict.refused_at, count);
        return;
    }
    apply(f);
    assert_int_equal(f->verdict.err, ERR_OK);
    for (unsigned i = 0; i < count; i++) {
        assert_int_equal(f->verdict.results->at[i].removed, removed[i]);
    }
    *m = after;
}

static void assert_table(const struct fixture *f, const struct values *t,
                         const struct range_model *m)
{
    for (unsigned i = 0; i < KEYS; i++) {
        const struct record_key key = {0, f->keys[i], strlen(f->keys[i])};
        struct value v = {.revision = 0};

        (void)values_find(t, &key, &v);
        assert_int_equal(v.revision, m->revisions[i]);
    }
}

static void batches_match_the_model_and_leave_views_unchanged(void **state)
{
    struct fixture *f = *state;
    struct range_model m = {{0}};

    fill(f, 1, 100);
    for (unsigned round = 0; round < ROUNDS; round++) {
        const struct values viewed = f->registry->values;
        const struct range_model before = m;
        struct registry_view *view = NULL;

        if (draw(f, 4) == 0) {
            view = registry_view_new(f->registry);
        }
        apply_random_batch(f, &m);
        assert_table(f, &f->registry->values, &m);
        assert_null(invariants_find_broken(f->registry));
        if (view != NULL) {
            assert_table(f, &viewed, &before);
            registry_view_free(view);
        }
    }
}

static void operations_and_batches_are_bounded(void **state)
{
    const struct command step = {.op = COMMAND_UNSET_PREFIX, .range.limit = COMMAND_RANGE_MAX};
    struct fixture *f = *state;

    fill(f, 0, COMMAND_RANGES_MAX + 1);
    add(f, (struct command){.op = COMMAND_SET}, "0");
    add(f, (struct command){.op = COMMAND_UNSET_PREFIX}, "0");
    apply(f);
    assert_int_equal(f->verdict.refused_by, ERR_PREFIX_TOO_LARGE);
    for (unsigned i = 0; i < 5; i++) {
        add(f, step, "");
    }
    apply(f);
    assert_int_equal(f->verdict.refused_by, ERR_PREFIX_TOO_LARGE);
    assert_int_equal(f->verdict.refused_at, 4);
    for (unsigned i = 0; i < 4; i++) {
        add(f, step, "");
    }
    apply(f);
    assert_int_equal(registry_values_count(f->registry), 1);
}

static void removing_nothing_keeps_the_revision(void **state)
{
    struct fixture *f = *state;

    fill(f, 1, 1);
    add(f, (struct command){.op = COMMAND_UNSET_PREFIX}, "");
    apply(f);
    assert_int_equal(f->verdict.err, ERR_OK);
    assert_int_equal(f->verdict.revision, 1);
}

static void the_estimate_includes_pending_values(void **state)
{
    struct fixture *f = *state;
    struct command c;

    fill(f, 0, 2000);
    add(f, (struct command){.op = COMMAND_CHECK}, "0");
    c = batch_of(f);
    assert_int_equal(registry_estimate_prefixes(f->registry, &c, SIZE_MAX), 0);
    add(f, (struct command){.op = COMMAND_CHECK_PREFIX}, "0");
    c = batch_of(f);
    assert_in_range(registry_estimate_prefixes(f->registry, &c, 0), 2000, 3000);
    assert_true(registry_estimate_prefixes(f->registry, &c, SIZE_MAX) >= COMMAND_RANGE_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(batches_match_the_model_and_leave_views_unchanged, start,
                                        finish),
        cmocka_unit_test_setup_teardown(operations_and_batches_are_bounded, start, finish),
        cmocka_unit_test_setup_teardown(removing_nothing_keeps_the_revision, start, finish),
        cmocka_unit_test_setup_teardown(the_estimate_includes_pending_values, start, finish),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
