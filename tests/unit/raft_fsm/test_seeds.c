/*
 * The seeds of the fuzz targets of raft_fsm: tests/fuzz/corpus/command and
 * .../snapshot hold what this program makes. When a format changes, run it
 * with CALLSIGN_WRITE_SEEDS=1 to write them anew.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "testlocks.h"
#include "testsnapshot.h"

enum { SEED_BYTES_MAX = 1 << 16 };

static const char long_name[] =
    "my_app::Counter/lunatic::serializer::bincode::Bincode/ProcessRef/<(\xc3\xa4, '&')>";

static const struct command commands[] = {
    {.op = COMMAND_PUT, .env_id = 1, .name = "a", .name_len = 1, .node_id = 3, .process_id = 42},
    {.op = COMMAND_PUT,
     .flags = COMMAND_IF_ABSENT,
     .env_id = UINT64_MAX,
     .name = long_name,
     .name_len = sizeof long_name - 1,
     .node_id = UINT64_MAX,
     .process_id = UINT64_MAX},
    {.op = COMMAND_PUT,
     .flags = COMMAND_IF_REVISION,
     .env_id = 1,
     .name = "a",
     .name_len = 1,
     .node_id = 4,
     .if_revision = 1},
    {.op = COMMAND_REMOVE, .env_id = 1, .name = "b", .name_len = 1},
    {.op = COMMAND_REMOVE,
     .flags = COMMAND_IF_OWNER,
     .env_id = 1,
     .name = "a",
     .name_len = 1,
     .node_id = 3,
     .process_id = 42},
    {.op = COMMAND_REMOVE,
     .flags = COMMAND_IF_OWNER | COMMAND_IF_REVISION,
     .env_id = 1,
     .name = "a",
     .name_len = 1,
     .node_id = 4,
     .if_revision = 3},
};
enum { COMMANDS = sizeof commands / sizeof commands[0] };

/* Writes the seed, or finds that the file says the same. */
static void settle(const char *target, const char *name, const struct buf *seed)
{
    const char *top = getenv("CALLSIGN_SRCDIR");
    const bool write = getenv("CALLSIGN_WRITE_SEEDS") != NULL;
    static uint8_t bytes[SEED_BYTES_MAX + 1];
    char *path;
    FILE *f;

    assert_true(
        asprintf(&path, "%s/tests/fuzz/corpus/%s/%s", top != NULL ? top : ".", target, name) > 0);
    f = fopen(path, write ? "wb" : "rb");
    if (f == NULL) {
        fail_msg("%s cannot be opened", path);
    }
    if (write) {
        assert_int_equal(fwrite(seed->data, 1, seed->len, f), seed->len);
    } else {
        assert_int_equal(fread(bytes, 1, sizeof bytes, f), seed->len);
        assert_memory_equal(bytes, seed->data, seed->len);
    }
    assert_int_equal(fclose(f), 0);
    free(path);
}

static void seeds_of_commands(void **state)
{
    char name[32];
    struct buf b;

    (void)state;
    buf_init(&b, SEED_BYTES_MAX);
    for (unsigned i = 0; i < COMMANDS; i++) {
        buf_reset(&b);
        command_encode(&commands[i], &b);
        snprintf(name, sizeof name, "command-%u", i + 1);
        settle("command", name, &b);
    }
    buf_fini(&b);
}

static const struct command node_commands[] = {
    {.op = COMMAND_NODE_UP,
     .node_id = 3,
     .node = {.ttl_ms = 10000,
              .address = "10.0.0.3:4000",
              .address_len = 13,
              .attributes = "\4\1\0zoneb",
              .attributes_len = 8}},
    {.op = COMMAND_NODE_UP, .node_id = UINT64_MAX, .node = {.ttl_ms = 1000}},
    {.op = COMMAND_NODE_DOWN, .flags = COMMAND_IF_REVISION, .node_id = 3, .if_revision = 1},
    {.op = COMMAND_NODE_DOWN, .node_id = UINT64_MAX},
};
enum { NODE_COMMANDS = sizeof node_commands / sizeof node_commands[0] };

