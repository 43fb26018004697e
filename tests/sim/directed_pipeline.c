/*
 * Several log entries (consensus/pipeline.h) and rounds of the read gate in flight, between real
 * replicas that are far apart.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "directed.h"

enum { ROUND_TRIP_MS = 150, CALLS = 600, TIMEOUT_MS = 10000 };

static struct world world;
static struct world *const w = &world;

static struct call {
    bool done;
    enum err err;
    uint64_t began_us, took_us;
} calls[CALLS];
static unsigned begun, most_in_flight;

static struct consensus *consensus_of(struct node *n)
{
    return &n->core->consensus;
}

/* Returns the leader, which has seen how long a commit takes. */
static struct node *begin(uint64_t round_trip_us)
{
    struct node *leader;

    directed_begin_real(w, 3);
    w->tuning.latency_us = round_trip_us / 2;
    world_pass(w, SECONDS(2));
    leader = world_leader(w);
    for (unsigned i = 0; i < 12; i++) {
        clients_put(leader, "name", TIMEOUT_MS, NULL, NULL);
        world_pass(w, 2 * round_trip_us + MS(5));
    }
    begun = most_in_flight = 0;
    return leader;
}

/* One millisecond passes. */
static void watch(struct node *leader)
{
    world_pass(w, MS(1));
    for (unsigned i = 0; i < begun; i++) {
        if (!calls[i].done) {
            calls[i].took_us = w->now_us - calls[i].began_us;
        }
    }
    if (leader->up && consensus_of(leader)->pipeline.count > most_in_flight) {
        most_in_flight = consensus_of(leader)->pipeline.count;
    }
}

/* One write in each millisecond. */
static void write_steadily(struct node *leader, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        struct call *next = &calls[begun++];

        *next = (struct call){.began_us = w->now_us};
        clients_put(leader, "name", TIMEOUT_MS, &next->done, &next->err);
        watch(leader);
    }
}

static void finish(struct node *leader)
{
    for (unsigned i = 0; i < begun; i++) {
        while (!calls[i].done) {
            assert_true(w->now_us - calls[i].began_us < 2 * MS(TIMEOUT_MS));
            watch(leader);
        }
    }
}

static unsigned count_with(enum err err)
{
    unsigned n = 0;

    for (unsigned i = 0; i < begun; i++) {
        n += calls[i].err == err;
    }
    return n;
}

static uint64_t longest_ms(void)
{
    uint64_t us = 0;

    for (unsigned i = 0; i < begun; i++) {
        us = calls[i].took_us > us ? calls[i].took_us : us;
    }
    return us / 1000;
}

static int end(void **state)
{
    const bool failed = w->failed;

    (void)state;
    world_fini(w);
    return failed ? -1 : 0;
}

static void a_write_takes_one_round_trip(void **state)
{
    struct node *leader = begin(MS(ROUND_TRIP_MS));

    (void)state;
    write_steadily(leader, CALLS);
    finish(leader);
    assert_int_equal(count_with(ERR_OK), CALLS);
    assert_in_range(longest_ms(), ROUND_TRIP_MS - 1, ROUND_TRIP_MS * 11 / 10);
    assert_in_range(most_in_flight, PIPELINE_ENTRIES_MAX * 3 / 4, PIPELINE_ENTRIES_MAX);
}

/* libraft commits nothing until the pipeline is full, and its newest entry has been
 * acknowledged. */
static void r18_off_takes_two_round_trips(void **state)
{
    struct node *leader = begin(MS(ROUND_TRIP_MS));

    (void)state;
    consensus_of(leader)->raftio.guard.off = RULE(GUARD_ADVANCE_COMMIT);
    write_steadily(leader, CALLS);
    finish(leader);
    assert_true(longest_ms() > ROUND_TRIP_MS * 19 / 10);
}

static void a_fast_network_has_one_entry_in_flight(void **state)
{
    struct node *leader = begin(1500);

    (void)state;
    write_steadily(leader, CALLS);
    finish(leader);
    assert_int_equal(count_with(ERR_OK), CALLS);
    assert_int_equal(most_in_flight, 1);
}

/* The writes in the pipeline have an unknown outcome. Later ones stay in the queue, and certainly
 * had no effect. */
static void a_leader_without_a_majority_fills_the_pipeline_once(void **state)
{
    struct node *leader = begin(MS(ROUND_TRIP_MS));

    (void)state;
    for (unsigned i = 0; i < 3; i++) {
        if (&w->nodes[i] != leader) {
            node_crash(&w->nodes[i]);
        }
    }
    write_steadily(leader, CALLS);
    finish(leader);
    assert_int_equal(most_in_flight, PIPELINE_ENTRIES_MAX);
    assert_in_range(count_with(ERR_OUTCOME_UNKNOWN), PIPELINE_ENTRIES_MAX, 2 * ROUND_TRIP_MS);
    assert_int_equal(count_with(ERR_OUTCOME_UNKNOWN) + count_with(ERR_NO_LEADER), CALLS);
}

/* An earlier attempt of the write might be in flight. */
static void a_refusal_waits_for_the_entries_in_flight(void **state)
{
    struct node *leader = begin(MS(ROUND_TRIP_MS));

    (void)state;
    write_steadily(leader, 1);
    world_pass(w, MS(20));
    consensus_of(leader)->config.require_leases = true;
    write_steadily(leader, 1);
    while (!calls[1].done) {
        assert_false(calls[0].done);
        watch(leader);
    }
    assert_true(calls[0].done);
    assert_int_equal(calls[0].err, ERR_OK);
    assert_int_equal(calls[1].err, ERR_NODE_DOWN);
    assert_int_equal(most_in_flight, 1);
    w->failed = false; /* the model of the history does not know this option */
}

