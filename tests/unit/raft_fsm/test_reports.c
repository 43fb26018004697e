/*
 * What FEATURE_REPORTS and FEATURE_HANDOVERS add to singletons, and the level before them.
 * test_singletons.c covers backups.
 */
#include "raft_fsm/locks/singletons.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_singletons.h"
#include "raft_fsm/registry/registry_steering.h"
#include "testlocks.h"

/* The nodes, each on its own host. Only SERVICE has a health check, and only PLAIN has no kind. */
enum { JOB = 1, SERVICE = 2, PLAIN = 3 };
enum { START_MS = 1000000, SHORT_MS = 120000 };

static const struct singleton_report nothing = {.outcome = SINGLETON_NO_OUTCOME};
static const struct singleton_report success = {.outcome = SINGLETON_SUCCEEDED};
static const struct singleton_report failure = {.outcome = SINGLETON_FAILED};
static const struct singleton_report skip_report = {
    .outcome = SINGLETON_STOPPED, .has_duration = true, .reason = {"skipped: x", 10}};
static const struct singleton_report hang = {.outcome = SINGLETON_FAILED,
                                             .has_duration = true,
                                             .has_worked = true,
                                             .duration_ms = 9,
                                             .worked_ms = 7};

/* A cluster with the singleton "a". */
struct scene {
    struct registry *registry;
    struct command_context context; /* of the next command */
};

/* Applies the command after encoding and decoding it. Returns `removed` of its result. */
static uint64_t apply_with(struct scene *s, struct command c, struct singleton_report report)
{
    struct verdict v;
    struct buf bytes;

    c.flags |= COMMAND_AUTHORED;
    c.context = s->context;
    c.context.report = report;
    buf_init(&bytes, COMMAND_ENCODED_MAX);
    command_encode(&c, &bytes);
    assert_int_equal(command_decode(bytes.data, bytes.len, &c), ERR_OK);
    registry_apply(s->registry, &c, 1, &v);
    assert_int_equal(v.err, ERR_OK);
    verdict_drop_results(&v);
    buf_fini(&bytes);
    registry_free(testlocks_reload(s->registry));
    return v.removed;
}

static void apply_item(struct scene *s, struct command item, struct singleton_report report)
{
    struct buf ops;

    buf_init(&ops, COMMAND_ENCODED_MAX);
    command_ops_add(&ops, &item);
    apply_with(s, (struct command){.op = COMMAND_LOCKS, .ops = {ops.data, ops.len, 1}}, report);
    buf_fini(&ops);
}

static void take_lease(struct scene *s, uint64_t node_id)
{
    static const char job[] = "\15\1\0callsign.lead1\15\3\0callsign.rolejob";
    static const char service[] =
        "\15\1\0callsign.lead1\15\7\0callsign.roleservice\16\7\0callsign.startchecked";
    struct command leases[] = {
        [JOB] = {.node = {TESTLOCKS_TTL_MS, "j", 1, job, sizeof job - 1}},
        [SERVICE] = {.node = {TESTLOCKS_TTL_MS, "s", 1, service, sizeof service - 1}},
        [PLAIN] = {.node = {TESTLOCKS_TTL_MS, "p", 1, "", 0}},
    };

    leases[node_id].op = COMMAND_NODE_UP;
    leases[node_id].node_id = node_id;
    apply_with(s, leases[node_id], nothing);
}

static struct scene *begin_scene(unsigned level)
{
    static struct scene s;

    s.registry = testlocks_new_at(level, 0);
    s.context = (struct command_context){.name = "app", .name_len = 3, .time_ms = START_MS};
    for (uint64_t id = JOB; id <= PLAIN; id++) {
        take_lease(&s, id);
    }
    return &s;
}

static int with_reports(void **state)
{
    *state = begin_scene(FEATURE_LEVEL_MAX);
    return 0;
}

