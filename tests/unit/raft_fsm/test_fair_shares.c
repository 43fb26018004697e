/* Environments that use as much as they get of what all share (FEATURE_FAIR_SHARES). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/commands/verdict.h"
#include "raft_fsm/locks/claims.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/state/keys.h"
#include "testrandom.h"
#include "testsnapshot.h"

static const uint8_t hash_key[16] = "test_fair......";

enum { GREEDY = 1, MODEST = 2, THIRD = 3 };

static struct registry *new_registry(enum feature has)
{
    const struct command level = {.op = COMMAND_LEVEL, .origin.level = feature_level(has)};
    struct registry *r = registry_new(hash_key);
    struct verdict v;

    registry_apply(r, &level, 0, &v);
    return r;
}

/* --- Keys ------------------------------------------------------------------------- */

/* A removal of a name that is not there: its outcome is kept, too. */
static bool is_replayed(struct registry *r, uint64_t env_id, uint64_t number)
{
    char key[24];
    const int len = snprintf(key, sizeof key, "%llu", (unsigned long long)number);
    const struct command c = {.op = COMMAND_REMOVE,
                              .flags = COMMAND_KEYED,
                              .key = key,
                              .key_len = (size_t)len,
                              .env_id = env_id,
                              .name = "name",
                              .name_len = 4};
    struct verdict v;

    registry_apply(r, &c, 0, &v);
    assert_int_equal(v.err, ERR_PROCESS_NOT_FOUND);
    return v.replayed;
}

static void a_flood_of_keys_drops_those_of_its_own_environment(void **state)
{
    struct registry *r = new_registry(FEATURE_FAIR_SHARES);

    (void)state;
    for (uint64_t i = 0; i < 1000; i++) {
        assert_false(is_replayed(r, MODEST, i));
    }
    for (uint64_t i = 0; i < 2 * KEYS_MAX; i++) {
        assert_false(is_replayed(r, GREEDY, i));
    }
    assert_true(registry_keys(r) == KEYS_MAX);
    for (uint64_t i = 0; i < 1000; i++) {
        assert_true(is_replayed(r, MODEST, i));
    }
    /* The oldest went, and no more than had to. */
    assert_true(is_replayed(r, GREEDY, KEYS_MAX + 1000));
    assert_false(is_replayed(r, GREEDY, KEYS_MAX + 999));
    registry_free(r);
}

/* Members of a lower level drop the oldest of all. */
static void below_the_level_nothing_changes(void **state)
{
    struct registry *r = new_registry(FEATURE_SEALED);

    (void)state;
    assert_false(is_replayed(r, MODEST, 0));
    for (uint64_t i = 0; i < KEYS_MAX; i++) {
        assert_false(is_replayed(r, GREEDY, i));
    }
    assert_false(is_replayed(r, MODEST, 0));
    registry_free(r);
}

static struct registry *copy_of(struct registry *r)
{
    struct registry *copy;
    struct buf bytes;

    testsnapshot_of(r, &bytes);
    assert_int_equal(snapshot_read(bytes.data, bytes.len, hash_key, &copy), ERR_OK);
    buf_fini(&bytes);
    return copy;
}

/* A replica that began with a snapshot drops the same keys as the others. */
static void a_snapshot_changes_no_choice(void **state)
{
    struct registry *r = new_registry(FEATURE_FAIR_SHARES), *copy = NULL;
    struct testrandom random;

    (void)state;
    testrandom_init(&random);
    for (uint64_t i = 0; i < 2 * KEYS_MAX; i++) {
        const uint64_t env_id = GREEDY + testrandom_below(&random, 400);
        const bool replayed = is_replayed(r, env_id, i);

        if (copy != NULL) {
            assert_int_equal(is_replayed(copy, env_id, i), replayed);
            assert_true(registry_digest(copy) == registry_digest(r));
        }
        if (i == KEYS_MAX + KEYS_MAX / 2) {
            copy = copy_of(r);
        }
    }
    registry_free(copy);
    registry_free(r);
}

/* Adds or finds a key with the results of a batch. If `is_uniform`, they differ only in their
 * process, as for 64 shared puts. Otherwise there are 128, which repeat no number. */
static bool is_batch_replayed(struct registry *r, uint64_t env_id, uint64_t number, bool is_uniform)
{
    char key[24];
    const int len = snprintf(key, sizeof key, "batch %llu", (unsigned long long)number);
    const struct command c = {
        .op = COMMAND_REMOVE, .key = key, .key_len = (size_t)len, .env_id = env_id};
    const struct keys_use use = {.command = &c};
    struct verdict v = {.revision = 7};
    const bool is_known = keys_find(&r->keys, &use, &v) == KEYS_SAME;

    if (!is_known) {
        v.results = verdict_results_new(is_uniform ? COMMAND_OPS_MAX / 2 : COMMAND_OPS_MAX);
        for (unsigned i = 0; i < v.results->count; i++) {
            const uint64_t other = is_uniform ? 7 : 100 + i;

            v.results->at[i] =
                (struct verdict_result){.has_owner = true, .owner = {other, 1 + i, other}};
        }
        keys_add(&r->keys, &use, &v, 0);
    }
    verdict_clear(&v);
    return is_known;
}

