/*
 * The records of singletons, moves and pauses. test_locks_snapshot.c covers them in random
 * histories and in damaged snapshots.
 */
#include "raft_fsm/locks/pauses.h"
#include "raft_fsm/locks/singletons.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_singletons.h"
#include "raft_fsm/registry/registry_steering.h"
#include "raft_fsm/snapshots/restore.h"
#include "raft_fsm/snapshots/snapshot_scan.h"
#include "raft_fsm/state/history.h"
#include "testlocks.h"

/* The nodes of new_cluster(). Only LEADER is declared. */
enum { WORKER = 1, STANDBY = 2, LEADER = 3 };
enum { NOW_MS = 500000, SILENCE_MS = 10000 };

static const uint64_t day_ms = 24 * 60 * 60 * 1000ULL;
static const struct command_context failure = {.name = "app",
                                               .name_len = 3,
                                               .time_ms = NOW_MS + 1,
                                               .report = {.outcome = SINGLETON_FAILED,
                                                          .has_duration = true,
                                                          .duration_ms = 41000,
                                                          .reason = {"exit status 9", 13}}};
static const struct command_context success = {.time_ms = NOW_MS,
                                               .report.outcome = SINGLETON_SUCCEEDED};

/* Applies the command after encoding and decoding it. */
static struct verdict apply_as(struct registry *r, struct command c, struct command_context context)
{
    struct verdict v;
    struct buf bytes;

    c.flags |= COMMAND_AUTHORED;
    c.context = context;
    buf_init(&bytes, COMMAND_ENCODED_MAX);
    command_encode(&c, &bytes);
    assert_int_equal(command_decode(bytes.data, bytes.len, &c), ERR_OK);
    registry_apply(r, &c, 1, &v);
    verdict_drop_results(&v);
    buf_fini(&bytes);
    return v;
}

static void declare(struct registry *r, uint64_t node_id)
{
    static const char attributes[] =
        "\15\6\0callsign.hosthost-a\15\1\0callsign.lead1\14\4\0callsign.pid4711";
    const struct command up = {
        .op = COMMAND_NODE_UP,
        .node_id = node_id,
        .node = {TESTLOCKS_TTL_MS, "", 0, attributes, sizeof attributes - 1}};

    assert_int_equal(apply_as(r, up, (struct command_context){.name = "app", .name_len = 3}).err,
                     ERR_OK);
}

static struct registry *new_cluster_at(unsigned level)
{
    struct registry *r = testlocks_new_at(level, STANDBY);

    declare(r, LEADER);
    return r;
}

static int new_cluster(void **state)
{
    *state = new_cluster_at(FEATURE_LEVEL_MAX);
    return 0;
}

static int new_older_cluster(void **state)
{
    *state = new_cluster_at(feature_level(FEATURE_REPORTS) - 1);
    return 0;
}

static int free_cluster(void **state)
{
    testsnapshot_assert_invariants(*state);
    registry_free(testlocks_reload(*state));
    registry_free(*state);
    return 0;
}

static void acquire(struct registry *r, const char *name, uint64_t node_id)
{
    assert_int_equal(testlocks_acquire(r, name, node_id, 1), ERR_OK);
}

static void release_as(struct registry *r, const char *name, struct command_context context)
{
    const struct command item = testlocks_release_of(testlocks_put(name, LEADER, 1));
    struct buf ops;

    buf_init(&ops, COMMAND_ENCODED_MAX);
    command_ops_add(&ops, &item);
    apply_as(r, (struct command){.op = COMMAND_LOCKS, .ops = {ops.data, ops.len, 1}}, context);
    buf_fini(&ops);
}

static void run_job(struct registry *r, const char *name, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        acquire(r, name, LEADER);
        release_as(r, name, failure);
    }
}

static void contend(struct registry *r, uint64_t env_id, const char *name)
{
    struct command first = testlocks_put(name, WORKER, 1);
    struct command second = testlocks_put(name, STANDBY, 1);

    first.env_id = env_id;
    second.env_id = env_id;
    assert_true(testlocks_item(r, first).has_owner);
    assert_int_equal(testlocks_item(r, second).err, ERR_OK);
    testlocks_item(r, testlocks_release_of(first));
    testlocks_item(r, testlocks_release_of(second));
}

static void expire(struct registry *r, uint64_t node_id, uint32_t silence_ms)
{
    struct command c = {.op = COMMAND_NODE_DOWN, .flags = COMMAND_IF_REVISION, .node_id = node_id};
    struct node_info lease;

    assert_true(registry_nodes_find(r, node_id, &lease));
    c.if_revision = lease.revision;
    apply_as(r, c, (struct command_context){.time_ms = NOW_MS, .silence_ms = silence_ms});
}

static uint64_t forget(struct registry *r, const char *name)
{
    struct command c = testlocks_put(name, 0, 0);

    c.op = COMMAND_LOCKS_FORGET;
    return apply_as(r, c, success).removed;
}

static const struct singleton *find(const struct registry *r, uint64_t env_id, const char *name)
{
    return registry_singletons_find(r, &(struct entry){env_id, name, strlen(name), {0}});
}

