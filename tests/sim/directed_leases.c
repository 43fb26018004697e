/*
 * Leases during failures of the leader. The model (model_nodes.h) checks that no lease ends early,
 * and that no heartbeat succeeds after the end of a lease. These tests produce situations that
 * random runs seldom contain.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "clients_nodes.h"
#include "directed.h"

enum { NODE = 1, TTL_MS = 2000, ELECTION_MS = 3000, AFTER_MS = 1000 };

static struct world world;
static struct world *const w = &world;

static bool is_down(struct world *of, void *data)
{
    (void)data;
    return model_nodes_down(&of->history.nodes, NODE);
}

/* Requests a lease, or sends a heartbeat if ttl_ms is 0, and waits for the answer. */
static enum err ask(struct node *n, uint32_t ttl_ms)
{
    bool done = false;
    enum err err = ERR_OK;

    clients_nodes_lease(n, NODE, ttl_ms, &done, &err);
    assert_true(world_run(w, SECONDS(10), directed_is_done, &done));
    return err;
}

/* Returns a replica that does not lead and is not paused. */
static struct node *follower(void)
{
    for (unsigned i = 0; i < w->options.replicas; i++) {
        struct node *n = &w->nodes[i];

        if (n->up && !node_paused(n) && n != world_leader(w)) {
            return n;
        }
    }
    fail_msg("no replica is left");
    return NULL;
}

static uint64_t wait_down(uint64_t at_most_ms)
{
    const uint64_t begun_us = w->now_us;

    assert_true(world_run(w, MS(at_most_ms), is_down, NULL));
    return (w->now_us - begun_us) / 1000;
}

static void end(void)
{
    assert_false(w->failed);
    world_fini(w);
}

static void a_lease_ends_in_time(void **state)
{
    (void)state;
    directed_begin_real(w, 3);
    assert_int_equal(ask(follower(), TTL_MS), ERR_OK);
    for (unsigned i = 0; i < 20; i++) {
        world_pass(w, MS(TTL_MS / 3));
        assert_int_equal(ask(&w->nodes[i % 3], 0), ERR_OK);
    }
    assert_in_range(wait_down(TTL_MS + AFTER_MS), TTL_MS - 10, TTL_MS + AFTER_MS);
    assert_int_equal(ask(follower(), 0), ERR_NODE_NOT_FOUND);
    end();
}

static void a_new_leader_grants_the_full_time(void **state)
{
    struct node *old;

    (void)state;
    directed_begin_real(w, 3);
    assert_int_equal(ask(follower(), TTL_MS), ERR_OK);
    world_pass(w, MS(TTL_MS - 100));
    old = world_leader(w);
    node_crash(old);
    assert_true(world_run(w, MS(ELECTION_MS), directed_another_leads, old));
    assert_in_range(wait_down(TTL_MS + AFTER_MS), TTL_MS - 10, TTL_MS + AFTER_MS);
    end();
}

/* A leader continues after a pause that is longer than the lease. In its own view the lease has
 * expired, but its proposal to end the lease has no effect. */
static void a_paused_leader_ends_no_lease(void **state)
{
    struct node *old;
    uint64_t woken_us;

    (void)state;
    directed_begin_real(w, 3);
    assert_int_equal(ask(follower(), TTL_MS), ERR_OK);
    old = world_leader(w);
    node_pause(old, MS(3 * TTL_MS));
    woken_us = w->now_us + MS(3 * TTL_MS);
    assert_true(world_run(w, MS(ELECTION_MS), directed_another_leads, old));
    while (w->now_us < woken_us + MS(TTL_MS)) {
        assert_int_equal(ask(follower(), 0), ERR_OK);
        world_pass(w, MS(TTL_MS / 4));
    }
    assert_false(node_leads(old));
    assert_false(is_down(w, NULL));
    end();
}

/* While a leader is paused, the lease ends under another leader. The old leader continues, and
 * receives a heartbeat before it learns of this. The heartbeat must not succeed. */
