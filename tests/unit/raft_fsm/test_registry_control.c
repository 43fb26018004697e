/* Lunatic nodes, their authority and their modules in the replicated state (FEATURE_CONTROL). */
#include "raft_fsm/registry/registry_control.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/snapshots/restore.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/snapshots/snapshot_scan.h"
#include "testrandom.h"
#include "testsnapshot.h"

static const uint8_t hash_key[16] = "test control...";
static const uint8_t other_key[16] = "another replica";

enum { NOW_MS = 1000000, SNAPSHOT_BYTES_MAX = 1 << 22 };

/* A replica, and the verdict on its last command. */
struct fixture {
    struct registry *registry;
    struct restore restore;
    struct verdict v;
};

static enum err apply(struct fixture *f, const struct command *c)
{
    assert_int_equal(command_check(c), ERR_OK);
    verdict_clear(&f->v);
    if (command_restores(c->op)) {
        (void)restore_apply(&f->restore, &f->registry, c, NOW_MS, &f->v);
    } else {
        registry_apply(f->registry, c, NOW_MS, &f->v);
    }
    return f->v.err;
}

static void setup_level(struct fixture *f, unsigned level)
{
    const struct command c = {.op = COMMAND_LEVEL, .origin.level = level};

    *f = (struct fixture){.registry = registry_new(hash_key)};
    restore_init(&f->restore, hash_key);
    assert_int_equal(apply(f, &c), ERR_OK);
}

static void setup(struct fixture *f)
{
    setup_level(f, feature_level(FEATURE_CONTROL));
}

/* The registry as a replica gets it that reads a snapshot. */
static struct registry *reload(struct registry *r, const uint8_t key[16])
{
    struct registry *again;
    struct buf bytes, same;

    testsnapshot_of(r, &bytes);
    assert_int_equal(snapshot_read(bytes.data, bytes.len, key, &again), ERR_OK);
    assert_true(registry_digest(again) == registry_digest(r));
    testsnapshot_of(again, &same);
    assert_int_equal(same.len, bytes.len);
    assert_memory_equal(same.data, bytes.data, same.len);
    buf_fini(&same);
    buf_fini(&bytes);
    return again;
}

static void teardown(struct fixture *f)
{
    /* Whatever happened, the state is one that a snapshot can hold. */
    registry_free(reload(f->registry, other_key));
    verdict_clear(&f->v);
    restore_fini(&f->restore);
    registry_free(f->registry);
}

/* --- Commands ------------------------------------------------------------------------ */

static struct command authority_of(uint8_t secret)
{
    struct command c = {
        .op = COMMAND_AUTHORITY_SET,
        .control.authority = {.kind = AUTHORITY_KEY, .key = "a private key", .key_len = 13}};

    memset(c.control.authority.secret, secret, AUTHORITY_SECRET_BYTES);
    return c;
}

static void set_authority(struct fixture *f, uint8_t secret)
{
    const struct command c = authority_of(secret);

    assert_int_equal(apply(f, &c), ERR_OK);
}

static struct command join_of(uint8_t uuid)
{
    struct command c = {.op = COMMAND_RUNTIME_JOIN};

    memset(c.control.uuid, uuid, sizeof c.control.uuid);
    return c;
}

/* The id of the new node. */
static uint64_t join(struct fixture *f, uint8_t uuid)
{
    const struct command c = join_of(uuid);

    assert_int_equal(apply(f, &c), ERR_OK);
    assert_true(f->v.created && f->v.changed);
    assert_true(f->v.revision == registry_revision(f->registry));
    return f->v.revision;
}

static enum err leave(struct fixture *f, uint64_t id)
{
    const struct command c = {.op = COMMAND_RUNTIME_REMOVE, .node_id = id};

    return apply(f, &c);
}

static enum err start(struct fixture *f, uint64_t id)
{
    const struct command c = {
        .op = COMMAND_NODE_UP,
        .node_id = id,
        .node = {.ttl_ms = 15000, .address = "127.0.0.1:1025", .address_len = 14}};

    return apply(f, &c);
}

/* As a client does. */
static enum err end_node(struct fixture *f, uint64_t id)
{
    const struct command c = {.op = COMMAND_NODE_DOWN, .node_id = id};

    return apply(f, &c);
}