/* Each alone, and an entry in which nodes come and go with names between. */
static void seeds_of_nodes(void **state)
{
    struct command_batch batch;
    struct buf b, entry;
    char name[32];

    (void)state;
    buf_init(&b, SEED_BYTES_MAX);
    buf_init(&entry, SEED_BYTES_MAX);
    command_batch_begin(&batch, &entry);
    for (unsigned i = 0; i < NODE_COMMANDS; i++) {
        buf_reset(&b);
        command_encode(&node_commands[i], &b);
        command_batch_add(&batch, b.data, b.len);
        snprintf(name, sizeof name, "node-%u", i + 1);
        settle("command", name, &b);
        buf_reset(&b);
        command_encode(&commands[i], &b);
        command_batch_add(&batch, b.data, b.len);
    }
    command_batch_end(&batch, 1700000000000u);
    settle("command", "entry-nodes", &entry);
    buf_fini(&entry);
    buf_fini(&b);
}

/* Each alone, and an entry with all of them. */
static void settle_commands(const char *kind, const struct command *of, unsigned count)
{
    struct command_batch batch;
    struct buf entry, encoded;
    char name[32];

    buf_init(&entry, SEED_BYTES_MAX);
    buf_init(&encoded, COMMAND_ENCODED_MAX);
    command_batch_begin(&batch, &entry);
    for (unsigned i = 0; i < count; i++) {
        buf_reset(&encoded);
        command_encode(&of[i], &encoded);
        snprintf(name, sizeof name, "%s-%u", kind, i + 1);
        settle("command", name, &encoded);
        command_batch_add(&batch, encoded.data, encoded.len);
    }
    command_batch_end(&batch, 1700000000000u);
    snprintf(name, sizeof name, "entry-%ss", kind);
    settle("command", name, &entry);
    buf_fini(&entry);
    buf_fini(&encoded);
}

static void seeds_of_claims(void **state)
{
    static const struct command claims[] = {
        {.op = COMMAND_CLAIM,
         .env_id = 1,
         .name = "a",
         .name_len = 1,
         .node_id = 3,
         .claim = {.nonce = 7, .ttl_ms = COMMAND_TTL_MIN_MS, .wait = true}},
        {.op = COMMAND_CLAIM_CONFIRM, .process_id = 4, .claim = {.nonce = 7, .id = 1}},
        {.op = COMMAND_CLAIM_ABORT, .claim = {.nonce = 7, .id = 1}},
        {.op = COMMAND_CLAIM_WITHDRAW, .claim = {.nonce = 7, .id = 1}},
    };

    (void)state;
    settle_commands("claim", claims, 4);
}

static void seeds_of_restores(void **state)
{
    /* As in a snapshot: a name of one byte of node 3; the lease of that, 1000 ms long. */
    static const uint8_t entry[35] = {[0] = 1, [2] = 1, [10] = 3, [26] = 1, [34] = 'a'};
    static const uint8_t node[24] = {[0] = 3, [8] = 2, [16] = 1, [17] = 0xe8, [18] = 3};
    static const struct command restores[] = {
        {.op = COMMAND_RESTORE_BEGIN,
         .flags = COMMAND_IF_ABSENT,
         .restore = {.id = 7, .revision = 9, .names = 1, .claims_made = 2}},
        {.op = COMMAND_RESTORE_PART,
         .restore = {.id = 7, .kind = SNAPSHOT_ENTRIES, .items = entry, .items_len = sizeof entry}},
        {.op = COMMAND_RESTORE_PART,
         .restore = {.id = 7,
                     .number = 1,
                     .kind = SNAPSHOT_NODES,
                     .items = node,
                     .items_len = sizeof node}},
        {.op = COMMAND_RESTORE_COMMIT,
         .flags = COMMAND_KEYED,
         .key = "k",
         .key_len = 1,
         .restore = {.id = 7, .number = 2, .digest = 5}},
        {.op = COMMAND_RESTORE_ABORT, .restore = {.id = 7}},
    };

    (void)state;
    settle_commands("restore", restores, 5);
}