static const struct singleton_head *head(const struct registry *r, const char *name)
{
    assert_non_null(find(r, 1, name));
    return registry_singletons_head(find(r, 1, name));
}

static struct singleton_holder holder(const struct registry *r, const char *name, unsigned index)
{
    assert_true(index < head(r, name)->count);
    return registry_singletons_holder(find(r, 1, name), index);
}

static void assert_text(struct singleton_text text, const char *expected)
{
    assert_int_equal(text.len, strlen(expected));
    assert_memory_equal(text.at, expected, text.len);
}

/* --- Holders ------------------------------------------------------------------------ */

static void only_declared_and_awaited_locks_are_recorded(void **state)
{
    struct registry *r = *state;
    struct command attempt = testlocks_put("a", STANDBY, 1);

    attempt.flags = COMMAND_IF_ABSENT;
    acquire(r, "a", WORKER);
    acquire(r, "b", WORKER);
    assert_int_equal(testlocks_item(r, attempt).err, ERR_NAME_TAKEN);
    assert_int_equal(registry_singletons_count(r), 0);
    acquire(r, "a", STANDBY);
    assert_true(holder(r, "a", 0).held_before);
    acquire(r, "c", LEADER);
    assert_false(holder(r, "c", 0).held_before);

    declare(r, WORKER);
    assert_text(holder(r, "a", 0).host, "host-a");
    assert_text(holder(r, "b", 0).pid, "4711");
}

static void the_address_stands_in_for_a_missing_host(void **state)
{
    static const char *const cases[][2] = {
        {"db:80", "db"}, {"[::1]:80", "::1"}, {"::1", "::1"}, {"db", "db"}, {":80", ""}};

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct node_info node = {.address = cases[i][0], .address_len = strlen(cases[i][0])};

        assert_text(registry_singletons_place(&node).host, cases[i][1]);
    }
}

static void the_last_success_outlasts_its_holder(void **state)
{
    struct registry *r = *state;

    acquire(r, "job", LEADER);
    release_as(r, "job", success);
    run_job(r, "job", SINGLETON_HOLDERS_MAX + 2);
    assert_int_equal(head(r, "job")->omitted, 3);
    assert_int_equal(head(r, "job")->last_success_ms, success.time_ms);
    assert_int_equal(head(r, "job")->last_failure_ms, failure.time_ms);
    assert_int_equal(holder(r, "job", 19).loss.cause, SINGLETON_RELEASED);
    assert_int_equal(holder(r, "job", 19).loss.revision, registry_revision(r));
    assert_int_equal(holder(r, "job", 19).report.duration_ms, 41000);
}

static void the_first_cause_stays_and_the_release_adds_its_reason(void **state)
{
    const struct {
        struct command command;
        enum singleton_cause cause;
    } cases[] = {
        {{.op = COMMAND_REMOVE, .env_id = 1, .name = "a", .name_len = 1}, SINGLETON_REMOVED},
        {{.op = COMMAND_REMOVE, .env_id = 1, .name = "a", .name_len = 1},
         SINGLETON_ENVIRONMENT_REMOVED},
        {testlocks_put("a", WORKER, 1), SINGLETON_REPLACED},
        {{.op = COMMAND_NODE_DOWN, .node_id = LEADER}, SINGLETON_NODE_DELETED},
        {{.op = COMMAND_NODE_UP,
          .flags = COMMAND_INCARNATION,
          .node_id = LEADER,
          .node.ttl_ms = 1000},
         SINGLETON_NEW_INCARNATION},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct command_context admin = {.name = "admin", .name_len = 5};
        struct registry *r = new_cluster_at(FEATURE_LEVEL_MAX);
        struct verdict v;

        free_cluster(state);
        *state = r;
        admin.removes_environment = cases[i].cause == SINGLETON_ENVIRONMENT_REMOVED;
        acquire(r, "a", LEADER);
        v = apply_as(r, cases[i].command, admin);
        assert_int_equal(holder(r, "a", 0).end_ms != 0, cases[i].cause == SINGLETON_NODE_DELETED);
        release_as(r, "a", failure);
        assert_int_not_equal(holder(r, "a", 0).end_ms, 0);
        assert_int_equal(holder(r, "a", 0).loss.cause, cases[i].cause);
        assert_int_equal(holder(r, "a", 0).loss.revision, v.revision);
        assert_text(holder(r, "a", 0).by, "admin");
        assert_text(holder(r, "a", 0).report.reason, "exit status 9");
    }
}

static void an_expiry_survives_steps_and_snapshots(void **state)
{
    struct registry *r = *state;

    testlocks_acquire_shards(r, LEADER, 600);
    expire(r, LEADER, SILENCE_MS);
    *state = testlocks_reload(r);
    registry_free(r);
    r = *state;
    acquire(r, "shard/599", STANDBY); /* before the ticket of its holder is removed */
    testsnapshot_assert_invariants(r);
    testlocks_end_all(r);
    for (unsigned i = 0; i < 600; i++) {
        char name[32];

        snprintf(name, sizeof name, "shard/%u", i);
        assert_int_equal(holder(r, name, 0).loss.cause, SINGLETON_LEASE_EXPIRED);
        assert_int_equal(holder(r, name, 0).loss.last_alive_ms, NOW_MS - SILENCE_MS);
    }
    assert_int_equal(holder(r, "shard/599", 1).end_ms, 0);
}

