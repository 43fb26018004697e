/*
 * Rules of the guard about snapshots, and errors in our own code for snapshots that the simulation
 * found. Each test has the sequence of events that needs the rule or showed the error.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "directed.h"

static struct world world;
static struct world *const w = &world;

/* Gives replica 1 the entries 2 to 1 + count of term 2, all committed. */
static void fill_log(unsigned count)
{
    directed_append(
        w, &(struct directed_append){.from = 2,
                                     .term = 2,
                                     .prev_index = 1,
                                     .prev_term = 1,
                                     .commit = 1 + count,
                                     .count = count,
                                     .terms = {2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2}});
    directed_settle(w);
}

static void snapshot_every(unsigned threshold, unsigned trailing)
{
    struct consensus *c = &directed_node(w)->core->consensus;

    c->config.snapshot_threshold = threshold;
    c->config.snapshot_trailing = trailing;
    consensus_bound_log(c);
}

/* Runs `violated` in a process of its own. True: it returned true, or the process crashed. Without
 * the rule the behaviour of libraft is undefined. */
static bool ends_badly(bool (*violated)(void))
{
    struct rlimit no_core = {0};
    int status;
    pid_t pid = fork();

    if (pid == 0) {
        setrlimit(RLIMIT_CORE, &no_core);
        signal(SIGSEGV, SIG_DFL);
        if (freopen("/dev/null", "w", stderr) == NULL) {
            _exit(0);
        }
        _exit(violated());
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    return !WIFEXITED(status) || WEXITSTATUS(status) != 0;
}

/* --- A truncation while an own snapshot is written ------------------------------ */

/* The leader of term 3 replaces an uncommitted entry while replica 1 writes a snapshot. */
static void truncate_under_snapshot(void)
{
    struct node *n = directed_node(w);

    directed_begin(w, 0);
    snapshot_every(5, 2);
    fill_log(7);
    directed_settle(w);
    assert_int_equal(n->disk.snapshot.index, 8);
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 2,
                                                 .prev_index = 8,
                                                 .prev_term = 2,
                                                 .commit = 8,
                                                 .count = 6,
                                                 .terms = {2, 2, 2, 2, 2, 2}});
    directed_settle(w);
    directed_append(w, &(struct directed_append){
                           .from = 2, .term = 2, .prev_index = 13, .prev_term = 2, .commit = 13});
    for (unsigned i = 0; i < 1000 && !n->disk.writing_snapshot; i++) {
        world_step(w);
    }
    assert_true(n->disk.writing_snapshot);
    directed_append(
        w, &(struct directed_append){
               .from = 3, .term = 3, .prev_index = 13, .prev_term = 2, .count = 1, .terms = {3}});
    directed_settle(w);
}

static void a_truncation_during_a_snapshot_is_kept(void **state)
{
    (void)state;
    truncate_under_snapshot();
    assert_int_equal(directed_node(w)->fatals, 0);
    directed_restart(w);
    assert_int_equal(directed_raft(w)->log.snapshot.last_index, 13);
    assert_int_equal(directed_raft(w)->last_stored, 14);
    assert_int_equal(guard_term_of(directed_raft(w), 14), 3);
    directed_end_checked(w);
}

/* --- R8: an installed snapshot while an own one is written ------------------------------ */

static bool takes_snapshot_in_the_end(uint32_t off)
{
    struct node *n = directed_node(w);
    bool taken;

    directed_begin(w, off);
    snapshot_every(5, 2);
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 2,
                                                 .prev_index = 1,
                                                 .prev_term = 1,
                                                 .commit = 8,
                                                 .count = 7,
                                                 .terms = {2, 2, 2, 2, 2, 2, 2}});
    for (unsigned i = 0; i < 1000 && !n->disk.writing_snapshot; i++) {
        world_step(w);
    }
    n->disk.hold = true;
    directed_install(w, 2, 50, 2);
    directed_settle(w);
    assert_true(n->disk.writing_snapshot);
    assert_int_equal(directed_raft(w)->last_applied, 8);
    simdisk_release(&n->disk);
    world_pass(w, MS(100));
    taken = directed_raft(w)->last_applied == 50;
    assert_false(w->failed);
    directed_end(w);
    return taken;
}

static void r8_on_holds_it(void **state)
{
    (void)state;
    assert_true(takes_snapshot_in_the_end(0));
}

static void r8_off_loses_it(void **state)
{
    (void)state;
    assert_false(takes_snapshot_in_the_end(RULE(GUARD_DELAY_INSTALL)));
}

/* --- R4: an installed snapshot that the state machine cannot read ------------------------- */

static int refuse_restore(struct raft_fsm *fsm, struct raft_buffer *buffer)
{
    (void)fsm;
    (void)buffer;
    return RAFT_MALFORMED;
}

