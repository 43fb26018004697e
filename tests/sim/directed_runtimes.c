/*
 * Lunatic nodes that have the same address: one replaced the other, or both run on different
 * machines. Random runs have no addresses.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "clients_nodes.h"
#include "directed.h"
#include "model.h"
#include "raft_fsm/commands/command.h"
#include "runtime_list.h"

enum { TTL_MS = 20000, POLL_MS = 5000, AFTER_MS = 500, ELECTION_MS = 3000 };

enum { STANDBY = 1, RESTART_MS = 2000 };

static const struct command name = {.env_id = 1, .name = "a", .name_len = 1};

static struct world world;
static struct world *const w = &world;

static enum err ask(const struct command *c)
{
    bool done = false;
    enum err err = ERR_OK;

    clients_nodes_write(&w->nodes[w->steps % w->options.replicas], c, &done, &err);
    assert_true(world_run(w, SECONDS(10), directed_is_done, &done));
    return err;
}

static enum err beat(struct node *n, uint64_t id)
{
    bool done = false;
    enum err err = ERR_OK;

    clients_nodes_lease(n, id, 0, &done, &err);
    assert_true(world_run(w, SECONDS(10), directed_is_done, &done));
    return err;
}

static bool is_up(const struct node *n, uint64_t id)
{
    const struct runtime_list_node *found = runtime_list_find(n->runtime_list, id);

    return found != NULL && found->up;
}

static void take_lease(uint64_t id, const char *address, uint32_t ttl_ms)
{
    const struct command up = {
        .op = COMMAND_NODE_UP,
        .node_id = id,
        .node = {.ttl_ms = ttl_ms, .address = address, .address_len = strlen(address)}};

    assert_int_equal(ask(&up), ERR_OK);
}

static uint64_t start(const char *address)
{
    const struct command join = {.op = COMMAND_RUNTIME_JOIN};
    uint64_t id;

    assert_int_equal(ask(&join), ERR_OK);
    id = w->history.revision;
    take_lease(id, address, TTL_MS);
    world_pass(w, MS(AFTER_MS));
    for (unsigned i = 0; i < w->options.replicas; i++) {
        assert_true(!w->nodes[i].up || is_up(&w->nodes[i], id));
    }
    return id;
}

static void begin(void)
{
    const struct command authority = {
        .op = COMMAND_AUTHORITY_SET,
        .control.authority = {.kind = AUTHORITY_KEY, .secret = {1}, .key = "key", .key_len = 3}};
    const struct command other = {.op = COMMAND_NODE_UP, .node_id = 1, .node.ttl_ms = TTL_MS};

    directed_begin_real(w, 3);
    while (w->history.revision < MODEL_RUNTIMES_FROM) {
        assert_int_equal(ask(&other), ERR_OK);
    }
    assert_int_equal(ask(&authority), ERR_OK);
}

static void end(void)
{
    assert_false(w->failed);
    world_fini(w);
}

static void a_replaced_node_ends_after_a_missed_poll(void **state)
{
    uint64_t old, other, new;

    (void)state;
    begin();
    old = start("10.0.0.1:1025");
    other = start("10.0.0.2:1025");
    new = start("10.0.0.1:1025");
    world_pass(w, MS(POLL_MS));
    assert_true(is_up(&w->nodes[0], old));
    assert_int_equal(beat(&w->nodes[1], new), ERR_OK);
    world_pass(w, MS(LEASES_RIVAL_MS - POLL_MS));
    assert_false(is_up(&w->nodes[0], old));
    assert_int_equal(beat(&w->nodes[1], old), ERR_NODE_NOT_FOUND);
    assert_true(is_up(&w->nodes[0], other) && is_up(&w->nodes[0], new));
    assert_true(world_leader(w)->core->leases.rivals == 0);
    end();
}

static void nodes_that_both_poll_stay(void **state)
{
    const struct leases *leases;
    uint64_t old, new;

    (void)state;
    begin();
    leases = &world_leader(w)->core->leases;
    old = start("127.0.0.1:1025");
    new = start("127.0.0.1:1025");
    for (unsigned i = 0; i < 2 * TTL_MS / POLL_MS; i++) {
        world_pass(w, MS(POLL_MS - AFTER_MS));
        assert_int_equal(beat(&w->nodes[i % 3], old), ERR_OK);
        assert_int_equal(beat(&w->nodes[i % 3], new), ERR_OK);
    }
    assert_true(leases->rivals == 1 && leases->rival == old);
    /* A heartbeat that is lost later counts as for any other node. */
    world_pass(w, MS(2 * LEASES_RIVAL_MS));
    assert_int_equal(beat(&w->nodes[0], old), ERR_OK);
    end();
}

