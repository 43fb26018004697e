/* Incarnations of nodes: each ends what the one before held, and is safe from its late requests. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/claims.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/state/history.h"
#include "testsnapshot.h"

static const uint8_t hash_key[16] = "incarnations...";

enum { NODE = 3, OTHER = 4, TTL_MS = 10000 };

static struct verdict apply(struct registry *r, struct command c)
{
    struct verdict v;

    assert_int_equal(command_check(&c), ERR_OK);
    assert_true(registry_permits(r, &c));
    registry_apply(r, &c, 0, &v);
    assert_true(v.revision == registry_revision(r) || v.replayed);
    return v;
}

static struct registry *make(void)
{
    struct registry *r = registry_new(hash_key);

    apply(r, (struct command){.op = COMMAND_LEVEL,
                              .origin.level = feature_level(FEATURE_INCARNATIONS)});
    return r;
}

/* `incarnation` 0: the command does not name one. */
static struct command of_node(enum command_op op, uint64_t incarnation)
{
    return (struct command){.op = op,
                            .flags = incarnation != 0 ? COMMAND_INCARNATION : 0,
                            .incarnation = incarnation,
                            .node_id = NODE,
                            .node.ttl_ms = op == COMMAND_NODE_UP ? TTL_MS : 0};
}

static struct command of_name(enum command_op op, const char *name, uint64_t incarnation)
{
    struct command c = of_node(op, incarnation);

    c.env_id = 1;
    c.name = name;
    c.name_len = strlen(name);
    c.flags |= op == COMMAND_REMOVE ? COMMAND_IF_OWNER : 0;
    if (op == COMMAND_CLAIM) {
        c.claim = (struct command_claim){.nonce = 7, .ttl_ms = TTL_MS};
    }
    return c;
}

static struct command beginning(const char *key)
{
    struct command c = of_node(COMMAND_NODE_UP, 0);

    c.flags = COMMAND_INCARNATION | COMMAND_KEYED;
    c.key = key;
    c.key_len = strlen(key);
    return c;
}

/* Returns the number of the new incarnation. */
static uint64_t begin(struct registry *r, const char *key)
{
    const struct verdict v = apply(r, beginning(key));

    assert_true(v.err == ERR_OK && v.created && !v.replayed);
    return v.revision;
}

static bool has(const struct registry *r, const char *name)
{
    struct owner owner;

    return registry_find(r, 1, name, strlen(name), &owner);
}

static void it_ends_what_the_last_one_held(void **state)
{
    struct registry *r = make();
    struct command confirm = {.op = COMMAND_CLAIM_CONFIRM, .process_id = 1};
    struct node_info info;
    struct verdict v;
    uint64_t first;

    (void)state;
    /* Names from before the node had a lease belong to an earlier run as well. */
    apply(r, of_name(COMMAND_PUT, "unleased", 0));
    first = begin(r, "1");
    assert_false(has(r, "unleased"));
    apply(r, of_name(COMMAND_PUT, "a", first));
    apply(r, of_name(COMMAND_PUT, "b", 0));
    v = apply(r, of_name(COMMAND_CLAIM, "spawned", first));
    assert_true(v.created);
    confirm.claim = (struct command_claim){.id = v.claim.id, .nonce = v.claim.nonce};
    v = apply(r, beginning("2"));
    assert_true(v.err == ERR_OK && v.changed && v.removed == 2);
    assert_false(has(r, "a") || has(r, "b"));
    assert_int_equal(apply(r, confirm).err, ERR_CLAIM_NOT_FOUND);
    assert_true(registry_nodes_find(r, NODE, &info));
    assert_int_equal(info.state, REGISTRY_NODE_UP);
    assert_true(info.incarnation == v.revision && info.names == 0);
    assert_int_equal(apply(r, of_name(COMMAND_PUT, "a", v.revision)).err, ERR_OK);
    assert_true(has(r, "a"));
    registry_free(r);
}

/* One command of each kind that may name an incarnation. */
static enum err try_all(struct registry *r, uint64_t incarnation)
{
    struct command all[] = {
        of_name(COMMAND_PUT, "late", incarnation),   of_name(COMMAND_REMOVE, "held", incarnation),
        of_name(COMMAND_CLAIM, "late", incarnation), of_node(COMMAND_NODE_UP, incarnation),
        of_node(COMMAND_NODE_DOWN, incarnation),     of_node(COMMAND_BATCH, incarnation),
    };
    const struct command op = of_name(COMMAND_PUT, "late", 0);
    const size_t count = sizeof all / sizeof all[0];
    const uint64_t revision = registry_revision(r);
    enum err err = ERR_OK;
    struct buf ops;

