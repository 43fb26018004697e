#include "raft_fsm/snapshots/restore.h"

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
#include "raft_fsm/fsm.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/snapshots/snapshot_scan.h"
#include "raft_fsm/state/history.h"

static const uint8_t key_a[16] = "test_restore a.";
static const uint8_t key_b[16] = "test_restore b.";

enum { BYTES_MAX = 1 << 26, NOW_MS = 1000000 };

/* A replica, as far as the log reaches it. */
struct fixture {
    struct fsm fsm;
    struct verdict v; /* of the command applied last; not to be freed */
    uint64_t now_ms;
};

static void on_fatal(void *data, enum err err, const char *what)
{
    (void)data;
    fprintf(stderr, "%s: %s\n", what, err_code(err));
    abort();
}

static bool on_may_snapshot(void *data)
{
    (void)data;
    return true;
}

static struct fixture *replica_new(const uint8_t key[16])
{
    struct fixture *f = calloc(1, sizeof *f);

    assert_non_null(f);
    fsm_init(&f->fsm, key, on_fatal, on_may_snapshot, NULL);
    f->now_ms = NOW_MS;
    return f;
}

static void replica_free(struct fixture *f)
{
    fsm_fini(&f->fsm);
    free(f);
}

static enum err apply(struct fixture *f, const struct command *c)
{
    struct command_batch b;
    struct buf entry, encoded;
    struct raft_buffer buffer;
    const struct fsm_result *result;
    void *got = NULL;

    assert_int_equal(command_check(c), ERR_OK);
    buf_init(&encoded, COMMAND_ENCODED_MAX);
    buf_init(&entry, COMMAND_BATCH_BYTES_MAX);
    command_encode(c, &encoded);
    command_batch_begin(&b, &entry);
    command_batch_add(&b, encoded.data, encoded.len);
    command_batch_end(&b, f->now_ms);
    buffer = (struct raft_buffer){.base = entry.data, .len = entry.len};
    assert_int_equal(f->fsm.raft_fsm.apply(&f->fsm.raft_fsm, &buffer, &got), 0);
    result = got;
    f->v = result->verdicts[0];
    buf_fini(&entry);
    buf_fini(&encoded);
    return f->v.err;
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

static enum err node_up(struct fixture *f, uint64_t node_id)
{
    const struct command c = {
        .op = COMMAND_NODE_UP, .node_id = node_id, .node = {.ttl_ms = 1000, .address = ""}};

    return apply(f, &c);
}

/* Returns the number of the new incarnation. */
static uint64_t begin_incarnation(struct fixture *f, uint64_t node_id)
{
    const struct command c = {.op = COMMAND_NODE_UP,
                              .flags = COMMAND_INCARNATION,
                              .node_id = node_id,
                              .node = {.ttl_ms = 1000, .address = ""}};

    assert_int_equal(apply(f, &c), ERR_OK);
    return f->v.revision;
}

static enum err node_down(struct fixture *f, uint64_t node_id)
{
    const struct command c = {.op = COMMAND_NODE_DOWN, .node_id = node_id};

    return apply(f, &c);
}

static enum err claim(struct fixture *f, const char *name)
{
    const struct command c = {.op = COMMAND_CLAIM,
                              .env_id = 1,
                              .name = name,
                              .name_len = strlen(name),
                              .node_id = 1,
                              .claim = {.nonce = 5, .ttl_ms = 1000}};

    return apply(f, &c);
}

static struct owner find(const struct fixture *f, const char *name)
{
    struct owner o = {0};

    (void)registry_find(f->fsm.registry, 1, name, strlen(name), &o);
    return o;
}

/* --- A backup and how it is brought back ------------------------------------------ */

static enum err collect(void *data, const void *bytes, size_t n)
{
    buf_put(data, bytes, n);
    return ERR_OK;
}

static struct buf backup_of(const struct fixture *f)
{
    struct registry_view *v = registry_view_new(f->fsm.registry);
    struct buf bytes;

