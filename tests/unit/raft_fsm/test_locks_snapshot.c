/*
 * Locks in views, snapshots and backups.
 */
#include "base/crc32c.h"
#include "base/mem.h"
#include "raft_fsm/commands/command_items.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/snapshots/snapshot_scan.h"
#include "raft_fsm/table/registry_heap.h"
#include "testlocks.h"
#include "testrandom.h"

/* Of a snapshot, docs/internals/protocol.md. */
enum { HEAD_BYTES = 56, SECTION_HEAD_BYTES = 16, SECTION_LENGTH_AT = 8, SECTION_CRC_AT = 12 };

enum { NODES = 4, PROCESSES = 3, STEPS = 20000, STEPS_A_SNAPSHOT = 50 };

static const uint8_t hash_key[16] = "test_locks";

static void assert_same_bytes(const struct buf *a, const struct buf *b)
{
    assert_int_equal(a->len, b->len);
    assert_memory_equal(a->data, b->data, a->len);
}

/* --- Random histories ------------------------------------------------------------ */

static struct command draw_put(struct testrandom *g)
{
    static const char *const names[] = {"a", "ab", "b", "c", "d"};
    const char *name = names[testrandom_below(g, sizeof names / sizeof names[0])];
    const uint64_t node_id = 1 + testrandom_below(g, NODES);

    return testlocks_put(name, node_id, 1 + testrandom_below(g, PROCESSES));
}

static struct command draw_items(struct testrandom *g, const struct registry *r, struct buf *ops)
{
    const unsigned count = 1 + (unsigned)testrandom_below(g, 4);
    struct command c = {.op = COMMAND_LOCKS};

    buf_reset(ops);
    for (unsigned i = 0; i < count; i++) {
        const uint64_t chance = testrandom_below(g, 10);
        struct command item = draw_put(g);
        struct owner owner;

        if (chance < 5) {
            item = testlocks_release_of(item);
        } else if (chance == 5) {
            item.flags = COMMAND_IF_ABSENT;
        } else if (chance == 6 && registry_find(r, 1, item.name, item.name_len, &owner)) {
            item.flags = COMMAND_IF_REVISION;
            item.if_revision = owner.revision;
        }
        command_ops_add(ops, &item);
    }
    c.ops = (struct command_ops){ops->data, ops->len, count};
    return c;
}

static struct command draw_lease(struct testrandom *g, const struct registry *r)
{
    static const char lead[] = "\15\1\0callsign.lead1";
    const uint64_t chance = testrandom_below(g, 10);
    struct command c = {.op = COMMAND_NODE_UP, .node_id = 1 + testrandom_below(g, NODES)};
    struct node_info lease;

    if (chance < 3 && registry_nodes_find(r, c.node_id, &lease)) {
        c.op = COMMAND_NODE_DOWN;
        c.flags = chance > 0 ? COMMAND_IF_REVISION : 0;
        c.if_revision = chance > 0 ? lease.revision : 0;
        return c;
    }
    c.flags = chance == 3 ? COMMAND_INCARNATION : 0;
    c.node.ttl_ms = COMMAND_TTL_MIN_MS * (1 + (uint32_t)testrandom_below(g, 3));
    if (chance > 6) {
        c.node.attributes = lead;
        c.node.attributes_len = sizeof lead - 1;
    }
    return c;
}

static struct command draw_steering(struct testrandom *g, const char *name)
{
    const uint64_t chance = testrandom_below(g, 16);

    if (chance < 2) {
        return testlocks_steer(SINGLETON_PAUSE, name, chance == 0 ? "" : "a reason");
    }
    return testlocks_steer(chance < 9 ? SINGLETON_MOVE : SINGLETON_RESUME, name, "");
}

static struct command draw(struct testrandom *g, struct registry *r, struct buf *ops)
{
    const uint64_t chance = testrandom_below(g, 115);
    const uint64_t node_id = 1 + testrandom_below(g, NODES);
    struct command c = draw_put(g);

    if (chance >= 100) {
        return draw_steering(g, c.name);
    }
    if (chance < 50) {
        return draw_items(g, r, ops);
    }
    if (chance < 60) {
        return draw_lease(g, r);
    }
    if (chance < 70) {
        return testlocks_next_end(r);
    }
    if (chance < 85) {
        static const enum command_op presence[] = {COMMAND_LOCKS_AWAY, COMMAND_LOCKS_SKIP,
                                                   COMMAND_LOCKS_BACK};

        return (struct command){.op = presence[chance % 3], .node_id = node_id};
    }
    if (chance < 95) {
        c = testlocks_put(c.name, 0, 0);
        c.op = chance < 94 ? COMMAND_REMOVE : COMMAND_LOCKS_FORGET;
    }
    return c;
}