static void a_late_report_reaches_only_the_newest_holder_of_its_client(void **state)
{
    const struct command deletion = {.op = COMMAND_NODE_DOWN, .node_id = LEADER};
    struct command_context other = failure;
    struct registry *r = *state;

    for (unsigned i = 0; i < 2; i++) {
        declare(r, LEADER);
        acquire(r, "a", LEADER);
        expire(r, LEADER, 0);
    }
    acquire(r, "a", STANDBY);
    other.name = "bad";
    apply_as(r, deletion, other);
    other.own_leases = true;
    release_as(r, "a", other);
    assert_text(holder(r, "a", 1).report.reason, "");

    apply_as(r, deletion, failure);
    apply_as(r, deletion, success);
    assert_int_equal(holder(r, "a", 0).report.outcome, SINGLETON_NO_OUTCOME);
    assert_int_equal(holder(r, "a", 1).report.outcome, SINGLETON_FAILED);
    assert_int_equal(holder(r, "a", 1).loss.last_alive_ms, 0);
    assert_int_equal(holder(r, "a", 1).end_ms, NOW_MS);
}

static void a_reason_must_be_displayable(void **state)
{
    static const char *const reasons[] = {"\33[2J", "a\n", "\xff", "\xc2\x9b"};
    struct command c = {.op = COMMAND_NODE_DOWN, .flags = COMMAND_AUTHORED};

    (void)state;
    for (size_t i = 0; i < sizeof reasons / sizeof reasons[0]; i++) {
        c.context.report.reason = (struct singleton_text){reasons[i], strlen(reasons[i])};
        assert_int_equal(command_check(&c), ERR_MALFORMED);
    }
}

/* --- Budget, expiry and forgetting ---------------------------------------------------- */

static void ten_thousand_full_records_fit(void **state)
{
    struct registry *r = *state;
    char name[64];

    for (unsigned i = 0; i < 10000; i++) {
        snprintf(name, sizeof name, "billing/nightly-report/%u", i);
        run_job(r, name, SINGLETON_HOLDERS_MAX);
    }
    assert_int_equal(registry_singletons_count(r), 10000);
    assert_true(registry_memory_bytes(r) < 2 * registry_singletons_bytes(r));
}

/* This number of names from long_name() exceeds the budget. */
enum { FLOOD = SINGLETONS_BYTES_MAX / (3 * COMMAND_NAME_MAX) };

static const char *long_name(unsigned number)
{
    static char name[COMMAND_NAME_MAX + 1];

    snprintf(name, sizeof name, "%0*u", COMMAND_NAME_MAX, number);
    return name;
}

static void floods_displace_the_least_useful_records_of_their_environment(void **state)
{
    struct registry *r = *state;

    contend(r, 2, "-other");
    run_job(r, "-once", 1);
    run_job(r, "-nightly", 2);
    run_job(r, "-service", 2);
    acquire(r, "-service", LEADER);
    for (unsigned i = 0; i < FLOOD; i++) {
        contend(r, 1, long_name(i));
    }
    assert_null(find(r, 1, long_name(0)));
    assert_non_null(find(r, 1, "-once"));

    for (unsigned i = 0; i < FLOOD; i++) {
        run_job(r, long_name(FLOOD + i), 1);
    }
    assert_null(find(r, 1, "-once"));
    assert_non_null(find(r, 1, "-nightly"));
    assert_int_equal(head(r, "-service")->count, 3);

    registry_apply(r, &(struct command){.op = COMMAND_LOCKS_BACK}, 2, &(struct verdict){0});
    for (unsigned i = 0; i < FLOOD; i++) {
        acquire(r, long_name(2 * FLOOD + i), LEADER);
    }
    assert_int_equal(registry_count(r), FLOOD + 1);
    assert_int_equal(head(r, "-service")->omitted, 2);
    assert_non_null(find(r, 2, "-other"));
}

static void a_loaded_registry_evicts_alike_and_a_view_stays(void **state)
{
    struct registry *r = *state;
    struct registry_view *view;
    struct registry *loaded;
    struct buf before, after;

    for (unsigned i = 0; i < FLOOD; i++) {
        contend(r, i % 7, long_name(FLOOD - i));
    }
    loaded = testlocks_reload(r);
    view = registry_view_new(r);
    testsnapshot_of(loaded, &before);
    for (unsigned i = 0; i < 1000; i++) {
        contend(r, i % 11, long_name(i));
        contend(loaded, i % 11, long_name(i));
        assert_int_equal(registry_digest(r), registry_digest(loaded));
    }
    testsnapshot_of_view(view, &after);
    assert_int_equal(before.len, after.len);
    assert_memory_equal(before.data, after.data, before.len);
    buf_fini(&before);
    buf_fini(&after);
    registry_view_free(view);
    registry_free(loaded);
}