/* As the leader does when the lease has run out. */
static enum err expire(struct fixture *f, uint64_t id)
{
    struct command c = {.op = COMMAND_NODE_DOWN, .flags = COMMAND_IF_REVISION, .node_id = id};
    struct node_info info;

    assert_true(registry_nodes_find(f->registry, id, &info));
    c.if_revision = info.revision;
    return apply(f, &c);
}

static enum err put(struct fixture *f, const char *name, uint64_t node_id)
{
    const struct command c = {.op = COMMAND_PUT,
                              .env_id = 1,
                              .name = name,
                              .name_len = strlen(name),
                              .node_id = node_id,
                              .process_id = 7};

    return apply(f, &c);
}

static bool is_held(const struct fixture *f, const char *name)
{
    struct owner o;

    return registry_find(f->registry, 1, name, strlen(name), &o);
}

static unsigned state_of(const struct fixture *f, uint64_t id)
{
    const struct runtime *found = registry_control_runtime(f->registry, id);

    return found != NULL ? found->state : 0;
}

static bool is_up(const struct fixture *f, uint64_t id)
{
    struct node_info info;

    return registry_nodes_find(f->registry, id, &info) && info.state == REGISTRY_NODE_UP;
}

static struct command module_of(uint8_t hash, uint32_t size, uint64_t bytes_max)
{
    struct command c = {.op = COMMAND_MODULE_ADD,
                        .control = {.size = size, .bytes_max = bytes_max}};

    memset(c.control.hash, hash, sizeof c.control.hash);
    return c;
}

static enum err add_module(struct fixture *f, uint8_t hash)
{
    const struct command c = module_of(hash, 100, 1000);

    return apply(f, &c);
}

static uint64_t module_id(uint8_t hash)
{
    const struct command c = module_of(hash, 1, 1);

    return modules_id(c.control.hash);
}

static enum err use_module(struct fixture *f, uint8_t hash)
{
    const struct command c = {.op = COMMAND_MODULE_USE, .control.module_id = module_id(hash)};

    return apply(f, &c);
}

static enum err remove_module(struct fixture *f, uint8_t hash, uint64_t used)
{
    const struct command c = {.op = COMMAND_MODULE_REMOVE,
                              .flags = COMMAND_IF_REVISION,
                              .if_revision = used,
                              .control.module_id = module_id(hash)};

    return apply(f, &c);
}

/* --- Their bytes ---------------------------------------------------------------------- */

static void commands_decode_to_what_was_encoded(void **state)
{
    const struct command commands[] = {
        join_of(3),
        {.op = COMMAND_RUNTIME_REMOVE, .node_id = 5},
        {.op = COMMAND_RUNTIME_REMOVE,
         .flags = COMMAND_KEYED,
         .key = "k",
         .key_len = 1,
         .node_id = 5},
        authority_of(4),
        module_of(6, MODULE_SIZE_MAX, UINT64_MAX),
        {.op = COMMAND_MODULE_USE, .control.module_id = 9},
        {.op = COMMAND_MODULE_REMOVE, .control.module_id = 9},
        {.op = COMMAND_MODULE_REMOVE,
         .flags = COMMAND_IF_REVISION,
         .if_revision = 8,
         .control.module_id = 9},
    };
    struct command got;
    struct buf b, again;

    (void)state;
    buf_init(&b, COMMAND_ENCODED_MAX);
    buf_init(&again, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        buf_reset(&b);
        buf_reset(&again);
        command_encode(&commands[i], &b);
        assert_int_equal(command_decode(b.data, b.len, &got), ERR_OK);
        assert_int_equal(got.op, commands[i].op);
        assert_true(got.node_id == commands[i].node_id);
        assert_true(got.if_revision == commands[i].if_revision);
        command_encode(&got, &again);
        assert_int_equal(again.len, b.len);
        assert_memory_equal(again.data, b.data, b.len);
        for (size_t n = 0; n < b.len; n++) {
            assert_int_equal(command_decode(b.data, n, &got), ERR_MALFORMED);
        }
    }
    buf_fini(&again);
    buf_fini(&b);
}