static void a_paused_leader_renews_no_ended_lease(void **state)
{
    struct node *old;
    uint64_t woken_us;
    bool done = false;
    enum err err = ERR_OK;

    (void)state;
    directed_begin_real(w, 3);
    assert_int_equal(ask(follower(), TTL_MS), ERR_OK);
    old = world_leader(w);
    woken_us = w->now_us + MS(4 * TTL_MS);
    node_pause(old, MS(4 * TTL_MS));
    wait_down(ELECTION_MS + TTL_MS + AFTER_MS);
    /* Sent during the pause, so that it is the first event after the pause. */
    world_pass(w, woken_us - w->now_us - MS(1));
    clients_nodes_lease(old, NODE, 0, &done, &err);
    assert_true(world_run(w, SECONDS(10), directed_is_done, &done));
    assert_int_equal(err, ERR_NODE_NOT_FOUND);
    end();
}

/* The time of the pause, in which no heartbeat could arrive, is added to the lease. */
static void a_pause_of_the_only_replica_is_added_to_leases(void **state)
{
    (void)state;
    directed_begin_real(w, 1);
    assert_int_equal(ask(&w->nodes[0], TTL_MS), ERR_OK);
    world_pass(w, MS(TTL_MS / 2));
    node_pause(&w->nodes[0], MS(3 * TTL_MS));
    world_pass(w, MS(3 * TTL_MS));
    assert_in_range(wait_down(TTL_MS + AFTER_MS), TTL_MS / 2 - 50, TTL_MS / 2 + AFTER_MS);
    end();
}

/* --- A leader without a majority ------------------------------------------------------ */

enum { OUTAGE_MS = 2 * TTL_MS, PATIENT_ELECTION_MS = 5 * TTL_MS, SLACK_MS = 100 };

/* Returns a leader that keeps its role during an outage. The node has just got its lease. */
static struct node *begin_patient(void)
{
    directed_begin_real(w, 3);
    for (unsigned i = 0; i < 3; i++) {
        raft_set_election_timeout(&w->nodes[i].core->consensus.raft, PATIENT_ELECTION_MS);
    }
    assert_int_equal(ask(follower(), TTL_MS), ERR_OK);
    return world_leader(w);
}

static void pause_followers(uint64_t length_ms)
{
    node_pause(follower(), MS(length_ms));
    node_pause(follower(), MS(length_ms));
}

/* Also if the majority is lost just before the end of the lease. */
static void a_waiting_heartbeat_keeps_its_lease(void **state)
{
    (void)state;
    for (unsigned left_ms = SLACK_MS; left_ms < TTL_MS; left_ms += SLACK_MS) {
        struct node *leader = begin_patient();

        world_pass(w, MS(TTL_MS - left_ms));
        pause_followers(OUTAGE_MS);
        clients_nodes_lease(leader, NODE, 0, NULL, NULL); /* it times out */
        world_pass(w, MS(OUTAGE_MS + SLACK_MS));
        assert_int_equal(ask(leader, 0), ERR_OK);
        assert_ptr_equal(world_leader(w), leader);
        end();
    }
}

/* The leader sees no heartbeat until some time after the outage. */
static void a_heartbeat_may_follow_an_outage(void **state)
{
    (void)state;
    for (unsigned left_ms = LEASES_UNCONFIRMED_MS + 10; left_ms < TTL_MS; left_ms += SLACK_MS / 2) {
        begin_patient();
        world_pass(w, MS(TTL_MS - left_ms));
        pause_followers(OUTAGE_MS);
        world_pass(w, MS(OUTAGE_MS + LEASES_OUTAGE_MS - SLACK_MS));
        assert_int_equal(ask(follower(), 0), ERR_OK);
        end();
    }
}

static void a_dead_node_gets_the_rest_of_its_lease_after_an_outage(void **state)
{
    (void)state;
    begin_patient();
    pause_followers(OUTAGE_MS);
    world_pass(w, MS(OUTAGE_MS));
    assert_in_range(wait_down(TTL_MS), TTL_MS - LEASES_UNCONFIRMED_MS - SLACK_MS, TTL_MS);
    end();
}

static void a_pause_of_all_replicas_is_added_once(void **state)
{
    struct node *leader = begin_patient();

    (void)state;
    world_pass(w, MS(TTL_MS / 2));
    pause_followers(OUTAGE_MS);
    node_pause(leader, MS(OUTAGE_MS));
    world_pass(w, MS(OUTAGE_MS));
    assert_in_range(wait_down(TTL_MS), TTL_MS / 2 - SLACK_MS, TTL_MS / 2 + SLACK_MS);
    end();
}