/* A cluster with a lunatic node and a module, as commands and as a snapshot. */
static void seeds_of_control(void **state)
{
    static const uint8_t key[16] = "test_seeds";
    static const struct command control[] = {
        {.op = COMMAND_LEVEL, .origin.level = 5},
        {.op = COMMAND_AUTHORITY_SET,
         .control.authority = {AUTHORITY_KEY, "a secret", "a private key", 13}},
        {.op = COMMAND_RUNTIME_JOIN, .control.uuid = "a lunatic node"},
        {.op = COMMAND_RUNTIME_JOIN, .control.uuid = "another node"},
        {.op = COMMAND_MODULE_ADD, .control = {.hash = "a module", .size = 100, .bytes_max = 1000}},
        {.op = COMMAND_MODULE_USE, .control.module_id = 0x656c75646f6d2061},
        {.op = COMMAND_RUNTIME_REMOVE, .node_id = 2},
        {.op = COMMAND_MODULE_REMOVE, .flags = COMMAND_IF_REVISION, .if_revision = 3},
    };
    struct registry *r = registry_new(key);
    struct verdict verdict;
    struct buf b;

    (void)state;
    settle_commands("control", control, 8);
    for (unsigned i = 0; i < 7; i++) {
        registry_apply(r, &control[i], 1700000000000u, &verdict);
        assert_int_equal(verdict.err, ERR_OK);
    }
    testsnapshot_of(r, &b);
    settle("snapshot", "control", &b);
    buf_fini(&b);
    registry_free(r);
}

static void seeds_of_incarnations(void **state)
{
    static const uint8_t key[16] = "test_seeds";
    static const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 6},
        {.op = COMMAND_NODE_UP,
         .flags = COMMAND_INCARNATION,
         .node_id = 3,
         .node = {.ttl_ms = 10000}},
        {.op = COMMAND_PUT,
         .flags = COMMAND_INCARNATION,
         .incarnation = 1,
         .env_id = 1,
         .name = "a",
         .name_len = 1,
         .node_id = 3},
    };
    struct registry *r = registry_new(key);
    struct verdict verdict;
    struct buf b;

    (void)state;
    settle_commands("incarnation", all, 3);
    for (unsigned i = 0; i < 3; i++) {
        registry_apply(r, &all[i], 1700000000000u, &verdict);
        assert_int_equal(verdict.err, ERR_OK);
    }
    testsnapshot_of(r, &b);
    settle("snapshot", "incarnation", &b);
    buf_fini(&b);
    registry_free(r);
}

static void seeds_of_the_vault(void **state)
{
    static const uint8_t key[16] = "test_seeds";
    static const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 7},
        {.op = COMMAND_VAULT_SET, .record = {VAULT_TOKEN, key, 4, key, 10, .expires_s = 5}},
        {.op = COMMAND_VAULT_SET,
         .flags = COMMAND_AUTHORED,
         .context = {.name = "admin", .name_len = 5, .time_ms = 1700000000000u},
         .record = {.kind = VAULT_CA, .value = key, .value_len = 10}},
    };
    struct registry *r = registry_new(key);
    struct verdict verdict;
    struct buf b;

    (void)state;
    settle_commands("vault", all, 3);
    for (unsigned i = 0; i < 3; i++) {
        registry_apply(r, &all[i], 1700000000000u, &verdict);
        assert_int_equal(verdict.err, ERR_OK);
    }
    testsnapshot_of(r, &b);
    settle("snapshot", "vault", &b);
    buf_fini(&b);
    registry_free(r);
}