    buf_init(&bytes, BYTES_MAX);
    assert_int_equal(snapshot_write(v, collect, &bytes), ERR_OK);
    registry_view_free(v);
    assert_false(bytes.overflow);
    return bytes;
}

struct file {
    const struct buf *bytes;
    size_t at;
    struct fixture *into; /* NULL: nothing is applied */
    uint64_t id;
    uint32_t parts;
};

static bool on_read(void *data, void *bytes, size_t n)
{
    struct file *f = data;

    if (n > f->bytes->len - f->at) {
        return false;
    }
    memcpy(bytes, f->bytes->data + f->at, n);
    f->at += n;
    return true;
}

static bool on_items(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    struct file *f = data;
    const struct command c = {.op = COMMAND_RESTORE_PART,
                              .restore = {.id = f->id,
                                          .number = f->parts++,
                                          .kind = (uint8_t)kind,
                                          .items = items,
                                          .items_len = n}};

    return f->into == NULL || apply(f->into, &c) == ERR_OK;
}

static enum err scan(struct file *f, struct snapshot_summary *ret_summary)
{
    const struct snapshot_scan s = {on_read, on_items, f};

    f->at = 0;
    f->parts = 0;
    return snapshot_scan(&s, ret_summary);
}

static enum err begin(struct fixture *f, const struct snapshot_summary *s, uint64_t id)
{
    const struct command c = {
        .op = COMMAND_RESTORE_BEGIN,
        .restore = {
            .id = id, .revision = s->revision, .names = s->names, .claims_made = s->claims_made}};

    return apply(f, &c);
}

static struct command commit_of(uint64_t id, uint32_t parts, uint64_t digest)
{
    return (struct command){.op = COMMAND_RESTORE_COMMIT,
                            .flags = COMMAND_KEYED,
                            .key = "key",
                            .key_len = 3,
                            .restore = {.id = id, .number = parts, .digest = digest}};
}

/* All but the commit, which is returned. */
static struct command load(struct fixture *f, const struct buf *backup, uint64_t id)
{
    struct file file = {.bytes = backup, .id = id};
    struct snapshot_summary s;