static uint64_t count_at(struct registry *r, uint64_t now_ms)
{
    struct verdict v;

    registry_apply(r, &(struct command){.op = COMMAND_LOCKS_BACK}, now_ms, &v);
    return registry_singletons_count(r);
}

static void free_records_expire_a_few_at_a_time(void **state)
{
    struct registry *r = *state;

    for (unsigned i = 0; i <= SINGLETONS_EXPIRIES_MAX; i++) {
        contend(r, i, "short");
    }
    run_job(r, "job", 1);
    acquire(r, "service", LEADER);
    assert_int_equal(count_at(r, 7 * day_ms), SINGLETONS_EXPIRIES_MAX + 3);
    assert_int_equal(count_at(r, 7 * day_ms + 1), 3);
    assert_int_equal(count_at(r, 100 * day_ms), 2);
    assert_int_equal(count_at(r, 100 * day_ms + 1), 1);
    release_as(r, "service", success);
    assert_int_equal(count_at(r, 200 * day_ms), 1);
    assert_int_equal(count_at(r, 200 * day_ms + 1), 0);
}

static void forgetting_keeps_present_holders_and_other_environments(void **state)
{
    struct registry *r = *state;
    uint64_t revision;

    contend(r, 2, "other");
    run_job(r, "service", 2);
    acquire(r, "service", LEADER);
    for (unsigned i = 0; i < REGISTRY_LOCKS_STEP + 2; i++) {
        run_job(r, long_name(i), 1);
    }
    revision = registry_revision(r);
    assert_int_equal(forget(r, long_name(0)), 1);
    assert_int_equal(forget(r, long_name(0)), 0);
    assert_int_equal(forget(r, ""), REGISTRY_LOCKS_STEP);
    assert_int_equal(forget(r, ""), 2);
    assert_int_equal(forget(r, "service"), 0);
    assert_int_equal(head(r, "service")->last_failure_ms, 0);
    assert_int_equal(holder(r, "service", 0).end_ms, 0);
    assert_int_equal(registry_singletons_count(r), 2);
    assert_int_equal(registry_revision(r), revision);
}

/* --- Levels, restores and raises ------------------------------------------------------- */

static void the_new_level_adopts_present_singletons(void **state)
{
    const unsigned level = feature_level(FEATURE_SINGLETONS);
    struct registry *r = new_cluster_at(level - 1);

    free_cluster(state);
    *state = r;
    acquire(r, "declared", LEADER);
    acquire(r, "alone", WORKER);
    acquire(r, "awaited", WORKER);
    acquire(r, "awaited", STANDBY);
    assert_false(registry_permits(r, &(struct command){.op = COMMAND_LOCKS_FORGET}));
    assert_int_equal(registry_singletons_count(r), 0);

    testlocks_apply(r, &(struct command){.op = COMMAND_LEVEL, .origin.level = level});
    assert_int_equal(registry_singletons_count(r), 2);
    assert_true(holder(r, "declared", 0).held_before);
    assert_int_equal(holder(r, "awaited", 0).node_id, WORKER);
}

struct restoring {
    struct restore restore;
    struct registry *registry;
    struct cursor in;
    uint32_t parts;
};

static bool apply_step(struct restoring *s, struct command c)
{
    struct verdict v;

    c.restore.id = 1;
    c.restore.number = s->parts;
    assert_int_equal(command_check(&c), ERR_OK);
    if (restore_apply(&s->restore, &s->registry, &c, NOW_MS, &v)) {
        registry_locks_settle(s->registry);
    }
    return v.err == ERR_OK;
}

static bool on_read(void *data, void *bytes, size_t n)
{
    struct restoring *s = data;

    codec_array(codec_reader(&s->in), bytes, n);
    return !s->in.bad;
}

static bool on_items(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    struct restoring *s = data;
    const struct command part = {
        .op = COMMAND_RESTORE_PART,
        .restore = {.kind = (uint8_t)kind, .items = items, .items_len = n}};
    const bool is_loaded = apply_step(s, part);

    s->parts++;
    return is_loaded;
}

/* Restores a backup of `source`, which has `names` plain entries. */
static bool restore_from(struct registry **registry, struct registry *source, uint64_t names)
{
    const struct command commit = {
        .op = COMMAND_RESTORE_COMMIT, .flags = COMMAND_KEYED, .key = "k", .key_len = 1};
    struct registry_view *view = registry_view_new(source);
    struct restoring s = {.registry = *registry};
    struct snapshot_summary summary;
    struct buf backup;
    bool is_restored;

    buf_init(&backup, 2 * SINGLETONS_BYTES_MAX);
    assert_int_equal(snapshot_write_backup(view, 0, testsnapshot_collect, &backup), ERR_OK);
    cursor_init(&s.in, backup.data, backup.len);
    restore_init(&s.restore, (const uint8_t *)"a third key    ");
    assert_true(
        apply_step(&s, (struct command){.op = COMMAND_RESTORE_BEGIN, .restore.names = names}));
    is_restored = snapshot_scan(&(struct snapshot_scan){on_read, on_items, &s}, &summary) == ERR_OK;
    assert_int_equal(apply_step(&s, commit), is_restored);
    restore_fini(&s.restore);
    buf_fini(&backup);
    registry_view_free(view);
    *registry = s.registry;
    return is_restored;
}

