/* The clocks that the leader keeps for leases, through changes of many nodes at once; what
 * becomes of leases is judged in tests/sim. */
#include "core/leases.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "../raft_fsm/testrandom.h"
#include "consensus/consensus.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/state/nodes.h"

static const uint8_t hash_key[16] = "test_leases";

enum { TERM = 7, NODES = 300, STEPS = 30000, TTL_MS = 600000 };

struct fixture {
    struct consensus consensus; /* never started; it leads all the same */
    struct leases leases;
    struct registry *registry;
    uint64_t now_ms;
};

static uint64_t now_ms(void *data)
{
    return ((struct fixture *)data)->now_ms;
}

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    f->registry = registry_new(hash_key);
    f->consensus.fsm.registry = f->registry;
    f->consensus.raft.current_term = TERM;
    f->now_ms = 1000;
    leases_init(&f->leases, &f->consensus, NULL, NULL);
    f->leases.now_ms = now_ms;
    f->leases.clock = f;
    f->leases.term = TERM;
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    leases_fini(&f->leases);
    registry_free(f->registry);
    free(f);
    return 0;
}

static void apply(struct fixture *f, enum command_op op, uint64_t node_id)
{
    struct command c = {.op = op, .node_id = node_id};
    struct verdict v;

    if (op == COMMAND_NODE_UP) {
        c.node = (struct command_node){.ttl_ms = TTL_MS, .address = ""};
    }
    registry_apply(f->registry, &c, 0, &v);
    verdict_clear(&v);
}

/* Of each node the time its lease was seen first, 0: it has none. */
static void compare(struct fixture *f, const uint64_t *granted_ms, unsigned count)
{
    for (unsigned i = 1; i < count; i++) {
        uint64_t left_ms = 0;

        assert_int_equal(leases_left(&f->leases, i, &left_ms), granted_ms[i] != 0);
        assert_true(granted_ms[i] == 0 || left_ms == granted_ms[i] + TTL_MS - f->now_ms);
    }
}

static void a_lease_has_its_full_time_from_when_it_is_seen(void **state)
{
    struct fixture *f = *state;
    uint64_t granted_ms[NODES] = {0};
    struct testrandom random;

    testrandom_init(&random);
    for (unsigned step = 0; step < STEPS;) {
        /* Mostly a few, now and then more than there are nodes. */
        uint64_t changes =
            testrandom_below(&random, 100) == 0 ? NODES * 3 : testrandom_below(&random, 5);

        f->now_ms++;
        for (; changes > 0; changes--, step++) {
            uint64_t id = 1 + testrandom_below(&random, NODES - 1);
            bool up = testrandom_below(&random, 3) != 0;

            apply(f, up ? COMMAND_NODE_UP : COMMAND_NODE_DOWN, id);
            granted_ms[id] = up ? f->now_ms : 0;
        }
        compare(f, granted_ms, NODES);
        step++;
    }
}

/* A node ends and is forgotten for another one before the leader looks. */
static void a_removed_node_has_no_lease(void **state)
{
    struct fixture *f = *state;
    uint64_t left_ms;

    for (uint64_t id = 1; id <= NODES_LEASES_MAX; id++) {
        apply(f, COMMAND_NODE_UP, id);
    }
    assert_true(leases_left(&f->leases, 5, &left_ms));
    apply(f, COMMAND_NODE_DOWN, 5);
    apply(f, COMMAND_NODE_UP, NODES_LEASES_MAX + 1);
    assert_false(leases_left(&f->leases, 5, &left_ms));
    assert_true(leases_left(&f->leases, NODES_LEASES_MAX + 1, &left_ms));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_lease_has_its_full_time_from_when_it_is_seen, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(a_removed_node_has_no_lease, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