static void a_module_has_the_documented_bytes(void **state)
{
    static const uint8_t head[] = {2, 43, 0};
    static const uint8_t end[] = {1, 2, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0};
    const struct command c = module_of(0xab, 0x201, 3);
    struct buf b;

    (void)state;
    buf_init(&b, COMMAND_ENCODED_MAX);
    command_encode(&c, &b);
    assert_int_equal(b.len, sizeof head + MODULE_HASH_BYTES + sizeof end);
    assert_memory_equal(b.data, head, sizeof head);
    assert_memory_equal(b.data + sizeof head, c.control.hash, MODULE_HASH_BYTES);
    assert_memory_equal(b.data + sizeof head + MODULE_HASH_BYTES, end, sizeof end);
    assert_true(modules_id(c.control.hash) == 0x2babababababababu);
    buf_fini(&b);
}

static void commands_that_make_no_sense_are_refused(void **state)
{
    struct command commands[] = {
        authority_of(0),     authority_of(1),
        authority_of(1),     authority_of(1),
        authority_of(1),     authority_of(1),
        module_of(1, 0, 10), module_of(1, MODULE_SIZE_MAX + 1, 10),
        join_of(1),          join_of(1),
    };

    (void)state;
    commands[1].control.authority.kind = AUTHORITY_NONE;
    commands[2].control.authority.kind = AUTHORITY_FINGERPRINT; /* of another length */
    commands[3].control.authority.kind = 3;
    commands[4].control.authority.key_len = 0;
    commands[5].control.authority.key_len = AUTHORITY_KEY_MAX + 1;
    commands[8].flags = COMMAND_IF_REVISION;
    commands[9].env_id = 1;
    for (unsigned i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        assert_int_equal(command_check(&commands[i]), ERR_MALFORMED);
    }
}

static void nothing_happens_below_the_level(void **state)
{
    const struct command commands[] = {
        authority_of(1),
        join_of(1),
        {.op = COMMAND_RUNTIME_REMOVE, .node_id = 1},
        module_of(1, 1, 1),
        {.op = COMMAND_MODULE_USE, .control.module_id = 9},
        {.op = COMMAND_MODULE_REMOVE, .control.module_id = 9},
    };
    struct fixture f;
    uint64_t digest;

    (void)state;
    setup_level(&f, feature_level(FEATURE_CONTROL) - 1);
    digest = registry_digest(f.registry);
    for (unsigned i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        assert_int_equal(apply(&f, &commands[i]), ERR_PRECONDITION_FAILED);
        assert_true(registry_digest(f.registry) == digest);
    }
    teardown(&f);
}

/* --- Lunatic nodes ----------------------------------------------------------------------- */

static void the_first_authority_stays(void **state)
{
    const struct command first = authority_of(1), second = authority_of(2), joins = join_of(1);
    struct authority_terms t;
    struct fixture f;

    (void)state;
    setup(&f);
    assert_null(registry_control_authority(f.registry));
    assert_int_equal(apply(&f, &joins), ERR_PRECONDITION_FAILED);
    assert_int_equal(apply(&f, &first), ERR_OK);
    assert_true(f.v.created);
    assert_int_equal(apply(&f, &second), ERR_OK);
    assert_false(f.v.created);
    t = authority_terms_of(registry_control_authority(f.registry));
    assert_int_equal(t.kind, AUTHORITY_KEY);
    assert_int_equal(t.key_len, first.control.authority.key_len);
    assert_memory_equal(t.key, first.control.authority.key, t.key_len);
    assert_memory_equal(t.secret, first.control.authority.secret, sizeof t.secret);
    teardown(&f);
}

/* Ids are compared with revisions, so each has to be that of its command. */
static void ids_in_use_are_skipped(void **state)
{
    const struct command claim = {.op = COMMAND_CLAIM,
                                  .env_id = 1,
                                  .name = "c",
                                  .name_len = 1,
                                  .node_id = 8,
                                  .claim = {.nonce = 1, .ttl_ms = 1000}};
    struct fixture f;

    (void)state;
    setup(&f);
    set_authority(&f, 1);
    assert_true(join(&f, 1) == 1);
    assert_true(join(&f, 2) == 2);
    assert_int_equal(put(&f, "a", 5), ERR_OK); /* revision 3 */
    assert_int_equal(start(&f, 6), ERR_OK);    /* revision 4 */
    assert_int_equal(apply(&f, &claim), ERR_OK);
    /* 5 has a name, 6 a lease and 8 a claim. The steps grow, so 7, 9 and 10 are not tried. */
    assert_true(join(&f, 3) == 11);
    assert_true(join(&f, 4) == 12);
    assert_int_equal(state_of(&f, 11), RUNTIME_REGISTERED);
    assert_int_equal(registry_control_runtime(f.registry, 11)->uuid[15], 3);
    teardown(&f);
}