/* Acquires, a try, a lock that is passed on, and a release. */
static struct command lock_items(struct buf *ops)
{
    struct command items[] = {
        testlocks_put("a", 1, 1), testlocks_put("a", 2, 1),
        testlocks_put("b", 2, 1), testlocks_put("c", 1, 1),
        testlocks_put("a", 1, 2), testlocks_release_of(testlocks_put("c", 1, 1)),
    };
    const unsigned count = sizeof items / sizeof items[0];

    items[3].flags = COMMAND_IF_ABSENT;
    items[4].flags = COMMAND_IF_REVISION;
    items[4].if_revision = 4;
    for (unsigned i = 0; i < count; i++) {
        command_ops_add(ops, &items[i]);
    }
    return (struct command){.op = COMMAND_LOCKS, .ops = {ops->data, ops->len, count}};
}

static void settle_raise(const struct command *items)
{
    const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 10},
        {.op = COMMAND_NODE_UP, .node_id = 1, .node.ttl_ms = 10000},
        {.op = COMMAND_NODE_UP, .node_id = 2, .node.ttl_ms = 10000},
        testlocks_put("b", 1, 9),
        *items,
        {.op = COMMAND_RAISE, .origin = {.revision = 77, .end = {2, 9}}},
        {.op = COMMAND_PUT, .flags = COMMAND_BOUND, .env_id = 1, .name = "b", .name_len = 1},
    };

    settle_commands("raise", all, sizeof all / sizeof all[0]);
}

static void settle_locks(const struct command *items)
{
    static const uint8_t key[16] = "test_seeds";
    const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 9},
        {.op = COMMAND_NODE_UP, .node_id = 1, .node.ttl_ms = 10000},
        {.op = COMMAND_NODE_UP, .node_id = 2, .node.ttl_ms = 10000},
        testlocks_put("b", 1, 9),
        *items,
        *items,
        {.op = COMMAND_LOCKS_AWAY, .node_id = 2},
        {.op = COMMAND_REMOVE, .env_id = 1, .name = "b", .name_len = 1},
        {.op = COMMAND_NODE_DOWN,
         .flags = COMMAND_IF_REVISION | COMMAND_EARLY,
         .node_id = 1,
         .if_revision = 1},
        {.op = COMMAND_LOCKS_END, .node_id = 1, .session = 1},
        {.op = COMMAND_LOCKS_BACK, .node_id = 2},
        {.op = COMMAND_LEVEL, .origin.level = 10},
        {.op = COMMAND_LOCKS_SKIP, .node_id = 2},
    };
    const unsigned count = sizeof all / sizeof all[0];
    struct registry *r = registry_new(key);
    struct buf b;

    settle_raise(items);
    settle_commands("lock", all, count);
    for (unsigned i = 0; i < count; i++) {
        testlocks_apply(r, &all[i]);
        if (all[i].op == COMMAND_LOCKS_AWAY || all[i].op == COMMAND_LOCKS_END) {
            testsnapshot_of(r, &b);
            settle("snapshot", all[i].op == COMMAND_LOCKS_END ? "locks-expiring" : "locks", &b);
            buf_fini(&b);
        }
    }
    registry_free(r);
}

