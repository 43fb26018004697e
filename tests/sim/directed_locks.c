/*
 * The times that docs/locks.md promises to clients of locks. Random runs have faults nearly all the
 * time, so they cannot check them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "clients_nodes.h"
#include "core/core_internal.h"
#include "directed.h"
#include "model.h"
#include "raft_fsm/registry/registry_locks.h"

/* Sessions of clients_locks.h, in the order of the queue. */
enum { HOLDER = 1, FIRST = 2, SECOND = 6 };

enum {
    TTL_MS = 20000,
    POLL_MS = 10000,
    TIMEOUT_MS = 3000,
    ELECTION_MS = 3000,
    SKIP_MS = 2000, /* until a client that has disconnected is passed over */
    NEW_MS = 500,   /* until a poll reports a new ticket */
    SOON_MS = 100,
};

static const struct command name = {.env_id = 1, .name = "a", .name_len = 1};

static struct world world;
static struct world *const w = &world;

/* Returns the i-th replica that runs and does not lead. */
static struct node *follower(unsigned i)
{
    for (unsigned k = 0; k < w->options.replicas; k++) {
        struct node *n = &w->nodes[k];

        if (n->up && n != world_leader(w) && i-- == 0) {
            return n;
        }
    }
    fail_msg("no replica is left");
    return NULL;
}

static void ask(struct client_call *c)
{
    bool done = false;
    enum err err = ERR_OK;

    c->ret_done = &done;
    c->ret_err = &err;
    clients_submit(c);
    assert_true(world_run(w, MS(TIMEOUT_MS), directed_is_done, &done));
    assert_int_equal(err, ERR_OK);
}

static void ask_for(enum service_op op, const struct command *command)
{
    struct client_call *c = clients_call(follower(0), TIMEOUT_MS);

    c->request.op = op;
    c->request.command = *command;
    ask(c);
}

static void take_lease(uint64_t node_id, uint32_t ttl_ms)
{
    ask_for(SERVICE_WRITE, &(struct command){.op = COMMAND_NODE_UP,
                                             .flags = COMMAND_INCARNATION,
                                             .node_id = node_id,
                                             .node.ttl_ms = ttl_ms});
}

static void acquire(uint64_t node_id)
{
    struct client_call *c = clients_call(follower(0), TIMEOUT_MS);

    clients_locks_fill_acquire(c, node_id, name.name);
    ask(c);
}

static uint64_t owner(void)
{
    return model_now(&w->history, model_name(&w->history, &name)).owner.node_id;
}

/* Releases the first ticket of the node. */
static void release(uint64_t node_id)
{
    struct client_call *c = clients_call(follower(0), TIMEOUT_MS);
    struct holder *t = w->holders.rows;

    while (t->owner.node_id != node_id) {
        t++;
    }
    clients_locks_fill_release(c, t);
    ask(c);
}

/* Returns a poll that waits at `n`. It is valid until *ret_done is set. */
static struct client_call *poll_at(struct node *n, uint64_t node_id, bool *ret_done)
{
    struct client_call *c = clients_call(n, TIMEOUT_MS);

    *ret_done = false;
    clients_locks_fill_poll(c, node_id, POLL_MS);
    c->request.locks_after = registry_locks_version(world_leader(w)->core->consensus.fsm.registry);
    c->ret_done = ret_done;
    clients_submit(c);
    world_pass(w, MS(SOON_MS));
    return c;
}

static void disconnect(struct client_call *poll)
{
    atomic_store(&poll->request.gone, true);
    world_pass(w, MS(SKIP_MS));
}

static bool has_locks(struct world *of, void *data)
{
    (void)data;
    return of->history.locks.enabled;
}

static void begin(uint32_t holder_ttl_ms)
{
    directed_begin_real(w, 3);
    assert_true(world_run(w, MS(TIMEOUT_MS), has_locks, NULL));
    world_pass(w, MS(SOON_MS));
    take_lease(HOLDER, holder_ttl_ms);
    take_lease(FIRST, TTL_MS);
    take_lease(SECOND, TTL_MS);
    acquire(HOLDER);
    acquire(FIRST);
    acquire(SECOND);
    assert_int_equal(owner(), HOLDER);
}

static void end(void)
{
    assert_false(w->failed);
    world_fini(w);
}

static void change_leader(void)
{
    struct node *old = world_leader(w);

    node_crash(old);
    assert_true(world_run(w, MS(ELECTION_MS), directed_another_leads, old));
}

