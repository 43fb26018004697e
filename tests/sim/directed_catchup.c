/*
 * A follower catches up (consensus/raftio_catchup.h) while a client writes. All replicas are real.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "base/mem.h"
#include "directed.h"

enum {
    NAMES = 300,
    NAME_BYTES = 1000,
    WRITE_GAP_MS = 50, /* so the log grows by about 20 KB/s */
    LINK_BYTES_PER_S = 80000,
    SNAPSHOT_ENTRIES = 20,
    LOG_BYTES = 512 << 10,
};

static struct world world;
static struct world *const w = &world;
static struct node *leader, *follower;
static uint64_t first_term;
static unsigned writes;

static struct consensus *consensus_of(struct node *n)
{
    return &n->core->consensus;
}

static struct catchup_report get_report(void)
{
    struct catchup_report report;

    consensus_catchup(consensus_of(leader), follower->id, &report);
    return report;
}

static uint64_t count_transfers(void)
{
    return consensus_of(leader)->raftio.snapshots_sent;
}

static uint64_t count_log_bytes(struct node *n)
{
    return logbound_count(&consensus_of(n)->raft, 1, consensus_last_index(consensus_of(n)));
}

static void snapshot_every(struct node *n, unsigned entries)
{
    struct consensus *c = consensus_of(n);

    c->config.snapshot_threshold = entries;
    c->config.snapshot_trailing = 1;
    c->config.log_bytes_max = LOG_BYTES;
    consensus_bound_log(c);
}

static void write_names(unsigned count)
{
    char name[NAME_BYTES + 1];

    for (unsigned i = 0; i < count; i++) {
        snprintf(name, sizeof name, "%0*u", NAME_BYTES, writes % NAMES);
        writes++;
        assert_int_equal(directed_write(leader, name), ERR_OK);
        world_pass(w, MS(WRITE_GAP_MS));
    }
}

#define WRITE_UNTIL(condition, seconds)                                                            \
    do {                                                                                           \
        const uint64_t end_us = w->now_us + SECONDS(seconds);                                      \
        while (!(condition)) {                                                                     \
            assert_true(w->now_us < end_us);                                                       \
            write_names(1);                                                                        \
        }                                                                                          \
    } while (0)

static void begin(void)
{
    directed_begin_real(w, 3);
    world_pass(w, SECONDS(1));
    leader = world_leader(w);
    follower = &w->nodes[(leader->index + 1) % 3];
    first_term = consensus_term(consensus_of(leader));
    writes = 0;
}

/* The follower starts again, and needs a snapshot. Each phase lasts for several writes. */
static void begin_behind(void)
{
    begin();
    node_crash(follower);
    write_names(NAMES);
    snapshot_every(leader, SNAPSHOT_ENTRIES);
    write_names(2);
    leader->disk.read_us = SECONDS(1);
    follower->disk.work_us = SECONDS(2);
    simnet_limit(follower, LINK_BYTES_PER_S);
    node_start(follower);
}

static void reach(enum catchup_phase phase)
{
    WRITE_UNTIL(get_report().phase == phase, 30);
}

static bool has_caught_up(void)
{
    const struct consensus *c = consensus_of(leader);

    return consensus_match_index(c, follower->id) == consensus_last_index(c);
}

/* The follower catches up without an election, and serves. */
static void catch_up(void)
{
    WRITE_UNTIL(has_caught_up(), 60);
    assert_int_equal(get_report().phase, CATCHUP_NONE);
    assert_false(get_report().is_too_slow);
    assert_int_equal(directed_write(follower, "served"), ERR_OK);
    assert_int_equal(consensus_term(consensus_of(leader)), first_term);
}

/* --- Everything is sent once ---------------------------------------------------------- */

static void one_snapshot_is_sent_while_the_leader_takes_several(void **state)
{
    (void)state;
    begin_behind();
    WRITE_UNTIL(has_caught_up() || get_report().is_too_slow, 20);
    assert_false(get_report().is_too_slow);
    catch_up();
    assert_true(w->seen[SEEN_SNAPSHOT_WHILE_SENDING] >= 2);
    assert_int_equal(count_transfers(), 1);
    directed_end_checked(w);
}