enum { LARGEST_BATCHES_MAX = KEYS_RESULT_BYTES_MAX / (26 * COMMAND_OPS_MAX) };

static void ordinary_batches_stay_within_the_bound(void **state)
{
    struct registry *r = new_registry(FEATURE_BOUNDED_KEYS);

    (void)state;
    assert_false(is_replayed(r, GREEDY, 0));
    for (uint64_t i = 1; i < KEYS_MAX; i++) {
        assert_false(is_batch_replayed(r, GREEDY, i, true));
    }
    assert_true(registry_keys(r) == KEYS_MAX);
    assert_true(is_replayed(r, GREEDY, 0));
    registry_free(r);
}

/* The modest environment has more keys, but fewer bytes. */
static void large_results_drop_keys_of_their_own_environment(void **state)
{
    struct registry *r = new_registry(FEATURE_BOUNDED_KEYS);
    const uint64_t batches = LARGEST_BATCHES_MAX + 1000;

    (void)state;
    for (uint64_t i = 0; i < KEYS_MAX / 2; i++) {
        assert_false(is_replayed(r, MODEST, i));
    }
    for (uint64_t i = 0; i < batches; i++) {
        assert_false(is_batch_replayed(r, GREEDY, i, false));
    }
    assert_in_range(r->keys.result_bytes, KEYS_RESULT_BYTES_MAX - VERDICT_ENCODED_MAX,
                    KEYS_RESULT_BYTES_MAX);
    assert_true(is_replayed(r, MODEST, 0));
    assert_true(is_batch_replayed(r, GREEDY, 2000, false));
    assert_false(is_batch_replayed(r, GREEDY, 999, false));
    registry_free(r);
}

static void an_older_snapshot_beyond_the_bound_loads(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_BOUNDED_KEYS)};
    struct registry *r = new_registry(FEATURE_DRAINS), *both[2];
    const uint64_t batches = LARGEST_BATCHES_MAX + 1000;
    struct verdict v;

    (void)state;
    assert_false(is_replayed(r, THIRD, 0));
    for (uint64_t i = 0; i < batches; i++) {
        assert_false(is_batch_replayed(r, GREEDY + i % 2, i, false));
    }
    both[0] = r;
    both[1] = copy_of(r);
    for (unsigned i = 0; i < 2; i++) {
        registry_apply(both[i], &level, 0, &v);
        assert_true(registry_keys(both[i]) == batches + 1);
        assert_false(is_replayed(both[i], THIRD, 1));
        assert_true(both[i]->keys.result_bytes <= KEYS_RESULT_BYTES_MAX);
        assert_true(is_replayed(both[i], THIRD, 0));
        assert_true(is_batch_replayed(both[i], GREEDY, 2000, false));
    }
    assert_true(registry_digest(both[0]) == registry_digest(both[1]));
    registry_free(both[0]);
    registry_free(both[1]);
}

/* --- Claims ------------------------------------------------------------------------- */

/* As many claims in the environment as it gets, on names of their own. */
static uint64_t claim_all(struct registry *r, uint64_t env_id)
{
    struct verdict v = {.err = ERR_OK};
    const uint64_t before = registry_claims(r);

    for (uint64_t i = registry_claims_made(r); v.err == ERR_OK; i++) {
        char name[24];
        const int len = snprintf(name, sizeof name, "%llu", (unsigned long long)i);
        const struct command c = {.op = COMMAND_CLAIM,
                                  .env_id = env_id,
                                  .name = name,
                                  .name_len = (size_t)len,
                                  .node_id = 1,
                                  .claim = {.nonce = 1, .ttl_ms = COMMAND_TTL_MIN_MS}};

        registry_apply(r, &c, 0, &v);
    }
    assert_int_equal(v.err, ERR_TOO_MANY_CLAIMS);
    return registry_claims(r) - before;
}

static void there_are_claims_for_everybody(void **state)
{
    struct registry *r = new_registry(FEATURE_FAIR_SHARES), *copy;

    (void)state;
    assert_true(claim_all(r, GREEDY) == (uint64_t)CLAIMS_MAX * 2 / 3 + 1);
    copy = copy_of(r);
    assert_true(claim_all(copy, GREEDY) == 0);
    assert_true(claim_all(copy, MODEST) == claim_all(r, MODEST));
    assert_true(registry_digest(copy) == registry_digest(r));
    assert_true(claim_all(r, THIRD) > 4000);
    registry_free(copy);
    registry_free(r);
    r = new_registry(FEATURE_SEALED);
    assert_true(claim_all(r, GREEDY) == CLAIMS_MAX);
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_flood_of_keys_drops_those_of_its_own_environment),
        cmocka_unit_test(below_the_level_nothing_changes),
        cmocka_unit_test(a_snapshot_changes_no_choice),
        cmocka_unit_test(ordinary_batches_stay_within_the_bound),
        cmocka_unit_test(large_results_drop_keys_of_their_own_environment),
        cmocka_unit_test(an_older_snapshot_beyond_the_bound_loads),
        cmocka_unit_test(there_are_claims_for_everybody),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