/* The state machine cannot read a snapshot that has already replaced the log on the disk. */
static void install_unreadable(uint32_t off)
{
    struct node *n = directed_node(w);

    directed_begin(w, off);
    n->core->consensus.raft.fsm->restore = refuse_restore;
    n->disk.error_injected = true; /* the end of the process is expected */
    directed_install(w, 2, 50, 2);
    world_pass(w, MS(100));
    assert_int_equal(n->disk.snapshot.index, 50);
}

static void r4_on_ends_the_process(void **state)
{
    (void)state;
    install_unreadable(0);
    assert_false(w->failed);
    assert_int_equal(directed_node(w)->fatals, 1);
    node_start(directed_node(w));
    assert_false(w->failed);
    assert_int_equal(directed_raft(w)->last_applied, 50);
    directed_end(w);
}

static void r4_off_continues_without_a_state(void **state)
{
    (void)state;
    install_unreadable(RULE(GUARD_EXIT_ON_ERROR));
    assert_int_equal(directed_node(w)->fatals, 0);
    assert_int_equal(directed_raft(w)->log.snapshot.last_index, 50);
    assert_true(directed_raft(w)->last_applied < 50);
    directed_end(w);
}

/* --- R9: a configuration that was not committed ------------------------------------------- */

/* The leader of a later term replaces an uncommitted configuration. The entry of the configuration
 * before it is already compacted. */
static void roll_back_configuration(uint32_t off)
{
    directed_begin(w, off);
    snapshot_every(5, 2);
    fill_log(9);
    world_pass(w, MS(100));
    assert_true(directed_raft(w)->log.snapshot.last_index > 5);
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 2,
                                                 .prev_index = 10,
                                                 .prev_term = 2,
                                                 .commit = 10,
                                                 .count = 1,
                                                 .terms = {2},
                                                 .change = 4});
    directed_settle(w);
    assert_int_equal(directed_raft(w)->configuration.n, 4);
    directed_append(
        w, &(struct directed_append){
               .from = 3, .term = 3, .prev_index = 10, .prev_term = 2, .count = 1, .terms = {3}});
    directed_settle(w);
}

static void r9_on_rolls_back(void **state)
{
    (void)state;
    roll_back_configuration(0);
    assert_false(w->failed);
    assert_int_equal(directed_raft(w)->configuration.n, 3);
    assert_int_equal(directed_raft(w)->configuration_uncommitted_index, 0);
    directed_end(w);
}

static bool r9_violated(void)
{
    roll_back_configuration(RULE(GUARD_KEEP_COMMITTED_CONFIG));
    return directed_raft(w)->configuration.n != 3;
}

static void r9_off_crashes(void **state)
{
    (void)state;
    assert_true(ends_badly(r9_violated));
}

static void r9_takes_no_snapshot_meanwhile(void **state)
{
    (void)state;
    directed_begin_with_log(w, 0);
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 2,
                                                 .prev_index = 4,
                                                 .prev_term = 2,
                                                 .commit = 1,
                                                 .count = 1,
                                                 .terms = {2},
                                                 .change = 4});
    directed_settle(w);
    snapshot_every(2, 1);
    directed_append(w, &(struct directed_append){
                           .from = 2, .term = 2, .prev_index = 4, .prev_term = 2, .commit = 4});
    world_pass(w, MS(100));
    assert_int_equal(directed_raft(w)->last_applied, 4);
    assert_int_equal(directed_node(w)->disk.snapshot.index, 0);
    directed_end(w);
}

/* --- R13: entries below the own snapshot --------------------------------------------------- */

static uint64_t last_after_resend(uint32_t off)
{
    uint64_t last;

    directed_begin(w, off);
    snapshot_every(5, 2);
    fill_log(9);
    world_pass(w, MS(100));
    assert_true(directed_raft(w)->log.offset > 0);
    /* A leader that does not know the progress of replica 1 begins with the first entry. */
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 2,
                                                 .commit = 10,
                                                 .count = 12,
                                                 .terms = {1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2}});
    directed_settle(w);
    last = simdisk_last(&directed_node(w)->disk);
    directed_end(w);
    return last;
}

static void r13_on(void **state)
{
    (void)state;
    assert_int_equal(last_after_resend(0), 12);
}

static bool r13_violated(void)
{
    return last_after_resend(RULE(GUARD_TRIM_BELOW_SNAPSHOT)) > 12;
}

static void r13_off_appends_old_entries_behind_new_ones(void **state)
{
    (void)state;
    assert_true(ends_badly(r13_violated));
}

/* --- A snapshot that is lost with its connection ---------------------------------------------- */