static void only_a_backup_with_reports_needs_their_level(void **state)
{
    struct registry *older = new_cluster_at(feature_level(FEATURE_REPORTS) - 1);
    struct registry *source = new_cluster_at(FEATURE_LEVEL_MAX);
    struct command report = testlocks_put("a", LEADER, 0);
    struct registry *r = *state;

    acquire(source, "a", LEADER);
    report.op = COMMAND_LOCKS_REPORT;
    report.flags = COMMAND_IF_REVISION | COMMAND_IF_OWNER;
    report.if_revision = holder(source, "a", 0).token;
    apply_as(source, report, failure);
    assert_false(restore_from(&older, source, 0));
    assert_true(restore_from(&r, source, 0));
    *state = r;
    assert_int_equal(holder(r, "a", 0).work.finished_ms, failure.time_ms);
    assert_int_equal(head(r, "a")->last_failure_ms, failure.time_ms);

    release_as(source, "a", failure);
    forget(source, "a");
    run_job(source, "a", 1);
    registry_free(older);
    older = new_cluster_at(feature_level(FEATURE_REPORTS) - 1);
    assert_true(restore_from(&older, source, 0));
    registry_free(source);
    registry_free(older);
}

static void a_restore_adds_the_missing_records_within_the_budget(void **state)
{
    struct registry *older = new_cluster_at(feature_level(FEATURE_SINGLETONS) - 1);
    struct registry *source = new_cluster_at(FEATURE_LEVEL_MAX);
    struct registry *r = *state;

    for (unsigned i = 0; i < FLOOD * 2 / 3; i++) {
        contend(source, 2, long_name(i));
        contend(r, 3, long_name(i));
    }
    run_job(source, "both", 3);
    acquire(source, "saved", LEADER);
    acquire(r, "both", LEADER);
    assert_false(restore_from(&older, source, 0));
    assert_true(restore_from(&r, source, 0));
    *state = r;
    assert_int_equal(holder(r, "saved", 0).loss.cause, SINGLETON_RESTORE);
    assert_int_equal(holder(r, "saved", 0).end_ms, NOW_MS);
    assert_int_equal(holder(r, "both", 0).loss.cause, SINGLETON_RESTORE);
    assert_int_equal(holder(r, "both", 0).end_ms, 0);
    acquire(r, "saved", WORKER);
    assert_int_equal(head(r, "saved")->count, 2);
    registry_free(source);
    registry_free(older);
}

static void a_restored_record_gets_the_present_holder(void **state)
{
    struct registry *source = new_cluster_at(FEATURE_LEVEL_MAX);
    struct registry *r = *state;

    run_job(source, "earlier", 1);
    run_job(source, "later", 3);
    expire(source, WORKER, 0);
    declare(source, WORKER); /* a lease of another client */
    acquire(r, "later", WORKER);
    acquire(r, "earlier", WORKER);
    assert_true(restore_from(&r, source, 0));
    *state = r;
    assert_int_equal(holder(r, "earlier", 1).loss.cause, SINGLETON_RESTORE);
    assert_int_equal(holder(r, "earlier", 1).host.len, 0);
    assert_int_equal(holder(r, "later", 0).node_id, WORKER);
    registry_free(source);
}

static void a_grant_ends_a_holder_that_has_no_ticket(void **state)
{
    struct registry *r = *state;
    struct registry_view *view;
    struct buf backup;

    acquire(r, "a", LEADER);
    view = registry_view_new(r);
    buf_init(&backup, SNAPSHOT_PIECE_MAX);
    assert_int_equal(snapshot_write_backup(view, 0, testsnapshot_collect, &backup), ERR_OK);
    registry_view_free(view);
    registry_free(r);
    assert_int_equal(snapshot_read(backup.data, backup.len, (const uint8_t *)"a third key    ", &r),
                     ERR_OK);
    *state = r;
    acquire(r, "a", WORKER);
    assert_int_equal(holder(r, "a", 0).loss.cause, SINGLETON_RESTORE);
    buf_fini(&backup);
}

static void a_raise_counts_as_a_restore(void **state)
{
    const struct command raise = {.op = COMMAND_RAISE, .origin.end = {1, 1}};
    struct registry *r = *state;
    struct verdict v;

    acquire(r, "a", LEADER);
    assert_true(registry_raise(r, &raise, NOW_MS, &v));
    registry_locks_settle(r);
    assert_int_equal(holder(r, "a", 0).loss.cause, SINGLETON_RESTORE);
    assert_int_equal(holder(r, "a", 0).loss.revision, v.revision);
}

