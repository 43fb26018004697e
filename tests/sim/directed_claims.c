/*
 * Claims through a replica whose state is outdated. No client may be told to spawn for a claim that
 * has already ended on the other replicas. Random runs check the same (model_claims.h), but seldom
 * get into these situations.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "directed.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"

enum { TTL_MS = 10000, WAIT_MS = 300, LONG_WAIT_MS = 8000, TIMEOUT_MS = 5000, SOON_MS = 2000 };

static struct world world;
static struct world *const w = &world;
static struct node *leader, *follower;
static uint32_t wait_ms = WAIT_MS;

/* Submits a command about a claim. Its result is only in *ret_err. */
static void submit(struct node *n, const struct command *c, bool *ret_done, enum err *ret_err)
{
    struct client_call *call = clients_call(n, TIMEOUT_MS + wait_ms);

    call->ret_done = ret_done;
    call->ret_err = ret_err;
    call->request.op = SERVICE_WRITE;
    call->request.command = *c;
    call->request.wait_ms = c->op == COMMAND_CLAIM && c->claim.wait ? wait_ms : 0;
    clients_submit(call);
}

static enum err ask(struct node *n, const struct command *c)
{
    bool done = false;
    enum err err = ERR_N;

    submit(n, c, &done, &err);
    assert_true(world_run(w, MS(TIMEOUT_MS), directed_is_done, &done));
    return err;
}

static struct command claim(uint64_t nonce, bool wait)
{
    return (struct command){.op = COMMAND_CLAIM,
                            .env_id = 1,
                            .name = "x",
                            .name_len = 1,
                            .node_id = MODEL_NODES_MAX + 1,
                            .claim = {.nonce = nonce, .ttl_ms = TTL_MS, .wait = wait}};
}

static struct command end_of(uint64_t id, uint64_t nonce)
{
    return (struct command){.op = COMMAND_CLAIM_ABORT, .claim = {.id = id, .nonce = nonce}};
}

/* Starts three replicas, and creates a first claim on the name, with ticket 1 and nonce 1. */
static void begin(void)
{
    const struct command first = claim(1, false);

    directed_begin_real(w, 3);
    leader = world_leader(w);
    follower = &w->nodes[leader->index == 0 ? 1 : 0];
    assert_int_equal(ask(leader, &first), ERR_OK);
}

/* The follower answers only after its disk works again, and then that another client has the claim.
 * */
static void expect_held(bool *done, const enum err *err)
{
    assert_false(*done);
    simdisk_release(&follower->disk);
    assert_true(world_run(w, MS(TIMEOUT_MS), directed_is_done, done));
    assert_int_equal(*err, ERR_CLAIM_HELD);
    assert_false(w->failed);
    world_fini(w);
}

/* The ticket of a waiting client got the claim and ended. The follower has applied neither when the
 * time to wait is over, and the leader reports that the ticket does not exist. Then the follower
 * first applies the entry that gave the claim to the ticket. The client must not be told to spawn.
 * */
static void an_ended_claim_starts_no_process(void **state)
{
    const struct command second = claim(2, true), ends[] = {end_of(1, 1), end_of(2, 2)};
    bool done = false;
    enum err err = ERR_N;

    (void)state;
    begin();
    submit(follower, &second, &done, &err);
    world_pass(w, MS(WAIT_MS / 2));
    assert_int_equal(registry_claims(follower->core->consensus.fsm.registry), 2);
    follower->disk.hold = true;
    assert_int_equal(ask(leader, &ends[0]), ERR_OK);
    assert_int_equal(ask(leader, &ends[1]), ERR_OK);
    world_pass(w, MS(WAIT_MS));
    expect_held(&done, &err);
}

/* A claim had to wait, got the name, and ended. Then the client repeats it with the same
 * idempotency key, on a replica that has not applied the end. */
static void a_repeated_claim_gets_the_present_state(void **state)
{
    const struct command ends[] = {end_of(1, 1), end_of(2, 2)};
    struct command second = claim(2, true);
    bool done = false;
    enum err err = ERR_N;

    (void)state;
    second.flags = COMMAND_KEYED;
    second.key = "k";
    second.key_len = 1;
    begin();
    submit(leader, &second, &done, &err);
    world_pass(w, MS(WAIT_MS / 2));
    assert_int_equal(ask(leader, &ends[0]), ERR_OK);
    world_pass(w, MS(WAIT_MS / 4));
    assert_true(done && err == ERR_OK);
    follower->disk.hold = true;
    assert_int_equal(ask(leader, &ends[1]), ERR_OK);
    done = false;
    submit(follower, &second, &done, &err);
    world_pass(w, MS(WAIT_MS / 4));
    expect_held(&done, &err);
}

/* Three clients wait for the claim, the first two on the follower. `strike` stops the follower, and
 * then the claim becomes free. The third client must get it. */
