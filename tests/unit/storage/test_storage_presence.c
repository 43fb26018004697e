/* Files of the log that vanish while it is in use: found, and nothing is reported as written. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "rig.h"

enum { PATH_MAX_HERE = 2 * RIG_PATH_MAX };

static char why[STORAGE_WHY_MAX];

static int set_up(void **state)
{
    struct rig *r = calloc(1, sizeof *r);

    rig_init(r);
    *state = r;
    return 0;
}

static int tear_down(void **state)
{
    rig_fini(*state);
    free(*state);
    return 0;
}

static enum err check(struct rig *r)
{
    why[0] = '\0';
    return storage_presence_check(r->s, why, sizeof why);
}

static void expect_lost(struct rig *r, const char *says)
{
    assert_int_equal(check(r), ERR_STORAGE);
    if (strstr(why, says) == NULL || strstr(why, r->dir) == NULL) {
        fail_msg("\"%s\" does not tell %s and %s", why, says, r->dir);
    }
}

static void start(struct rig *r, unsigned entries)
{
    rig_start(r);
    for (unsigned i = 0; i < entries; i++) {
        rig_append(r, r->start_index + r->n_entries + i, 1, 1, 5000);
        rig_wait(r);
    }
    assert_int_equal(r->failed, 0);
    assert_int_equal(check(r), ERR_OK);
}

/* Segments and snapshots come and go. */
static void test_ordinary_life(void **state)
{
    struct rig *r = *state;

    rig_start(r);
    for (uint64_t i = 1; i <= 400; i++) {
        rig_append(r, i, 1, 1, 5000);
        rig_wait(r);
        if (i % 40 == 0) {
            assert_int_equal(rig_snapshot(r, i - 5, 1, 10, 1000), 0);
        }
        if (check(r) != ERR_OK) {
            fail_msg("entry %u: %s", (unsigned)i, why);
        }
    }
    assert_int_equal(rig_snapshot(r, 1000, 1, 0, 1000), 0);
    assert_int_equal(check(r), ERR_OK);
    rig_append(r, 1001, 1, 1, 10);
    rig_wait(r);
    assert_int_equal(check(r), ERR_OK);
}

static void test_lost_snapshots(void **state)
{
    struct rig *r = *state;
    char path[PATH_MAX_HERE];

    start(r, 30);
    assert_false(storage_lacks_snapshot(r->s, storage_newest_snapshot(r->s)));
    assert_int_equal(rig_snapshot(r, 20, 1, 10, 1000), 0);
    assert_false(storage_lacks_snapshot(r->s, storage_newest_snapshot(r->s)));
    assert_true(rig_file(r, "snap-", 0, path));
    assert_int_equal(truncate(path, 0), 0);
    assert_true(storage_lacks_snapshot(r->s, storage_newest_snapshot(r->s)));
    assert_int_equal(unlink(path), 0);
    assert_true(storage_lacks_snapshot(r->s, storage_newest_snapshot(r->s)));
    assert_int_equal(check(r), ERR_OK); /* the replica continues */
    assert_int_equal(rig_snapshot(r, 20, 1, 10, 1000), 0);
    assert_false(storage_lacks_snapshot(r->s, storage_newest_snapshot(r->s)));
}

static void test_deleted_files(void **state)
{
    struct rig *r = *state;
    char path[PATH_MAX_HERE];

    start(r, 30);
    assert_true(rig_file(r, "log-", 0, path));
    assert_int_equal(unlink(path), 0);
    expect_lost(r, path);
    /* The one in use is another: it is known from the check alone. */
    rig_append(r, 31, 1, 1, 10);
    rig_wait(r);
    assert_int_equal(r->failed, 0);
    assert_true(rig_file(r, "ballot", 0, path));
    assert_int_equal(unlink(path), 0);
    expect_lost(r, "/ballot was deleted");
    assert_int_equal(r->io->set_term(r->io, 9), RAFT_IOERR);
    assert_int_equal(r->io->set_vote(r->io, 1), RAFT_IOERR);
}

/* The last segment with something in it, which is written to. */
static void active(struct rig *r, char *ret_path)
{
    assert_true(rig_file(r, "log-", 0, ret_path));
}

static void expect_not_written(struct rig *r, bool thread_only, bool replaced)
{
    char path[PATH_MAX_HERE];
    char copy[PATH_MAX_HERE + 8];

    r->config.thread_only = thread_only;
    start(r, 3);
    active(r, path);
    (void)snprintf(copy, sizeof copy, "%s.copy", path);
    rig_copy(path, copy);
    assert_int_equal(replaced ? rename(copy, path) : unlink(path), 0);
    rig_append(r, 4, 1, 1, 10);
    rig_append(r, 5, 1, 1, 10);
    rig_wait(r);
    assert_int_equal(r->failed, 2);
    expect_lost(r, replaced ? "was replaced" : "was deleted");
}

static void test_write_by_io_submit(void **state)
{
    expect_not_written(*state, false, false);
}

static void test_write_by_the_thread(void **state)
{
    expect_not_written(*state, true, false);
}

static void test_write_to_a_replaced_segment(void **state)
{
    expect_not_written(*state, false, true);
}

static void test_directory(void **state)
{
    struct rig *r = *state;
    char moved[RIG_PATH_MAX + 8];

    start(r, 1);
    (void)snprintf(moved, sizeof moved, "%s.moved", r->dir);
    assert_int_equal(rename(r->dir, moved), 0);
    expect_lost(r, "was deleted, moved or unmounted");
    assert_int_equal(symlink("/", r->dir), 0);
    expect_lost(r, "is another directory");
    assert_int_equal(unlink(r->dir), 0);
    assert_int_equal(rename(moved, r->dir), 0);
    assert_int_equal(check(r), ERR_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_ordinary_life, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_lost_snapshots, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_deleted_files, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_write_by_io_submit, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_write_by_the_thread, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_write_to_a_replaced_segment, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_directory, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