/* --- Moves and pauses ------------------------------------------------------------------ */

static struct verdict steer(struct registry *r, enum singleton_action action, const char *name,
                            const char *text)
{
    const struct verdict v = apply_as(r, testlocks_steer(action, name, text), failure);

    testsnapshot_assert_invariants(r);
    return v;
}

static const struct singleton_pause *pause_of(const struct registry *r, const char *name)
{
    return registry_steering_find_pause(r, &(struct entry){1, name, strlen(name), {0}});
}

/* WORKER holds the lock. STANDBY on the same host waits before LEADER on host-a. */
static void queue_all(struct registry *r, const char *name)
{
    acquire(r, name, WORKER);
    acquire(r, name, STANDBY);
    acquire(r, name, LEADER);
}

/* Returns the next holder. */
static uint64_t hand_over(struct registry *r, const char *name, uint64_t node_id)
{
    assert_int_equal(testlocks_release(r, name, node_id, 1), ERR_OK);
    testsnapshot_assert_invariants(r);
    return testlocks_owner(r, name);
}

/* Returns the reason if the ordered batch of both operations is refused. */
static enum err apply_pair(struct registry *r, struct command a, struct command b,
                           uint64_t sequence)
{
    struct command c = {.op = COMMAND_VALUES, .flags = COMMAND_ORDERED, .sequence = sequence};
    struct verdict v;
    struct buf ops;

    buf_init(&ops, COMMAND_ENCODED_MAX);
    command_ops_add(&ops, &a);
    command_ops_add(&ops, &b);
    c.ops = (struct command_ops){ops.data, ops.len, 2};
    v = apply_as(r, c, success);
    buf_fini(&ops);
    return v.err == ERR_BATCH_REFUSED ? v.refused_by : v.err;
}

/* The first holder of "a" writes a value. */
static enum err save(struct registry *r, const char *key, uint64_t sequence)
{
    struct command guard = testlocks_put("a", WORKER, 0);
    struct command set = testlocks_put(key, 0, 0);

    guard.op = COMMAND_GUARD;
    guard.flags = COMMAND_IF_REVISION | COMMAND_IF_OWNER;
    guard.if_revision = holder(r, "a", 0).token;
    set.op = COMMAND_SET;
    set.value = (struct command_value){"1", 1};
    return apply_pair(r, guard, set, sequence);
}

static void a_move_waits_for_the_holder_and_happens_once(void **state)
{
    struct command retry = testlocks_steer(SINGLETON_MOVE, "a", "");
    struct command heir = testlocks_put("a", WORKER, 2);
    struct registry *r = *state;

    queue_all(r, "a");
    retry.flags = heir.flags = COMMAND_IF_REVISION;
    retry.if_revision = heir.if_revision = holder(r, "a", 0).token;
    assert_true(apply_as(r, retry, failure).changed);
    assert_false(steer(r, SINGLETON_MOVE, "a", "").changed);
    assert_int_equal(registry_locks_proof(r, WORKER).lost, 1);
    assert_int_equal(registry_locks_standing(r, WORKER).news, registry_locks_version(r));
    assert_int_equal(testlocks_acquire(r, "a", WORKER, 1), ERR_NOT_OWNER);
    assert_false(testlocks_item(r, heir).has_owner);
    assert_int_equal(apply_as(r, heir, success).err, ERR_NAME_LOCKED);
    assert_int_equal(testlocks_owner(r, "a"), WORKER);
    assert_int_equal(hand_over(r, "a", WORKER), LEADER);
    assert_int_equal(holder(r, "a", 0).loss.cause, SINGLETON_MOVED);
    assert_int_equal(holder(r, "a", 0).loss.revision, registry_revision(r) - 1);
    assert_false(apply_as(r, retry, failure).changed);
    assert_false(steer(r, SINGLETON_MOVE, "a", "host-a").changed);
    assert_int_equal(hand_over(r, "a", LEADER), STANDBY);
}

static void a_holder_that_stops_writes_in_order_until_it_is_removed(void **state)
{
    struct registry *r = *state;

    queue_all(r, "a");
    assert_int_equal(save(r, "checkpoint", 5), ERR_OK);
    assert_true(steer(r, SINGLETON_MOVE, "a", "host-a").changed);
    assert_int_equal(save(r, "checkpoint", 4), ERR_SEQUENCE_TOO_LOW);
    assert_int_equal(save(r, "checkpoint", 6), ERR_OK);
    testlocks_remove(r, "a");
    assert_int_equal(save(r, "checkpoint", 7), ERR_LOCK_NOT_HELD);
    assert_int_equal(testlocks_owner(r, "a"), 0);
    assert_int_equal(hand_over(r, "a", WORKER), LEADER);
}