static void hand_over(bool *done, enum err *err, void (*strike)(struct node *n))
{
    const struct command first = end_of(1, 1);

    wait_ms = LONG_WAIT_MS;
    begin();
    for (unsigned i = 0; i < 3; i++) {
        const struct command c = claim(2 + i, true);

        submit(i < 2 ? follower : leader, &c, &done[i], &err[i]);
        world_pass(w, MS(WAIT_MS / 4));
    }
    strike(follower);
    assert_int_equal(ask(leader, &first), ERR_OK);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &done[2]));
    assert_int_equal(err[2], ERR_OK);
}

static void a_claim_passes_by_a_dead_replica(void **state)
{
    bool done[3] = {false};
    enum err err[3] = {ERR_N, ERR_N, ERR_N};

    (void)state;
    hand_over(done, err, node_crash);
    assert_false(w->failed);
    world_fini(w);
    wait_ms = WAIT_MS;
}

static void suspend(struct node *n)
{
    node_pause(n, MS(SOON_MS));
}

/* The clients of the suspended replica continue to wait, in their order. */
static void a_claim_passes_by_a_suspended_replica(void **state)
{
    const struct command third = end_of(4, 4);
    bool done[3] = {false};
    enum err err[3] = {ERR_N, ERR_N, ERR_N};

    (void)state;
    hand_over(done, err, suspend);
    world_pass(w, MS(SOON_MS));
    assert_false(done[0] || done[1]);
    assert_int_equal(ask(leader, &third), ERR_OK);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &done[0]));
    assert_true(err[0] == ERR_OK && !done[1]);
    assert_false(w->failed);
    world_fini(w);
    wait_ms = WAIT_MS;
}

static bool has_incarnations(struct world *of, void *data)
{
    (void)data;
    return of->history.nodes.incarnations;
}

/* A backup without names, leases and claims. */
static void restore_nothing(void)
{
    struct command commit = {
        .op = COMMAND_RESTORE_COMMIT, .flags = COMMAND_KEYED, .key = "r", .key_len = 1};
    struct command begin = {.op = COMMAND_RESTORE_BEGIN};

    commit.restore.id = command_restore_id(&commit);
    begin.restore.id = commit.restore.id;
    assert_int_equal(ask(leader, &begin), ERR_OK);
    assert_int_equal(ask(leader, &commit), ERR_OK);
}

/* A restore ended its lease. No other program runs under its id, so it may begin again. */
static void a_forgotten_incarnation_has_no_successor(void **state)
{
    const struct command beginning = {.op = COMMAND_NODE_UP,
                                      .flags = COMMAND_INCARNATION | COMMAND_KEYED,
                                      .key = "n",
                                      .key_len = 1,
                                      .node_id = 1,
                                      .node.ttl_ms = TTL_MS};
    const struct command end = end_of(2, 2);
    struct command second = claim(2, true);
    bool done = false;
    enum err err = ERR_N;

    (void)state;
    wait_ms = LONG_WAIT_MS;
    begin();
    assert_true(world_run(w, MS(TIMEOUT_MS), has_incarnations, NULL));
    assert_int_equal(ask(leader, &beginning), ERR_OK);
    second.flags = COMMAND_INCARNATION;
    second.node_id = beginning.node_id;
    second.incarnation = w->history.nodes.rows[beginning.node_id].incarnation;
    submit(follower, &second, &done, &err);
    world_pass(w, MS(WAIT_MS));
    restore_nothing();
    assert_int_equal(ask(leader, &end), ERR_OK);
    assert_true(world_run(w, MS(SOON_MS), directed_is_done, &done));
    assert_int_equal(err, ERR_NODE_DOWN);
    assert_false(w->failed);
    world_fini(w);
    wait_ms = WAIT_MS;
}

static bool has_no_claim(struct world *of, void *data)
{
    (void)of;
    (void)data;
    return registry_claims(leader->core->consensus.fsm.registry) == 0;
}

/* The holder cannot register its name while the leader lacks a majority. */
static void time_without_a_majority_is_added_to_a_claim(void **state)
{
    (void)state;
    begin();
    for (unsigned i = 0; i < 3; i++) {
        raft_set_election_timeout(&w->nodes[i].core->consensus.raft, 5 * TTL_MS);
    }
    world_pass(w, MS(TTL_MS / 2));
    node_pause(&w->nodes[(leader->index + 1) % 3], MS(TTL_MS));
    node_pause(&w->nodes[(leader->index + 2) % 3], MS(TTL_MS));
    assert_false(world_run(w, MS(TTL_MS + TTL_MS / 2 - SOON_MS), has_no_claim, NULL));
    assert_true(world_run(w, MS(2 * SOON_MS), has_no_claim, NULL));
    directed_end_checked(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_ended_claim_starts_no_process),
        cmocka_unit_test(a_claim_passes_by_a_dead_replica),
        cmocka_unit_test(a_claim_passes_by_a_suspended_replica),
        cmocka_unit_test(a_repeated_claim_gets_the_present_state),
        cmocka_unit_test(a_forgotten_incarnation_has_no_successor),
        cmocka_unit_test(time_without_a_majority_is_added_to_a_claim),
    };

    return cmocka_run_group_tests_name("claims, directed", tests, NULL, NULL);
}