static int before_reports(void **state)
{
    *state = begin_scene(feature_level(FEATURE_REPORTS) - 1);
    return 0;
}

static int before_missed_turns(void **state)
{
    *state = begin_scene(feature_level(FEATURE_MISSED_TURNS) - 1);
    return 0;
}

static int before_skipped_turns(void **state)
{
    *state = begin_scene(feature_level(FEATURE_SKIPPED_TURNS) - 1);
    return 0;
}

static int end_scene(void **state)
{
    struct scene *s = *state;

    registry_free(s->registry);
    return 0;
}

static const struct singleton *record(const struct scene *s)
{
    return registry_singletons_find(s->registry, &(struct entry){1, "a", 1, {0}});
}

static const struct singleton_head *head(const struct scene *s)
{
    return registry_singletons_head(record(s));
}

static struct singleton_holder newest(const struct scene *s)
{
    return registry_singletons_holder(record(s), head(s)->count - 1);
}

static void acquire(struct scene *s, uint64_t node_id)
{
    apply_item(s, testlocks_put("a", node_id, 1), nothing);
}

static void release(struct scene *s, uint64_t node_id, struct singleton_report report)
{
    apply_item(s, testlocks_release_of(testlocks_put("a", node_id, 1)), report);
}

static void run_for(struct scene *s, uint64_t node_id, uint64_t ms, struct singleton_report report)
{
    acquire(s, node_id);
    s->context.time_ms += ms;
    release(s, node_id, report);
}

static void expire(struct scene *s, uint64_t node_id)
{
    struct command c = {.op = COMMAND_NODE_DOWN, .flags = COMMAND_IF_REVISION, .node_id = node_id};
    struct node_info lease;

    assert_true(registry_nodes_find(s->registry, node_id, &lease));
    c.if_revision = lease.revision;
    apply_with(s, c, nothing);
}

static void pass_lock(struct scene *s)
{
    struct command c = testlocks_put("a", newest(s).node_id, newest(s).process_id + 1);

    c.flags = COMMAND_IF_REVISION;
    c.if_revision = newest(s).token;
    apply_item(s, c, nothing);
}

static struct command report_of(uint64_t node_id, uint64_t token)
{
    struct command c = testlocks_put("a", node_id, 0);

    c.op = COMMAND_LOCKS_REPORT;
    c.flags = COMMAND_IF_REVISION | COMMAND_IF_OWNER;
    c.if_revision = token;
    return c;
}

static bool report_work(struct scene *s, struct singleton_report report)
{
    return apply_with(s, report_of(newest(s).node_id, newest(s).token), report) > 0;
}

/* --- Reports, kinds and passes -------------------------------------------------------- */

static void each_report_counts_once_and_changes_no_revision(void **state)
{
    struct scene *s = *state;

    acquire(s, SERVICE);
    assert_true(report_work(s, nothing));
    s->context.time_ms++;
    assert_false(report_work(s, nothing));
    assert_true(report_work(s, hang));
    assert_false(report_work(s, success));
    assert_int_equal(registry_revision(s->registry), newest(s).token);
    assert_int_equal(testlocks_owner(s->registry, "a"), SERVICE);
    assert_int_equal(head(s)->last_failure_ms, START_MS + 1);

    s->context.time_ms++;
    release(s, SERVICE, success);
    assert_int_equal(newest(s).work.begun_ms, START_MS);
    assert_int_equal(newest(s).work.finished_ms, START_MS + 1);
    assert_int_equal(newest(s).report.worked_ms, hang.worked_ms);
    assert_int_equal(head(s)->last_failure_ms, START_MS + 1);
}

static void only_the_present_holder_reports(void **state)
{
    struct scene *s = *state;

    assert_false(apply_with(s, report_of(JOB, 1), failure));
    run_for(s, JOB, 1, nothing);
    assert_false(report_work(s, failure));
    acquire(s, JOB);
    assert_false(apply_with(s, report_of(JOB, newest(s).token - 1), failure));
    assert_false(apply_with(s, report_of(PLAIN, newest(s).token), failure));
    s->context.own_leases = true;
    s->context.name = "bad";
    assert_false(report_work(s, failure));
    s->context.name = "app";
    assert_true(report_work(s, failure));
}