    assert_int_equal(scan(&file, &s), ERR_OK);
    assert_int_equal(begin(f, &s, id), ERR_OK);
    file.into = f;
    assert_int_equal(scan(&file, &s), ERR_OK);
    return commit_of(id, file.parts, s.digest);
}

static void restore(struct fixture *f, const struct buf *backup, uint64_t id)
{
    struct command c = load(f, backup, id);

    assert_int_equal(apply(f, &c), ERR_OK);
    assert_true(f->v.changed);
}

/* --- Tests ------------------------------------------------------------------------- */

static void all_comes_back_at_one_new_revision(void **state)
{
    struct fixture *f = replica_new(key_a);
    struct registry_view *before;
    struct buf backup;
    uint64_t revision;

    (void)state;
    assert_int_equal(put(f, "a", 1), ERR_OK);
    assert_int_equal(put(f, "b", 2), ERR_OK);
    backup = backup_of(f);
    assert_int_equal(put(f, "a", 3), ERR_OK);
    assert_int_equal(put(f, "c", 3), ERR_OK);
    before = registry_view_new(f->fsm.registry);
    revision = registry_revision(f->fsm.registry);
    restore(f, &backup, 9);
    assert_true(registry_revision(f->fsm.registry) > revision);
    assert_true(f->v.revision == registry_revision(f->fsm.registry));
    assert_int_equal(registry_count(f->fsm.registry), 2);
    assert_int_equal(find(f, "a").node_id, 1);
    assert_int_equal(find(f, "b").node_id, 2);
    assert_true(find(f, "a").revision == f->v.revision);
    assert_true(find(f, "b").revision == f->v.revision);
    assert_int_equal(find(f, "c").node_id, 0);
    /* Who follows the changes has to begin anew. */
    assert_false(history_holds(f->fsm.history, revision));
    assert_true(history_holds(f->fsm.history, f->v.revision));
    assert_int_equal(registry_view_count(before), 3);
    while (fsm_reclaim(&f->fsm)) {
    }
    registry_view_free(before);
    /* And it goes on from there. */
    revision = f->v.revision;
    assert_int_equal(put(f, "d", 4), ERR_OK);
    assert_true(f->v.revision == revision + 1);
    buf_fini(&backup);
    replica_free(f);
}

static void replicas_with_another_past_get_the_same_state(void **state)
{
    struct fixture *origin = replica_new(key_a), *a = replica_new(key_a), *b = replica_new(key_b);
    struct buf backup, of_a, of_b;
    struct registry *again;
    char name[300];

    (void)state;
    for (unsigned i = 0; i < 12000; i++) { /* three sections, some forty parts */
        snprintf(name, sizeof name, "%0200u", i * 7919 % 12000);
        assert_int_equal(put(origin, name, i % 5), ERR_OK);
    }
    assert_int_equal(node_up(origin, 3), ERR_OK);
    backup = backup_of(origin);
    for (unsigned i = 0; i < 2; i++) {
        struct fixture *f = i == 0 ? a : b;

        assert_int_equal(put(f, "before", 1), ERR_OK);
        restore(f, &backup, 1);
        assert_int_equal(registry_count(f->fsm.registry), 12000);
    }
    assert_true(registry_digest(a->fsm.registry) == registry_digest(b->fsm.registry));
    of_a = backup_of(a);
    of_b = backup_of(b);
    assert_int_equal(of_a.len, of_b.len);
    assert_memory_equal(of_a.data, of_b.data, of_a.len);
    assert_int_equal(snapshot_read(of_a.data, of_a.len, key_b, &again), ERR_OK);
    assert_true(registry_digest(again) == registry_digest(a->fsm.registry));
    registry_free(again);
    buf_fini(&of_a);
    buf_fini(&of_b);
    buf_fini(&backup);
    replica_free(origin);
    replica_free(a);
    replica_free(b);
}

static void what_comes_twice_does_nothing(void **state)
{
    struct fixture *f = replica_new(key_a);
    struct buf backup;
    struct file file = {.bytes = &backup, .id = 4, .into = f};
    struct snapshot_summary s;
    struct command c;
    uint64_t revision;

    (void)state;
    assert_int_equal(put(f, "a", 1), ERR_OK);
    backup = backup_of(f);
    c = load(f, &backup, 4);
    assert_int_equal(scan(&file, &s), ERR_OK); /* all parts once more */
    assert_int_equal(begin(f, &s, 4), ERR_OK);
    assert_int_equal(apply(f, &c), ERR_OK);
    revision = f->v.revision;
    assert_int_equal(put(f, "b", 1), ERR_OK);
    assert_int_equal(apply(f, &c), ERR_OK);
    assert_true(f->v.replayed && f->v.revision == revision);
    assert_int_equal(find(f, "b").node_id, 1);
    /* Another request with that key loads the file again. */
    c = load(f, &backup, 5);
    assert_int_equal(apply(f, &c), ERR_OK);
    assert_true(f->v.replayed && f->v.revision == revision);
    assert_int_equal(find(f, "b").node_id, 1);
    buf_fini(&backup);
    replica_free(f);
}

static bool may_snapshot(struct fixture *f)
{
    struct raft_buffer *buffers;
    unsigned count;
    int rv = f->fsm.raft_fsm.snapshot(&f->fsm.raft_fsm, &buffers, &count);

    if (rv == 0) {
        f->fsm.raft_fsm.snapshot_finalize(&f->fsm.raft_fsm, &buffers, &count);
    }
    assert_true(rv == 0 || rv == RAFT_BUSY);
    return rv == 0;
}

static void snapshots_wait_until_it_ends(void **state)
{
    struct fixture *f = replica_new(key_a);
    const struct command abort_it = {.op = COMMAND_RESTORE_ABORT, .restore = {.id = 4}};
    struct buf backup;
    struct command c;

    (void)state;
    assert_int_equal(put(f, "a", 1), ERR_OK);
    backup = backup_of(f);
    assert_true(may_snapshot(f));
    c = load(f, &backup, 4);
    assert_false(may_snapshot(f));
    assert_int_equal(apply(f, &abort_it), ERR_OK);
    assert_true(may_snapshot(f));
    assert_int_equal(apply(f, &c), ERR_RESTORE_ENDED);
    /* Nobody goes on with it. */
    c = load(f, &backup, 4);
    f->now_ms += RESTORE_IDLE_MS - 1;
    assert_int_equal(put(f, "b", 1), ERR_OK);
    assert_false(may_snapshot(f));
    f->now_ms++;
    assert_int_equal(put(f, "c", 1), ERR_OK);
    assert_true(may_snapshot(f));
    assert_int_equal(apply(f, &c), ERR_RESTORE_ENDED);
    assert_int_equal(registry_count(f->fsm.registry), 3);
    c = load(f, &backup, 4);
    assert_int_equal(apply(f, &c), ERR_OK);
    assert_true(may_snapshot(f));
    buf_fini(&backup);
    replica_free(f);
}

static void one_restore_ends_another(void **state)
{
    struct fixture *f = replica_new(key_a);
    struct command first, second;
    struct buf backup;

    (void)state;
    assert_int_equal(put(f, "a", 1), ERR_OK);
    backup = backup_of(f);
    first = load(f, &backup, 1);
    second = load(f, &backup, 2);
    assert_int_equal(apply(f, &first), ERR_RESTORE_ENDED);
    assert_int_equal(apply(f, &second), ERR_OK);
    buf_fini(&backup);
    replica_free(f);
}

static void what_is_missing_is_noticed(void **state)
{
    struct fixture *f = replica_new(key_a);
    struct snapshot_summary s = {.revision = 5, .names = 1};
    struct command c = commit_of(1, 0, 0);

    (void)state;
    assert_int_equal(begin(f, &s, 1), ERR_OK);
    assert_int_equal(apply(f, &c), ERR_RESTORE_ENDED);
    c.restore.number = 1;
    assert_int_equal(apply(f, &c), ERR_RESTORE_ENDED);
    assert_int_equal(registry_revision(f->fsm.registry), 0);
    replica_free(f);
}

static void names_are_replaced_only_when_asked_to(void **state)
{
    struct fixture *f = replica_new(key_a);
    struct snapshot_summary s = {.revision = 5};
    struct command c = {.op = COMMAND_RESTORE_BEGIN, .flags = COMMAND_IF_ABSENT};

    (void)state;
    c.restore.id = 1;
    assert_int_equal(apply(f, &c), ERR_OK);
    assert_int_equal(put(f, "a", 1), ERR_OK);
    c = commit_of(1, 0, 0);
    c.flags |= COMMAND_IF_ABSENT;
    assert_int_equal(apply(f, &c), ERR_NOT_EMPTY);
    c = (struct command){.op = COMMAND_RESTORE_BEGIN, .flags = COMMAND_IF_ABSENT};
    c.restore.id = 2;
    assert_int_equal(apply(f, &c), ERR_NOT_EMPTY);
    assert_int_equal(begin(f, &s, 3), ERR_OK);
    c = commit_of(3, 0, 0);
    assert_int_equal(apply(f, &c), ERR_OK); /* the refusal was not kept with the key */
    assert_int_equal(registry_count(f->fsm.registry), 0);
    replica_free(f);
}

static void counters_never_go_back(void **state)
{
    struct fixture *old = replica_new(key_a), *f = replica_new(key_b);
    struct snapshot_summary s = {.revision = INT64_MAX};
    struct buf backup, later;
    uint64_t revision;

    (void)state;
    assert_int_equal(claim(old, "x"), ERR_OK);
    assert_int_equal(claim(old, "y"), ERR_OK);
    assert_int_equal(put(old, "a", 1), ERR_OK);
    backup = backup_of(old);
    restore(f, &backup, 1);
    revision = f->v.revision;
    assert_true(revision > 1);
    assert_int_equal(registry_claims(f->fsm.registry), 0);
    assert_int_equal(registry_claims_made(f->fsm.registry), 2);
    assert_int_equal(claim(f, "x"), ERR_OK);
    assert_int_equal(f->v.claim.id, 3);
    /* Into the cluster that it is from, which is behind it now. */
    later = backup_of(f);
    restore(old, &later, 2);
    assert_true(old->v.revision > revision);
    assert_int_equal(registry_claims_made(old->fsm.registry), 3);
    assert_int_equal(begin(f, &s, 3), ERR_REVISION_EXHAUSTED);
    /* The next claim would begin at 0 again, and no snapshot could be read any more. */
    s = (struct snapshot_summary){.claims_made = UINT64_MAX};
    assert_int_equal(begin(f, &s, 3), ERR_REVISION_EXHAUSTED);
    buf_fini(&backup);
    buf_fini(&later);
    replica_free(old);
    replica_free(f);
}

static void leases_that_ran_begin_anew(void **state)
{
    struct fixture *f = replica_new(key_a);
    struct node_info info;
    struct buf backup;

    (void)state;
    assert_int_equal(node_up(f, 1), ERR_OK);
    assert_int_equal(node_up(f, 2), ERR_OK);
    assert_int_equal(put(f, "a", 1), ERR_OK);
    assert_int_equal(put(f, "b", 2), ERR_OK);
    assert_int_equal(node_down(f, 2), ERR_OK);
    backup = backup_of(f);
    assert_int_equal(node_down(f, 1), ERR_OK);
    assert_int_equal(node_up(f, 3), ERR_OK);
    restore(f, &backup, 1);
    assert_true(registry_nodes_find(f->fsm.registry, 1, &info));
    assert_int_equal(info.state, REGISTRY_NODE_UP);
    assert_true(info.revision == f->v.revision && info.names == 1);
    assert_false(registry_nodes_find(f->fsm.registry, 2, &info));
    assert_false(registry_nodes_find(f->fsm.registry, 3, &info));
    assert_int_equal(put(f, "b", 2), ERR_OK);
    buf_fini(&backup);
    replica_free(f);
}

/* Node 1 restarts after the backup, node 2 dies, node 3 continues. */
static void no_ended_incarnation_comes_back(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_INCARNATIONS)};
    struct fixture *f = replica_new(key_a), *empty = replica_new(key_b);
    struct buf backup;
    struct file file = {.bytes = &backup};
    struct snapshot_summary s;
    uint64_t before[4], now;

    (void)state;
    assert_int_equal(apply(f, &level), ERR_OK);
    assert_int_equal(apply(empty, &level), ERR_OK);
    for (uint64_t id = 1; id <= 3; id++) {
        before[id] = begin_incarnation(f, id);
    }
    backup = backup_of(f);
    assert_int_equal(scan(&file, &s), ERR_OK);
    now = begin_incarnation(f, 1);
    assert_int_equal(node_down(f, 2), ERR_OK);
    restore(f, &backup, 1);
    assert_int_equal(registry_nodes_judge(f->fsm.registry, 1, before[1]), ERR_INCARNATION_ENDED);
    assert_int_equal(registry_nodes_judge(f->fsm.registry, 1, now), ERR_OK);
    assert_true(registry_nodes_is_down(f->fsm.registry, 2));
    assert_int_equal(registry_nodes_judge(f->fsm.registry, 3, before[3]), ERR_OK);
    /* A new cluster knows only the backup. */
    restore(empty, &backup, 1);
    assert_int_equal(registry_nodes_judge(empty->fsm.registry, 1, now), ERR_NODE_DOWN);
    assert_int_equal(registry_nodes_judge(empty->fsm.registry, 3, before[3]), ERR_OK);
    buf_fini(&backup);
    replica_free(empty);
    replica_free(f);
}