static void apply_and_encode(struct registry *r, const struct command *c, struct buf *ret_verdict)
{
    struct verdict v;

    registry_apply(r, c, 1, &v);
    buf_init(ret_verdict, VERDICT_ENCODED_MAX);
    verdict_encode(&v, ret_verdict);
    verdict_clear(&v);
}

static void apply_to_both(struct registry *r, struct registry *loaded, const struct command *c)
{
    struct buf first, second;

    apply_and_encode(r, c, &first);
    apply_and_encode(loaded, c, &second);
    assert_same_bytes(&first, &second);
    testsnapshot_assert_invariants(loaded);
    assert_int_equal(registry_digest(loaded), registry_digest(r));
    for (uint64_t id = 1; id <= NODES; id++) {
        const struct lock_proof a = registry_locks_proof(r, id);
        const struct lock_proof b = registry_locks_proof(loaded, id);

        assert_true(a.held == b.held && a.waiting == b.waiting && a.lost == b.lost);
        assert_int_equal(a.tokens, b.tokens);
    }
    buf_fini(&first);
    buf_fini(&second);
}

static void a_loaded_registry_behaves_alike_and_a_view_stays(void **state)
{
    struct registry *r = testlocks_new(NODES);
    struct lock_stats stats;
    struct testrandom g;
    struct buf ops;

    (void)state;
    testrandom_init(&g);
    buf_init(&ops, COMMAND_ENCODED_MAX);
    for (unsigned done = 0; done < STEPS; done += STEPS_A_SNAPSHOT) {
        struct registry *loaded = testlocks_reload(r);
        struct registry_view *view = registry_view_new(r);
        struct buf before, after;

        testsnapshot_of(loaded, &before);
        for (unsigned i = 0; i < STEPS_A_SNAPSHOT; i++) {
            struct command c = draw(&g, r, &ops);

            c.flags |= COMMAND_AUTHORED;
            c.context.time_ms = testrandom_below(&g, 1000);
            c.context.silence_ms = (uint32_t)testrandom_below(&g, 100);
            c.context.report.outcome = (enum singleton_outcome)testrandom_below(&g, 3);
            apply_to_both(r, loaded, &c);
        }
        testsnapshot_of_view(view, &after);
        assert_same_bytes(&before, &after);
        buf_fini(&before);
        buf_fini(&after);
        registry_view_free(view);
        registry_free(loaded);
    }
    registry_locks_get_stats(r, &stats);
    assert_true(stats.granted > 100 && stats.lost > 100);
    buf_fini(&ops);
    registry_free(r);
}

/* --- Damage ------------------------------------------------------------------------ */

/* It has a lock with a waiter, a lost lock, and a plain entry with a waiter. */
static struct registry *new_example(void)
{
    const struct command plain = testlocks_put("plain", 1, 9);
    struct registry *r = testlocks_new(2);

    testlocks_apply(r, &plain);
    assert_int_equal(testlocks_acquire(r, "plain", 2, 1), ERR_OK);
    assert_int_equal(testlocks_acquire(r, "held", 1, 1), ERR_OK);
    assert_int_equal(testlocks_acquire(r, "held", 2, 1), ERR_OK);
    assert_int_equal(testlocks_acquire(r, "lost", 1, 1), ERR_OK);
    testlocks_remove(r, "lost");
    return r;
}

static uint32_t get_u32(const struct buf *b, size_t at)
{
    struct cursor in;

    cursor_init(&in, b->data + at, b->len - at);
    return cursor_u32(&in);
}

static size_t section_bytes(const struct buf *b, size_t at)
{
    return SECTION_HEAD_BYTES + get_u32(b, at + SECTION_LENGTH_AT);
}

static size_t find_section(const struct buf *b, enum snapshot_kind kind)
{
    size_t at = HEAD_BYTES;

    while (get_u32(b, at) != kind) {
        at += section_bytes(b, at);
        assert_true(at < b->len);
    }
    return at;
}

static void seal_section(struct buf *b, size_t at)
{
    const uint32_t head = crc32c(0, b->data + at, SECTION_CRC_AT);
    const size_t length = section_bytes(b, at) - SECTION_HEAD_BYTES;

    buf_patch_u32(b, at + SECTION_CRC_AT, crc32c(head, b->data + at + SECTION_HEAD_BYTES, length));
}

static enum err read_bytes(const struct buf *b)
{
    struct registry *r = NULL;
    const enum err err = snapshot_read(b->data, b->len, hash_key, &r);

    registry_free(r);
    return err;
}

static const enum snapshot_kind kinds[] = {SNAPSHOT_LOCKS_VERSION, SNAPSHOT_LOCK_SESSIONS,
                                           SNAPSHOT_LOCKS, SNAPSHOT_SINGLETONS};