static void an_expiry_after_a_success_is_no_failure(void **state)
{
    struct scene *s = *state;

    acquire(s, JOB);
    report_work(s, success);
    s->context.time_ms++;
    expire(s, JOB);
    assert_int_equal(newest(s).end_ms, START_MS + 1);
    assert_int_equal(head(s)->last_success_ms, START_MS);
    assert_int_equal(head(s)->last_failure_ms, 0);
}

static void a_holder_without_a_kind_inherits_it(void **state)
{
    struct scene *s = *state;

    run_for(s, SERVICE, 1, nothing);
    assert_true(newest(s).work.is_checked);
    run_for(s, PLAIN, 1, nothing);
    assert_false(newest(s).work.is_checked);
    assert_int_equal(newest(s).work.kind, SINGLETON_SERVICE);
    acquire(s, JOB);
    assert_int_equal(newest(s).work.kind, SINGLETON_JOB);
}

static void a_passed_lock_keeps_its_row(void **state)
{
    struct scene *s = *state;

    acquire(s, JOB);
    s->context.time_ms++;
    pass_lock(s);
    pass_lock(s);
    assert_int_equal(head(s)->count, 1);
    assert_int_equal(newest(s).work.passes, 2);
    assert_int_equal(newest(s).process_id, 3);
    assert_int_equal(newest(s).token, registry_revision(s->registry));
    assert_int_equal(newest(s).start_ms, START_MS);
}

/* --- Folding ------------------------------------------------------------------------- */

static void a_crash_loop_keeps_its_cause_and_counts_when_omitted(void **state)
{
    struct scene *s = *state;

    acquire(s, SERVICE);
    expire(s, SERVICE);
    for (unsigned i = 0; i < 30; i++) {
        run_for(s, JOB, SHORT_MS, failure);
    }
    assert_int_equal(head(s)->count, 3);
    assert_int_equal(newest(s).work.folded, 28);
    assert_int_equal(newest(s).work.first_start_ms, START_MS + SHORT_MS);
    assert_false(newest(s).work.has_several_hosts);
    run_for(s, PLAIN, 1, failure);
    run_for(s, PLAIN, 1, failure);
    assert_true(newest(s).work.has_several_hosts);
    assert_false(newest(s).work.has_several_reasons);

    for (unsigned i = 0; i < SINGLETON_HOLDERS_MAX; i++) {
        run_for(s, JOB, 1, success);
    }
    assert_int_equal(head(s)->omitted, 33);
}

static void unequal_failures_take_five_rows(void **state)
{
    static const char reasons[] = "abcdefgh";
    struct singleton_report report = failure;
    struct scene *s = *state;

    for (unsigned i = 0; i < strlen(reasons); i++) {
        report.reason = (struct singleton_text){&reasons[i], 1};
        run_for(s, JOB, 1, report);
    }
    assert_int_equal(head(s)->count, 5);
    assert_int_equal(newest(s).work.folded, 3);
    assert_true(newest(s).work.has_several_reasons);
    assert_true(singleton_text_equals(newest(s).report.reason, report.reason));
}

static void long_failures_fold_only_if_they_never_worked(void **state)
{
    struct scene *s = *state;

    for (unsigned i = 0; i < 4; i++) {
        run_for(s, JOB, SHORT_MS + 1, failure);
    }
    assert_int_equal(head(s)->count, 4);
    for (unsigned i = 0; i < 4; i++) {
        run_for(s, SERVICE, SHORT_MS + 1, failure);
    }
    assert_int_equal(head(s)->count, 6);
}

