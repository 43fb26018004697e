/* When the core makes runtime lists, and which modules the leader deletes. Nodes with the same
 * address are tested in tests/sim/directed_runtimes.c. */
#include "core/core_runtimes.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/core.h"
#include "raft_fsm/control/control.h"
#include "raft_fsm/registry/registry_control.h"
#include "runtime_list.h"

static const uint8_t hash_key[16] = "test_runtimes";

enum { TERM = 7 };

struct fixture {
    struct core core; /* its consensus was never started; it leads all the same */
    struct registry *registry;
    struct runtime_list *runtime_list; /* the last one */
    unsigned runtime_lists;
    uint64_t now_ms;
};

static uint64_t now_ms(void *data)
{
    return ((struct fixture *)data)->now_ms;
}

static void on_runtime_list(void *data, struct runtime_list *made)
{
    struct fixture *f = data;

    runtime_list_release(f->runtime_list);
    f->runtime_list = made;
    f->runtime_lists++;
}

static uint64_t apply(struct fixture *f, const struct command *c)
{
    struct verdict v = {0};
    uint64_t revision;

    assert_int_equal(command_check(c), ERR_OK);
    registry_apply(f->registry, c, 0, &v);
    assert_int_equal(v.err, ERR_OK);
    revision = v.revision;
    verdict_clear(&v);
    return revision;
}

static int set_up(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL, .origin.level = FEATURE_LEVEL_OLDEST};
    const struct command authority = {
        .op = COMMAND_AUTHORITY_SET,
        .control.authority = {.kind = AUTHORITY_KEY, .secret = {1}, .key = "key", .key_len = 3}};
    struct fixture *f = calloc(1, sizeof *f);
    struct core *c = &f->core;

    f->registry = registry_new(hash_key);
    f->now_ms = 1000;
    c->consensus.fsm.registry = f->registry;
    c->consensus.raft.current_term = TERM;
    c->consensus.raft.state = RAFT_LEADER;
    c->consensus.started = true;
    list_init(&c->consensus.queue);
    list_init(&c->consensus.held);
    c->env = (struct core_env){.now_ms = now_ms, .runtime_list = on_runtime_list, .data = f};
    leases_init(&c->leases, &c->consensus, NULL, NULL);
    c->leases.now_ms = now_ms;
    c->leases.clock = f;
    c->leases.term = TERM;
    core_runtimes_init(&c->runtimes);
    apply(f, &level);
    apply(f, &authority);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    leases_fini(&f->core.leases);
    runtime_list_release(f->runtime_list);
    registry_free(f->registry);
    free(f);
    return 0;
}

/* A new lunatic node, which runs. */
static uint64_t start(struct fixture *f)
{
    const struct command join = {.op = COMMAND_RUNTIME_JOIN};
    struct command up = {.op = COMMAND_NODE_UP, .node = {.ttl_ms = 20000, .address = ""}};

    up.node_id = apply(f, &join);
    apply(f, &up);
    return up.node_id;
}

static void stop_runtime(struct fixture *f, uint64_t id)
{
    const struct command c = {.op = COMMAND_RUNTIME_REMOVE, .node_id = id};

    apply(f, &c);
}

static void a_change_is_shown_immediately_and_then_every_50_ms(void **state)
{
    struct fixture *f = *state;

    assert_false(core_runtimes_turn(&f->core));
    assert_int_equal(f->runtime_lists, 1);
    assert_true(f->runtime_list->enabled);
    f->now_ms += 1000;
    assert_false(core_runtimes_turn(&f->core));
    assert_int_equal(f->runtime_lists, 1); /* nothing has changed */
    start(f);
    assert_false(core_runtimes_turn(&f->core));
    assert_int_equal(f->runtime_list->count, 1);
    f->now_ms += CORE_RUNTIME_LIST_MS - 1;
    start(f);
    assert_true(core_runtimes_turn(&f->core));
    assert_int_equal(f->runtime_list->count, 1);
    f->now_ms++;
    start(f);
    assert_false(core_runtimes_turn(&f->core));
    assert_int_equal(f->runtime_list->count, 3);
    assert_int_equal(f->runtime_lists, 3);
}

/* --- Modules --- */

static void add_module(struct fixture *f, uint8_t hash)
{
    struct command c = {.op = COMMAND_MODULE_ADD, .control = {.size = 100, .bytes_max = 1000}};

    memset(c.control.hash, hash, sizeof c.control.hash);
    apply(f, &c);
}

/* Applies what the leader has proposed. */
static void commit(struct fixture *f)
{
    struct list queue;
    struct list *link;

    list_init(&queue);
    consensus_take_queue(&f->core.consensus, &queue);
    while ((link = list_pop_front(&queue)) != NULL) {
        struct proposal *p = LIST_ENTRY(link, struct proposal, link);

        apply(f, p->command);
        p->done(p, ERR_OK, NULL);
    }
}

/* How many modules there are after the next scan. */
static unsigned scan(struct fixture *f)
{
    f->now_ms += CORE_MODULES_SCAN_MS;
    for (unsigned i = 0; i < 10; i++) {
        core_runtimes_turn(&f->core);
        commit(f);
    }
    return registry_control(f->registry)->modules.count;
}

static void unused_modules_are_deleted(void **state)
{
    struct fixture *f = *state;
    uint64_t first;

    core_runtimes_turn(&f->core);
    first = start(f);
    add_module(f, 1);
    add_module(f, 2);
    start(f);
    assert_int_equal(scan(f), 2);
    assert_int_equal(scan(f), 2); /* the first node may use them */
    add_module(f, 3);
    stop_runtime(f, first);
    assert_int_equal(scan(f), 3); /* it might only have been unreachable */
    assert_int_equal(scan(f), 1);
    assert_int_equal(registry_control(f->registry)->modules.at[0].hash[0], 3);
}

static void modules_stay_while_no_node_runs(void **state)
{
    struct fixture *f = *state;

    core_runtimes_turn(&f->core);
    add_module(f, 1);
    stop_runtime(f, start(f));
    assert_int_equal(scan(f), 1);
    assert_int_equal(scan(f), 1);
    assert_int_equal(scan(f), 1);
}

static void a_new_leader_waits_for_two_scans(void **state)
{
    struct fixture *f = *state;

    core_runtimes_turn(&f->core);
    add_module(f, 1);
    start(f);
    assert_int_equal(scan(f), 1);
    f->core.leases.term = f->core.consensus.raft.current_term = TERM + 1;
    core_runtimes_turn(&f->core);
    assert_int_equal(scan(f), 1);
    assert_int_equal(scan(f), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_change_is_shown_immediately_and_then_every_50_ms, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(unused_modules_are_deleted, set_up, tear_down),
        cmocka_unit_test_setup_teardown(modules_stay_while_no_node_runs, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_new_leader_waits_for_two_scans, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