static void the_queue_continues_without_the_chosen_waiter(void **state)
{
    struct registry *r = *state;

    queue_all(r, "a");
    queue_all(r, "b");
    steer(r, SINGLETON_MOVE, "a", "");
    steer(r, SINGLETON_MOVE, "b", "");
    testlocks_apply(r, &(struct command){.op = COMMAND_LOCKS_AWAY, .node_id = LEADER});
    assert_int_equal(hand_over(r, "a", WORKER), 0);
    testlocks_apply(r, &(struct command){.op = COMMAND_LOCKS_SKIP, .node_id = LEADER});
    assert_int_equal(testlocks_owner(r, "a"), STANDBY);
    expire(r, LEADER, 0);
    expire(r, WORKER, 0);
    assert_int_equal(testlocks_owner(r, "b"), STANDBY);
}

static void refused_operations_change_nothing(void **state)
{
    struct command elsewhere = testlocks_steer(SINGLETON_MOVE, "a", "");
    const struct command escape = testlocks_steer(SINGLETON_PAUSE, "a", "\33[2J");
    struct registry *r = *state;
    uint64_t digest;

    queue_all(r, "a");
    apply_as(r, testlocks_put("plain", WORKER, 1), success);
    testlocks_apply(r, &(struct command){.op = COMMAND_LOCKS_AWAY, .node_id = LEADER});
    digest = registry_digest(r);
    elsewhere.steering.elsewhere = true;
    assert_int_equal(apply_as(r, elsewhere, success).err, ERR_NO_STANDBY);
    assert_int_equal(steer(r, SINGLETON_MOVE, "a", "host-a").err, ERR_NO_STANDBY);
    assert_int_equal(steer(r, SINGLETON_MOVE, "free", "").err, ERR_PROCESS_NOT_FOUND);
    assert_int_equal(steer(r, SINGLETON_MOVE, "plain", "").err, ERR_NOT_A_LOCK);
    assert_int_equal(steer(r, SINGLETON_PAUSE, "plain", "").err, ERR_NOT_A_LOCK);
    assert_false(steer(r, SINGLETON_RESUME, "a", "").changed);
    assert_int_equal(command_check(&escape), ERR_MALFORMED);
    assert_int_equal(registry_digest(r), digest);
}

static void no_client_gets_a_paused_name(void **state)
{
    struct command put = testlocks_put("a", STANDBY, 2);
    struct command claim = testlocks_put("claimed", STANDBY, 0);
    struct registry *r = *state;

    queue_all(r, "a");
    assert_true(steer(r, SINGLETON_PAUSE, "a", "migration").changed);
    assert_false(steer(r, SINGLETON_PAUSE, "a", "").changed);
    assert_int_equal(steer(r, SINGLETON_MOVE, "a", "").err, ERR_NAME_PAUSED);
    assert_int_equal(apply_as(r, put, success).err, ERR_PUT_PAUSED);
    put.flags = COMMAND_IF_ABSENT;
    assert_int_equal(apply_pair(r, testlocks_release_of(testlocks_put("a", WORKER, 1)), put, 1),
                     ERR_PUT_PAUSED);
    assert_int_equal(hand_over(r, "a", WORKER), 0);
    assert_text(holder(r, "a", 0).pause_reason, "migration");
    assert_int_equal(forget(r, "a"), 1);
    assert_int_equal(testlocks_item(r, put).err, ERR_NAME_CLAIMED);
    assert_true(steer(r, SINGLETON_RESUME, "a", "").changed);
    assert_int_equal(testlocks_owner(r, "a"), STANDBY);

    claim.op = COMMAND_CLAIM;
    claim.claim = (struct command_claim){.nonce = 1, .ttl_ms = TESTLOCKS_TTL_MS};
    testlocks_apply(r, &claim);
    steer(r, SINGLETON_PAUSE, "claimed", "");
    assert_int_equal(apply_as(r, claim, success).err, ERR_CLAIM_LOCKED);
}

static void pauses_are_limited_and_end_with_their_environment(void **state)
{
    struct command other = testlocks_steer(SINGLETON_PAUSE, "other", "");
    struct registry *r = *state;
    struct entry first = {.env_id = 0};
    unsigned count = 0;

    while (apply_as(r, testlocks_steer(SINGLETON_PAUSE, long_name(count), ""), success).changed) {
        count++;
    }
    assert_int_equal(count, PAUSES_MAX * 2 / 3 + 1);
    assert_int_equal(steer(r, SINGLETON_PAUSE, "a", "").err, ERR_TOO_MANY_LOCKS);
    assert_true(steer(r, SINGLETON_PAUSE, long_name(0), "a new reason").changed);
    other.env_id = 2;
    testlocks_apply(r, &other);
    acquire(r, long_name(0), WORKER);
    while (forget(r, "") > 0) {
        testsnapshot_assert_invariants(r);
    }
    assert_int_equal(testlocks_owner(r, long_name(0)), WORKER);
    assert_true(registry_singletons_seek(r, &first, false, true, &first));
    assert_int_equal(first.env_id, 2);
}