static void folded_expiries_take_a_late_report(void **state)
{
    struct scene *s = *state;

    for (unsigned i = 0; i < 4; i++) {
        take_lease(s, JOB);
        acquire(s, JOB);
        expire(s, JOB);
    }
    apply_with(s, (struct command){.op = COMMAND_NODE_DOWN, .node_id = JOB}, hang);
    assert_int_equal(newest(s).work.folded, 2);
    assert_true(newest(s).report.has_worked);
}

static void restarts_by_a_supervisor_fold(void **state)
{
    struct scene *s = *state;

    for (unsigned i = 0; i < 4; i++) {
        acquire(s, JOB);
        apply_with(s, testlocks_put("a", PLAIN, 2), nothing);
        release(s, JOB, failure);
        testlocks_remove(s->registry, "a");
    }
    assert_int_equal(newest(s).loss.cause, SINGLETON_REPLACED);
    assert_int_equal(newest(s).work.folded, 2);
}

/* --- Clocks and levels ---------------------------------------------------------------- */

static void results_keep_their_order_if_the_clock_steps_back(void **state)
{
    struct scene *s = *state;

    run_for(s, JOB, 0, success);
    s->context.time_ms = 5000;
    run_for(s, JOB, 0, failure);
    assert_int_equal(head(s)->last_success_ms, 4999);
    assert_int_equal(head(s)->last_failure_ms, 5000);
    run_for(s, JOB, 0, success);
    assert_int_equal(head(s)->last_success_ms, 5000);
    assert_int_equal(head(s)->last_failure_ms, 4999);
}

static void a_late_result_does_not_overtake_a_newer_one(void **state)
{
    struct scene *s = *state;

    acquire(s, JOB);
    expire(s, JOB);
    s->context.time_ms = 5000;
    run_for(s, PLAIN, 0, success);
    release(s, JOB, failure);
    assert_int_equal(registry_singletons_holder(record(s), 0).report.outcome, SINGLETON_FAILED);
    assert_int_equal(head(s)->last_success_ms, 5000);
    assert_int_equal(head(s)->last_failure_ms, 4999);
}

static void the_lower_level_records_as_before(void **state)
{
    struct scene *s = *state;

    run_for(s, JOB, 0, success);
    s->context.time_ms = 5000;
    for (unsigned i = 0; i < 4; i++) {
        run_for(s, SERVICE, 0, failure);
    }
    acquire(s, SERVICE);
    pass_lock(s);
    assert_false(report_work(s, nothing));
    assert_int_equal(head(s)->count, 7);
    assert_int_equal(head(s)->last_success_ms, START_MS);
    assert_int_equal(registry_singletons_holder(record(s), 5).loss.cause, SINGLETON_REPLACED);
    assert_int_equal(newest(s).work.kind, SINGLETON_NO_KIND);
}

static void nothing_new_is_written_before_the_level(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_REPORTS)};
    const struct command report = report_of(JOB, 1);
    struct scene *s = *state;

    acquire(s, SERVICE);
    assert_false(registry_permits(s->registry, &report));

    testlocks_apply(s->registry, &level);
    assert_true(registry_permits(s->registry, &report));
    assert_true(report_work(s, nothing));
}

static void a_role_declares_the_record_but_not_the_holder(void **state)
{
    struct scene *s = *state;

    s->context.traits = (struct ticket_traits){SINGLETON_JOB, true};
    acquire(s, PLAIN);
    acquire(s, SERVICE);
    assert_true(head(s)->is_declared);
    assert_false(newest(s).is_declared);
    assert_true(newest(s).work.is_checked);

    s->context.traits = (struct ticket_traits){.role = SINGLETON_NO_KIND};
    release(s, PLAIN, nothing);
    assert_int_equal(newest(s).node_id, SERVICE);
    assert_int_equal(newest(s).work.kind, SINGLETON_JOB);
}

