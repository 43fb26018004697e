/*
 * Errors in our own code for links that the simulation found. Each test repeats the sequence of
 * events that showed the error.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/buf.h"
#include "directed.h"

static struct world world;
static struct world *const w = &world;

/* Replica 1 follows replica 2, in term 2. */
static void follow(void)
{
    directed_append(
        w, &(struct directed_append){.from = 2, .term = 2, .prev_index = 1, .prev_term = 1});
}

/* A replica answers an AppendEntries after the link to its sender was lost. If sending failed
 * immediately, libraft would free the entries twice. */
static void answer_without_a_link(void **state)
{
    (void)state;
    directed_begin_with_log(w, 0);
    simnet_reset(simnet_line(w, 0, 1));
    world_pass(w, MS(4)); /* the loss is reported, and the link is not open again */
    for (unsigned i = 0; i < 100 && simnet_line(w, 0, 1)->state != LINE_DOWN; i++) {
        world_step(w);
    }
    directed_append(
        w, &(struct directed_append){
               .from = 2, .term = 2, .prev_index = 1, .prev_term = 1, .count = 2, .terms = {2, 2}});
    directed_settle(w);
    assert_false(w->failed);
    directed_end(w);
}

/* Frames without an answer do not block the window (relay.h) forever. */
static void lost_answers_do_not_block(void **state)
{
    unsigned sent = 0;

    (void)state;
    directed_begin(w, 0);
    for (unsigned i = 0; i < 3 * RELAY_WINDOW; i++) {
        follow();
        clients_put(directed_node(w), "name", 50, NULL, NULL);
        directed_settle(w);
        sent += directed_take_id(w, 2, FRAME_FORWARD) != 0;
        follow();
        world_pass(w, MS(100));
    }
    assert_int_equal(sent, 3 * RELAY_WINDOW);
    assert_int_equal(w->seen[SEEN_WRITE_UNKNOWN], 3 * RELAY_WINDOW);
    assert_false(w->failed);
    directed_end(w);
}

/* Followers have sent requests to a leader that is then paused, and wait for the answers. New
 * requests must be sent to the next leader nevertheless. */
static void a_paused_leader_does_not_block_requests(void **state)
{
    struct node *old;
    bool done = false;
    enum err err = ERR_N;

    (void)state;
    directed_begin_real(w, 3);
    old = world_leader(w);
    node_pause(old, SECONDS(20));
    for (unsigned i = 0; i < 2 * RELAY_WINDOW; i++) {
        for (unsigned k = 0; k < 3; k++) {
            if (&w->nodes[k] != old) {
                clients_put(&w->nodes[k], "name", 10000, NULL, NULL);
            }
        }
        world_pass(w, MS(1));
    }
    assert_true(world_run(w, SECONDS(5), directed_another_leads, old));
    for (unsigned k = 0; k < 3; k++) {
        if (&w->nodes[k] != old && &w->nodes[k] != world_leader(w)) {
            clients_put(&w->nodes[k], "name", 500, &done, &err);
        }
    }
    world_pass(w, MS(600));
    assert_true(done);
    assert_int_equal(err, ERR_OK);
    assert_false(w->failed);
    world_fini(w);
}

/* All replicas are paused together, as on a machine that was suspended. What they had sent to each
 * other is read after the first tick. There is no reason for an election. */
static void a_pause_of_all_replicas_causes_no_election(void **state)
{
    struct node *leader;
    uint64_t term;

    (void)state;
    directed_begin_real(w, 3);
    leader = world_leader(w);
    term = consensus_term(&leader->core->consensus);
    for (unsigned i = 0; i < 50; i++) {
        uint64_t us = MS(500 + 100 * i);

        for (unsigned k = 0; k < 3; k++) {
            node_pause(&w->nodes[k], us);
        }
        world_pass(w, us + MS(300 + 7 * i));
        assert_ptr_equal(world_leader(w), leader);
        assert_int_equal(consensus_term(&leader->core->consensus), term);
    }
    assert_false(w->failed);
    world_fini(w);
}

/* A pause is no time without a leader: requests wait for one afterwards, and are not refused. */
static void a_paused_replica_still_waits_for_a_leader(void **state)
{
    bool written = false, read = false;
    enum err write_err = ERR_N, read_err = ERR_N;

    (void)state;
    directed_begin_real(w, 3);
    for (unsigned i = 0; i < 3; i++) {
        struct node *n = &w->nodes[i];

        node_pause(n, SECONDS(60));
        world_pass(w, SECONDS(60) - MS(1));
        clients_put(n, "name", 10000, &written, &write_err);
        clients_read(n, "name", 10000, &read, &read_err);
        assert_true(world_run(w, SECONDS(10), directed_is_done, &written));
        assert_true(world_run(w, SECONDS(10), directed_is_done, &read));
        assert_int_equal(write_err, ERR_OK);
        assert_true(read_err == ERR_OK || read_err == ERR_PROCESS_NOT_FOUND);
    }
    assert_false(w->failed);
    world_fini(w);
}

/* After a pause of the core, a request whose timeout is over is not executed, because its client
 * has given up. A request with some time left must be answered within this time. */