/* The lease ends as by its leader: the node may come back. */
static void expire(struct fixture *f, uint64_t node_id)
{
    struct command c = {.op = COMMAND_NODE_DOWN, .flags = COMMAND_IF_REVISION, .node_id = node_id};
    struct node_info info;

    assert_true(registry_nodes_find(f->fsm.registry, node_id, &info));
    c.if_revision = info.revision;
    assert_int_equal(apply(f, &c), ERR_OK);
}

/* Node 1 restarts after the backup, the lease of node 2 expires, node 3 continues, and node 4
 * begins its first incarnation. */
static void names_of_ended_incarnations_do_not_come_back(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_INCARNATIONS)};
    struct fixture *f = replica_new(key_a);
    static const char *const names[] = {"", "a", "b", "c", "d"};
    struct registry *again;
    struct buf backup, after;
    uint64_t before[4];

    (void)state;
    assert_int_equal(apply(f, &level), ERR_OK);
    for (uint64_t id = 1; id <= 4; id++) {
        if (id < 4) {
            before[id] = begin_incarnation(f, id);
        }
        assert_int_equal(put(f, names[id], id), ERR_OK);
    }
    backup = backup_of(f);
    begin_incarnation(f, 1);
    expire(f, 2);
    begin_incarnation(f, 4);
    restore(f, &backup, 1);
    for (uint64_t id = 1; id <= 4; id++) {
        struct node_info info;

        assert_int_equal(find(f, names[id]).node_id, id == 3 ? 3 : 0);
        assert_true(registry_nodes_find(f->fsm.registry, id, &info));
        assert_int_equal(info.state, id == 3 ? REGISTRY_NODE_UP : REGISTRY_NODE_DOWN);
    }
    assert_int_equal(registry_count(f->fsm.registry), 1);
    assert_int_equal(registry_nodes_judge(f->fsm.registry, 1, before[1]), ERR_INCARNATION_ENDED);
    /* No other program runs under its id, so it may begin again. */
    assert_int_equal(registry_nodes_judge(f->fsm.registry, 2, before[2]), ERR_OK);
    assert_int_equal(registry_nodes_judge(f->fsm.registry, 3, before[3]), ERR_OK);
    after = backup_of(f);
    assert_int_equal(snapshot_read(after.data, after.len, key_b, &again), ERR_OK);
    assert_true(registry_digest(again) == registry_digest(f->fsm.registry));
    begin_incarnation(f, 1);
    assert_int_equal(put(f, "a", 1), ERR_OK);
    registry_free(again);
    buf_fini(&after);
    buf_fini(&backup);
    replica_free(f);
}