static void missed_entries_are_sent_once(void **state)
{
    uint64_t log_bytes;

    (void)state;
    begin();
    node_crash(follower);
    write_names(NAMES);
    simnet_limit(follower, LINK_BYTES_PER_S);
    node_start(follower);
    catch_up();
    log_bytes = count_log_bytes(leader);
    assert_in_range(simnet_line(w, leader->index, follower->index)->sent_bytes, log_bytes,
                    log_bytes * 5 / 4);
    assert_int_equal(count_transfers(), 0);
    directed_end_checked(w);
}

static void a_long_read_keeps_the_entries_after_its_snapshot(void **state)
{
    (void)state;
    begin_behind();
    leader->disk.read_us = SECONDS(15);
    catch_up();
    assert_int_equal(count_transfers(), 1);
    directed_end_checked(w);
}

static void a_long_installation_is_awaited(void **state)
{
    (void)state;
    begin_behind();
    follower->disk.work_us = SECONDS(25);
    WRITE_UNTIL(has_caught_up() || get_report().is_too_slow, 60);
    assert_false(get_report().is_too_slow);
    catch_up();
    assert_int_equal(count_transfers(), 1);
    directed_end_checked(w);
}

static void a_follower_may_finish_its_own_snapshot_first(void **state)
{
    (void)state;
    begin();
    snapshot_every(leader, SNAPSHOT_ENTRIES);
    snapshot_every(follower, SNAPSHOT_ENTRIES);
    follower->disk.write_us = SECONDS(30);
    WRITE_UNTIL(follower->disk.writing_snapshot, 5);
    follower->disk.write_us = 0;
    simnet_cut_pair(w, leader->index, follower->index);
    write_names(4 * SNAPSHOT_ENTRIES);
    simnet_mend_all(w);
    catch_up();
    assert_int_equal(count_transfers(), 1);
    directed_end_checked(w);
}

/* --- Followers that cannot catch up ----------------------------------------------------- */

static void assert_memory_stays_bounded(void)
{
    const struct simnet_line *line = simnet_line(w, leader->index, follower->index);

    snapshot_every(leader, 5 * SNAPSHOT_ENTRIES);
    for (unsigned bytes = 0; bytes < 4 * LOG_BYTES; bytes += 10 * NAME_BYTES) {
        write_names(10);
        assert_in_range(count_log_bytes(leader), 0, 3 * LOG_BYTES);
        assert_in_range(count_log_bytes(follower), 0, LOG_BYTES);
        assert_in_range(line->bytes, 0, LOG_BYTES);
    }
}

static void a_stuck_disk_fills_no_memory(void **state)
{
    (void)state;
    begin();
    follower->disk.hold = true;
    assert_memory_stays_bounded();
    assert_true(get_report().is_too_slow);
    simdisk_release(&follower->disk);
    catch_up();
    directed_end_checked(w);
}

static void assert_stuck_disk_is_reported(void)
{
    follower->disk.hold = true;
    write_names(1);
    world_pass(w, SECONDS(75));
    assert_true(get_report().is_too_slow);
    simdisk_release(&follower->disk);
    catch_up();
    directed_end_checked(w);
}

static void a_stuck_disk_is_reported_without_further_writes(void **state)
{
    (void)state;
    begin();
    assert_stuck_disk_is_reported();
}

static void a_stuck_installation_is_reported(void **state)
{
    (void)state;
    begin_behind();
    assert_stuck_disk_is_reported();
}

static void a_slow_link_is_reported_and_fills_no_memory(void **state)
{
    (void)state;
    begin_behind();
    simnet_limit(follower, 5000);
    WRITE_UNTIL(get_report().is_too_slow, 15);
    assert_int_equal(get_report().cause, CATCHUP_SLOW);
    assert_memory_stays_bounded();
    assert_true(get_report().is_too_slow);
    simnet_limit(follower, 10 * LINK_BYTES_PER_S);
    catch_up();
    directed_end_checked(w);
}

