#include "raft_fsm/state/writers.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "testrandom.h"

static const uint8_t hash_key[16] = "test_writers...";
static const uint8_t other_key[16] = "another process";

static void verify(const struct writers *t)
{
    struct findings f = {.broken = NULL};

    writers_verify(t, &f);
    assert_null(f.broken);
}

/* As a replica does with a snapshot. */
static struct writers *reload(const struct writers *t, uint64_t now_ms)
{
    void *memory = mem_zalloc(writers_count(t) + 1, sizeof(struct writers_row));
    struct writers *copy = writers_new(other_key);
    struct writers_view view;
    struct cursor in;
    struct buf bytes;

    writers_view_init(t, &view, memory);
    buf_init(&bytes, (size_t)WRITERS_MAX * WRITERS_ROW_BYTES);
    for (size_t i = 0; i < view.count; i++) {
        writers_write(&view.rows[i], &bytes);
    }
    cursor_init(&in, bytes.data, bytes.len);
    while (cursor_left(&in) > 0) {
        assert_int_equal(writers_read(copy, &in, now_ms), ERR_OK);
    }
    buf_fini(&bytes);
    free(memory);
    return copy;
}

static void a_floor_never_falls_and_lasts_after_its_last_use(void **state)
{
    struct writers *t = writers_new(hash_key);

    (void)state;
    writers_raise(t, &(struct writers_row){.id = 1, .floor = 5, .at_ms = 0});
    writers_raise(t, &(struct writers_row){.id = 2, .floor = 7, .at_ms = 0});
    writers_raise(t, &(struct writers_row){.id = 1, .floor = 3, .at_ms = 10});
    writers_expire(t, WRITERS_TTL_MS + 9);
    assert_int_equal(writers_floor(t, 1), 5);
    assert_int_equal(writers_floor(t, 2), 0);
    writers_expire(t, WRITERS_TTL_MS + 10);
    assert_int_equal(writers_count(t), 0);
    assert_int_equal(writers_digest(t), 0);
    writers_free(t);
}

static void a_flood_evicts_only_the_oldest_rows_of_its_own_scope(void **state)
{
    struct writers *t = writers_new(hash_key);

    (void)state;
    writers_raise(t, &(struct writers_row){.id = 1, .floor = 5, .scope = 1});
    for (uint64_t id = 2; id <= WRITERS_MAX; id++) {
        writers_raise(t, &(struct writers_row){.id = id, .floor = 1, .scope = 2});
    }
    writers_raise(t, &(struct writers_row){.id = 2, .floor = 2, .scope = 2});
    writers_raise(t, &(struct writers_row){.id = WRITERS_MAX + 1, .floor = 1, .scope = 2});
    assert_int_equal(writers_count(t), WRITERS_MAX);
    assert_int_equal(writers_floor(t, 1), 5);
    assert_int_equal(writers_floor(t, 2), 2);
    assert_int_equal(writers_floor(t, 3), 0);
    verify(t);
    writers_free(t);
}

/* The scopes are about equal, and many rows have the same time, so ties decide the evictions. */
static void a_loaded_table_evicts_the_same_rows(void **state)
{
    struct writers *t = writers_new(hash_key), *loaded = writers_new(other_key);
    struct testrandom random;

    (void)state;
    testrandom_init(&random);
    for (uint64_t step = 0; step < 4 * WRITERS_MAX; step++) {
        const struct writers_row row = {.id = 1 + testrandom_below(&random, 3 * WRITERS_MAX),
                                        .floor = 1 + testrandom_below(&random, 100),
                                        .scope = testrandom_below(&random, 5),
                                        .at_ms = step / 100};

        if (step % WRITERS_MAX == 0) {
            writers_free(loaded);
            loaded = reload(t, row.at_ms);
        }
        writers_raise(t, &row);
        writers_raise(loaded, &row);
        assert_int_equal(writers_digest(loaded), writers_digest(t));
    }
    assert_int_equal(writers_count(t), WRITERS_MAX);
    verify(t);
    verify(loaded);
    writers_free(t);
    writers_free(loaded);
}

static void invalid_rows_are_refused(void **state)
{
    const struct writers_row invalid[] = {
        {.id = 0, .floor = 1, .at_ms = 10}, {.id = 2, .floor = 0, .at_ms = 10},
        {.id = 1, .floor = 1, .at_ms = 10}, {.id = 2, .floor = 1, .at_ms = 9},
        {.id = 2, .floor = 1, .at_ms = 21},
    };
    struct writers *t = writers_new(hash_key);

    (void)state;
    writers_raise(t, &(struct writers_row){.id = 1, .floor = 1, .at_ms = 10});
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        struct cursor in;
        struct buf bytes;

        buf_init(&bytes, WRITERS_ROW_BYTES);
        writers_write(&invalid[i], &bytes);
        cursor_init(&in, bytes.data, bytes.len);
        assert_int_equal(writers_read(t, &in, 20), ERR_MALFORMED);
        buf_fini(&bytes);
    }
    writers_free(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_floor_never_falls_and_lasts_after_its_last_use),
        cmocka_unit_test(a_flood_evicts_only_the_oldest_rows_of_its_own_scope),
        cmocka_unit_test(a_loaded_table_evicts_the_same_rows),
        cmocka_unit_test(invalid_rows_are_refused),
    };

    return cmocka_run_group_tests_name("writers", tests, NULL, NULL);
}