/* The nodes are told to use the new cluster before the backup is restored there
 * (docs/operations/backup-and-upgrade.md).
 * Its revisions, and so the numbers of the incarnations, are lower than those of the backup. */
static void an_incarnation_of_a_new_cluster_may_continue(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_INCARNATIONS)};
    struct fixture *lost = replica_new(key_a), *f = replica_new(key_b);
    struct buf backup;
    uint64_t number;

    (void)state;
    assert_int_equal(apply(lost, &level), ERR_OK);
    assert_int_equal(apply(f, &level), ERR_OK);
    assert_int_equal(put(lost, "a", 2), ERR_OK);
    begin_incarnation(lost, 1);
    assert_int_equal(put(lost, "b", 1), ERR_OK);
    backup = backup_of(lost);
    number = begin_incarnation(f, 1);
    restore(f, &backup, 1);
    assert_int_equal(find(f, "a").node_id, 2);
    assert_int_equal(find(f, "b").node_id, 0);
    assert_int_equal(registry_nodes_judge(f->fsm.registry, 1, number), ERR_OK);
    assert_true(registry_nodes_is_down(f->fsm.registry, 1)); /* so it begins another one */
    buf_fini(&backup);
    replica_free(lost);
    replica_free(f);
}

/* A snapshot takes the place of a state that has as many claims and leases, but others:
 * whoever waits for one must not take them for the same. */
