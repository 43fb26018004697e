/* A table that no snapshot could hold is not let come about. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_quota.h"
#include "raft_fsm/snapshots/snapshot.h"

static const uint8_t hash_key[16] = "registry_full..";

static struct verdict apply(struct registry *r, enum command_op op, const char *name,
                            uint64_t node_id)
{
    struct command c = {.op = op, .env_id = 1, .name = name, .node_id = node_id};
    struct verdict v;

    c.name_len = name != NULL ? strlen(name) : 0;
    c.claim.nonce = 1;
    c.claim.ttl_ms = op == COMMAND_CLAIM ? COMMAND_TTL_MIN_MS : 0;
    c.env_id = name != NULL ? 1 : 0;
    assert_int_equal(command_check(&c), ERR_OK);
    registry_apply(r, &c, 0, &v);
    return v;
}

/* As if there were as many entries as fit: a gigabyte for a unit test. */
static uint64_t fill(struct registry *r)
{
    uint64_t missing = REGISTRY_ENTRIES_BYTES_MAX - registry_entries_bytes(r);

    r->nodes.names_bytes += missing;
    return missing;
}

static void a_full_one_takes_no_new_names(void **state)
{
    struct registry *r = registry_new(hash_key);

    (void)state;
    assert_int_equal(apply(r, COMMAND_PUT, "a", 1).err, ERR_OK);
    assert_int_equal(apply(r, COMMAND_PUT, "b", 2).err, ERR_OK);
    fill(r);
    assert_int_equal(apply(r, COMMAND_PUT, "c", 1).err, ERR_REGISTRY_FULL);
    assert_int_equal(apply(r, COMMAND_CLAIM, "c", 1).err, ERR_REGISTRY_FULL);
    assert_true(registry_revision(r) == 2);
    /* Who is there may move, and go. */
    assert_int_equal(apply(r, COMMAND_PUT, "a", 2).err, ERR_OK);
    assert_int_equal(apply(r, COMMAND_REMOVE, "a", 0).err, ERR_OK);
    assert_int_equal(apply(r, COMMAND_PUT, "c", 1).err, ERR_OK);
    assert_int_equal(apply(r, COMMAND_PUT, "d", 1).err, ERR_REGISTRY_FULL);
    /* With its node too. */
    assert_int_equal(apply(r, COMMAND_NODE_DOWN, NULL, 2).err, ERR_OK);
    assert_int_equal(apply(r, COMMAND_PUT, "d", 1).err, ERR_OK);
    registry_free(r);
}

static void a_batch_that_needs_room_is_refused_whole(void **state)
{
    const struct command ops[] = {
        {.op = COMMAND_REMOVE, .env_id = 1, .name = "a", .name_len = 1},
        {.op = COMMAND_PUT, .env_id = 1, .name = "b", .name_len = 1, .node_id = 1},
    };
    struct command batch = {.op = COMMAND_BATCH, .env_id = 1, .ops.count = 2};
    struct registry *r = registry_new(hash_key);
    struct owner owner;
    struct verdict v;
    struct buf bytes;

    (void)state;
    buf_init(&bytes, 1000);
    command_ops_add(&bytes, &ops[0]);
    command_ops_add(&bytes, &ops[1]);
    batch.ops.bytes = bytes.data;
    batch.ops.len = bytes.len;
    assert_int_equal(apply(r, COMMAND_PUT, "a", 1).err, ERR_OK);
    fill(r);
    registry_apply(r, &batch, 0, &v);
    assert_int_equal(v.err, ERR_BATCH_REFUSED);
    assert_int_equal(v.refused_by, ERR_REGISTRY_FULL);
    assert_int_equal(v.refused_at, 1);
    assert_true(registry_find(r, 1, "a", 1, &owner));
    verdict_clear(&v);
    buf_fini(&bytes);
    registry_free(r);
}