static void the_lower_level_drops_traits_until_a_waiter_repeats_them(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_TICKET_TRAITS)};
    const struct ticket_traits traits = {SINGLETON_SERVICE, true};
    struct scene *s = *state;

    s->context.traits = traits;
    acquire(s, JOB);
    acquire(s, PLAIN);
    assert_int_equal(newest(s).work.kind, SINGLETON_JOB);

    testlocks_apply(s->registry, &level);
    acquire(s, PLAIN);
    release(s, JOB, nothing);
    assert_int_equal(newest(s).work.kind, SINGLETON_SERVICE);
    assert_true(newest(s).work.is_checked);
}

static void the_lower_level_stores_no_time_of_work(void **state)
{
    struct scene *s = *state;

    run_for(s, JOB, 1, hang);
    assert_false(newest(s).report.has_worked);
    acquire(s, JOB);
    expire(s, JOB);
    release(s, JOB, hang);
    assert_false(newest(s).report.has_worked);
}

/* --- Moves and pauses ----------------------------------------------------------------- */

static void move_to(struct scene *s, uint64_t node_id)
{
    const uint64_t from = newest(s).node_id;

    acquire(s, node_id);
    apply_with(s, testlocks_steer(SINGLETON_MOVE, "a", ""), nothing);
    release(s, from, nothing);
}

static void hear(struct scene *s, uint64_t node_id, uint64_t revision)
{
    const struct command c = {
        .op = COMMAND_LOCKS_HEARD, .node_id = node_id, .heard_revision = revision};

    apply_with(s, c, nothing);
}

static void reload(struct scene *s)
{
    struct registry *loaded = testlocks_reload(s->registry);

    registry_free(s->registry);
    s->registry = loaded;
}

static void a_successor_works_from_a_sign_of_life_after_its_grant(void **state)
{
    struct scene *s = *state;

    acquire(s, JOB);
    move_to(s, PLAIN);
    reload(s);
    hear(s, JOB, newest(s).token);
    hear(s, PLAIN, newest(s).token - 1);
    assert_true(registry_singletons_await(s->registry, PLAIN));
    hear(s, PLAIN, newest(s).token);
    assert_false(registry_singletons_await(s->registry, PLAIN));
    assert_int_equal(newest(s).work.begun_ms, START_MS);
}

static void a_checked_or_removed_successor_is_not_awaited(void **state)
{
    struct scene *s = *state;

    acquire(s, JOB);
    move_to(s, SERVICE);
    assert_false(registry_singletons_await(s->registry, SERVICE));
    move_to(s, PLAIN);
    pass_lock(s);
    assert_true(registry_singletons_await(s->registry, PLAIN));
    testlocks_remove(s->registry, "a");
    assert_false(registry_singletons_await(s->registry, PLAIN));
}

/* The job ends with this report, and PLAIN has waited for it. */
static void hand_job_over(struct scene *s, struct singleton_report report)
{
    acquire(s, JOB);
    acquire(s, PLAIN);
    release(s, JOB, report);
    s->context.time_ms++;
}

static void missed_turns_leave_a_success(void **state)
{
    struct scene *s = *state;

    hand_job_over(s, success);
    for (unsigned turn = 0; turn < 2; turn++) {
        take_lease(s, JOB);
        acquire(s, JOB);
        expire(s, PLAIN);
        take_lease(s, PLAIN);
        acquire(s, PLAIN);
        expire(s, JOB);
    }
    assert_int_equal(head(s)->count, 6);
    assert_int_equal(head(s)->last_success_ms, START_MS);
    assert_int_equal(head(s)->last_failure_ms, 0);
}

static void a_waiter_that_was_heard_fails_by_its_expiry(void **state)
{
    struct scene *s = *state;

    hand_job_over(s, success);
    hear(s, PLAIN, newest(s).token);
    expire(s, PLAIN);
    assert_true(head(s)->last_failure_ms > head(s)->last_success_ms);
}