static void holding_and_waiting_write_nothing(void **state)
{
    bool done[2];
    uint64_t index;

    (void)state;
    begin(TTL_MS);
    index = w->history.last_commit;
    poll_at(follower(0), HOLDER, &done[0]);
    poll_at(follower(1), FIRST, &done[1]);
    ask_for(SERVICE_HEARTBEAT, &(struct command){.node_id = HOLDER});
    world_pass(w, MS(POLL_MS / 2));
    assert_false(done[0] || done[1]);
    assert_true(world_run(w, MS(POLL_MS), directed_is_done, &done[1]));
    assert_int_equal(w->history.last_commit, index);
    end();
}

static void only_the_clients_concerned_are_told_and_at_once(void **state)
{
    struct command remove = name;
    bool holder, first, second;

    (void)state;
    begin(TTL_MS);
    poll_at(follower(1), HOLDER, &holder);
    poll_at(follower(1), FIRST, &first);
    poll_at(follower(1), SECOND, &second);
    remove.op = COMMAND_REMOVE;
    ask_for(SERVICE_WRITE, &remove);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &holder));
    assert_false(first);
    assert_int_equal(owner(), 0);
    release(HOLDER);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &first));
    world_pass(w, MS(SOON_MS));
    assert_false(second);
    end();
}

static void a_poll_reports_a_new_ticket_after_a_delay(void **state)
{
    static const char *const names[] = {"a", "b"}; /* one is taken, and one is free */

    (void)state;
    begin(TTL_MS);
    for (unsigned i = 0; i < 2; i++) {
        struct client_call *c;
        bool done;

        poll_at(follower(1), FIRST, &done);
        c = clients_call(follower(0), TIMEOUT_MS);
        clients_locks_fill_acquire(c, FIRST, names[i]);
        ask(c);
        world_pass(w, MS(SOON_MS));
        assert_false(done);
        assert_true(world_run(w, MS(NEW_MS), directed_is_done, &done));
    }
    end();
}

static void a_waiter_that_disconnects_is_passed_over_and_keeps_its_place(void **state)
{
    bool done;

    (void)state;
    begin(TTL_MS);
    disconnect(poll_at(follower(0), FIRST, &done));
    release(owner());
    assert_int_equal(owner(), SECOND);
    acquire(HOLDER);
    poll_at(follower(1), FIRST, &done);
    release(owner());
    assert_int_equal(owner(), FIRST);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &done));
    end();
}

static void a_disconnect_that_is_noticed_late_is_taken_back(void **state)
{
    struct client_call *old;
    bool done[2];

    (void)state;
    begin(TTL_MS);
    old = poll_at(follower(0), FIRST, &done[0]);
    poll_at(follower(1), FIRST, &done[1]);
    disconnect(old);
    assert_int_equal(w->seen[SEEN_LOCK_AWAY], 1);
    assert_int_equal(w->seen[SEEN_LOCK_BACK], 1);
    release(owner());
    assert_int_equal(owner(), FIRST);
    end();
}

/* The holder releases just after a connection of the first waiter has ended. */
static void release_during_roll_call(void)
{
    bool done;
    struct client_call *poll = poll_at(follower(0), FIRST, &done);

    atomic_store(&poll->request.gone, true);
    assert_true(world_run(w, MS(SKIP_MS), directed_is_done, &done));
    assert_int_equal(w->seen[SEEN_LOCK_AWAY], 1);
    release(HOLDER);
    assert_int_equal(owner(), 0);
}

static void a_waiter_keeps_its_turn_between_two_polls(void **state)
{
    bool done;

    (void)state;
    begin(TTL_MS);
    release_during_roll_call();
    poll_at(follower(1), FIRST, &done);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &done));
    assert_int_equal(owner(), FIRST);
    end();
}

static void a_new_leader_ends_the_roll_call_of_a_dead_waiter(void **state)
{
    (void)state;
    begin(TTL_MS);
    release_during_roll_call();
    change_leader();
    world_pass(w, MS(SKIP_MS));
    assert_int_equal(owner(), SECOND);
    end();
}

static void the_order_outlasts_the_leader(void **state)
{
    bool done;

    (void)state;
    begin(TTL_MS);
    poll_at(world_leader(w), FIRST, &done);
    change_leader();
    release(owner());
    assert_int_equal(owner(), FIRST);
    release(owner());
    assert_int_equal(owner(), SECOND);
    end();
}