/* Replica 1 leads, and its log begins after the last entry of replica 2. */
static void lead_ahead(void)
{
    directed_begin(w, 0);
    snapshot_every(5, 2);
    fill_log(9);
    world_pass(w, MS(100));
    directed_elect(w);
    directed_settle(w);
    directed_say_result(w, 3,
                        &(struct raft_append_entries_result){.term = 3, .last_log_index = 11});
}

/* For `ms`, replica 2 rejects every request. Returns the id of the last transfer to it, or 0. */
static uint64_t reject_for(uint64_t ms)
{
    const uint64_t end_us = w->now_us + MS(ms);
    struct raft_append_entries_result result = {.term = 3, .last_log_index = 1};
    struct raft_message m = {0};

    while (w->now_us < end_us) {
        while (directed_take(w, 2, RAFT_IO_APPEND_ENTRIES, &m)) {
            result.rejected = m.append_entries.prev_log_index;
            directed_say_result(w, 2, &result);
        }
        directed_acknowledge(w, 3);
    }
    return directed_take_id(w, 2, FRAME_INSTALL_SNAPSHOT);
}

static void lost_snapshot_is_sent_again(void **state)
{
    (void)state;
    lead_ahead();
    assert_int_equal(reject_for(400), 1);
    simnet_reset(simnet_line(w, 0, 1));
    assert_int_equal(reject_for(800), 2);
    directed_end_checked(w);
}

static void rejected_heartbeats_do_not_restart_the_snapshot(void **state)
{
    (void)state;
    lead_ahead();
    assert_int_equal(reject_for(400), 1);
    assert_int_equal(reject_for(5000), 0);
    directed_end_checked(w);
}

/* The log begins directly after an earlier snapshot, whose term libraft has forgotten. */
static void a_follower_at_an_earlier_snapshot_gets_entries(void **state)
{
    struct raft_message m = {0};

    (void)state;
    directed_begin(w, 0);
    snapshot_every(1, 100);
    directed_install(w, 2, 50, 2);
    directed_settle(w);
    directed_elect(w);
    directed_settle(w);
    directed_acknowledge(w, 3);
    directed_settle(w);
    assert_int_equal(directed_raft(w)->log.offset, 50);
    assert_true(directed_raft(w)->log.snapshot.last_index > 50);
    directed_forget(w);
    directed_say_result(w, 2,
                        &(struct raft_append_entries_result){.term = 3, .last_log_index = 50});
    world_pass(w, MS(100));
    while (m.append_entries.n_entries == 0) {
        assert_true(directed_take(w, 2, RAFT_IO_APPEND_ENTRIES, &m));
    }
    assert_int_equal(m.append_entries.prev_log_index, 50);
    directed_end_checked(w);
}

/* A leader that did not receive the result of its snapshot learns from the next rejection that it
 * was installed. */
static void rejections_tell_the_snapshot(void **state)
{
    struct raft_message m = {0};

    (void)state;
    directed_begin(w, 0);
    snapshot_every(5, 2);
    fill_log(7);
    world_pass(w, MS(100));
    directed_forget(w);
    directed_append(
        w, &(struct directed_append){.from = 2, .term = 2, .prev_index = 30, .prev_term = 2});
    directed_settle(w);
    assert_true(directed_take(w, 2, RAFT_IO_APPEND_ENTRIES_RESULT, &m));
    assert_int_equal(m.append_entries_result.rejected, 30);
    assert_true(directed_take(w, 2, RAFT_IO_APPEND_ENTRIES_RESULT, &m));
    assert_int_equal(m.append_entries_result.rejected, 0);
    assert_int_equal(m.append_entries_result.last_log_index, directed_node(w)->disk.snapshot.index);
    directed_end(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_truncation_during_a_snapshot_is_kept),
        cmocka_unit_test(r8_on_holds_it),
        cmocka_unit_test(r8_off_loses_it),
        cmocka_unit_test(r9_on_rolls_back),
        cmocka_unit_test(r9_off_crashes),
        cmocka_unit_test(r9_takes_no_snapshot_meanwhile),
        cmocka_unit_test(r13_on),
        cmocka_unit_test(r13_off_appends_old_entries_behind_new_ones),
        cmocka_unit_test(r4_on_ends_the_process),
        cmocka_unit_test(r4_off_continues_without_a_state),
        cmocka_unit_test(lost_snapshot_is_sent_again),
        cmocka_unit_test(rejected_heartbeats_do_not_restart_the_snapshot),
        cmocka_unit_test(a_follower_at_an_earlier_snapshot_gets_entries),
        cmocka_unit_test(rejections_tell_the_snapshot),
    };

    return cmocka_run_group_tests_name("snapshots, directed", tests, NULL, NULL);
}
