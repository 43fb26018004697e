/*
 * Each test plants one inconsistency in a sound registry, and expects it to be named.
 */
#include "raft_fsm/registry/invariants.h"
#include "raft_fsm/registry/registry_environments.h"
#include "raft_fsm/registry/registry_internal.h"
#include "testlocks.h"

static const struct record_key plain = {1, "plain", 5};
static const struct record_key held = {1, "held", 4};

/* Node 1 has a plain entry, a claim, and a lock for which node 2 waits. */
static int setup(void **state)
{
    const struct command put = testlocks_put("plain", 1, 9);
    const struct value value = {
        .env_id = 1, .key = "k", .key_len = 1, .revision = 1, .bytes = "v", .size = 1};
    struct command claim = testlocks_put("claimed", 1, 0);
    struct registry *r = testlocks_new(2);

    claim.op = COMMAND_CLAIM;
    claim.claim.ttl_ms = TESTLOCKS_TTL_MS;
    testlocks_apply(r, &claim);
    testlocks_apply(r, &put);
    assert_int_equal(testlocks_acquire(r, "held", 1, 1), ERR_OK);
    assert_int_equal(testlocks_acquire(r, "held", 2, 1), ERR_OK);
    values_set(&r->values, &value);
    testsnapshot_assert_invariants(r);
    *state = r;
    return 0;
}

static int teardown(void **state)
{
    registry_free(*state);
    return 0;
}

static struct record *find_plain(const struct registry *r)
{
    return registry_hash_find(&r->hash, registry_hash_value(&r->hash, &plain), &plain);
}

static void assert_broken(const struct registry *r, const char *invariant)
{
    const char *broken = invariants_find_broken(r);

    assert_non_null(broken);
    assert_string_equal(broken, invariant);
}

static void finds_a_name_missing_from_the_hash_table(void **state)
{
    struct registry *r = *state;

    registry_hash_remove(&r->hash, registry_hash_value(&r->hash, &plain), find_plain(r));
    assert_broken(r, "names: each record of the tree is in the hash table");
}

static void finds_a_name_missing_from_the_tree(void **state)
{
    struct registry *r = *state;

    registry_tree_remove(&r->tree, &plain, r->revision);
    assert_broken(r, "names: each record of the hash table is in the tree");
}

static void finds_a_tree_out_of_order(void **state)
{
    struct registry *r = *state;

    find_plain(r)->name[0] = 'a';
    assert_broken(r, "names: the tree is in order");
}

static void finds_a_name_missing_from_its_node(void **state)
{
    struct registry *r = *state;

    list_remove(&find_plain(r)->link);
    assert_broken(r, "nodes: the sums of a node match its list of entries");
}

static void finds_a_lease_that_is_listed_twice(void **state)
{
    struct registry *r = *state;

    r->nodes.leases[0] = r->nodes.leases[1];
    assert_broken(r, "leases: the array is in order");
}

static void finds_a_claim_missing_from_the_index_by_number(void **state)
{
    struct registry *r = *state;

    r->claims.buckets[1] = NULL;
    assert_broken(r, "claims: each ticket is found by its number");
}

static void finds_a_claim_on_a_registered_name(void **state)
{
    struct registry *r = *state;

    claims_add(&r->claims, &(struct claim_info){.env_id = 1, .name = "plain", .name_len = 5}, 0);
    assert_broken(r, "claims: a registered name has no claim");
}

static void finds_a_lock_missing_from_the_index_by_name(void **state)
{
    struct registry *r = *state;

    registry_hash_drop(&r->locks->indexes_by_name, REGISTRY_HASH_SHARDS);
    assert_broken(r, "locks: each ticket has the index of its name");
}

static void finds_a_second_holder(void **state)
{
    struct registry *r = *state;

    registry_locks_set_stage(r, registry_locks_queue(r, &held).waiter, LOCK_HOLDS);
    assert_broken(r, "locks: a name has at most one holder");
}

static void finds_a_grant_before_the_former_holder_has_stopped(void **state)
{
    struct registry *r = *state;

    testlocks_remove(r, "held");
    registry_locks_grant(r, registry_locks_queue(r, &held).waiter);
    r->revision++;
    singletons_settle(&r->singletons);
    assert_broken(r, "locks: no lock is held while a former holder may work");
}

static void finds_a_holder_with_another_token(void **state)
{
    struct registry *r = *state;

    locks_change(r->locks, registry_locks_queue(r, &held).holder,
                 &(struct lock_terms){.token = 1, .stage = LOCK_HOLDS}, r->revision);
    assert_broken(r, "locks: a holder owns the entry of its name");
}