    buf_init(&ops, COMMAND_ENCODED_MAX);
    command_ops_add(&ops, &op);
    all[count - 1].ops = (struct command_ops){ops.data, ops.len, 1};
    for (size_t i = 0; i < count; i++) {
        const struct verdict v = apply(r, all[i]);
        const enum err why = v.err == ERR_BATCH_REFUSED ? v.refused_by : v.err;

        assert_true(i == 0 || why == err);
        err = why;
    }
    assert_true(registry_revision(r) == revision);
    buf_fini(&ops);
    return err;
}

static void what_names_an_ended_one_is_refused(void **state)
{
    struct registry *r = make();
    const uint64_t first = begin(r, "1"), second = begin(r, "2");

    (void)state;
    apply(r, of_name(COMMAND_PUT, "held", second));
    assert_int_equal(try_all(r, first), ERR_INCARNATION_ENDED);
    assert_true(has(r, "held"));
    /* As after a restore of an older backup: the node has to begin again. */
    assert_int_equal(try_all(r, second + 1), ERR_NODE_DOWN);
    assert_int_equal(apply(r, of_node(COMMAND_NODE_UP, second)).err, ERR_OK);
    assert_true(has(r, "held"));
    assert_int_equal(apply(r, of_name(COMMAND_REMOVE, "held", second)).err, ERR_OK);
    registry_free(r);
}

/* Also if the next incarnation has begun since. */
static void a_repeated_request_begins_nothing(void **state)
{
    struct registry *r = make();
    const uint64_t first = begin(r, "1");
    struct verdict v;
    uint64_t second;

    (void)state;
    apply(r, of_name(COMMAND_PUT, "a", first));
    v = apply(r, beginning("1"));
    assert_true(v.err == ERR_OK && v.replayed && v.revision == first);
    assert_true(has(r, "a"));
    second = begin(r, "2");
    apply(r, of_name(COMMAND_PUT, "a", second));
    v = apply(r, beginning("1"));
    assert_true(v.replayed && v.revision == first);
    assert_true(has(r, "a"));
    assert_int_equal(registry_nodes_judge(r, NODE, second), ERR_OK);
    registry_free(r);
}

static void it_ends_with_the_lease(void **state)
{
    struct registry *r = make();
    const uint64_t first = begin(r, "1");
    struct command expire = of_node(COMMAND_NODE_DOWN, 0);
    struct node_info info;

    (void)state;
    expire.flags = COMMAND_IF_REVISION;
    expire.if_revision = first;
    assert_int_equal(apply(r, expire).err, ERR_OK);
    assert_int_equal(apply(r, of_name(COMMAND_PUT, "a", first)).err, ERR_NODE_DOWN);
    assert_int_equal(apply(r, of_node(COMMAND_NODE_UP, first)).err, ERR_NODE_DOWN);
    /* A program that does not use incarnations takes the lease. */
    assert_int_equal(apply(r, of_node(COMMAND_NODE_UP, 0)).err, ERR_OK);
    assert_int_equal(apply(r, of_name(COMMAND_PUT, "a", first)).err, ERR_INCARNATION_ENDED);
    assert_int_equal(apply(r, of_name(COMMAND_PUT, "a", 0)).err, ERR_OK);
    assert_true(registry_nodes_find(r, NODE, &info) && info.incarnation == info.revision);
    registry_free(r);
}

/* A dead node can keep some claims for a moment, but this node is up. */
static void all_claims_end_however_many(void **state)
{
    struct registry *r = make();
    const struct command other = {.op = COMMAND_CLAIM,
                                  .env_id = 1,
                                  .name = "0",
                                  .name_len = 1,
                                  .node_id = OTHER,
                                  .claim = {.ttl_ms = TTL_MS, .wait = true}};
    char name[16];

    (void)state;
    for (unsigned i = 0; i < 2 * CLAIMS_NODE_MAX + 1; i++) {
        snprintf(name, sizeof name, "%u", i);
        assert_true(apply(r, of_name(COMMAND_CLAIM, name, 0)).created);
    }
    assert_int_equal(apply(r, other).err, ERR_CLAIM_HELD);
    begin(r, "1");
    assert_int_equal(registry_claims(r), 1);
    registry_free(r);
}