enum { KINDS = sizeof kinds / sizeof kinds[0] };

static void each_changed_bit_is_refused_despite_its_checksum(void **state)
{
    struct registry *r = new_example();
    struct buf b;

    (void)state;
    testsnapshot_of(r, &b);
    for (unsigned k = 0; k < KINDS; k++) {
        const size_t at = find_section(&b, kinds[k]);

        for (size_t bit = SECTION_HEAD_BYTES * 8; bit < section_bytes(&b, at) * 8; bit++) {
            b.data[at + bit / 8] ^= (uint8_t)(1 << bit % 8);
            seal_section(&b, at);
            assert_int_equal(read_bytes(&b), ERR_MALFORMED);
            b.data[at + bit / 8] ^= (uint8_t)(1 << bit % 8);
        }
        seal_section(&b, at);
        assert_int_equal(read_bytes(&b), ERR_OK);
    }
    buf_fini(&b);
    registry_free(r);
}

static void a_missing_or_repeated_section_is_refused(void **state)
{
    struct registry *r = new_example();
    struct buf b, damaged;

    (void)state;
    testsnapshot_of(r, &b);
    buf_init(&damaged, 2 * b.len);
    for (unsigned k = 0; k < KINDS; k++) {
        const size_t at = find_section(&b, kinds[k]);
        const size_t end = at + section_bytes(&b, at);

        buf_reset(&damaged);
        buf_put(&damaged, b.data, at);
        buf_put(&damaged, b.data + end, b.len - end);
        assert_int_equal(read_bytes(&damaged), ERR_MALFORMED);
        buf_reset(&damaged);
        buf_put(&damaged, b.data, end);
        buf_put(&damaged, b.data + at, b.len - at);
        assert_int_equal(read_bytes(&damaged), ERR_MALFORMED);
    }
    buf_fini(&damaged);
    buf_fini(&b);
    registry_free(r);
}

/* A table whose digest would be right. */
struct table {
    uint64_t version;
    struct lock_session_terms sessions[2];
    struct lock_terms tickets[2];
};

static const struct table sound = {
    .version = 9,
    .sessions = {{.node_id = 1, .number = 2},
                 {.node_id = 1, .number = 1, .state = LOCK_SESSION_LINGERS}},
    .tickets = {{.name = {1, "a", 1}, .number = 3, .version = 5, .session = 1, .node_id = 1},
                {.name = {1, "a", 1}, .number = 4, .version = 4, .session = 2, .node_id = 1}},
};

static bool is_loadable(const struct table *t)
{
    struct registry_heap heap;
    struct locks *k;
    enum err err;

    registry_heap_init(&heap);
    k = locks_new(&heap, hash_key);
    err = locks_load_version(k, t->version);
    for (unsigned i = 0; i < 2 && err == ERR_OK; i++) {
        err = locks_load_session(k, &t->sessions[i]);
    }
    for (unsigned i = 0; i < 2 && err == ERR_OK; i++) {
        err = locks_load(k, &t->tickets[i]);
    }
    if (err == ERR_OK) {
        err = locks_load_end(k);
    }
    locks_free(k);
    registry_heap_fini(&heap);
    return err == ERR_OK;
}

#define ASSERT_REFUSED_WITH(member, value)                                                         \
    do {                                                                                           \
        struct table changed = sound;                                                              \
                                                                                                   \
        changed.member = (value);                                                                  \
        assert_false(is_loadable(&changed));                                                       \
    } while (0)

static void a_table_that_contradicts_itself_is_refused(void **state)
{
    (void)state;
    assert_true(is_loadable(&sound));
    ASSERT_REFUSED_WITH(version, 4);
    ASSERT_REFUSED_WITH(version, UINT64_MAX);
    ASSERT_REFUSED_WITH(sessions[1].state, LOCK_SESSION_LIVE);
    ASSERT_REFUSED_WITH(sessions[1].state, LOCK_SESSION_STATES);
    ASSERT_REFUSED_WITH(sessions[0].ttl_ms, COMMAND_TTL_MAX_MS + 1);
    ASSERT_REFUSED_WITH(sessions[1].number, 0);
    ASSERT_REFUSED_WITH(tickets[0].stage, LOCK_STAGES);
    ASSERT_REFUSED_WITH(tickets[0].name.name_len, 0);
    ASSERT_REFUSED_WITH(tickets[0].version, 4);
    ASSERT_REFUSED_WITH(tickets[1].number, 3);
    ASSERT_REFUSED_WITH(tickets[1].session, 3);
    ASSERT_REFUSED_WITH(tickets[1].node_id, 2);
}

/* --- Backups ------------------------------------------------------------------------ */