static void transfers_that_keep_restarting_are_reported(void **state)
{
    (void)state;
    begin_behind();
    for (unsigned i = 0; i < 3; i++) {
        reach(CATCHUP_SENDING);
        assert_int_equal(get_report().is_too_slow, i == 2);
        assert_int_equal(get_report().cause == CATCHUP_RESTARTS, i == 2);
        simnet_reset(simnet_line(w, leader->index, follower->index));
        reach(CATCHUP_READING);
    }
    catch_up();
    directed_end_checked(w);
}

static void a_follower_that_is_down_is_not_too_slow(void **state)
{
    (void)state;
    begin_behind();
    reach(CATCHUP_SENDING);
    node_crash(follower);
    for (unsigned i = 0; i < 90; i++) {
        world_pass(w, SECONDS(1));
        assert_false(get_report().is_too_slow);
    }
    write_names(3 * SNAPSHOT_ENTRIES);
    assert_in_range(count_log_bytes(leader), 0, 2 * SNAPSHOT_ENTRIES * NAME_BYTES);
    directed_end_checked(w);
}

/* --- Interruptions ---------------------------------------------------------------------- */

static void a_lost_piece_restarts_the_transfer(void **state)
{
    struct simnet_line *line;
    struct simnet_frame *piece;

    (void)state;
    begin_behind();
    reach(CATCHUP_SENDING);
    line = simnet_line(w, leader->index, follower->index);
    piece = LIST_ENTRY(line->frames.prev, struct simnet_frame, link);
    while (piece->type != FRAME_INSTALL_SNAPSHOT) {
        assert_ptr_not_equal(piece->link.prev, &line->frames);
        piece = LIST_ENTRY(piece->link.prev, struct simnet_frame, link);
    }
    list_remove(&piece->link);
    catch_up();
    assert_int_equal(count_transfers(), 2);
    directed_end_checked(w);
}

/* --- Faults of the leader's disk ---------------------------------------------------------- */

static uint64_t count_snapshots(struct node *n)
{
    return consensus_of(n)->raftio.snapshots_taken;
}

static bool is_follower_complete(struct world *unused, void *data)
{
    (void)unused;
    (void)data;
    return has_caught_up();
}

/* The leader can commit nothing without the follower, which needs the damaged snapshot.
 * `later_writes` are the entries after that snapshot. */
static void begin_with_damage(unsigned later_writes)
{
    begin();
    node_crash(follower);
    write_names(3 * SNAPSHOT_ENTRIES);
    snapshot_every(leader, 1);
    write_names(1);
    snapshot_every(leader, 10 * SNAPSHOT_ENTRIES);
    write_names(later_writes);
    leader->disk.is_snapshot_damaged = true;
    node_start(follower);
    reach(CATCHUP_READING);
    node_crash(&w->nodes[(leader->index + 2) % 3]);
}

static void a_damaged_snapshot_is_replaced_without_a_commit(void **state)
{
    (void)state;
    for (unsigned later_writes = 0; later_writes <= 3; later_writes += 3) {
        begin_with_damage(later_writes);
        assert_true(world_run(w, SECONDS(5), is_follower_complete, NULL));
        catch_up();
        assert_int_equal(count_snapshots(leader), 2);
        assert_int_equal(w->seen[SEEN_SNAPSHOT_UNREAD], 1);
        directed_end_checked(w);
    }
}

static void remove_third(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_remove(consensus_of(n), w->nodes[(n->index + 2) % 3].id), ERR_OK);
}

static void a_damaged_snapshot_is_replaced_during_a_change_of_the_members(void **state)
{
    (void)state;
    begin_with_damage(3);
    node_run(leader, remove_third, NULL);
    assert_true(world_run(w, SECONDS(5), is_follower_complete, NULL));
    catch_up();
    assert_int_equal(consensus_members(consensus_of(follower)), 2);
    directed_end_checked(w);
}

static void a_damaged_snapshot_on_a_full_disk_is_reported(void **state)
{
    (void)state;
    begin_with_damage(3);
    leader->disk.is_full = true;
    world_pass(w, SECONDS(25));
    assert_true(get_report().is_too_slow);
    assert_int_equal(get_report().cause, CATCHUP_UNREADABLE);
    leader->disk.is_full = false;
    assert_true(world_run(w, SECONDS(20), is_follower_complete, NULL));
    catch_up();
    directed_end_checked(w);
}