/* A claim that has outlasted its lease cannot be confirmed in the next incarnation. */
static void a_claim_of_an_ended_one_is_not_confirmed(void **state)
{
    struct registry *r = make();
    struct command confirm = {.op = COMMAND_CLAIM_CONFIRM, .process_id = 1};
    char name[16];

    (void)state;
    begin(r, "1");
    for (unsigned i = 0; i < CLAIMS_NODE_MAX + 1; i++) {
        struct verdict v;

        snprintf(name, sizeof name, "%u", i);
        v = apply(r, of_name(COMMAND_CLAIM, name, 0));
        assert_true(v.created);
        confirm.claim = (struct command_claim){.id = v.claim.id, .nonce = v.claim.nonce};
    }
    apply(r, of_node(COMMAND_NODE_DOWN, 0));
    assert_int_equal(registry_claims(r), 1);
    apply(r, of_node(COMMAND_NODE_UP, 0));
    assert_int_equal(apply(r, confirm).err, ERR_CLAIM_NOT_FOUND);
    registry_free(r);
}

static void without_it_nothing_changes(void **state)
{
    struct registry *r = make();
    struct node_info info;

    (void)state;
    apply(r, of_node(COMMAND_NODE_UP, 0));
    apply(r, of_name(COMMAND_PUT, "a", 0));
    apply(r, of_node(COMMAND_NODE_UP, 0));
    assert_true(has(r, "a"));
    apply(r, of_node(COMMAND_NODE_DOWN, 0));
    apply(r, of_node(COMMAND_NODE_UP, 0));
    assert_true(registry_nodes_find(r, NODE, &info) && info.incarnation == 0);
    registry_free(r);
}

static void a_snapshot_has_it(void **state)
{
    struct registry *r = make(), *again;
    const uint64_t first = begin(r, "1"), second = begin(r, "2");
    struct buf bytes;

    (void)state;
    apply(r, (struct command){.op = COMMAND_NODE_UP, .node_id = OTHER, .node.ttl_ms = TTL_MS});
    testsnapshot_of(r, &bytes);
    assert_int_equal(snapshot_read(bytes.data, bytes.len, hash_key, &again), ERR_OK);
    assert_true(registry_digest(again) == registry_digest(r));
    assert_int_equal(registry_nodes_judge(again, NODE, first), ERR_INCARNATION_ENDED);
    assert_int_equal(registry_nodes_judge(again, NODE, second), ERR_OK);
    buf_fini(&bytes);
    registry_free(again);
    registry_free(r);
}

static void watches_see_the_node_go_and_come(void **state)
{
    struct registry *r = make();
    struct history *h = history_new(100, HISTORY_ITEM_MAX);
    struct history_cursor cursor;
    struct history_change change;
    uint64_t first, second;

    (void)state;
    registry_set_history(r, h);
    assert_true(history_seek(h, 0, &cursor));
    first = begin(r, "1");
    history_commit(h, first);
    second = begin(r, "2");
    history_commit(h, second);
    /* A renewal is no news. */
    history_commit(h, apply(r, of_node(COMMAND_NODE_UP, second)).revision);
    assert_int_equal(history_next(&cursor, &change), HISTORY_CHANGE);
    assert_true(change.kind == HISTORY_NODE_UP && change.node_id == NODE && change.last);
    assert_true(change.revision == first);
    assert_int_equal(history_next(&cursor, &change), HISTORY_CHANGE);
    assert_true(change.kind == HISTORY_NODE_DOWN && change.revision == second && !change.last);
    assert_int_equal(history_next(&cursor, &change), HISTORY_CHANGE);
    assert_true(change.kind == HISTORY_NODE_UP && change.revision == second && change.last);
    assert_int_equal(history_next(&cursor, &change), HISTORY_END);
    history_close(&cursor);
    registry_free(r);
    history_free(h);
}

static void what_no_client_means_is_not_valid(void **state)
{
    struct command c = of_name(COMMAND_PUT, "a", 0);

    (void)state;
    c.flags |= COMMAND_INCARNATION;
    assert_int_equal(command_check(&c), ERR_MALFORMED);
    c.incarnation = 1;
    assert_int_equal(command_check(&c), ERR_OK);
    c = of_name(COMMAND_REMOVE, "a", 1);
    c.flags &= ~(unsigned)COMMAND_IF_OWNER;
    c.node_id = 0;
    assert_int_equal(command_check(&c), ERR_MALFORMED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_ends_what_the_last_one_held),
        cmocka_unit_test(what_names_an_ended_one_is_refused),
        cmocka_unit_test(a_repeated_request_begins_nothing),
        cmocka_unit_test(it_ends_with_the_lease),
        cmocka_unit_test(all_claims_end_however_many),
        cmocka_unit_test(a_claim_of_an_ended_one_is_not_confirmed),
        cmocka_unit_test(without_it_nothing_changes),
        cmocka_unit_test(a_snapshot_has_it),
        cmocka_unit_test(watches_see_the_node_go_and_come),
        cmocka_unit_test(what_no_client_means_is_not_valid),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