static void settle_singletons(const struct command *items)
{
    static const uint8_t key[16] = "test_seeds";
    static const char lead[] = "\15\1\0callsign.lead1";
    const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 16},
        {.op = COMMAND_NODE_UP, .node_id = 1, .node = {10000, "h:1", 3, lead, sizeof lead - 1}},
        {.op = COMMAND_NODE_UP, .node_id = 2, .node.ttl_ms = 10000},
        *items,
        {.op = COMMAND_NODE_DOWN,
         .flags = COMMAND_IF_REVISION | COMMAND_EARLY | COMMAND_AUTHORED,
         .context = {.time_ms = 20000, .silence_ms = 9000},
         .node_id = 1,
         .if_revision = 1},
        {.op = COMMAND_NODE_DOWN,
         .flags = COMMAND_AUTHORED,
         .context.report = {.outcome = SINGLETON_FAILED,
                            .has_duration = true,
                            .duration_ms = 41000,
                            .reason = {"signal 9", 8}},
         .node_id = 1},
        {.op = COMMAND_LOCKS_FORGET, .env_id = 1, .name = "a", .name_len = 1},
        {.op = COMMAND_LOCKS_FORGET, .env_id = 1, .name = ""},
    };
    const unsigned count = sizeof all / sizeof all[0];
    struct registry *r = registry_new(key);
    struct buf b;

    settle_commands("singleton", all, count);
    for (unsigned i = 0; i < count; i++) {
        testlocks_apply(r, &all[i]);
        if (all[i].op == COMMAND_NODE_DOWN) {
            testsnapshot_of(r, &b);
            settle("snapshot", all[i].if_revision != 0 ? "singletons-stopping" : "singletons", &b);
            buf_fini(&b);
        }
    }
    registry_free(r);
}

/* The holder of "a" reports the beginning and the end of its work, and passes the lock on. */
static void settle_reports(const struct command *items)
{
    static const uint8_t key[16] = "test_seeds";
    static const char service[] =
        "\15\1\0callsign.lead1\15\7\0callsign.roleservice\16\7\0callsign.startchecked";
    const struct command_context failure = {.report = {.outcome = SINGLETON_FAILED,
                                                       .has_duration = true,
                                                       .has_worked = true,
                                                       .duration_ms = 9,
                                                       .worked_ms = 7}};
    const struct command move = testlocks_steer(SINGLETON_MOVE, "a", "");
    const struct command report = {.op = COMMAND_LOCKS_REPORT,
                                   .flags = COMMAND_IF_REVISION | COMMAND_IF_OWNER,
                                   .env_id = 1,
                                   .name = "a",
                                   .name_len = 1,
                                   .node_id = 1,
                                   .if_revision = 4};
    struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 17},
        {.op = COMMAND_NODE_UP,
         .node_id = 1,
         .node = {10000, "h:1", 3, service, sizeof service - 1}},
        {.op = COMMAND_NODE_UP, .node_id = 2, .node.ttl_ms = 10000},
        testlocks_put("b", 1, 9),
        *items,
        {.op = COMMAND_LOCKS_HEARD, .node_id = 1, .heard_revision = 4},
        {.op = COMMAND_LOCKS_STEER,
         .name = "p",
         .name_len = 1,
         .steering = {.action = SINGLETON_PAUSE, .is_exclusive = true}},
        report,
        report,
        *items,
    };
    const unsigned count = sizeof all / sizeof all[0];
    struct registry *r = registry_new(key);
    struct buf b;

    all[count - 2].flags |= COMMAND_AUTHORED;
    all[count - 2].context = failure;
    settle_commands("report", all, count);
    for (unsigned i = 0; i < count; i++) {
        testlocks_apply(r, &all[i]);
    }
    testlocks_apply(r, &move);
    testlocks_release(r, "a", 1, 2); /* the successor is awaited */
    testsnapshot_of(r, &b);
    settle("snapshot", "reports", &b);
    buf_fini(&b);
    registry_free(r);
}

static void settle_traits(const struct command *items)
{
    static const uint8_t key[16] = "test_seeds";
    struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 18},
        {.op = COMMAND_NODE_UP, .node_id = 1, .node.ttl_ms = 10000},
        {.op = COMMAND_NODE_UP, .node_id = 2, .node.ttl_ms = 10000},
        *items,
    };
    const unsigned count = sizeof all / sizeof all[0];
    struct registry *r = registry_new(key);
    struct buf b;

    command_ensure_context(&all[count - 1])->traits =
        (struct ticket_traits){SINGLETON_SERVICE, true};
    settle_commands("trait", all, count);
    for (unsigned i = 0; i < count; i++) {
        testlocks_apply(r, &all[i]);
    }
    testsnapshot_of(r, &b);
    settle("snapshot", "traits", &b);
    buf_fini(&b);
    registry_free(r);
}