static void operations_reach_the_record_and_only_cursors_that_ask(void **state)
{
    struct history *h = history_new(100, HISTORY_ITEM_MAX);
    struct registry *r = *state;
    struct singleton_operations ops;
    struct history_change change;
    struct history_cursor cursor;

    registry_set_history(r, h);
    for (unsigned i = 0; i <= SINGLETON_OPERATIONS_MAX; i++) {
        steer(r, SINGLETON_PAUSE, "a", i % 2 == 0 ? "even" : "odd");
        history_commit(h, registry_revision(r));
    }
    ops = registry_singletons_operations(find(r, 1, "a"));
    assert_int_equal(ops.count, SINGLETON_OPERATIONS_MAX);
    assert_text(ops.at[0].text, "odd");
    assert_true(history_seek(h, 0, &cursor));
    cursor.with_steering = true;
    assert_int_equal(history_next(&cursor, &change), HISTORY_CHANGE);
    assert_int_equal(change.action, SINGLETON_PAUSE);
    assert_text(change.stamp.reason, "even");
    cursor.with_steering = false;
    assert_int_equal(history_next(&cursor, &change), HISTORY_END);
    history_close(&cursor);
    registry_set_history(r, NULL);
    history_free(h);
}

static void a_restore_keeps_the_pauses_of_both(void **state)
{
    struct registry *source = new_cluster_at(FEATURE_LEVEL_MAX);
    struct registry *r = *state;

    acquire(source, "saved", LEADER);
    steer(source, SINGLETON_PAUSE, "saved", "");
    steer(source, SINGLETON_PAUSE, "both", "old");
    apply_as(source, testlocks_put("plain", WORKER, 1), success);
    steer(r, SINGLETON_PAUSE, "both", "new");
    steer(r, SINGLETON_PAUSE, "plain", "");
    queue_all(r, "saved");
    queue_all(r, "moves");
    steer(r, SINGLETON_MOVE, "moves", "");
    assert_true(restore_from(&r, source, 1));
    *state = r;
    assert_text(pause_of(r, "both")->reason, "new");
    assert_int_equal(testlocks_owner(r, "plain"), 0);
    assert_int_equal(testlocks_owner(r, "moves"), 0);
    assert_int_equal(hand_over(r, "saved", WORKER), 0);
    assert_int_equal(hand_over(r, "moves", WORKER), LEADER);
    registry_free(source);
}

static void a_raise_fences_a_holder_that_stops(void **state)
{
    const struct command raise = {.op = COMMAND_RAISE, .origin.end = {1, 1}};
    struct registry *r = *state;
    struct verdict v;

    queue_all(r, "a");
    steer(r, SINGLETON_PAUSE, "a", "");
    assert_true(registry_raise(r, &raise, NOW_MS, &v));
    registry_locks_settle(r);
    assert_true(steer(r, SINGLETON_RESUME, "a", "").changed);
    assert_int_equal(testlocks_owner(r, "a"), 0);
    assert_int_equal(hand_over(r, "a", WORKER), STANDBY);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, new_cluster, free_cluster)
#define TEST_BEFORE_REPORTS(name)                                                                  \
    ((struct CMUnitTest){#name "_before_reports", name, new_older_cluster, free_cluster, NULL})

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_declared_and_awaited_locks_are_recorded),
        TEST(the_address_stands_in_for_a_missing_host),
        TEST(the_last_success_outlasts_its_holder),
        TEST(the_first_cause_stays_and_the_release_adds_its_reason),
        TEST(an_expiry_survives_steps_and_snapshots),
        TEST(a_late_report_reaches_only_the_newest_holder_of_its_client),
        TEST(a_reason_must_be_displayable),
        TEST(ten_thousand_full_records_fit),
        TEST(floods_displace_the_least_useful_records_of_their_environment),
        TEST(a_loaded_registry_evicts_alike_and_a_view_stays),
        TEST(free_records_expire_a_few_at_a_time),
        TEST(forgetting_keeps_present_holders_and_other_environments),
        TEST(the_new_level_adopts_present_singletons),
        TEST(only_a_backup_with_reports_needs_their_level),
        TEST(a_restore_adds_the_missing_records_within_the_budget),
        TEST(a_restored_record_gets_the_present_holder),
        TEST(a_grant_ends_a_holder_that_has_no_ticket),
        TEST(a_raise_counts_as_a_restore),
        TEST(a_move_waits_for_the_holder_and_happens_once),
        TEST(a_holder_that_stops_writes_in_order_until_it_is_removed),
        TEST(the_queue_continues_without_the_chosen_waiter),
        TEST(refused_operations_change_nothing),
        TEST(no_client_gets_a_paused_name),
        TEST_BEFORE_REPORTS(pauses_are_limited_and_end_with_their_environment),
        TEST(operations_reach_the_record_and_only_cursors_that_ask),
        TEST(a_restore_keeps_the_pauses_of_both),
        TEST(a_raise_fences_a_holder_that_stops),
        TEST_BEFORE_REPORTS(the_last_success_outlasts_its_holder),
        TEST_BEFORE_REPORTS(an_expiry_survives_steps_and_snapshots),
        TEST_BEFORE_REPORTS(a_late_report_reaches_only_the_newest_holder_of_its_client),
        TEST_BEFORE_REPORTS(a_restored_record_gets_the_present_holder),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
