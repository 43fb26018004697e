#include "raft_fsm/state/origin.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"
#include "testsnapshot.h"

static const uint8_t hash_key[16] = "test_origin....";

static struct command level(unsigned n)
{
    return (struct command){.op = COMMAND_LEVEL, .origin.level = n};
}

static struct command found(uint8_t with)
{
    struct command c = {.op = COMMAND_FOUND};

    memset(c.origin.identity, with, sizeof c.origin.identity);
    return c;
}

static void apply(struct registry *r, const struct command *c)
{
    struct verdict v;

    registry_apply(r, c, 1000, &v);
    assert_int_equal(v.err, ERR_OK);
    assert_false(v.changed);
    verdict_clear(&v);
}

static void test_bytes_of_commands(void **state)
{
    const struct command commands[] = {level(2), level(FEATURE_LEVEL_MAX), found(7)};
    struct command got;
    struct buf b;

    (void)state;
    buf_init(&b, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < 3; i++) {
        buf_reset(&b);
        command_encode(&commands[i], &b);
        assert_int_equal(command_decode(b.data, b.len, &got), ERR_OK);
        assert_int_equal(got.op, commands[i].op);
        assert_memory_equal(&got.origin, &commands[i].origin, sizeof got.origin);
        assert_int_equal(command_decode(b.data, b.len - 1, &got), ERR_MALFORMED);
    }
    buf_fini(&b);
}

/* "Damaged" would make the operator look for a broken disk. */
static void test_a_level_of_a_newer_program(void **state)
{
    uint8_t bytes[] = {2, COMMAND_LEVEL, 0, FEATURE_LEVEL_MAX + 1, 0, 0, 0};
    struct command got;

    (void)state;
    assert_int_equal(command_decode(bytes, sizeof bytes, &got), ERR_VERSION);
    bytes[3] = FEATURE_LEVEL_MAX;
    assert_int_equal(command_decode(bytes, sizeof bytes, &got), ERR_OK);
    bytes[3] = FEATURE_LEVEL_RELEASED;
    assert_int_equal(command_decode(bytes, sizeof bytes, &got), ERR_MALFORMED);
}

static void test_levels_rise_and_the_first_identity_stays(void **state)
{
    struct registry *r = registry_new(hash_key);
    const struct command steps[] = {level(2), found(1), found(2), level(3), level(2)};

    (void)state;
    assert_false(registry_has(r, FEATURE_FOUNDING));
    for (unsigned i = 0; i < 5; i++) {
        apply(r, &steps[i]);
        assert_true(registry_has(r, FEATURE_FOUNDING));
    }
    assert_true(registry_has(r, FEATURE_SEALED));
    assert_true(registry_origin(r)->founded);
    assert_memory_equal(registry_origin(r)->identity, steps[1].origin.identity,
                        COMMAND_IDENTITY_BYTES);
    assert_int_equal(registry_revision(r), 0);
    registry_free(r);
}

/* A replica of the release must be able to read what it is sent. */
static void test_level_1_leaves_no_trace(void **state)
{
    struct registry *r = registry_new(hash_key);
    struct buf b;

    (void)state;
    testsnapshot_of(r, &b);
    assert_int_equal(b.len, 56 + 16); /* head and end */
    assert_int_equal(origin_digest(registry_origin(r)), 0);
    buf_fini(&b);
    registry_free(r);
}

static void test_a_snapshot_has_it(void **state)
{
    struct registry *r = registry_new(hash_key), *got;
    const struct command steps[] = {level(2), found(9)};
    struct buf b;

    (void)state;
    for (unsigned i = 0; i < 2; i++) { /* with and without an identity */
        apply(r, &steps[i]);
        testsnapshot_of(r, &b);
        assert_int_equal(snapshot_read(b.data, b.len, hash_key, &got), ERR_OK);
        assert_int_equal(registry_digest(got), registry_digest(r));
        assert_int_equal(registry_origin(got)->level, 2);
        assert_int_equal(registry_origin(got)->founded, i == 1);
        assert_memory_equal(registry_origin(got)->identity, registry_origin(r)->identity,
                            COMMAND_IDENTITY_BYTES);
        registry_free(got);
        buf_fini(&b);
    }
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_bytes_of_commands),
        cmocka_unit_test(test_a_level_of_a_newer_program),
        cmocka_unit_test(test_levels_rise_and_the_first_identity_stays),
        cmocka_unit_test(test_level_1_leaves_no_trace),
        cmocka_unit_test(test_a_snapshot_has_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