static void a_long_run_of_ids_in_use_is_passed(void **state)
{
    char name[2] = "a";
    struct fixture f;
    uint64_t id;

    (void)state;
    setup(&f);
    set_authority(&f, 1);
    /* There are 90 names, so the last 90 nodes have one each. */
    for (uint64_t node = 1; node <= 100; node++) {
        name[0] = (char)('!' + node % 90);
        assert_int_equal(put(&f, name, 1000 + node), ERR_OK);
    }
    while (registry_revision(f.registry) < 1010) {
        assert_int_equal(start(&f, 1), ERR_OK);
    }
    id = join(&f, 1);
    assert_true(id > 1100 && id < 1130);
    teardown(&f);
}

static void a_node_lives_until_it_is_removed(void **state)
{
    struct fixture f;
    uint64_t id;

    (void)state;
    setup(&f);
    set_authority(&f, 1);
    id = join(&f, 1);
    assert_true(registry_control_oldest(f.registry) == UINT64_MAX);
    assert_int_equal(start(&f, id), ERR_OK);
    assert_int_equal(state_of(&f, id), RUNTIME_STARTED);
    assert_true(registry_control_oldest(f.registry) == id);
    /* It was only unreachable. */
    assert_int_equal(expire(&f, id), ERR_OK);
    assert_int_equal(state_of(&f, id), RUNTIME_STARTED);
    assert_true(registry_control_oldest(f.registry) == UINT64_MAX);
    assert_int_equal(start(&f, id), ERR_OK);
    assert_int_equal(put(&f, "a", id), ERR_OK);
    assert_int_equal(leave(&f, id), ERR_OK);
    assert_int_equal(f.v.removed, 1);
    assert_false(is_held(&f, "a") || is_up(&f, id));
    assert_int_equal(state_of(&f, id), RUNTIME_REMOVED);
    /* A poll that was on its way. */
    assert_int_equal(start(&f, id), ERR_NODE_NOT_FOUND);
    assert_int_equal(leave(&f, id), ERR_OK);
    assert_int_equal(leave(&f, 77), ERR_NODE_NOT_FOUND);
    teardown(&f);
}

/* An operator ends a node: DELETE /api/nodes/{id}. */
static void a_node_that_a_client_ends_is_removed(void **state)
{
    struct fixture f;
    uint64_t started, expired, unused, version;

    (void)state;
    setup(&f);
    set_authority(&f, 1);
    started = join(&f, 1);
    expired = join(&f, 2);
    unused = join(&f, 3);
    assert_int_equal(start(&f, started), ERR_OK);
    assert_int_equal(start(&f, expired), ERR_OK);
    assert_int_equal(expire(&f, expired), ERR_OK);
    version = registry_control_version(f.registry);
    assert_int_equal(end_node(&f, started), ERR_OK);
    assert_true(f.v.changed);
    assert_int_equal(end_node(&f, expired), ERR_OK);
    assert_int_equal(end_node(&f, unused), ERR_OK);
    assert_int_equal(end_node(&f, unused), ERR_OK);
    assert_int_equal(end_node(&f, 77), ERR_NODE_NOT_FOUND);
    assert_true(registry_control_version(f.registry) > version);
    assert_int_equal(state_of(&f, started), RUNTIME_REMOVED);
    assert_int_equal(state_of(&f, expired), RUNTIME_REMOVED);
    assert_int_equal(state_of(&f, unused), RUNTIME_REMOVED);
    assert_int_equal(start(&f, started), ERR_NODE_NOT_FOUND);
    assert_int_equal(start(&f, expired), ERR_NODE_NOT_FOUND);
    assert_int_equal(start(&f, unused), ERR_NODE_NOT_FOUND);
    /* A late request, through a replica that still accepts the token. */
    assert_int_equal(put(&f, "a", started), ERR_NODE_DOWN);
    assert_int_equal(put(&f, "a", unused), ERR_NODE_DOWN);
    teardown(&f);
}