static bool on_read(void *data, void *bytes, size_t n)
{
    struct cursor *in = data;

    if (n > cursor_left(in)) {
        return false;
    }
    memcpy(bytes, cursor_bytes(in, n), n);
    return true;
}

static bool on_items(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    (void)data;
    assert_true(command_items_valid(kind, items, n));
    return true;
}

static enum err scan_bytes(const struct buf *b)
{
    struct cursor in;
    const struct snapshot_scan scan = {on_read, on_items, &in};
    struct snapshot_summary summary;

    cursor_init(&in, b->data, b->len);
    return snapshot_scan(&scan, &summary);
}

static void a_backup_has_neither_tickets_nor_the_entries_of_locks(void **state)
{
    struct registry *r = new_example();
    struct registry_view *view = registry_view_new(r);
    struct registry *loaded;
    struct buf b;

    (void)state;
    assert_int_equal(testlocks_release(r, "held", 1, 1), ERR_OK); /* the view decides */
    buf_init(&b, SNAPSHOT_PIECE_MAX);
    assert_int_equal(snapshot_write_backup(view, 0, testsnapshot_collect, &b), ERR_OK);
    assert_int_equal(scan_bytes(&b), ERR_OK);
    assert_int_equal(snapshot_read(b.data, b.len, hash_key, &loaded), ERR_OK);
    assert_int_equal(registry_locks_version(loaded), 0);
    assert_int_equal(registry_count(loaded), 1);
    assert_int_equal(testlocks_owner(loaded, "plain"), 1);
    buf_fini(&b);
    registry_view_free(view);
    registry_free(loaded);
    registry_free(r);
}

static void a_snapshot_with_tickets_is_no_backup(void **state)
{
    struct registry *r = new_example();
    struct buf b;

    (void)state;
    testsnapshot_of(r, &b);
    assert_int_equal(scan_bytes(&b), ERR_MALFORMED);
    buf_fini(&b);
    registry_free(r);
}

/* Applies a batch that has only a guard. */
static enum err guard_with(struct registry *r, const char *name, uint64_t sequence)
{
    struct command guard = {.op = COMMAND_GUARD,
                            .flags = COMMAND_IF_REVISION,
                            .env_id = 1,
                            .name = name,
                            .name_len = strlen(name)};
    struct command c = {.op = COMMAND_VALUES, .flags = COMMAND_ORDERED, .sequence = sequence};
    struct owner owner;
    struct verdict v;
    struct buf ops;

    assert_true(registry_find(r, 1, name, guard.name_len, &owner));
    guard.if_revision = owner.revision;
    buf_init(&ops, COMMAND_OPS_BYTES_MAX);
    command_ops_add(&ops, &guard);
    c.ops = (struct command_ops){ops.data, ops.len, 1};
    registry_apply(r, &c, 0, &v);
    verdict_drop_results(&v);
    buf_fini(&ops);
    return v.err;
}

static void a_snapshot_has_the_sequence_number_of_its_view(void **state)
{
    struct registry *r = new_example();
    struct registry_view *view;
    struct registry *loaded;
    struct buf b;

    (void)state;
    assert_int_equal(guard_with(r, "held", 5), ERR_OK);
    view = registry_view_new(r);
    assert_int_equal(guard_with(r, "held", 9), ERR_OK);
    buf_init(&b, SNAPSHOT_PIECE_MAX);
    assert_int_equal(snapshot_write(view, testsnapshot_collect, &b), ERR_OK);
    assert_int_equal(snapshot_read(b.data, b.len, hash_key, &loaded), ERR_OK);
    assert_int_equal(guard_with(loaded, "held", 4), ERR_SEQUENCE_TOO_LOW);
    assert_int_equal(guard_with(loaded, "held", 5), ERR_OK);
    assert_true(registry_digest(loaded) != registry_digest(r));
    assert_int_equal(guard_with(loaded, "held", 9), ERR_OK);
    assert_true(registry_digest(loaded) == registry_digest(r));
    assert_int_equal(testlocks_release(r, "held", 1, 1), ERR_OK);
    buf_fini(&b);
    registry_view_free(view);
    registry_free(loaded);
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_loaded_registry_behaves_alike_and_a_view_stays),
        cmocka_unit_test(each_changed_bit_is_refused_despite_its_checksum),
        cmocka_unit_test(a_missing_or_repeated_section_is_refused),
        cmocka_unit_test(a_table_that_contradicts_itself_is_refused),
        cmocka_unit_test(a_backup_has_neither_tickets_nor_the_entries_of_locks),
        cmocka_unit_test(a_snapshot_with_tickets_is_no_backup),
        cmocka_unit_test(a_snapshot_has_the_sequence_number_of_its_view),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