/* Whether a leader with this limit refuses the command; nothing may change. */
static bool refuses(struct registry *r, const struct command *c, uint64_t bytes_max)
{
    const uint64_t bytes = registry_entries_bytes(r), digest = registry_digest(r);
    struct verdict v = {.err = ERR_OK};
    bool refused;

    assert_int_equal(command_check(c), ERR_OK);
    refused = registry_quota_refuses(r, c, bytes_max, &v);
    assert_int_equal(refused, v.err != ERR_OK);
    if (c->op == COMMAND_BATCH && refused) {
        assert_int_equal(v.err, ERR_BATCH_REFUSED);
        assert_int_equal(v.refused_at, 1);
        v.err = v.refused_by;
    }
    assert_true(!refused || v.err == ERR_REGISTRY_FULL);
    assert_int_equal(registry_entries_bytes(r), bytes);
    assert_int_equal(registry_digest(r), digest);
    verdict_clear(&v);
    return refused;
}

static void a_leader_may_have_a_lower_limit(void **state)
{
    struct command put = {.op = COMMAND_PUT, .env_id = 1, .name = "b", .name_len = 1};
    struct command keyed = put, claim = put, batch = {.op = COMMAND_BATCH, .env_id = 1};
    struct registry *r = registry_new(hash_key);
    struct verdict v;
    struct buf bytes;
    uint64_t full;

    (void)state;
    keyed.flags = COMMAND_KEYED;
    keyed.key = "k";
    keyed.key_len = 1;
    claim.op = COMMAND_CLAIM;
    claim.claim = (struct command_claim){.nonce = 1, .ttl_ms = COMMAND_TTL_MIN_MS};
    registry_apply(r, &keyed, 0, &v);
    assert_int_equal(apply(r, COMMAND_REMOVE, "b", 0).err, ERR_OK);
    assert_int_equal(apply(r, COMMAND_PUT, "a", 1).err, ERR_OK);
    full = registry_entries_bytes(r);
    assert_true(refuses(r, &put, full));
    assert_false(refuses(r, &put, full + 1));
    assert_true(refuses(r, &claim, full));
    assert_false(refuses(r, &keyed, full)); /* it was applied already */
    keyed.key = "other";
    keyed.key_len = 5;
    assert_true(refuses(r, &keyed, full));
    buf_init(&bytes, 1000);
    put.name = "a";
    command_ops_add(&bytes, &put);
    put.name = "b";
    command_ops_add(&bytes, &put);
    batch.ops = (struct command_ops){bytes.data, bytes.len, 2};
    assert_true(refuses(r, &batch, full));
    assert_false(refuses(r, &batch, full + 1));
    /* What needs no room, and what is refused for another reason. */
    put.name = "a";
    assert_false(refuses(r, &put, full));
    claim.name = "a";
    assert_false(refuses(r, &claim, full));
    put.op = COMMAND_REMOVE;
    assert_false(refuses(r, &put, full));
    put = (struct command){.op = COMMAND_PUT,
                           .flags = COMMAND_IF_REVISION,
                           .if_revision = 1,
                           .env_id = 1,
                           .name = "b",
                           .name_len = 1};
    assert_false(refuses(r, &put, full));
    buf_fini(&bytes);
    registry_free(r);
}

static enum err count(void *data, const void *bytes, size_t n)
{
    (void)bytes;
    *(uint64_t *)data += n;
    return ERR_OK;
}

static uint64_t snapshot_bytes(struct registry *r)
{
    struct registry_view *v = registry_view_new(r);
    uint64_t bytes = 0;

    assert_int_equal(snapshot_write(v, count, &bytes), ERR_OK);
    registry_view_free(v);
    return bytes;
}

/* Whatever came and went, the count is what a snapshot takes for them. */
static void what_is_counted_is_what_is_written(void **state)
{
    struct registry *r = registry_new(hash_key);
    uint64_t frame = snapshot_bytes(r) + 16; /* the head of a section */
    char name[COMMAND_NAME_MAX + 1];

    (void)state;
    memset(name, 'n', sizeof name);
    for (unsigned i = 0; i < 2000; i++) {
        unsigned len = 1 + i * 7 % 300;
        bool goes = i % 3 == 2;

        name[len] = '\0';
        apply(r, goes ? COMMAND_REMOVE : COMMAND_PUT, name, goes ? 0 : i % 5);
        name[len] = 'n';
    }
    assert_true(registry_count(r) > 100);
    assert_true(snapshot_bytes(r) == frame + registry_entries_bytes(r));
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_one_takes_no_new_names),
        cmocka_unit_test(a_batch_that_needs_room_is_refused_whole),
        cmocka_unit_test(a_leader_may_have_a_lower_limit),
        cmocka_unit_test(what_is_counted_is_what_is_written),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