static void registrations_do_not_lock_out_nodes(void **state)
{
    struct fixture f;
    uint64_t unreachable, removed, up, unused;

    (void)state;
    setup(&f);
    set_authority(&f, 1);
    unreachable = join(&f, 1);
    assert_int_equal(start(&f, unreachable), ERR_OK);
    assert_int_equal(expire(&f, unreachable), ERR_OK);
    unused = join(&f, 2);
    up = join(&f, 3);
    assert_int_equal(start(&f, up), ERR_OK);
    removed = join(&f, 4);
    assert_int_equal(leave(&f, removed), ERR_OK);
    for (unsigned i = 4; i < RUNTIMES_MAX; i++) {
        (void)join(&f, 5);
    }
    assert_int_equal(state_of(&f, removed), RUNTIME_REMOVED);
    (void)join(&f, 5);
    assert_int_equal(state_of(&f, removed), 0);
    assert_int_equal(state_of(&f, unused), RUNTIME_REGISTERED);
    (void)join(&f, 5);
    assert_int_equal(state_of(&f, unused), 0);
    for (unsigned i = 0; i < 100; i++) {
        (void)join(&f, 5);
    }
    assert_int_equal(state_of(&f, unreachable), RUNTIME_STARTED);
    assert_int_equal(state_of(&f, up), RUNTIME_STARTED);
    teardown(&f);
}

/* --- Modules ------------------------------------------------------------------------------ */

static void a_module_stays_while_it_is_used(void **state)
{
    const struct module *m;
    struct fixture f;

    (void)state;
    setup(&f);
    assert_int_equal(use_module(&f, 1), ERR_MODULE_NOT_FOUND);
    assert_int_equal(add_module(&f, 1), ERR_OK);
    assert_true(f.v.created);
    m = registry_control_module(f.registry, module_id(1));
    assert_true(m->size == 100 && m->used == 0 && m->hash[31] == 1);
    assert_int_equal(put(&f, "a", 1), ERR_OK);
    assert_int_equal(use_module(&f, 1), ERR_OK);
    assert_true(registry_control_module(f.registry, module_id(1))->used == 1);
    assert_int_equal(put(&f, "b", 1), ERR_OK);
    assert_int_equal(add_module(&f, 1), ERR_OK); /* uploaded again */
    assert_false(f.v.created);
    /* Somebody used it after it was found to be unused. */
    assert_int_equal(remove_module(&f, 1, 1), ERR_PRECONDITION_FAILED);
    assert_int_equal(remove_module(&f, 1, 2), ERR_OK);
    assert_null(registry_control_module(f.registry, module_id(1)));
    assert_int_equal(remove_module(&f, 1, 2), ERR_MODULE_NOT_FOUND);
    teardown(&f);
}

static void modules_have_limits(void **state)
{
    struct command c = module_of(3, 101, 300);
    struct fixture f;

    (void)state;
    setup(&f);
    assert_int_equal(add_module(&f, 2), ERR_OK);
    assert_int_equal(add_module(&f, 1), ERR_OK);
    assert_int_equal(apply(&f, &c), ERR_MODULES_FULL);
    c.control.size = 100;
    assert_int_equal(apply(&f, &c), ERR_OK);
    /* Another content with the same id, which somebody has searched for. */
    c.control.hash[31]++;
    c.control.bytes_max = 1000;
    assert_int_equal(apply(&f, &c), ERR_PRECONDITION_FAILED);
    assert_int_equal(registry_control_module(f.registry, module_id(3))->hash[31], 3);
    for (unsigned i = 3; i < MODULES_MAX; i++) {
        c = module_of(4, 1, 10000);
        c.control.hash[0] = (uint8_t)i;
        c.control.hash[1] = (uint8_t)(i >> 8);
        assert_int_equal(apply(&f, &c), ERR_OK);
    }
    c.control.hash[2]++;
    assert_int_equal(apply(&f, &c), ERR_MODULES_FULL);
    teardown(&f);
}

/* --- Snapshots and backups -------------------------------------------------------------------- */

/* A state with some of everything; `ids` are of a node that runs, and of one that was removed. */
static void fill(struct fixture *f, uint8_t secret, uint64_t ids[2])
{
    set_authority(f, secret);
    ids[0] = join(f, 1);
    assert_int_equal(start(f, ids[0]), ERR_OK);
    ids[1] = join(f, 2);
    assert_int_equal(leave(f, ids[1]), ERR_OK);
    assert_int_equal(put(f, "a", ids[0]), ERR_OK);
    assert_int_equal(add_module(f, 2), ERR_OK);
    assert_int_equal(add_module(f, 1), ERR_OK);
}