/* Heartbeats may have been lost with the old leader. */
static void a_new_leader_ends_no_node_early(void **state)
{
    struct node *leader;
    uint64_t old;

    (void)state;
    begin();
    old = start("127.0.0.1:1025");
    start("127.0.0.1:1025");
    leader = world_leader(w);
    node_crash(leader);
    assert_true(world_run(w, MS(ELECTION_MS), directed_another_leads, leader));
    world_pass(w, MS(2 * LEASES_RIVAL_MS));
    assert_int_equal(beat(world_leader(w), old), ERR_OK);
    end();
}

static void acquire(uint64_t id)
{
    struct client_call *c = clients_call(world_leader(w), ELECTION_MS);
    bool done = false;
    enum err err = ERR_OK;

    clients_locks_fill_acquire(c, id, name.name);
    c->ret_done = &done;
    c->ret_err = &err;
    clients_submit(c);
    assert_true(world_run(w, SECONDS(10), directed_is_done, &done));
    assert_int_equal(err, ERR_OK);
}

static bool standby_holds(struct world *of, void *data)
{
    (void)data;
    return model_now(&of->history, model_name(&of->history, &name)).owner.node_id == STANDBY;
}

/* A holder whose lease once had first_ttl_ms is restarted, and its lease ends early. Returns the
 * time of its last heartbeat. */
static uint64_t restart_holder(uint32_t first_ttl_ms)
{
    const char *address = "10.0.0.1:1025";
    const uint64_t old = start(address);
    uint64_t beat_us;

    take_lease(STANDBY, "10.0.0.2:1025", 10 * TTL_MS);
    take_lease(old, address, first_ttl_ms);
    acquire(old);
    acquire(STANDBY);
    take_lease(old, address, TTL_MS);
    world_pass(w, MS(POLL_MS));
    beat_us = w->now_us;
    assert_int_equal(beat(&w->nodes[0], old), ERR_OK);
    world_pass(w, MS(RESTART_MS));
    start(address);
    world_pass(w, MS(LEASES_RIVAL_MS));
    assert_false(is_up(&w->nodes[0], old));
    return beat_us;
}

static void a_restart_does_not_move_the_handover_of_a_lock(void **state)
{
    uint64_t beat_us;

    (void)state;
    begin();
    beat_us = restart_holder(TTL_MS);
    assert_true(world_run(w, MS(2 * TTL_MS), standby_holds, NULL));
    assert_in_range(w->now_us - beat_us, MS(TTL_MS), MS(TTL_MS + AFTER_MS));
    end();
}

static void a_lock_outlasts_a_restart_by_its_longest_ttl(void **state)
{
    uint64_t beat_us;

    (void)state;
    begin();
    beat_us = restart_holder(2 * TTL_MS);
    assert_true(world_run(w, MS(3 * TTL_MS), standby_holds, NULL));
    assert_in_range(w->now_us - beat_us, MS(2 * TTL_MS), MS(3 * TTL_MS));
    end();
}

static void a_new_leader_gives_a_restarted_holder_the_whole_ttl(void **state)
{
    uint64_t crash_us;

    (void)state;
    begin();
    restart_holder(TTL_MS);
    crash_us = w->now_us;
    node_crash(world_leader(w));
    assert_true(world_run(w, MS(2 * TTL_MS), standby_holds, NULL));
    assert_in_range(w->now_us - crash_us, MS(TTL_MS), MS(TTL_MS + ELECTION_MS));
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_replaced_node_ends_after_a_missed_poll),
        cmocka_unit_test(nodes_that_both_poll_stay),
        cmocka_unit_test(a_new_leader_ends_no_node_early),
        cmocka_unit_test(a_restart_does_not_move_the_handover_of_a_lock),
        cmocka_unit_test(a_lock_outlasts_a_restart_by_its_longest_ttl),
        cmocka_unit_test(a_new_leader_gives_a_restarted_holder_the_whole_ttl),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