static void a_new_leader_restarts_a_timer_and_heartbeats_do_not(void **state)
{
    enum { SHORT_MS = 2000, BEAT_MS = 100 };
    uint64_t since_us;

    (void)state;
    begin(SHORT_MS);
    take_lease(HOLDER, SHORT_MS);
    world_pass(w, MS(SHORT_MS - SOON_MS));
    change_leader();
    since_us = w->now_us;
    while (owner() == 0 && w->now_us < since_us + MS(TTL_MS)) {
        ask_for(SERVICE_HEARTBEAT, &(struct command){.node_id = HOLDER});
        world_pass(w, MS(BEAT_MS));
    }
    assert_int_equal(owner(), FIRST);
    assert_in_range(w->now_us - since_us, MS(SHORT_MS), MS(SHORT_MS + 4 * BEAT_MS));
    end();
}

static bool has_applied_all(struct world *of, void *data)
{
    const struct consensus *c = data;

    (void)of;
    assert_in_range(c->pipeline.tickets, 0, PIPELINE_TICKETS_MAX + REGISTRY_LOCKS_STEP);
    return c->queued == 0 && c->pipeline.count == 0;
}

static void commands_about_many_tickets_are_spread_over_entries(void **state)
{
    enum { TICKETS = 16, ENTRIES = 3 };
    const struct command back = {.op = COMMAND_LOCKS_BACK, .node_id = FIRST};
    struct core *leader;
    uint64_t before;

    (void)state;
    begin(TTL_MS);
    for (unsigned i = 1; i < TICKETS; i++) {
        acquire(FIRST);
    }
    leader = world_leader(w)->core;
    before = leader->consensus.stats.entries_proposed;
    for (unsigned i = 0; i < ENTRIES * PIPELINE_TICKETS_MAX / TICKETS; i++) {
        assert_true(core_decree(leader, &back));
    }
    assert_true(world_run(w, MS(TIMEOUT_MS), has_applied_all, &leader->consensus));
    assert_int_equal(leader->consensus.stats.entries_proposed - before, ENTRIES);
    end();
}

/* Random runs rarely grant one name this often. */
static void a_full_record_drops_its_oldest_holder(void **state)
{
    (void)state;
    begin(TTL_MS);
    for (size_t i = 0; i < MODEL_HOLDERS_MAX; i++) {
        struct client_call *c = clients_call(follower(0), TIMEOUT_MS);

        acquire(HOLDER);
        clients_locks_fill_release(c, &w->holders.rows[i]);
        ask(c);
    }
    assert_int_equal(w->seen[SEEN_SINGLETON_OMITTED], 1);
    end();
}

static void steer(enum singleton_action action)
{
    struct client_call *c = clients_call(follower(0), TIMEOUT_MS);

    clients_locks_fill_steering(c, model_name(&w->history, &name), action);
    ask(c);
}

static void a_pause_and_its_end_are_told_at_once(void **state)
{
    bool holder, first;

    (void)state;
    begin(TTL_MS);
    poll_at(follower(1), HOLDER, &holder);
    steer(SINGLETON_PAUSE);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &holder));
    assert_int_equal(owner(), HOLDER);
    release(HOLDER);
    change_leader();
    poll_at(follower(0), FIRST, &first);
    assert_int_equal(owner(), 0);
    assert_false(first);
    steer(SINGLETON_RESUME);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &first));
    assert_int_equal(owner(), FIRST);
    end();
}

static void a_chosen_waiter_that_disconnects_is_passed_over(void **state)
{
    bool done;

    (void)state;
    begin(TTL_MS);
    steer(SINGLETON_MOVE);
    disconnect(poll_at(follower(1), FIRST, &done));
    release(HOLDER);
    assert_int_equal(owner(), SECOND);
    assert_int_equal(w->seen[SEEN_CHOICE_PASSED], 1);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(holding_and_waiting_write_nothing),
        cmocka_unit_test(only_the_clients_concerned_are_told_and_at_once),
        cmocka_unit_test(a_poll_reports_a_new_ticket_after_a_delay),
        cmocka_unit_test(a_waiter_that_disconnects_is_passed_over_and_keeps_its_place),
        cmocka_unit_test(a_disconnect_that_is_noticed_late_is_taken_back),
        cmocka_unit_test(a_waiter_keeps_its_turn_between_two_polls),
        cmocka_unit_test(a_new_leader_ends_the_roll_call_of_a_dead_waiter),
        cmocka_unit_test(the_order_outlasts_the_leader),
        cmocka_unit_test(a_new_leader_restarts_a_timer_and_heartbeats_do_not),
        cmocka_unit_test(commands_about_many_tickets_are_spread_over_entries),
        cmocka_unit_test(a_full_record_drops_its_oldest_holder),
        cmocka_unit_test(a_pause_and_its_end_are_told_at_once),
        cmocka_unit_test(a_chosen_waiter_that_disconnects_is_passed_over),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