static bool contains(const struct buf *b, const void *bytes, size_t n)
{
    return memmem(b->data, b->len, bytes, n) != NULL;
}

static void a_public_backup_has_no_secrets(void **state)
{
    uint8_t secret[AUTHORITY_SECRET_BYTES];
    struct registry_view *v;
    struct registry *again;
    struct buf whole, public;
    uint64_t ids[2];
    struct fixture f;

    (void)state;
    setup(&f);
    fill(&f, 0xa5, ids);
    memset(secret, 0xa5, sizeof secret);
    v = registry_view_new(f.registry);
    testsnapshot_of_view(v, &whole);
    buf_init(&public, SNAPSHOT_BYTES_MAX);
    assert_int_equal(snapshot_write_backup(v, 0, testsnapshot_collect, &public), ERR_OK);
    registry_view_free(v);
    assert_true(contains(&whole, secret, sizeof secret) && contains(&whole, "a private key", 13));
    assert_false(contains(&public, secret, sizeof secret) ||
                 contains(&public, "a private key", 13));
    assert_int_equal(snapshot_read(public.data, public.len, other_key, &again), ERR_OK);
    assert_null(registry_control_authority(again));
    assert_null(registry_control_runtime(again, ids[0]));
    assert_non_null(registry_control_module(again, module_id(1)));
    registry_free(again);
    buf_fini(&public);
    buf_fini(&whole);
    teardown(&f);
}

static void a_damaged_item_is_refused(void **state)
{
    const struct runtime last = {.id = 5, .state = RUNTIME_REGISTERED};
    const struct runtime runtimes[] = {
        {.id = 5, .state = RUNTIME_REGISTERED},
        {.id = 4, .state = RUNTIME_REGISTERED},
        {.id = (uint64_t)INT64_MAX + 1, .state = RUNTIME_REGISTERED},
        {.id = 6},
        {.id = 6, .state = RUNTIME_REMOVED + 1},
    };
    const struct module module = {.hash = {5}, .size = 1};
    const struct module modules[] = {
        {.hash = {5}, .size = 1}, {.hash = {4}, .size = 1}, {.hash = {6}, .size = 0}};
    struct registry *r = registry_new(hash_key);

    (void)state;
    assert_int_equal(registry_control_load_runtime(r, &last), ERR_OK);
    for (unsigned i = 0; i < sizeof runtimes / sizeof runtimes[0]; i++) {
        assert_int_equal(registry_control_load_runtime(r, &runtimes[i]), ERR_MALFORMED);
    }
    assert_int_equal(registry_control_load_module(r, &module), ERR_OK);
    for (unsigned i = 0; i < sizeof modules / sizeof modules[0]; i++) {
        assert_int_equal(registry_control_load_module(r, &modules[i]), ERR_MALFORMED);
    }
    registry_free(r);
}

/* --- Restores -------------------------------------------------------------------- */

struct file {
    struct cursor in;
    struct fixture *into; /* NULL: nothing is applied */
    uint32_t parts;
};

static bool on_read(void *data, void *bytes, size_t n)
{
    struct file *file = data;
    const uint8_t *found = n <= cursor_left(&file->in) ? cursor_bytes(&file->in, n) : NULL;

    if (found != NULL) {
        memcpy(bytes, found, n);
    }
    return found != NULL;
}

static bool on_items(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    struct file *file = data;
    const struct command c = {.op = COMMAND_RESTORE_PART,
                              .restore = {.id = 1,
                                          .number = file->parts++,
                                          .kind = (uint8_t)kind,
                                          .items = items,
                                          .items_len = n}};

    return file->into == NULL || apply(file->into, &c) == ERR_OK;
}