static void a_read_is_retried_if_no_snapshot_can_be_written(void **state)
{
    (void)state;
    begin_behind();
    leader->disk.is_full = true;
    leader->disk.fail_reads = 2;
    WRITE_UNTIL(has_caught_up() || get_report().is_too_slow, 60);
    assert_false(get_report().is_too_slow);
    catch_up();
    assert_int_equal(w->seen[SEEN_SNAPSHOT_UNREAD], 2);
    assert_int_equal(count_transfers(), 1);
    directed_end_checked(w);
}

static void a_failed_snapshot_is_repeated_after_growing_pauses(void **state)
{
    uint64_t began_us;

    (void)state;
    begin();
    leader->disk.is_full = true;
    snapshot_every(leader, SNAPSHOT_ENTRIES);
    WRITE_UNTIL(w->seen[SEEN_SNAPSHOT_ERROR] == 1, 5);
    began_us = w->now_us;
    WRITE_UNTIL(w->seen[SEEN_SNAPSHOT_ERROR] == 4, 10);
    assert_in_range(w->now_us - began_us, MS(6900), MS(7500)); /* 1 + 2 + 4 s */
    assert_int_equal(count_snapshots(leader), 0);
    leader->disk.is_full = false;
    WRITE_UNTIL(count_snapshots(leader) == 1, 10);
    assert_in_range(count_log_bytes(leader), 0, SNAPSHOT_ENTRIES * NAME_BYTES);
    directed_end_checked(w);
}

static void a_failed_snapshot_is_repeated_without_further_writes(void **state)
{
    (void)state;
    begin();
    leader->disk.is_full = true;
    snapshot_every(leader, SNAPSHOT_ENTRIES);
    WRITE_UNTIL(w->seen[SEEN_SNAPSHOT_ERROR] == 1, 5);
    leader->disk.is_full = false;
    world_pass(w, SECONDS(30));
    assert_int_equal(count_snapshots(leader), 1);
    directed_end_checked(w);
}

/* --- Changes of the members, and shutdowns ------------------------------------------------- */

static void remove_follower(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_remove(consensus_of(n), follower->id), ERR_OK);
}

static void nothing_is_kept_for_a_removed_member(void **state)
{
    (void)state;
    for (enum catchup_phase phase = CATCHUP_SEARCHING; phase <= CATCHUP_ENTRIES; phase++) {
        begin_behind();
        reach(phase);
        node_run(leader, remove_follower, NULL);
        write_names(3 * SNAPSHOT_ENTRIES);
        assert_int_equal(get_report().phase, CATCHUP_NONE);
        assert_in_range(count_log_bytes(leader), 0, 2 * SNAPSHOT_ENTRIES * NAME_BYTES);
        directed_end_checked(w);
    }
}

static void shut_down_in_each_phase(bool is_leader)
{
    for (enum catchup_phase phase = CATCHUP_READING; phase <= CATCHUP_ENTRIES; phase++) {
        struct node *n;

        begin_behind();
        reach(phase);
        n = is_leader ? leader : follower;
        node_drain(n);
        world_pass(w, SECONDS(6));
        assert_false(n->up);
        node_start(n);
        world_pass(w, SECONDS(2));
        leader = world_leader(w);
        assert_non_null(leader);
        first_term = consensus_term(consensus_of(leader));
        catch_up();
        directed_end_checked(w);
    }
}

static void the_leader_shuts_down_in_each_phase(void **state)
{
    (void)state;
    shut_down_in_each_phase(true);
}

static void the_follower_shuts_down_in_each_phase(void **state)
{
    (void)state;
    shut_down_in_each_phase(false);
}

/* --- A loaded log ------------------------------------------------------------------------- */

