/*
 * testlocks.h - commands about locks, for tests of the state machine.
 */
#ifndef CALLSIGN_TESTS_UNIT_RAFT_FSM_TESTLOCKS_H
#define CALLSIGN_TESTS_UNIT_RAFT_FSM_TESTLOCKS_H

#include <stdio.h>
#include <string.h>

#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/locks.h"
#include "raft_fsm/registry/registry_locks.h"
#include "testsnapshot.h"

enum { TESTLOCKS_TTL_MS = 10000 };

/* Applies a command that must succeed. */
static inline void testlocks_apply(struct registry *r, const struct command *c)
{
    struct verdict v;

    assert_int_equal(command_check(c), ERR_OK);
    registry_apply(r, c, 1, &v);
    assert_int_equal(v.err, ERR_OK);
    verdict_clear(&v);
}

static inline void testlocks_lease(struct registry *r, uint64_t node_id, uint32_t ttl_ms)
{
    const struct command c = {.op = COMMAND_NODE_UP, .node_id = node_id, .node.ttl_ms = ttl_ms};

    testlocks_apply(r, &c);
}

/* A registry of that level, in which the nodes from 1 to `nodes` have a lease. */
static inline struct registry *testlocks_new_at(unsigned level, unsigned nodes)
{
    const struct command upgrade = {.op = COMMAND_LEVEL, .origin.level = level};
    struct registry *r = registry_new((const uint8_t *)"one hash key   ");

    testlocks_apply(r, &upgrade);
    for (uint64_t id = 1; id <= nodes; id++) {
        testlocks_lease(r, id, TESTLOCKS_TTL_MS);
    }
    return r;
}

static inline struct registry *testlocks_new(unsigned nodes)
{
    return testlocks_new_at(FEATURE_LEVEL_MAX, nodes);
}

/* A put in environment 1. As an item of COMMAND_LOCKS it acquires. */
static inline struct command testlocks_put(const char *name, uint64_t node_id, uint64_t process_id)
{
    return (struct command){.op = COMMAND_PUT,
                            .env_id = 1,
                            .name = name,
                            .name_len = strlen(name),
                            .node_id = node_id,
                            .process_id = process_id};
}

static inline struct command testlocks_release_of(struct command acquire)
{
    acquire.op = COMMAND_REMOVE;
    acquire.flags = COMMAND_IF_OWNER;
    return acquire;
}

static inline void testlocks_remove(struct registry *r, const char *name)
{
    struct command c = testlocks_put(name, 0, 0);

    c.op = COMMAND_REMOVE;
    testlocks_apply(r, &c);
}

static inline struct command testlocks_steer(enum singleton_action action, const char *name,
                                             const char *text)
{
    struct command c = testlocks_put(name, 0, 0);

    c.op = COMMAND_LOCKS_STEER;
    c.steering = (struct command_steering){.action = action, .text = {text, strlen(text)}};
    return c;
}

/* Applies a COMMAND_LOCKS with this one item, and returns its result. */
static inline struct verdict_result testlocks_limited(struct registry *r, struct command item,
                                                      struct command_limits limits)
{
    struct command c = {.op = COMMAND_LOCKS};
    struct verdict_result result;
    struct verdict v;
    struct buf ops;

    buf_init(&ops, COMMAND_ENCODED_MAX);
    command_ops_add(&ops, &item);
    c.ops = (struct command_ops){ops.data, ops.len, 1};
    c.limits = limits;
    registry_apply(r, &c, 1, &v);
    assert_int_equal(v.err, ERR_OK);
    result = v.results->at[0];
    verdict_clear(&v);
    buf_fini(&ops);
    return result;
}

static inline struct verdict_result testlocks_item(struct registry *r, struct command item)
{
    return testlocks_limited(r, item, (struct command_limits){.bytes_max = 0});
}

static inline enum err testlocks_acquire(struct registry *r, const char *name, uint64_t node_id,
                                         uint64_t process_id)
{
    return testlocks_item(r, testlocks_put(name, node_id, process_id)).err;
}

static inline enum err testlocks_release(struct registry *r, const char *name, uint64_t node_id,
                                         uint64_t process_id)
{
    return testlocks_item(r, testlocks_release_of(testlocks_put(name, node_id, process_id))).err;
}

/* The node acquires "shard/0" and the following names, for process 1. */
static inline void testlocks_acquire_shards(struct registry *r, uint64_t node_id, unsigned count)
{
    char name[32];

    for (unsigned i = 0; i < count; i++) {
        snprintf(name, sizeof name, "shard/%u", i);
        assert_int_equal(testlocks_acquire(r, name, node_id, 1), ERR_OK);
    }
}

/* The node that has the name; 0: it is free. */
static inline uint64_t testlocks_owner(const struct registry *r, const char *name)
{
    struct owner owner = {0};

    (void)registry_find(r, 1, name, strlen(name), &owner);
    return owner.node_id;
}

static inline void testlocks_on_closing(void *data, struct lock_session *s)
{
    struct command *end = data;

    if (end->session == 0 || s->terms.number < end->session) {
        end->node_id = s->terms.node_id;
        end->session = s->terms.number;
    }
}

/* The command by which a leader ends the oldest session that is not live. `session` 0: none. */
static inline struct command testlocks_next_end(struct registry *r)
{
    struct command end = {.op = COMMAND_LOCKS_END};

    registry_locks_walk_closing(r, testlocks_on_closing, &end);
    return end;
}

/* Lets all timers run out. */
static inline void testlocks_end_all(struct registry *r)
{
    for (struct command c = testlocks_next_end(r); c.session != 0; c = testlocks_next_end(r)) {
        testlocks_apply(r, &c);
    }
}

/* A second registry with the same state, from a snapshot. */
static inline struct registry *testlocks_reload(struct registry *r)
{
    struct registry *loaded;
    struct buf bytes;

    testsnapshot_of(r, &bytes);
    assert_int_equal(
        snapshot_read(bytes.data, bytes.len, (const uint8_t *)"another key    ", &loaded), ERR_OK);
    assert_int_equal(registry_digest(loaded), registry_digest(r));
    buf_fini(&bytes);
    return loaded;
}

#endif