static void a_job_that_was_moved_to_a_dead_waiter_fails(void **state)
{
    struct scene *s = *state;

    run_for(s, JOB, 1, success);
    acquire(s, JOB);
    move_to(s, PLAIN);
    expire(s, PLAIN);
    assert_true(head(s)->last_failure_ms > head(s)->last_success_ms);
}

static void the_lower_level_takes_a_missed_turn_for_a_failure(void **state)
{
    struct scene *s = *state;

    hand_job_over(s, success);
    assert_false(newest(s).work.is_awaited);
    expire(s, PLAIN);
    assert_true(head(s)->last_failure_ms > head(s)->last_success_ms);
}

static void skipped_turns_leave_no_row(void **state)
{
    struct scene *s = *state;

    hand_job_over(s, success);
    release(s, PLAIN, skip_report);
    for (unsigned turn = 0; turn < SINGLETON_HOLDERS_MAX; turn++) {
        run_for(s, JOB, 1, skip_report);
    }
    assert_int_equal(head(s)->count, 1);
    assert_int_equal(head(s)->omitted, 0);
    assert_int_equal(newest(s).report.outcome, SINGLETON_SUCCEEDED);
    assert_int_equal(head(s)->last_success_ms, START_MS);
    assert_int_equal(head(s)->last_failure_ms, 0);
}

static void a_first_holder_and_other_stops_keep_their_rows(void **state)
{
    struct scene *s = *state;
    struct singleton_report others[] = {skip_report, skip_report, skip_report, skip_report};

    others[0].outcome = SINGLETON_FAILED;
    others[1].has_duration = false;
    others[2].duration_ms = 1;
    others[3].reason.len = 0;
    run_for(s, JOB, 1, skip_report);
    for (unsigned i = 0; i < 4; i++) {
        run_for(s, JOB, 1, others[i]);
    }
    assert_int_equal(head(s)->count, 5);
}

static void the_lower_level_records_a_skipped_turn(void **state)
{
    struct scene *s = *state;

    hand_job_over(s, success);
    release(s, PLAIN, skip_report);
    assert_int_equal(head(s)->count, 2);
    assert_int_equal(head(s)->last_success_ms, START_MS);
    assert_int_equal(head(s)->last_failure_ms, 0);
}

static const struct singleton_pause *pause_of(const struct scene *s)
{
    return registry_steering_find_pause(s->registry, &(struct entry){1, "a", 1, {0}});
}

static struct command exclusive_pause(void)
{
    struct command c = testlocks_steer(SINGLETON_PAUSE, "a", "first");

    c.steering.is_exclusive = true;
    return c;
}

static void forget_environment(struct scene *s)
{
    apply_with(s, (struct command){.op = COMMAND_LOCKS_FORGET, .env_id = 1, .name = ""}, nothing);
}

static void a_pause_lasts_and_names_the_author_of_its_reason(void **state)
{
    const struct command exclusive = exclusive_pause();
    struct scene *s = *state;
    struct verdict v;

    apply_with(s, exclusive, nothing);
    registry_apply(s->registry, &exclusive, 1, &v);
    assert_int_equal(v.err, ERR_NAME_PAUSED);
    s->context.name = "ops";
    apply_with(s, testlocks_steer(SINGLETON_PAUSE, "a", "second"), nothing);
    forget_environment(s);
    assert_non_null(pause_of(s));
    assert_memory_equal(pause_of(s)->by.at, "ops", 3);
}

static void the_lower_level_moves_and_pauses_as_before(void **state)
{
    struct scene *s = *state;

    acquire(s, JOB);
    move_to(s, PLAIN);
    assert_false(registry_singletons_await(s->registry, PLAIN));
    apply_with(s, testlocks_steer(SINGLETON_PAUSE, "a", "first"), nothing);
    s->context.name = "ops";
    apply_with(s, testlocks_steer(SINGLETON_PAUSE, "a", "second"), nothing);
    assert_memory_equal(pause_of(s)->by.at, "app", 3);
}