static void delay_responses(struct node *leader, uint64_t delay_ms)
{
    for (unsigned i = 0; i < 3; i++) {
        simnet_line(w, i, leader->index)->extra_us = MS(delay_ms);
    }
}

/* Returns the leader, whose round trips have taken `delay_ms` for some time. The lease is new. */
static struct node *begin_slow(uint64_t delay_ms)
{
    struct node *leader = begin_patient();

    assert_int_equal(ask(leader, 10 * TTL_MS), ERR_OK);
    delay_responses(leader, delay_ms);
    world_pass(w, MS(2 * TTL_MS));
    assert_int_equal(ask(leader, TTL_MS), ERR_OK);
    return leader;
}

static void a_slow_link_does_not_keep_a_dead_node(void **state)
{
    (void)state;
    for (unsigned delay_ms = 0; delay_ms <= 1200; delay_ms += 200) {
        begin_slow(delay_ms);
        /* The expiry needs one commit. */
        assert_in_range(wait_down(5 * TTL_MS), TTL_MS - 10, TTL_MS + delay_ms + SLACK_MS);
        end();
    }
}

/* Heartbeats do not succeed, but the majority responds, so the leases advance. */
static void a_heartbeat_that_times_out_keeps_its_lease(void **state)
{
    enum { LONG_TTL_MS = 5 * TTL_MS };
    struct node *leader = begin_patient();

    (void)state;
    assert_int_equal(ask(leader, LONG_TTL_MS), ERR_OK);
    delay_responses(leader, PATIENT_ELECTION_MS / 2);
    for (unsigned i = 0; i < 8; i++) {
        assert_int_not_equal(ask(leader, 0), ERR_OK);
        world_pass(w, MS(LONG_TTL_MS / 3));
        assert_false(is_down(w, NULL));
    }
    assert_ptr_equal(world_leader(w), leader);
    end();
}

static void an_outage_behind_a_slow_link_is_added_to_leases(void **state)
{
    enum { DELAY_MS = 1200 };

    (void)state;
    begin_slow(DELAY_MS);
    pause_followers(OUTAGE_MS);
    world_pass(w, MS(OUTAGE_MS + SLACK_MS));
    assert_int_equal(ask(world_leader(w), 0), ERR_OK);
    end();
}

/* --- Names and frames ------------------------------------------------------------------- */

enum { QUEUED = COMMAND_BATCH_COUNT_MAX + 100 };

struct queued_put {
    struct proposal proposal; /* first */
    struct command command;
    char name[8];
};

static unsigned refused;

static void on_refused(struct proposal *p, enum err err, const struct verdict *v)
{
    (void)p;
    assert_int_equal(err, ERR_OK);
    assert_int_equal(v->err, ERR_NODE_DOWN);
    refused++;
}

/* Queues all puts in one turn. */
static void queue_puts(struct node *n, void *arg)
{
    struct queued_put *puts = arg;

    n->core->consensus.config.require_leases = true;
    for (unsigned i = 0; i < QUEUED; i++) {
        struct queued_put *q = &puts[i];

        (void)snprintf(q->name, sizeof q->name, "%u", i);
        q->command = (struct command){.op = COMMAND_PUT,
                                      .env_id = 1,
                                      .name = q->name,
                                      .name_len = strlen(q->name),
                                      .node_id = NODE,
                                      .process_id = 1};
        q->proposal = (struct proposal){.command = &q->command, .done = on_refused};
        assert_int_equal(consensus_propose(&n->core->consensus, &q->proposal), ERR_OK);
    }
}

/* Also those that would not have fitted into the entry with the refused ones. */
static void no_name_is_registered_without_a_lease(void **state)
{
    struct queued_put *puts = mem_zalloc(QUEUED, sizeof *puts);

    (void)state;
    directed_begin_real(w, 1);
    refused = 0;
    assert_true(node_run(&w->nodes[0], queue_puts, puts));
    world_pass(w, MS(AFTER_MS));
    assert_int_equal(refused, QUEUED);
    assert_int_equal(registry_count(w->nodes[0].core->consensus.fsm.registry), 0);
    free(puts);
    end();
}

struct bad_frame {
    struct frame frame;
    enum err err;
};

static void give(struct node *n, void *arg)
{
    struct bad_frame *b = arg;

    b->err = core_on_frame(n->core, 2, &b->frame);
}

/* Questions and answers whose count does not match their length, and an answer without a question.
 * */