static void requests_past_their_deadline_are_not_executed(void **state)
{
    static const struct {
        uint32_t lay_ms;
        enum err err;
    } cases[] = {{999, ERR_OK}, {1000, ERR_OVERLOADED}, {60000, ERR_OVERLOADED}};

    (void)state;
    directed_begin_real(w, 1);
    world_pass(w, SECONDS(60));
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct client_call *c = clients_call(&w->nodes[0], 1000);
        bool done = false;
        enum err err = ERR_N;

        c->ret_done = &done;
        c->ret_err = &err;
        c->request.op = SERVICE_WRITE;
        c->request.since_ms = node_now_ms(&w->nodes[0]) - cases[i].lay_ms;
        c->request.command = (struct command){
            .op = COMMAND_PUT, .env_id = 1, .name = "name", .name_len = 4, .process_id = i + 1};
        clients_submit(c);
        world_pass(w, MS(50));
        assert_true(done);
        assert_int_equal(err, cases[i].err);
    }
    assert_false(w->failed);
    world_fini(w);
}

/* Ids of frames differ after a restart, so an answer to an old frame does not match a new one. */
static void lives_do_not_share_ids(void **state)
{
    uint64_t ids[2], rounds[2];

    (void)state;
    directed_begin(w, 0);
    for (unsigned i = 0; i < 2; i++) {
        follow();
        directed_settle(w);
        clients_put(directed_node(w), "name", 1000, NULL, NULL);
        clients_read(directed_node(w), "name", 1000, NULL, NULL);
        directed_settle(w);
        ids[i] = directed_take_id(w, 2, FRAME_FORWARD);
        rounds[i] = directed_take_id(w, 2, FRAME_READ_INDEX);
        assert_int_not_equal(ids[i], 0);
        assert_int_not_equal(rounds[i], 0);
        directed_restart(w);
        world_pass(w, MS(300));
    }
    assert_int_not_equal(ids[0], ids[1]);
    assert_int_not_equal(rounds[0], rounds[1]);
    directed_end(w);
}

static void answer_read_index(uint64_t id)
{
    struct buf b;

    buf_init(&b, 64);
    buf_put_u8(&b, 1);
    buf_put_u64(&b, 2);
    buf_put_u64(&b, 1);
    directed_say(w, 2, FRAME_READ_INDEX_RESULT, id, &b);
    buf_fini(&b);
    directed_settle(w);
}

/* The answer of a distant leader takes longer than the retry time. The answer to the first question
 * must be accepted. */
static void far_leader_is_understood(void **state)
{
    uint64_t first, last = 0;
    bool done = false;
    enum err err = ERR_N;

    (void)state;
    directed_begin(w, 0);
    follow();
    directed_settle(w);
    /* Every new leader is asked for its commit index once. */
    answer_read_index(directed_take_id(w, 2, FRAME_READ_INDEX));
    clients_read(directed_node(w), "name", 1000, &done, &err);
    directed_settle(w);
    first = directed_take_id(w, 2, FRAME_READ_INDEX);
    for (unsigned i = 0; i < 5; i++) {
        uint64_t id;

        follow();
        world_pass(w, MS(40));
        id = directed_take_id(w, 2, FRAME_READ_INDEX);
        last = id != 0 ? id : last;
    }
    assert_int_not_equal(last, 0);           /* the question was repeated */
    assert_in_range(last, first, first + 1); /* only the replica's own confirmation has a new id */
    answer_read_index(first);
    assert_true(done);
    assert_int_equal(err, ERR_PROCESS_NOT_FOUND);
    assert_false(w->failed);
    directed_end(w);
}

/* A replica that answers that it does not lead is asked again only after the retry time. */
static void refusals_slow_down(void **state)
{
    unsigned sent = 0;
    struct buf b;

    (void)state;
    directed_begin(w, 0);
    follow();
    directed_settle(w);
    clients_put(directed_node(w), "name", 500, NULL, NULL);
    buf_init(&b, 64);
    for (unsigned i = 0; i < 200; i++) {
        uint64_t id;

        follow();
        world_pass(w, MS(1));
        id = directed_take_id(w, 2, FRAME_FORWARD);
        if (id == 0) {
            continue;
        }
        sent++;
        buf_reset(&b);
        buf_put_u32(&b, 1);
        buf_put_u32(&b, 0);
        buf_put_u8(&b, 64); /* no leader */
        directed_say(w, 2, FRAME_FORWARD_RESULT, id, &b);
    }
    buf_fini(&b);
    assert_in_range(sent, 2, 10);
    directed_end(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(answer_without_a_link),
        cmocka_unit_test(lost_answers_do_not_block),
        cmocka_unit_test(lives_do_not_share_ids),
        cmocka_unit_test(far_leader_is_understood),
        cmocka_unit_test(refusals_slow_down),
        cmocka_unit_test(a_paused_leader_does_not_block_requests),
        cmocka_unit_test(a_pause_of_all_replicas_causes_no_election),
        cmocka_unit_test(a_paused_replica_still_waits_for_a_leader),
        cmocka_unit_test(requests_past_their_deadline_are_not_executed),
    };

    return cmocka_run_group_tests_name("links, directed", tests, NULL, NULL);
}