static void restore(struct fixture *f, const struct buf *backup)
{
    struct file file = {.into = NULL};
    const struct snapshot_scan scan = {on_read, on_items, &file};
    struct command c = {.op = COMMAND_RESTORE_BEGIN, .restore.id = 1};
    struct snapshot_summary s;

    cursor_init(&file.in, backup->data, backup->len);
    assert_int_equal(snapshot_scan(&scan, &s), ERR_OK);
    c.restore.revision = s.revision;
    c.restore.names = s.names;
    c.restore.claims_made = s.claims_made;
    assert_int_equal(apply(f, &c), ERR_OK);
    cursor_init(&file.in, backup->data, backup->len);
    file = (struct file){.in = file.in, .into = f};
    assert_int_equal(snapshot_scan(&scan, &s), ERR_OK);
    c = (struct command){.op = COMMAND_RESTORE_COMMIT,
                         .flags = COMMAND_KEYED,
                         .key = "key",
                         .key_len = 3,
                         .restore = {.id = 1, .number = file.parts, .digest = s.digest}};
    assert_int_equal(apply(f, &c), ERR_OK);
    assert_true(f->v.changed);
}

/* Lunatic nodes never register again, so a restore must not lose them. */
static void a_cluster_keeps_its_nodes(void **state)
{
    struct fixture f;
    struct buf backup;
    uint64_t ids[2], later, unreachable, lost;

    (void)state;
    setup(&f);
    fill(&f, 1, ids);
    unreachable = join(&f, 3);
    assert_int_equal(start(&f, unreachable), ERR_OK);
    assert_int_equal(put(&f, "u", unreachable), ERR_OK);
    testsnapshot_of(f.registry, &backup);
    assert_int_equal(expire(&f, unreachable), ERR_OK);
    later = join(&f, 4);
    assert_int_equal(start(&f, later), ERR_OK);
    lost = join(&f, 5);
    assert_int_equal(start(&f, lost), ERR_OK);
    assert_int_equal(expire(&f, lost), ERR_OK);
    assert_int_equal(add_module(&f, 3), ERR_OK);
    assert_int_equal(remove_module(&f, 1, registry_control_module(f.registry, module_id(1))->used),
                     ERR_OK);
    restore(&f, &backup);
    assert_true(is_up(&f, ids[0]) && is_up(&f, later));
    assert_int_equal(state_of(&f, ids[1]), RUNTIME_REMOVED);
    /* It has names again. They go with the lease, unless the node takes it. */
    assert_true(is_held(&f, "u") && is_up(&f, unreachable));
    assert_int_equal(expire(&f, unreachable), ERR_OK);
    assert_false(is_held(&f, "u") || is_up(&f, lost));
    assert_int_equal(start(&f, lost), ERR_OK);
    assert_true(join(&f, 6) > lost);
    assert_non_null(registry_control_module(f.registry, module_id(3)));
    assert_null(registry_control_module(f.registry, module_id(1)));
    buf_fini(&backup);
    teardown(&f);
}

static void a_new_cluster_takes_over_the_nodes(void **state)
{
    struct fixture old, new;
    struct buf backup;
    uint64_t ids[2];

    (void)state;
    setup(&old);
    fill(&old, 1, ids);
    testsnapshot_of(old.registry, &backup);
    setup(&new);
    restore(&new, &backup);
    assert_int_equal(authority_terms_of(registry_control_authority(new.registry)).secret[0], 1);
    assert_true(is_up(&new, ids[0]));
    assert_int_equal(state_of(&new, ids[0]), RUNTIME_STARTED);
    assert_int_equal(state_of(&new, ids[1]), RUNTIME_REMOVED);
    assert_null(registry_control_module(new.registry, module_id(1))); /* it has no file */
    teardown(&new);

    /* Its own secret: the tokens of those nodes are not valid here. */
    setup(&new);
    set_authority(&new, 2);
    restore(&new, &backup);
    assert_int_equal(authority_terms_of(registry_control_authority(new.registry)).secret[0], 2);
    assert_int_equal(state_of(&new, ids[0]), 0);
    teardown(&new);
    buf_fini(&backup);
    teardown(&old);
}

static void a_cluster_below_the_level_gets_the_names(void **state)
{
    struct fixture old, new;
    struct buf backup;
    uint64_t ids[2];

    (void)state;
    setup(&old);
    fill(&old, 1, ids);
    testsnapshot_of(old.registry, &backup);
    setup_level(&new, feature_level(FEATURE_CONTROL) - 1);
    restore(&new, &backup);
    assert_true(is_held(&new, "a"));
    assert_null(registry_control_authority(new.registry));
    assert_null(registry_control_runtime(new.registry, ids[0]));
    teardown(&new);
    buf_fini(&backup);
    teardown(&old);
}