/* libraft searches the whole log before it frees an entry of a batch. */
static void a_loaded_log_has_no_batches(void **state)
{
    const struct raft *r;

    (void)state;
    begin();
    write_names(SNAPSHOT_ENTRIES);
    node_crash(follower);
    node_start(follower);
    r = &consensus_of(follower)->raft;
    assert_true(r->last_stored > SNAPSHOT_ENTRIES);
    for (raft_index index = 1; index <= r->last_stored; index++) {
        assert_null(guard_entry_of(r, index)->batch);
    }
    directed_end_checked(w);
}

/* --- Roles ------------------------------------------------------------------------------ */

static void transfer_to_follower(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_transfer(consensus_of(n), follower->id), ERR_OK);
}

static void a_follower_leads_only_after_it_has_caught_up(void **state)
{
    (void)state;
    begin_behind();
    for (enum catchup_phase phase = CATCHUP_READING; phase <= CATCHUP_ENTRIES; phase++) {
        reach(phase);
        node_run(leader, transfer_to_follower, NULL);
        write_names(1);
    }
    catch_up();
    assert_int_equal(count_transfers(), 1);
    node_run(leader, transfer_to_follower, NULL);
    world_pass(w, SECONDS(1));
    assert_ptr_equal(world_leader(w), follower);
    directed_end_checked(w);
}

static void add_follower(struct node *n, void *arg)
{
    (void)arg;
    assert_int_equal(consensus_add(consensus_of(n), follower->id, "10.0.0.1:1"), ERR_OK);
}

static void a_learner_is_promoted_only_after_its_snapshot(void **state)
{
    (void)state;
    begin_behind();
    node_crash(follower);
    node_run(leader, remove_follower, NULL);
    write_names(2);
    node_run(leader, add_follower, NULL);
    write_names(2);
    simdisk_wipe(&follower->disk);
    follower->disk.work_us = SECONDS(15);
    follower->joins = true;
    node_start(follower);
    reach(CATCHUP_ENTRIES);
    assert_false(consensus_is_voter(consensus_of(leader), follower->id));
    WRITE_UNTIL(consensus_is_voter(consensus_of(leader), follower->id), 30);
    catch_up();
    assert_int_equal(count_transfers(), 1);
    directed_end_checked(w);
}

/* --- Changes that need the follower ----------------------------------------------------- */

enum { CHANGE_MS = 3000 };

static struct node *get_third(void)
{
    return &w->nodes[3 - leader->index - follower->index];
}

/* Requests a change through the leader while the writes continue. None of them may time out. */
static enum err change(enum service_members_op op, const struct node *subject)
{
    const struct service_members ask = {.op = op, .id = subject->id};
    struct client_call *call = clients_call(leader, CHANGE_MS);
    bool is_done = false;
    enum err err = ERR_N;

    call->ret_done = &is_done;
    call->ret_err = &err;
    call->request.op = SERVICE_MEMBERS;
    call->request.members = mem_copy(&ask, sizeof ask);
    clients_submit(call);
    WRITE_UNTIL(is_done, 10);
    return err;
}

/* The follower starts again, and needs only entries, but for about ten seconds. */
static void begin_without_entries(void)
{
    begin();
    node_crash(follower);
    write_names(2 * NAMES);
    simnet_limit(follower, LINK_BYTES_PER_S);
    node_start(follower);
}

static void retry_removal(void)
{
    const uint64_t end_us = w->now_us + SECONDS(60);
    enum err err = change(SERVICE_MEMBERS_REMOVE, get_third());

    assert_int_equal(err, ERR_WOULD_LOSE_QUORUM);
    while (err == ERR_WOULD_LOSE_QUORUM) {
        assert_true(w->now_us < end_us);
        err = change(SERVICE_MEMBERS_REMOVE, get_third());
    }
    assert_int_equal(err, ERR_OK);
    catch_up();
    directed_end_checked(w);
}

static void a_retried_removal_stops_no_write(void **state)
{
    (void)state;
    begin_without_entries();
    retry_removal();
    begin_behind();
    retry_removal();
}