static void finds_a_forgotten_waiter(void **state)
{
    struct registry *r = *state;

    locks_remove(r->locks, registry_locks_queue(r, &held).holder, r->revision);
    assert_broken(r, "locks: no ticket waits for a name that it could get");
}

static void finds_a_waiter_without_a_lease(void **state)
{
    struct registry *r = *state;

    nodes_set_lease(&r->nodes, &(struct nodes_terms){.node_id = 2, .revision = r->revision});
    assert_broken(r, "locks: holders and waiters have a running lease");
}

static void finds_a_wrong_quota_of_names(void **state)
{
    struct registry *r = *state;

    r->nodes.names_bytes--;
    assert_broken(r, "names: the used quota matches the entries");
}

static void finds_a_wrong_quota_of_an_environment(void **state)
{
    struct registry *r = *state;

    registry_environments_count(r, &(struct record_key){1, "a", 1}, -1);
    assert_broken(r, "names: each environment is charged for its records");
}

static void finds_a_wrong_quota_of_values(void **state)
{
    struct registry *r = *state;

    r->values.bytes++;
    assert_broken(r, "values: the used quota matches the values");
}

static void finds_a_wrong_share_of_locks(void **state)
{
    struct registry *r = *state;

    shares_set(&r->locks->shares, &(struct share){.user = 1, .count = 1});
    assert_broken(r, "locks: each environment is charged for its tickets");
}

static void finds_a_wrong_share_of_singletons(void **state)
{
    struct registry *r = *state;

    shares_add(&r->singletons.shares, held.env_id, 1);
    assert_broken(r, "singletons: each environment is charged for its records");
}

static void finds_a_recorded_end_of_a_present_holder(void **state)
{
    struct registry *r = *state;

    r->recording.command = &(struct command){.op = COMMAND_LOCKS};
    registry_recording_note_drop(r, registry_locks_queue(r, &held).holder);
    singletons_settle(&r->singletons);
    r->recording.command = NULL;
    assert_broken(r, "singletons: the holder without an end is the ticket that blocks");
}

static void finds_a_holder_of_a_paused_name(void **state)
{
    const struct singleton_pause p = {
        .env_id = held.env_id, .name = held.name, .name_len = held.name_len};
    struct registry *r = *state;

    pauses_set(&r->pauses, &p, r->revision);
    assert_broken(r, "pauses: only a holder that stops has a paused name");
}

static void finds_a_wrong_digest_of_keys(void **state)
{
    struct registry *r = *state;

    r->keys.digest++;
    assert_broken(r, "keys: count and digest match the keys");
}

/* The checksums and the digest of this snapshot are right. */
static void a_snapshot_with_two_holders_is_caught_without_a_crash(void **state)
{
    struct registry *r = *state;
    struct registry *loaded = NULL;
    struct registry_view *view;
    struct buf bytes;
    enum err err;

    registry_locks_set_stage(r, registry_locks_queue(r, &held).waiter, LOCK_HOLDS);
    view = registry_view_new(r);
    testsnapshot_of_view(view, &bytes);
    err = snapshot_read(bytes.data, bytes.len, r->hash.key, &loaded);
#ifdef CALLSIGN_DEBUG
    assert_int_equal(err, ERR_MALFORMED);
#else
    assert_int_equal(err, ERR_OK);
    assert_broken(loaded, "locks: a name has at most one holder");
#endif
    registry_free(loaded);
    registry_view_free(view);
    buf_fini(&bytes);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(finds_a_name_missing_from_the_hash_table),
        TEST(finds_a_name_missing_from_the_tree),
        TEST(finds_a_tree_out_of_order),
        TEST(finds_a_name_missing_from_its_node),
        TEST(finds_a_lease_that_is_listed_twice),
        TEST(finds_a_claim_missing_from_the_index_by_number),
        TEST(finds_a_claim_on_a_registered_name),
        TEST(finds_a_lock_missing_from_the_index_by_name),
        TEST(finds_a_second_holder),
        TEST(finds_a_grant_before_the_former_holder_has_stopped),
        TEST(finds_a_holder_with_another_token),
        TEST(finds_a_forgotten_waiter),
        TEST(finds_a_waiter_without_a_lease),
        TEST(finds_a_wrong_quota_of_names),
        TEST(finds_a_wrong_quota_of_an_environment),
        TEST(finds_a_wrong_quota_of_values),
        TEST(finds_a_wrong_share_of_locks),
        TEST(finds_a_wrong_share_of_singletons),
        TEST(finds_a_recorded_end_of_a_present_holder),
        TEST(finds_a_holder_of_a_paused_name),
        TEST(finds_a_wrong_digest_of_keys),
        TEST(a_snapshot_with_two_holders_is_caught_without_a_crash),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