/* --- Any commands ---------------------------------------------------------------- */

/* A command about one of a few nodes, names and modules, so that they meet. */
static struct command random_command(struct testrandom *t, uint64_t revision)
{
    static const char names[] = "abcdefgh";
    const uint64_t near =
        revision < 8 ? testrandom_below(t, 16) : revision - 8 + testrandom_below(t, 16);

    switch (testrandom_below(t, 9)) {
    case 0:
        return join_of((uint8_t)testrandom_below(t, 256));
    case 1:
        return (struct command){.op = COMMAND_RUNTIME_REMOVE, .node_id = near};
    case 2:
        return module_of((uint8_t)testrandom_below(t, 4), 100, 300);
    case 3:
        return (struct command){.op = COMMAND_MODULE_USE,
                                .control.module_id = module_id((uint8_t)testrandom_below(t, 4))};
    case 4:
        return (struct command){.op = COMMAND_MODULE_REMOVE,
                                .control.module_id = module_id((uint8_t)testrandom_below(t, 4))};
    case 5:
        return (struct command){.op = COMMAND_NODE_DOWN, .node_id = near};
    case 6:
        return (struct command){.op = COMMAND_NODE_UP, .node_id = near, .node.ttl_ms = 1000};
    case 7:
        return (struct command){.op = COMMAND_CLAIM,
                                .env_id = 1,
                                .name = "claimed",
                                .name_len = 7,
                                .node_id = near,
                                .claim = {.nonce = 1, .ttl_ms = 1000, .wait = true}};
    default:
        return (struct command){.op = COMMAND_PUT,
                                .env_id = 1,
                                .name = &names[testrandom_below(t, 8)],
                                .name_len = 1,
                                .node_id = near};
    }
}

/* One replica keeps the memory of dead nodes, another frees it, a third one starts from snapshots.
 */
static void replicas_agree(void **state)
{
    struct fixture f[3];
    struct registry_view *held;
    struct testrandom t;

    (void)state;
    testrandom_init(&t);
    for (unsigned i = 0; i < 3; i++) {
        setup(&f[i]);
        set_authority(&f[i], 1);
    }
    held = registry_view_new(f[0].registry);
    for (unsigned n = 0; n < 5000; n++) {
        const struct command c = random_command(&t, registry_revision(f[0].registry));

        for (unsigned i = 0; i < 3; i++) {
            (void)apply(&f[i], &c);
            assert_int_equal(f[i].v.err, f[0].v.err);
            assert_true(f[i].v.revision == f[0].v.revision);
            assert_true(registry_digest(f[i].registry) == registry_digest(f[0].registry));
        }
        (void)registry_nodes_reclaim(f[1].registry, UINT32_MAX);
        if (testrandom_below(&t, 20) == 0) {
            struct registry *again = reload(f[2].registry, other_key);

            registry_free(f[2].registry);
            f[2].registry = again;
        }
        if (testrandom_below(&t, 50) == 0) {
            registry_view_free(held);
            held = registry_view_new(f[0].registry);
        }
    }
    registry_view_free(held);
    for (unsigned i = 0; i < 3; i++) {
        teardown(&f[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commands_decode_to_what_was_encoded),
        cmocka_unit_test(a_module_has_the_documented_bytes),
        cmocka_unit_test(commands_that_make_no_sense_are_refused),
        cmocka_unit_test(nothing_happens_below_the_level),
        cmocka_unit_test(the_first_authority_stays),
        cmocka_unit_test(ids_in_use_are_skipped),
        cmocka_unit_test(a_long_run_of_ids_in_use_is_passed),
        cmocka_unit_test(a_node_lives_until_it_is_removed),
        cmocka_unit_test(a_node_that_a_client_ends_is_removed),
        cmocka_unit_test(registrations_do_not_lock_out_nodes),
        cmocka_unit_test(a_module_stays_while_it_is_used),
        cmocka_unit_test(modules_have_limits),
        cmocka_unit_test(a_public_backup_has_no_secrets),
        cmocka_unit_test(a_damaged_item_is_refused),
        cmocka_unit_test(a_cluster_keeps_its_nodes),
        cmocka_unit_test(a_new_cluster_takes_over_the_nodes),
        cmocka_unit_test(a_cluster_below_the_level_gets_the_names),
        cmocka_unit_test(replicas_agree),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