static void the_leader_does_not_yield_to_a_receiver_of_entries(void **state)
{
    (void)state;
    begin_without_entries();
    reach(CATCHUP_ENTRIES);
    assert_int_equal(change(SERVICE_MEMBERS_REMOVE, leader), ERR_WOULD_LOSE_QUORUM);
    assert_int_equal(change(SERVICE_MEMBERS_TRANSFER, follower), ERR_TRANSFER_FAILED);
    assert_int_equal(consensus_term(consensus_of(leader)), first_term);
    directed_end_checked(w);
}

static void a_new_leader_refuses_the_removal_too(void **state)
{
    struct node *former;

    (void)state;
    begin_without_entries();
    reach(CATCHUP_ENTRIES);
    former = leader;
    leader = get_third();
    assert_int_equal(change(SERVICE_MEMBERS_TRANSFER, leader), ERR_OK);
    assert_int_equal(change(SERVICE_MEMBERS_REMOVE, former), ERR_WOULD_LOSE_QUORUM);
    directed_end_checked(w);
}

/* The follower lacks too little to be taken over from libraft. */
static void a_removal_does_not_rely_on_a_stuck_disk(void **state)
{
    (void)state;
    begin();
    follower->disk.hold = true;
    write_names(2);
    assert_int_equal(change(SERVICE_MEMBERS_REMOVE, get_third()), ERR_WOULD_LOSE_QUORUM);
    assert_int_equal(get_report().phase, CATCHUP_NONE);
    directed_end_checked(w);
}

static void a_removal_accepts_a_follower_that_always_lacks_a_little(void **state)
{
    (void)state;
    begin();
    simnet_line(w, leader->index, follower->index)->extra_us = MS(4 * WRITE_GAP_MS);
    write_names(20);
    assert_false(has_caught_up());
    assert_int_equal(change(SERVICE_MEMBERS_REMOVE, get_third()), ERR_OK);
    directed_end_checked(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_snapshot_is_sent_while_the_leader_takes_several),
        cmocka_unit_test(missed_entries_are_sent_once),
        cmocka_unit_test(a_long_read_keeps_the_entries_after_its_snapshot),
        cmocka_unit_test(a_long_installation_is_awaited),
        cmocka_unit_test(a_follower_may_finish_its_own_snapshot_first),
        cmocka_unit_test(a_stuck_disk_fills_no_memory),
        cmocka_unit_test(a_stuck_disk_is_reported_without_further_writes),
        cmocka_unit_test(a_stuck_installation_is_reported),
        cmocka_unit_test(a_slow_link_is_reported_and_fills_no_memory),
        cmocka_unit_test(transfers_that_keep_restarting_are_reported),
        cmocka_unit_test(a_follower_that_is_down_is_not_too_slow),
        cmocka_unit_test(a_lost_piece_restarts_the_transfer),
        cmocka_unit_test(a_damaged_snapshot_is_replaced_without_a_commit),
        cmocka_unit_test(a_damaged_snapshot_is_replaced_during_a_change_of_the_members),
        cmocka_unit_test(a_damaged_snapshot_on_a_full_disk_is_reported),
        cmocka_unit_test(a_read_is_retried_if_no_snapshot_can_be_written),
        cmocka_unit_test(a_failed_snapshot_is_repeated_after_growing_pauses),
        cmocka_unit_test(a_failed_snapshot_is_repeated_without_further_writes),
        cmocka_unit_test(nothing_is_kept_for_a_removed_member),
        cmocka_unit_test(the_leader_shuts_down_in_each_phase),
        cmocka_unit_test(the_follower_shuts_down_in_each_phase),
        cmocka_unit_test(a_loaded_log_has_no_batches),
        cmocka_unit_test(a_follower_leads_only_after_it_has_caught_up),
        cmocka_unit_test(a_learner_is_promoted_only_after_its_snapshot),
        cmocka_unit_test(a_retried_removal_stops_no_write),
        cmocka_unit_test(the_leader_does_not_yield_to_a_receiver_of_entries),
        cmocka_unit_test(a_new_leader_refuses_the_removal_too),
        cmocka_unit_test(a_removal_does_not_rely_on_a_stuck_disk),
        cmocka_unit_test(a_removal_accepts_a_follower_that_always_lacks_a_little),
    };

    return cmocka_run_group_tests_name("catching up, directed", tests, NULL, NULL);
}