/* --- The budget ----------------------------------------------------------------------- */

/* This number of names from long_name() exceeds the budget. */
enum { FLOOD = SINGLETONS_BYTES_MAX / (3 * COMMAND_NAME_MAX) };

static const char *long_name(unsigned number)
{
    static char name[COMMAND_NAME_MAX + 1];

    snprintf(name, sizeof name, "%0*u", COMMAND_NAME_MAX, number);
    return name;
}

static unsigned count_listed(const struct scene *s)
{
    struct entry name = {.env_id = 0};
    unsigned count = 0;

    while (registry_singletons_seek(s->registry, &name, true, false, &name)) {
        count++;
    }
    return count;
}

static void a_flood_of_held_locks_is_listed_and_spares_a_service(void **state)
{
    static const char lead[] = "\15\1\0callsign.lead1";
    const struct command declared = {.op = COMMAND_NODE_UP,
                                     .node_id = PLAIN,
                                     .node = {TESTLOCKS_TTL_MS, "", 0, lead, sizeof lead - 1}};
    struct scene *s = *state;

    testlocks_apply(s->registry, &declared);
    run_for(s, SERVICE, 1, failure);
    acquire(s, SERVICE);
    for (unsigned i = 0; i < FLOOD; i++) {
        assert_int_equal(testlocks_acquire(s->registry, long_name(i), PLAIN, 1), ERR_OK);
    }
    assert_true(registry_singletons_count(s->registry) < FLOOD);
    assert_int_equal(head(s)->count, 2);
    assert_int_equal(count_listed(s), FLOOD + 1);
    reload(s);
    assert_int_equal(count_listed(s), FLOOD + 1);
    forget_environment(s);
    assert_int_equal(head(s)->count, 1);

    for (unsigned i = 0; i < FLOOD; i++) {
        testlocks_release(s->registry, long_name(i), PLAIN, 1);
    }
    assert_int_equal(count_listed(s), registry_singletons_count(s->registry));
}

/* --- Bytes --------------------------------------------------------------------------- */

static void the_largest_holder_and_record_fit(void **state)
{
    static const char text[COMMAND_NAME_MAX];
    struct singleton_holder h = {.report = hang,
                                 .work.passes = 1,
                                 .host = {text, SINGLETON_HOST_MAX},
                                 .pid = {text, SINGLETON_PID_MAX},
                                 .by = {text, SINGLETON_BY_MAX},
                                 .pause_reason = {text, SINGLETON_REASON_MAX}};
    struct singleton_item item = {.head = {.name = text, .name_len = sizeof text}};
    struct buf bytes;

    (void)state;
    h.report.reason = h.pause_reason;
    buf_init(&bytes, SINGLETON_BYTES_MAX);
    command_code_holder(codec_writer(&bytes), &h);
    assert_in_range(bytes.len, 1, SINGLETON_HOLDER_BYTES_MAX);

    while (item.head.count < SINGLETON_HOLDERS_MAX) {
        item.holders[item.head.count++] = h;
    }
    while (item.operations.count < SINGLETON_OPERATIONS_MAX) {
        item.operations.at[item.operations.count++] =
            (struct singleton_operation){.by = h.by, .text = h.host};
    }
    buf_reset(&bytes);
    command_code_singleton(codec_writer(&bytes), &item);
    assert_false(bytes.overflow);
    buf_fini(&bytes);
}

/* Whether a checked holder with the report `hang` is accepted after a change of one byte. */
static bool is_valid_with(size_t at, uint8_t value)
{
    struct singleton_holder h = {
        .token = 1, .start_ms = 1, .report = hang, .work.is_checked = true};
    struct singleton_item item = {.head = {.name = "a", .name_len = 1, .since_ms = 1, .count = 1}};
    struct cursor in;
    struct buf bytes;
    bool is_valid;

    buf_init(&bytes, SINGLETON_HOLDER_BYTES_MAX);
    command_code_holder(codec_writer(&bytes), &h);
    bytes.data[at] = value;
    cursor_init(&in, bytes.data, bytes.len);
    command_code_holder(codec_reader(&in), &item.holders[0]);
    is_valid = !in.bad && command_singleton_valid(&item);
    buf_fini(&bytes);
    return is_valid;
}