static void settle_steering(void)
{
    const struct command all[] = {
        testlocks_steer(SINGLETON_MOVE, "a", ""),
        testlocks_steer(SINGLETON_PAUSE, "a", ""),
        testlocks_steer(SINGLETON_RESUME, "a", ""),
        testlocks_steer(SINGLETON_PAUSE, "b", "migration"),
    };
    const unsigned count = sizeof all / sizeof all[0];
    struct registry *r = testlocks_new_at(16, 2);
    struct buf b;

    settle_commands("steering", all, count);
    testlocks_acquire(r, "a", 1, 1);
    testlocks_acquire(r, "a", 2, 1);
    testlocks_acquire(r, "b", 1, 1);
    for (unsigned i = 0; i < count; i++) {
        testlocks_apply(r, &all[i]);
    }
    testsnapshot_of(r, &b);
    settle("snapshot", "steering", &b);
    buf_fini(&b);
    registry_free(r);
}

static void settle_safe_drains(void)
{
    static const uint8_t voter[] = {1, 0, 0, 0, 0, 0, 0, 0, DRAIN_VOTER_READY, 1, 'a'};
    const struct drain_key key = {.host = {"a", 1}};
    const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 19},
        {.op = COMMAND_DRAIN_SET,
         .drain = {key, 5000, 60000, false, DRAIN_CHECK_ALWAYS, {voter, sizeof voter}}},
        {.op = COMMAND_DRAIN_END_ALL, .drain.key = key},
    };

    settle_commands("safe-drain", all, sizeof all / sizeof all[0]);
}

static void settle_drains(const struct command *items)
{
    static const uint8_t key[16] = "test_seeds";
    static const char leads[] = "\15\1\0callsign.hosta\15\1\0callsign.lead1";
    const struct drain_key kernel = {{"a", 1}, {"kernel", 6}};
    const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 18},
        {.op = COMMAND_NODE_UP, .node_id = 1, .node = {10000, "", 0, leads, sizeof leads - 1}},
        {.op = COMMAND_NODE_UP, .node_id = 2, .node = {10000, "", 0, leads, sizeof leads - 1}},
        {.op = COMMAND_DRAIN_SET, .drain = {{.host = {"a", 1}}, 5000, 1000}},
        {.op = COMMAND_DRAIN_SET, .drain = {kernel, 5000, 60000}},
        *items,
        {.op = COMMAND_DRAIN_EXPIRE, .drain_revision = 3},
        {.op = COMMAND_DRAIN_END, .drain.key.host = {"b", 1}},
        {.op = COMMAND_DRAIN_WAKE},
    };
    const unsigned count = sizeof all / sizeof all[0];
    struct registry *r = registry_new(key);
    struct buf b;

    settle_commands("drain", all, count);
    for (unsigned i = 0; i < count; i++) {
        testlocks_apply(r, &all[i]);
    }
    testsnapshot_of(r, &b);
    settle("snapshot", "drains", &b);
    buf_fini(&b);
    testlocks_apply(r, &(struct command){.op = COMMAND_LEVEL, .origin.level = 19});
    testsnapshot_of(r, &b);
    settle("snapshot", "hosts", &b);
    buf_fini(&b);
    registry_free(r);
}

static void seeds_of_locks(void **state)
{
    struct command items;
    struct buf ops;

    (void)state;
    buf_init(&ops, COMMAND_ENCODED_MAX);
    items = lock_items(&ops);
    settle_locks(&items);
    settle_singletons(&items);
    settle_reports(&items);
    settle_traits(&items);
    settle_drains(&items);
    settle_safe_drains();
    settle_steering();
    buf_fini(&ops);
}