static void frames_that_lie_are_refused(void **state)
{
    static const struct {
        enum frame_type type;
        uint32_t count, zero;
        size_t len;
        enum err err;
    } cases[] = {
        {FRAME_LEASE_ASK, 0, 0, 8, ERR_MALFORMED},
        {FRAME_LEASE_ASK, 1, 0, 8, ERR_MALFORMED},
        {FRAME_LEASE_ASK, 1, 0, 23, ERR_MALFORMED},
        {FRAME_LEASE_ASK, 1, 1, 24, ERR_MALFORMED},
        {FRAME_LEASE_ASK, 1, 0, 40, ERR_MALFORMED},
        {FRAME_LEASE_ASK, UINT32_MAX, 0, 24, ERR_MALFORMED},
        {FRAME_LEASE_ASK, 0, 0, 4, ERR_MALFORMED},
        {FRAME_LEASE_ASK, 1, 0, 24, ERR_OK},
        {FRAME_LEASE_ASK, 2, 0, 40, ERR_OK},
        {FRAME_LEASE_RESULT, 1, 0, 8, ERR_MALFORMED},
        {FRAME_LEASE_RESULT, 1, 0, 35, ERR_MALFORMED},
        {FRAME_LEASE_RESULT, UINT32_MAX, 0, 36, ERR_MALFORMED},
        {FRAME_LEASE_RESULT, 1, 0, 36, ERR_OK},
    };

    (void)state;
    directed_begin_real(w, 3);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint8_t payload[64] = {(uint8_t)cases[i].count, (uint8_t)(cases[i].count >> 8),
                               (uint8_t)(cases[i].count >> 16), (uint8_t)(cases[i].count >> 24),
                               (uint8_t)cases[i].zero};
        struct bad_frame b = {.frame = {.type = cases[i].type,
                                        .id = 1 + i,
                                        .payload = payload,
                                        .payload_len = cases[i].len}};

        assert_true(node_run(&w->nodes[0], give, &b));
        assert_int_equal(b.err, cases[i].err);
    }
    world_pass(w, MS(TTL_MS));
    end();
}

static void a_long_lease_lasts_its_whole_time(void **state)
{
    const uint32_t ttl_ms = COMMAND_TTL_MAX_MS + 10 * TTL_MS;

    (void)state;
    directed_begin_real(w, 3);
    assert_int_equal(ask(follower(), TTL_MS), ERR_OK);
    assert_int_equal(ask(follower(), ttl_ms), ERR_OK);
    assert_int_equal(ask(follower(), 0), ERR_OK);
    assert_in_range(wait_down(ttl_ms + AFTER_MS), ttl_ms - 10, ttl_ms + AFTER_MS);
    end();
}

/* --- The limits on the number of leases (model_spare.h) ----------------------------- */

enum {
    CHURNING = 64, /* nodes that come and go, with the lowest ids */
    FILL_BURST = 1024,
    CHURN_BURST = 30,
    CHURN_ROUNDS = 24,
    ROUNDS_PER_CRASH = 8,
    ENTRIES_PER_SNAPSHOT = 16,
};

static bool is_idle(struct world *of, void *data)
{
    (void)data;
    for (unsigned i = 0; i < of->options.replicas; i++) {
        if (!core_ready(of->nodes[i].core)) {
            return false;
        }
    }
    return list_empty(&of->clients.open) && world_leader(of) != NULL;
}

static struct command ordinary_lease(uint64_t index)
{
    return (struct command){.op = COMMAND_NODE_UP,
                            .node_id = MODEL_SPARE_FIRST_ID + index,
                            .node.ttl_ms = COMMAND_TTL_MAX_MS};
}

/* Client 0 has no name. */
static void set_client(struct command *k, unsigned client)
{
    if (client > 0) {
        k->flags |= COMMAND_AUTHORED;
        k->context = (struct command_context){
            .name = "abc", .name_len = (uint8_t)client, .own_leases = rng_chance(&w->rng, 500)};
    }
}

static void fill_leases(unsigned from, unsigned to, unsigned client)
{
    for (unsigned i = from; i < to; i++) {
        struct command k = ordinary_lease(i);

        set_client(&k, client);
        clients_nodes_write(world_leader(w), &k, NULL, NULL);
        if (i % FILL_BURST == 0 || i == to - 1) {
            assert_true(world_run(w, SECONDS(10), is_idle, NULL));
        }
    }
}

