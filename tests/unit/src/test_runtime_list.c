/* What HTTP threads learn of lunatic nodes, and how they get it from the service. */
#include "runtime_list.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "service.h"

static const uint8_t hash_key[16] = "test runtimes..";

enum { NOW_MS = 1000000 };

static uint64_t apply(struct registry *r, const struct command *c)
{
    struct verdict v = {0};
    uint64_t revision;

    assert_int_equal(command_check(c), ERR_OK);
    registry_apply(r, c, NOW_MS, &v);
    assert_int_equal(v.err, ERR_OK);
    revision = v.revision;
    verdict_clear(&v);
    return revision;
}

static struct registry *make_registry(void)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_CONTROL)};
    struct command authority = {
        .op = COMMAND_AUTHORITY_SET,
        .control.authority = {.kind = AUTHORITY_KEY, .key = "a private key", .key_len = 13}};
    struct registry *r = registry_new(hash_key);

    memset(authority.control.authority.secret, 7, AUTHORITY_SECRET_BYTES);
    apply(r, &level);
    apply(r, &authority);
    return r;
}

static uint64_t join(struct registry *r, uint8_t uuid)
{
    struct command c = {.op = COMMAND_RUNTIME_JOIN};

    memset(c.control.uuid, uuid, sizeof c.control.uuid);
    return apply(r, &c);
}

static uint64_t start(struct registry *r, uint64_t id, const char *address)
{
    const struct command c = {
        .op = COMMAND_NODE_UP,
        .node_id = id,
        .node = {.ttl_ms = 20000, .address = address, .address_len = strlen(address)}};

    return apply(r, &c);
}

static void assert_address(const struct runtime_list_node *n, const char *address)
{
    assert_int_equal(n->address_len, strlen(address));
    assert_memory_equal(n->address, address, n->address_len);
}

static void test_shows_nodes_and_authority(void **state)
{
    struct registry *r = make_registry();
    const uint64_t first = join(r, 1), second = join(r, 2), third = join(r, 3);
    const struct command leave = {.op = COMMAND_RUNTIME_REMOVE, .node_id = third};
    const uint64_t lease = start(r, first, "10.0.0.1:1025");
    struct runtime_list *seen;

    (void)state;
    start(r, third, "10.0.0.3:1025");
    start(r, 1000000, "10.0.0.4:1025"); /* no lunatic node */
    apply(r, &leave);
    seen = runtime_list_new(r, true);
    registry_free(r); /* the runtime list borrows nothing */

    assert_true(seen->enabled);
    assert_int_equal(seen->authority.kind, AUTHORITY_KEY);
    assert_memory_equal(seen->authority.key, "a private key", 13);
    assert_int_equal(seen->count, 3);
    assert_null(runtime_list_find(seen, 1000000));
    assert_true(runtime_list_find(seen, first)->up);
    assert_int_equal(runtime_list_find(seen, first)->revision, lease);
    assert_int_equal(runtime_list_find(seen, first)->ttl_ms, 20000);
    assert_address(runtime_list_find(seen, first), "10.0.0.1:1025");
    assert_int_equal(runtime_list_find(seen, first)->runtime.uuid[0], 1);
    assert_false(runtime_list_find(seen, second)->up);
    assert_int_equal(runtime_list_find(seen, second)->ttl_ms, 0);
    assert_int_equal(runtime_list_find(seen, second)->runtime.state, RUNTIME_REGISTERED);
    assert_false(runtime_list_find(seen, third)->up);
    assert_int_equal(runtime_list_find(seen, third)->runtime.state, RUNTIME_REMOVED);
    assert_address(runtime_list_find(seen, third), "10.0.0.3:1025");
    runtime_list_release(seen);
}

static void count_wake(void *data)
{
    (*(unsigned *)data)++;
}

static void test_service_returns_the_last_runtime_list(void **state)
{
    struct registry *r = make_registry();
    unsigned wakes = 0;
    struct service *service = service_new(7, count_wake, &wakes);
    struct service_port *port = service_attach(service, count_wake, &wakes);
    struct runtime_list *before = service_runtime_list(port), *after;

    (void)state;
    assert_int_equal(before->count, 0);
    assert_false(before->enabled);
    join(r, 1);
    service_set_runtime_list(service, runtime_list_new(r, true));
    assert_int_equal(wakes, 1);
    after = service_runtime_list(port);
    assert_int_equal(after->count, 1);
    assert_int_equal(before->count, 0); /* still readable */
    runtime_list_release(before);
    service_detach(port);
    service_free(service);
    assert_int_equal(after->count, 1);
    runtime_list_release(after);
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_shows_nodes_and_authority),
        cmocka_unit_test(test_service_returns_the_last_runtime_list),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