static void a_read_does_not_wait_for_an_earlier_round(void **state)
{
    struct node *leader = begin(MS(ROUND_TRIP_MS));
    struct node *through[] = {leader, &w->nodes[(leader->index + 1) % 3]};

    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        for (begun = 0; begun < CALLS; watch(leader)) {
            struct call *next = &calls[begun++];

            *next = (struct call){.began_us = w->now_us};
            clients_read(through[i], "name", TIMEOUT_MS, &next->done, &next->err);
        }
        finish(leader);
        assert_int_equal(count_with(ERR_OK), CALLS);
        assert_in_range(longest_ms(), ROUND_TRIP_MS - 1, (i + 1) * ROUND_TRIP_MS * 11 / 10);
    }
}

/* The other two replicas commit the write first. The follower does not wait for a heartbeat. */
static void the_slowest_follower_serves_a_read_once_it_has_the_entry(void **state)
{
    enum { DISK_MS = 8, ROUNDS = 20 };
    struct node *leader = begin(200);
    struct node *slow = &w->nodes[(leader->index + 1) % 3];

    (void)state;
    slow->disk.slow_us = MS(DISK_MS);
    slow->disk.slow_until_us = UINT64_MAX;
    for (unsigned i = 0; i < ROUNDS; i++) {
        struct call *read;

        write_steadily(leader, 1);
        finish(leader);
        read = &calls[begun++];
        *read = (struct call){.began_us = w->now_us};
        clients_read(slow, "name", TIMEOUT_MS, &read->done, &read->err);
        finish(leader);
    }
    assert_int_equal(count_with(ERR_OK), 2 * ROUNDS);
    /* The time of a write is random, up to twice DISK_MS. */
    assert_in_range(longest_ms(), DISK_MS / 2, 2 * DISK_MS + 2);
}

static void write_once(struct node *leader)
{
    bool done = false;
    enum err err = ERR_OK;

    clients_put(leader, "name", TIMEOUT_MS, &done, &err);
    assert_true(world_run(w, MS(TIMEOUT_MS), directed_is_done, &done));
    assert_int_equal(err, ERR_OK);
}

static void assert_all_have_applied(struct node *leader)
{
    for (unsigned i = 0; i < w->options.replicas; i++) {
        assert_int_equal(consensus_applied_index(consensus_of(&w->nodes[i])),
                         consensus_commit_index(consensus_of(leader)));
    }
}

static void followers_apply_a_single_write_immediately(void **state)
{
    struct node *leader = begin(200);

    (void)state;
    w->tuning.disk_us = 10;
    for (unsigned i = 0; i < 20; i++) {
        world_pass(w, MS(17));
        write_once(leader);
        world_pass(w, 900);
        assert_all_have_applied(leader);
    }
}

static void a_series_of_writes_needs_no_messages_for_commits(void **state)
{
    struct node *leader = begin(200);
    const struct simnet_line *line = simnet_line(w, leader->index, (leader->index + 1) % 3);
    const unsigned sent_before = line->sent;

    (void)state;
    for (unsigned i = 0; i < CALLS; i++) {
        write_once(leader);
        world_pass(w, 300);
    }
    /* Heartbeats and slow syncs add a few. A message for each commit would double the number. */
    assert_in_range(line->sent - sent_before, CALLS, CALLS * 5 / 4);
    world_pass(w, MS(3));
    assert_all_have_applied(leader);
}

static void a_crowd_of_writers_needs_no_messages_for_commits(void **state)
{
    enum { ROUNDS = 100, WRITERS = 32 };
    struct node *leader = begin(200);
    const struct simnet_line *line = simnet_line(w, leader->index, (leader->index + 1) % 3);
    const uint64_t first_index = consensus_last_index(consensus_of(leader));
    const unsigned sent_before = line->sent;
    uint64_t entries;

    (void)state;
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = 1; i < WRITERS; i++) {
            clients_put(leader, "name", TIMEOUT_MS, NULL, NULL);
        }
        write_once(leader);
        world_pass(w, MS(4));
    }
    entries = consensus_last_index(consensus_of(leader)) - first_index;
    assert_in_range(line->sent - sent_before, entries, entries + ROUNDS / 3);
    world_pass(w, MS(6));
    assert_all_have_applied(leader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_write_takes_one_round_trip, end),
        cmocka_unit_test_teardown(r18_off_takes_two_round_trips, end),
        cmocka_unit_test_teardown(a_fast_network_has_one_entry_in_flight, end),
        cmocka_unit_test_teardown(a_leader_without_a_majority_fills_the_pipeline_once, end),
        cmocka_unit_test_teardown(a_refusal_waits_for_the_entries_in_flight, end),
        cmocka_unit_test_teardown(a_read_does_not_wait_for_an_earlier_round, end),
        cmocka_unit_test_teardown(the_slowest_follower_serves_a_read_once_it_has_the_entry, end),
        cmocka_unit_test_teardown(followers_apply_a_single_write_immediately, end),
        cmocka_unit_test_teardown(a_series_of_writes_needs_no_messages_for_commits, end),
        cmocka_unit_test_teardown(a_crowd_of_writers_needs_no_messages_for_commits, end),
    };

    return cmocka_run_group_tests_name("pipeline, directed", tests, NULL, NULL);
}