static void settle_values(const struct command_ops *ops)
{
    static const uint8_t key[16] = "test_seeds";
    const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 11},
        testlocks_put("a", 1, 9),
        {.op = COMMAND_VALUES, .env_id = 1, .ops = *ops, .limits.bytes_max = 1000},
    };
    const struct command ordered = {
        .op = COMMAND_VALUES, .flags = COMMAND_ORDERED, .env_id = 1, .ops = *ops, .sequence = 7};
    const unsigned count = sizeof all / sizeof all[0];
    struct registry *r = registry_new(key);
    struct buf b;

    settle_commands("value", all, count);
    settle_commands("ordered", &ordered, 1);
    for (unsigned i = 0; i < count; i++) {
        testlocks_apply(r, &all[i]);
    }
    assert_int_equal(registry_values_count(r), 1);
    testsnapshot_of(r, &b);
    settle("snapshot", "values", &b);
    buf_fini(&b);
    registry_free(r);
}

static void seeds_of_values(void **state)
{
    struct command items[] = {
        {.op = COMMAND_GUARD, .flags = COMMAND_IF_REVISION, .if_revision = 1},
        {.op = COMMAND_UNSET},
        {.op = COMMAND_CHECK, .flags = COMMAND_IF_ABSENT},
        {.op = COMMAND_SET, .value = {"a\0b", 3}},
    };
    const unsigned count = sizeof items / sizeof items[0];
    struct buf ops;

    (void)state;
    buf_init(&ops, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < count; i++) {
        items[i].env_id = 1;
        items[i].name = "a";
        items[i].name_len = 1;
        command_ops_add(&ops, &items[i]);
    }
    settle_values(&(struct command_ops){ops.data, ops.len, count});
    buf_fini(&ops);
}

static void seeds_of_prefixes(void **state)
{
    const struct command items[] = {
        {.op = COMMAND_SET, .name = "a", .name_len = 1},
        {.op = COMMAND_SET, .name = "a#", .name_len = 2},
        {.op = COMMAND_SET, .name = "ab", .name_len = 2},
        {.op = COMMAND_CHECK_PREFIX, .range = {.count = 3, .max_revision = 9}},
        {.op = COMMAND_UNSET_PREFIX, .range = {.link = "#", .link_len = 1, .limit = 3}},
        {.op = COMMAND_UNSET_PREFIX, .range = {.from = "a#", .from_len = 2}},
    };
    const unsigned count = sizeof items / sizeof items[0];
    struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 14},
        {.op = COMMAND_VALUES, .flags = COMMAND_KEYED, .key = "k", .key_len = 1},
        {.op = COMMAND_VALUES},
    };
    struct buf ops;

    (void)state;
    buf_init(&ops, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < count; i++) {
        command_ops_add(&ops, &items[i]);
    }
    all[1].ops = (struct command_ops){ops.data, ops.len, count};
    all[2].ops = all[1].ops;
    settle_commands("range", all, sizeof all / sizeof all[0]);
    buf_fini(&ops);
}

/* All commands as one batch, and one with a key. */
static void seeds_of_batches(void **state)
{
    struct command c = {
        .op = COMMAND_BATCH, .flags = COMMAND_KEYED, .key = "a key", .key_len = 5, .env_id = 1};
    struct buf ops, b;

    (void)state;
    buf_init(&ops, COMMAND_ENCODED_MAX);
    buf_init(&b, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < COMMANDS; i++) {
        command_ops_add(&ops, &commands[i]);
    }
    c.ops = (struct command_ops){ops.data, ops.len, COMMANDS};
    command_encode(&c, &b);
    settle("command", "batch", &b);
    c = commands[0];
    c.flags = COMMAND_KEYED;
    c.key = "another";
    c.key_len = 7;
    buf_reset(&b);
    command_encode(&c, &b);
    settle("command", "keyed", &b);
    buf_fini(&ops);
    buf_fini(&b);
}

