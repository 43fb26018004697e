/* When a snapshot is due, and which entries remain before it. */
#include "base/log_end.h"
#include "consensus/raftio_logbound.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { MIB = 1 << 20, LAST = 100000 };

static struct raft_entry entries[LAST + 1];
static struct raft raft;

/* Makes an applied log whose entries take `memory_bytes` each. */
static struct logbound make_log(size_t memory_bytes, uint64_t snapshot_bytes)
{
    for (unsigned i = 0; i < LAST; i++) {
        entries[i].buf.len = memory_bytes - LOGBOUND_ENTRY_MEMORY_BYTES;
    }
    raft = (struct raft){.id = 5, .last_applied = LAST};
    raft.log = (struct raft_log){.entries = entries, .size = LAST + 1, .back = LAST};
    return (struct logbound){
        .raft = &raft, .bytes_max = 16 * MIB, .snapshot_bytes = snapshot_bytes};
}

static void a_larger_snapshot_is_taken_less_often(void **state)
{
    struct logbound l = make_log(256, MIB);

    (void)state;
    assert_int_equal(logbound_threshold(&l), LOGBOUND_THRESHOLD_MIN);
    l.snapshot_bytes = 400 * MIB;
    assert_int_equal(logbound_threshold(&l), 102400);
    l.applied_bytes = 200 * MIB;
    assert_int_equal(logbound_threshold(&l), 51200);
}

static void replicas_take_snapshots_at_different_times(void **state)
{
    struct logbound l = make_log(256, 400 * MIB);

    (void)state;
    for (raft.id = 1; raft.id <= 4; raft.id++) {
        assert_int_equal(logbound_threshold(&l), 102400 + raft.id * 5120);
    }
}

static void configured_numbers_keep_their_meaning(void **state)
{
    struct logbound l = make_log(256, 400 * MIB);

    (void)state;
    l.threshold = 16384;
    l.trailing = 5;
    assert_int_equal(logbound_threshold(&l), 16384);
    assert_int_equal(logbound_trailing(&l, LAST, NULL, 0), 5);
    assert_int_equal(logbound_trailing_on_disk(&l, LAST), 5);
}

static void the_bytes_after_a_snapshot_make_the_next_one_due(void **state)
{
    struct logbound l = make_log(MIB + LOGBOUND_ENTRY_MEMORY_BYTES, 0);

    (void)state;
    l.threshold = 1000;
    logbound_note_snapshot(&l, LAST - 15, MIB);
    assert_int_equal(logbound_threshold(&l), 1000);
    logbound_note_snapshot(&l, LAST - 16, MIB);
    assert_int_equal(logbound_threshold(&l), 1);
    logbound_note_snapshot(&l, LAST - 16, 17 * MIB);
    assert_int_equal(logbound_threshold(&l), 1000);
    /* An installed snapshot is ahead of all applied entries. */
    logbound_note_snapshot(&l, 2 * LAST, MIB);
    assert_int_equal(l.applied_bytes, 0);
}

static void many_operations_make_a_snapshot_due(void **state)
{
    struct logbound l = make_log(256, MIB);

    (void)state;
    l.applied_ops = LOGBOUND_OPS_MIN - 1;
    assert_int_equal(logbound_threshold(&l), LOGBOUND_THRESHOLD_MIN);
    l.applied_ops++;
    assert_int_equal(logbound_threshold(&l), 1);
    l.snapshot_bytes = 400 * MIB;
    assert_true(logbound_threshold(&l) > 1);
    l.applied_ops = 2000000;
    assert_int_equal(logbound_threshold(&l), 1);
    l.threshold = 1000;
    assert_int_equal(logbound_threshold(&l), 1000);
}

static void entries_remain_while_they_are_cheaper_than_the_snapshot(void **state)
{
    struct logbound l = make_log(256, 1000);

    (void)state;
    assert_int_equal(logbound_trailing(&l, LAST, NULL, 0), LOG_TRAILING_DEFAULT);
    l.snapshot_bytes = 4 * MIB;
    assert_int_equal(logbound_trailing(&l, LAST, NULL, 0), 4 * MIB / 256);
    l.snapshot_bytes = 400 * MIB;
    assert_int_equal(logbound_trailing(&l, LAST, NULL, 0), 8 * MIB / 256);
    assert_int_equal(logbound_trailing_on_disk(&l, LAST), LOG_TRAILING_DEFAULT);
    l = make_log(9 * MIB, MIB);
    assert_int_equal(logbound_trailing(&l, LAST, NULL, 0), 1);
}

static void needed_entries_remain_up_to_their_bound(void **state)
{
    struct logbound l = make_log(MIB, MIB);

    (void)state;
    l.trailing = 2;
    assert_int_equal(logbound_trailing(&l, LAST, &(raft_index){LAST + 1}, 1), 2);
    assert_int_equal(logbound_trailing(&l, LAST, &(raft_index){LAST - 39}, 1), 41);
    assert_int_equal(logbound_trailing(&l, LAST, &(raft_index){LAST - 40}, 1), 2);
    assert_int_equal(logbound_trailing(&l, LAST, (raft_index[]){LAST - 40, LAST - 9, 0}, 3), 11);
    l.snapshot_bytes = 100 * MIB;
    assert_int_equal(logbound_trailing(&l, LAST, &(raft_index){LAST - 249}, 1), 251);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_larger_snapshot_is_taken_less_often),
        cmocka_unit_test(replicas_take_snapshots_at_different_times),
        cmocka_unit_test(configured_numbers_keep_their_meaning),
        cmocka_unit_test(the_bytes_after_a_snapshot_make_the_next_one_due),
        cmocka_unit_test(many_operations_make_a_snapshot_due),
        cmocka_unit_test(entries_remain_while_they_are_cheaper_than_the_snapshot),
        cmocka_unit_test(needed_entries_remain_up_to_their_bound),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