static void a_snapshot_counts_as_a_change(void **state)
{
    struct fixture *leader = replica_new(key_a), *f = replica_new(key_b);
    uint64_t claims, nodes;
    struct raft_buffer buffer;
    struct buf snapshot;

    (void)state;
    assert_int_equal(claim(f, "x"), ERR_OK);
    assert_int_equal(node_up(f, 1), ERR_OK);
    claims = registry_claims_changes(f->fsm.registry);
    nodes = registry_nodes_version(f->fsm.registry);
    assert_int_equal(claim(leader, "y"), ERR_OK);
    assert_int_equal(node_up(leader, 2), ERR_OK);
    snapshot = backup_of(leader);
    buffer = (struct raft_buffer){.base = raft_malloc(snapshot.len), .len = snapshot.len};
    memcpy(buffer.base, snapshot.data, snapshot.len);
    assert_int_equal(f->fsm.raft_fsm.restore(&f->fsm.raft_fsm, &buffer), 0);
    assert_int_equal(registry_claims(f->fsm.registry), 1);
    assert_true(registry_claims_changes(f->fsm.registry) > claims);
    assert_true(registry_nodes_version(f->fsm.registry) > nodes);
    buf_fini(&snapshot);
    replica_free(leader);
    replica_free(f);
}

/* --- Scanning ------------------------------------------------------------------------ */