static void malformed_flags_and_times_are_refused(void **state)
{
    enum { FLAGS_AT = 57, WORK_AT = 58, KIND_AT = 59, TIMES_AT = 110, WORKED_AT = 119 };

    (void)state;
    assert_true(is_valid_with(FLAGS_AT, 3));
    assert_false(is_valid_with(FLAGS_AT, 6));
    assert_true(is_valid_with(WORK_AT, 7));
    assert_false(is_valid_with(WORK_AT, 0x81));
    assert_false(is_valid_with(WORK_AT, 0)); /* empty work has a shorter encoding */
    assert_true(is_valid_with(KIND_AT, SINGLETON_JOB));
    assert_false(is_valid_with(KIND_AT, SINGLETON_KINDS));
    assert_true(is_valid_with(TIMES_AT, 2));
    assert_false(is_valid_with(TIMES_AT, 3));
    assert_true(is_valid_with(WORKED_AT, 9));
    assert_false(is_valid_with(WORKED_AT, 10));
    assert_false(command_report_valid(&(struct singleton_report){.has_worked = true}));
}

#define TEST(name, setup) cmocka_unit_test_setup_teardown(name, setup, end_scene)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_report_counts_once_and_changes_no_revision, with_reports),
        TEST(only_the_present_holder_reports, with_reports),
        TEST(an_expiry_after_a_success_is_no_failure, with_reports),
        TEST(a_holder_without_a_kind_inherits_it, with_reports),
        TEST(a_passed_lock_keeps_its_row, with_reports),
        TEST(a_crash_loop_keeps_its_cause_and_counts_when_omitted, with_reports),
        TEST(unequal_failures_take_five_rows, with_reports),
        TEST(long_failures_fold_only_if_they_never_worked, with_reports),
        TEST(folded_expiries_take_a_late_report, with_reports),
        TEST(results_keep_their_order_if_the_clock_steps_back, with_reports),
        TEST(a_late_result_does_not_overtake_a_newer_one, with_reports),
        TEST(the_lower_level_records_as_before, before_reports),
        TEST(nothing_new_is_written_before_the_level, before_reports),
        TEST(the_lower_level_stores_no_time_of_work, before_reports),
        TEST(restarts_by_a_supervisor_fold, with_reports),
        TEST(a_successor_works_from_a_sign_of_life_after_its_grant, with_reports),
        TEST(a_checked_or_removed_successor_is_not_awaited, with_reports),
        TEST(missed_turns_leave_a_success, with_reports),
        TEST(a_waiter_that_was_heard_fails_by_its_expiry, with_reports),
        TEST(a_job_that_was_moved_to_a_dead_waiter_fails, with_reports),
        TEST(the_lower_level_takes_a_missed_turn_for_a_failure, before_missed_turns),
        TEST(skipped_turns_leave_no_row, with_reports),
        TEST(a_first_holder_and_other_stops_keep_their_rows, with_reports),
        TEST(the_lower_level_records_a_skipped_turn, before_skipped_turns),
        TEST(a_role_declares_the_record_but_not_the_holder, with_reports),
        TEST(the_lower_level_drops_traits_until_a_waiter_repeats_them, before_missed_turns),
        TEST(a_pause_lasts_and_names_the_author_of_its_reason, with_reports),
        TEST(the_lower_level_moves_and_pauses_as_before, before_reports),
        TEST(a_flood_of_held_locks_is_listed_and_spares_a_service, with_reports),
        cmocka_unit_test(the_largest_holder_and_record_fit),
        cmocka_unit_test(malformed_flags_and_times_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