/* The verdict of a revocation shows whether an ended lease is still known. */
static void submit_churn(unsigned clients)
{
    struct command k = ordinary_lease(rng_below(&w->rng, CHURNING));

    if (rng_chance(&w->rng, 400)) {
        k = (struct command){.op = COMMAND_NODE_DOWN, .node_id = k.node_id};
    } else if (rng_chance(&w->rng, 500)) {
        clients_nodes_make_spare(w, &k);
    }
    set_client(&k, (unsigned)rng_below(&w->rng, clients));
    clients_nodes_write(follower(), &k, NULL, NULL);
}

static void churn_leases(unsigned clients)
{
    for (unsigned round = 1; round <= CHURN_ROUNDS; round++) {
        struct node *leader = world_leader(w);

        for (unsigned i = 0; i < CHURN_BURST; i++) {
            submit_churn(clients);
        }
        if (round % ROUNDS_PER_CRASH == 1) {
            node_crash(leader);
            node_start(leader);
        }
        assert_true(world_run(w, SECONDS(10), is_idle, NULL));
    }
}

/* Replicas that start from a snapshot must refuse and forget the same leases as the others. */
static void spare_leases_yield_at_the_limits(void **state)
{
    const unsigned half = MODEL_SPARE_RUNNING_MAX + CHURNING / 2;

    (void)state;
    directed_begin_real(w, 3);
    w->tuning.snapshot_threshold = ENTRIES_PER_SNAPSHOT; /* from the next start of a replica */
    fill_leases(CHURNING, half, 0);
    churn_leases(1);
    assert_in_range(w->seen[SEEN_SPARE_REFUSED], 10, UINT32_MAX);
    fill_leases(half, MODEL_SPARE_KNOWN_MAX + CHURNING / 4, 0);
    churn_leases(1);
    assert_in_range(w->seen[SEEN_SPARE_FORGOTTEN], 10, UINT32_MAX);
    end();
}

/* Two clients have taken all that they can get. Two others have few. */
static void modest_clients_get_the_reserve_and_keep_their_leases(void **state)
{
    const unsigned full = CHURNING + MODEL_SPARE_KNOWN_MAX;
    const unsigned half_reserve = (MODEL_SPARE_PLACES - MODEL_SPARE_KNOWN_MAX) / 2;
    const struct model_spare *m = &w->history.spare;

    (void)state;
    directed_begin_real(w, 3);
    w->tuning.snapshot_threshold = ENTRIES_PER_SNAPSHOT;
    fill_leases(CHURNING, full + 1, 0);
    assert_int_equal(m->running, MODEL_SPARE_KNOWN_MAX);
    fill_leases(full, MODEL_SPARE_IDS, 1);
    assert_int_equal(m->from_reserve, half_reserve);
    churn_leases(MODEL_SPARE_CLIENTS);
    assert_in_range(m->from_reserve, half_reserve + 10, UINT32_MAX);
    assert_in_range(m->forbidden, 10, UINT32_MAX);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lease_ends_in_time),
        cmocka_unit_test(a_new_leader_grants_the_full_time),
        cmocka_unit_test(a_paused_leader_ends_no_lease),
        cmocka_unit_test(a_paused_leader_renews_no_ended_lease),
        cmocka_unit_test(a_pause_of_the_only_replica_is_added_to_leases),
        cmocka_unit_test(a_waiting_heartbeat_keeps_its_lease),
        cmocka_unit_test(a_heartbeat_may_follow_an_outage),
        cmocka_unit_test(a_dead_node_gets_the_rest_of_its_lease_after_an_outage),
        cmocka_unit_test(a_pause_of_all_replicas_is_added_once),
        cmocka_unit_test(a_slow_link_does_not_keep_a_dead_node),
        cmocka_unit_test(a_heartbeat_that_times_out_keeps_its_lease),
        cmocka_unit_test(an_outage_behind_a_slow_link_is_added_to_leases),
        cmocka_unit_test(no_name_is_registered_without_a_lease),
        cmocka_unit_test(frames_that_lie_are_refused),
        cmocka_unit_test(a_long_lease_lasts_its_whole_time),
        cmocka_unit_test(spare_leases_yield_at_the_limits),
        cmocka_unit_test(modest_clients_get_the_reserve_and_keep_their_leases),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
