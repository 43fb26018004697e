/* Claims that are ended by clients with bound tokens (FEATURE_BOUND_CLAIMS). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"

static const uint8_t hash_key[] = "claims bound....";

enum { ENV = 7, NODE = 3, NONCE = 99 };

static const struct command_binding within[] = {
    {.envs_count = 1, .envs = {ENV}},
    {.envs_count = 3, .envs = {1, ENV, UINT64_MAX}},
    {.to_node = true, .node_id = NODE},
    {.to_node = true, .node_id = NODE, .envs_count = 1, .envs = {ENV}},
};

static const struct command_binding elsewhere[] = {
    {.envs_count = 1, .envs = {0}},
    {.envs_count = 3, .envs = {1, 8, UINT64_MAX}},
    {.to_node = true, .node_id = 0},
    {.to_node = true, .node_id = ENV, .envs_count = 1, .envs = {NODE}},
    {.to_node = true, .node_id = NODE, .envs_count = 1, .envs = {8}},
    {.to_node = true, .node_id = 4, .envs_count = 1, .envs = {ENV}},
};

enum {
    WITHIN = sizeof within / sizeof within[0],
    ELSEWHERE = sizeof elsewhere / sizeof elsewhere[0]
};

/* The bytes are in `room` until the next call with it. */
static struct command end_of(enum command_op op, uint64_t id, const struct command_binding *b,
                             struct buf *room)
{
    buf_reset(room);
    command_binding_encode(b, room);
    return (struct command){
        .op = op,
        .flags = COMMAND_BOUND,
        .process_id = op == COMMAND_CLAIM_CONFIRM ? 5 : 0,
        .claim = {.id = id, .nonce = NONCE, .binding = room->data, .binding_len = room->len}};
}

static uint64_t claim(struct registry *r)
{
    const struct command c = {.op = COMMAND_CLAIM,
                              .env_id = ENV,
                              .name = "n",
                              .name_len = 1,
                              .node_id = NODE,
                              .claim = {.nonce = NONCE, .ttl_ms = COMMAND_TTL_MIN_MS}};
    struct verdict v;

    registry_apply(r, &c, 0, &v);
    assert_int_equal(v.err, ERR_OK);
    return v.claim.id;
}

/* What a foreign client is told is what it is told of a claim that does not exist. */
static void only_its_own_client_ends_a_claim(void **state)
{
    static const enum command_op ops[] = {COMMAND_CLAIM_CONFIRM, COMMAND_CLAIM_ABORT};
    struct registry *r = registry_new(hash_key);
    struct verdict v, none;
    struct command c;
    struct buf room;

    (void)state;
    buf_init(&room, COMMAND_BINDING_BYTES_MAX);
    for (unsigned i = 0; i < 2 * WITHIN; i++) {
        const uint64_t id = claim(r), digest = registry_digest(r);

        for (unsigned j = 0; j < 2 * ELSEWHERE; j++) {
            c = end_of(ops[j % 2], id, &elsewhere[j / 2], &room);
            registry_apply(r, &c, 0, &v);
            c.claim.id += 1000;
            registry_apply(r, &c, 0, &none);
            assert_int_equal(v.err, ERR_CLAIM_NOT_FOUND);
            assert_memory_equal(&v, &none, sizeof v);
            assert_true(registry_digest(r) == digest);
        }
        c = end_of(ops[i % 2], id, &within[i / 2], &room);
        registry_apply(r, &c, 0, &v);
        assert_int_equal(v.err, ERR_OK);
        assert_true(registry_claims(r) == 0);
        verdict_clear(&v);
        c = (struct command){.op = COMMAND_REMOVE, .env_id = ENV, .name = "n", .name_len = 1};
        registry_apply(r, &c, 0, &v);
    }
    buf_fini(&room);
    registry_free(r);
}

static void bindings_travel(void **state)
{
    struct command_fingerprint plain, print;
    struct command c, decoded;
    struct buf room, b;

    (void)state;
    buf_init(&room, COMMAND_BINDING_BYTES_MAX);
    buf_init(&b, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < ELSEWHERE; i++) {
        c = end_of(COMMAND_CLAIM_CONFIRM, 1, &elsewhere[i], &room);
        buf_reset(&b);
        command_encode(&c, &b);
        assert_int_equal(command_decode(b.data, b.len, &decoded), ERR_OK);
        assert_int_equal(decoded.claim.binding_len, c.claim.binding_len);
        assert_memory_equal(decoded.claim.binding, c.claim.binding, c.claim.binding_len);
        assert_false(command_binding_permits(&decoded, ENV, NODE));
        /* It is the same request when its client gets another token. */
        print = command_fingerprint(&c);
        c.flags = 0;
        plain = command_fingerprint(&c);
        assert_memory_equal(&print, &plain, sizeof print);
        for (size_t n = b.len - c.claim.binding_len; n < b.len; n++) {
            const size_t left = n - (b.len - c.claim.binding_len);
            const size_t head = elsewhere[i].to_node ? 9 : 1;
            const bool whole = left >= head && (left - head) % 8 == 0 && (head == 9 || left > head);

            assert_int_equal(command_decode(b.data, n, &decoded), whole ? ERR_OK : ERR_MALFORMED);
        }
    }
    buf_fini(&room);
    buf_fini(&b);
}

static void what_is_no_binding(void **state)
{
    static const uint8_t envs[1 + 8 * (COMMAND_BINDING_ENVS_MAX + 1)];
    static const uint8_t other[9] = {2};
    struct command c = {.op = COMMAND_CLAIM_ABORT,
                        .flags = COMMAND_BOUND,
                        .claim = {.id = 1, .binding = envs, .binding_len = sizeof envs}};

    (void)state;
    assert_int_equal(command_check(&c), ERR_MALFORMED);
    c.claim.binding_len -= 8;
    assert_int_equal(command_check(&c), ERR_OK);
    c.claim.binding_len = 1; /* to nothing */
    assert_int_equal(command_check(&c), ERR_MALFORMED);
    c.claim.binding = other;
    c.claim.binding_len = sizeof other;
    assert_int_equal(command_check(&c), ERR_MALFORMED);
    c.op = COMMAND_CLAIM_WITHDRAW;
    assert_int_equal(command_check(&c), ERR_MALFORMED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_its_own_client_ends_a_claim),
        cmocka_unit_test(bindings_travel),
        cmocka_unit_test(what_is_no_binding),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