static void seeds_of_entries(void **state)
{
    struct command_batch batch;
    struct buf entry, encoded;
    char name[32];

    (void)state;
    buf_init(&entry, SEED_BYTES_MAX);
    buf_init(&encoded, COMMAND_ENCODED_MAX);
    for (unsigned n = 1; n <= COMMANDS; n += COMMANDS - 1) {
        buf_reset(&entry);
        command_batch_begin(&batch, &entry);
        for (unsigned i = 0; i < n; i++) {
            buf_reset(&encoded);
            command_encode(&commands[i], &encoded);
            command_batch_add(&batch, encoded.data, encoded.len);
        }
        command_batch_end(&batch, 1700000000000u);
        snprintf(name, sizeof name, "entry-%u", n);
        settle("command", name, &entry);
    }
    buf_fini(&entry);
    buf_fini(&encoded);
}

static enum err collect(void *data, const void *bytes, size_t n)
{
    buf_put(data, bytes, n);
    return ERR_OK;
}

static void seeds_of_snapshots(void **state)
{
    static const uint8_t key[16] = "test_seeds";
    static const unsigned sizes[] = {0, 1, 2, 100};
    struct registry *r = registry_new(key);
    struct registry_view *v;
    struct verdict verdict;
    unsigned made = 0;
    char name[32];
    struct buf b;

    (void)state;
    buf_init(&b, SEED_BYTES_MAX);
    for (unsigned i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        for (; made < sizes[i]; made++) {
            struct command c = commands[made % 2];
            char text[sizeof long_name + 16];

            c.name_len =
                (size_t)snprintf(text, sizeof text, "%.*s%u", (int)c.name_len, c.name, made);
            c.name = text;
            if (made % 3 == 1) {
                c.flags |= COMMAND_KEYED;
                c.key = text;
                c.key_len = c.name_len < COMMAND_KEY_MAX ? c.name_len : 1;
            }
            registry_apply(r, &c, 1700000000000u + made, &verdict);
        }
        v = registry_view_new(r);
        buf_reset(&b);
        assert_int_equal(snapshot_write(v, collect, &b), ERR_OK);
        registry_view_free(v);
        snprintf(name, sizeof name, "names-%u", sizes[i]);
        settle("snapshot", name, &b);
    }
    for (unsigned i = 0; i < NODE_COMMANDS - 1; i++) {
        registry_apply(r, &node_commands[i], 1700000000000u, &verdict);
    }
    v = registry_view_new(r);
    buf_reset(&b);
    assert_int_equal(snapshot_write(v, collect, &b), ERR_OK);
    registry_view_free(v);
    settle("snapshot", "nodes", &b);
    buf_fini(&b);
    registry_free(r);
}

static void long_and_spare_leases(void **state)
{
    static const struct command all[] = {
        {.op = COMMAND_LEVEL, .origin.level = 13},
        {.op = COMMAND_NODE_UP, .node_id = 1, .node.ttl_ms = COMMAND_LONG_TTL_MAX_MS},
        {.op = COMMAND_NODE_UP,
         .node_id = 1,
         .node = {.ttl_ms = 1000, .attributes = "\16\0\0callsign.spare", .attributes_len = 17}},
        {.op = COMMAND_NODE_DOWN, .node_id = 1},
    };

    (void)state;
    settle_commands("spare", all, sizeof all / sizeof all[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(seeds_of_commands),     cmocka_unit_test(seeds_of_batches),
        cmocka_unit_test(seeds_of_claims),       cmocka_unit_test(seeds_of_restores),
        cmocka_unit_test(seeds_of_nodes),        cmocka_unit_test(seeds_of_entries),
        cmocka_unit_test(seeds_of_snapshots),    cmocka_unit_test(seeds_of_control),
        cmocka_unit_test(seeds_of_incarnations), cmocka_unit_test(seeds_of_the_vault),
        cmocka_unit_test(seeds_of_locks),        cmocka_unit_test(seeds_of_values),
        cmocka_unit_test(seeds_of_prefixes),     cmocka_unit_test(long_and_spare_leases),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