static void a_damaged_backup_is_told(void **state)
{
    struct fixture *f = replica_new(key_a);
    struct buf backup;
    struct file file = {.bytes = &backup};
    struct snapshot_summary s;

    (void)state;
    assert_int_equal(put(f, "abc", 1), ERR_OK);
    assert_int_equal(put(f, "abd", 1), ERR_OK);
    assert_int_equal(node_up(f, 1), ERR_OK);
    assert_int_equal(claim(f, "x"), ERR_OK);
    backup = backup_of(f);
    assert_int_equal(scan(&file, &s), ERR_OK);
    assert_int_equal(s.names, 2);
    assert_int_equal(s.revision, 3);
    assert_int_equal(s.claims_made, 1);
    assert_int_equal(s.bytes, backup.len);
    assert_true(s.digest == registry_digest(f->fsm.registry));
    for (size_t i = 0; i < backup.len; i++) {
        backup.data[i] ^= 1;
        assert_int_not_equal(scan(&file, &s), ERR_OK);
        backup.data[i] ^= 1;
    }
    for (size_t len = backup.len; backup.len > 0;) {
        backup.len--;
        assert_int_equal(scan(&file, &s), ERR_MALFORMED);
        if (backup.len == 0) {
            backup.len = len;
            break;
        }
    }
    buf_put_u8(&backup, 0);
    assert_int_equal(scan(&file, &s), ERR_MALFORMED);
    buf_fini(&backup);
    replica_free(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_comes_back_at_one_new_revision),
        cmocka_unit_test(replicas_with_another_past_get_the_same_state),
        cmocka_unit_test(what_comes_twice_does_nothing),
        cmocka_unit_test(snapshots_wait_until_it_ends),
        cmocka_unit_test(one_restore_ends_another),
        cmocka_unit_test(what_is_missing_is_noticed),
        cmocka_unit_test(names_are_replaced_only_when_asked_to),
        cmocka_unit_test(counters_never_go_back),
        cmocka_unit_test(leases_that_ran_begin_anew),
        cmocka_unit_test(no_ended_incarnation_comes_back),
        cmocka_unit_test(names_of_ended_incarnations_do_not_come_back),
        cmocka_unit_test(an_incarnation_of_a_new_cluster_may_continue),
        cmocka_unit_test(a_snapshot_counts_as_a_change),
        cmocka_unit_test(a_damaged_backup_is_told),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
