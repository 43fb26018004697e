/* Whether a data directory is still where it was opened, on real files and mounts. */
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "daemon/datadir.h"
#include "daemon/datadir_presence.h"
#include "tests/unit/daemon/datadir_fixture.h"

static char why[DATADIR_WHY_MAX];

static enum err check(const struct datadir *d)
{
    struct datadir_presence *p = datadir_presence_new(d);
    enum err err;

    why[0] = '\0';
    err = datadir_presence_check(p, why, sizeof why);
    datadir_presence_free(p);
    return err;
}

static void expect_lost(struct datadir *d, const char *says)
{
    assert_int_equal(check(d), ERR_STORAGE);
    if (strstr(why, says) == NULL || strstr(why, fixture_path) == NULL) {
        fail_msg("\"%s\" does not tell %s and %s", why, says, fixture_path);
    }
    datadir_close(d);
}

static const char *away(void)
{
    static char name[700];

    (void)snprintf(name, sizeof name, "%s/away", fixture_root);
    fixture_wipe(name);
    return name;
}

/* Replaces the file by a copy with identical bytes. */
static void put_copy(const char *name)
{
    uint8_t bytes[FIXTURE_FILE_MAX];
    size_t n = fixture_get_file(name, bytes);

    fixture_put_file("copy", bytes, n);
    assert_int_equal(rename(fixture_inside("copy"), fixture_inside(name)), 0);
}

static void test_in_place(void **state)
{
    struct datadir *d = fixture_open();

    (void)state;
    assert_int_equal(check(d), ERR_OK);
    assert_int_equal(datadir_bootstrap_commit(d), ERR_OK);
    assert_int_equal(datadir_marker_write(d, "voter", "x", 1), ERR_OK);
    put_copy("identity"); /* as the program itself does to change it */
    assert_int_equal(check(d), ERR_OK);
    assert_string_equal(why, "");
    datadir_close(d);
}

static void test_gone(void **state)
{
    struct datadir *d = fixture_open();

    (void)state;
    fixture_wipe(fixture_path);
    expect_lost(d, "was deleted, moved or unmounted");
    d = fixture_open();
    assert_int_equal(rename(fixture_path, away()), 0);
    expect_lost(d, "was deleted, moved or unmounted");
}

static void test_replaced(void **state)
{
    struct datadir *first = fixture_open();
    struct datadir *second;

    (void)state;
    assert_int_equal(rename(fixture_path, away()), 0);
    second = fixture_open(); /* nothing keeps another process from it */
    assert_int_equal(check(second), ERR_OK);
    expect_lost(first, "is another directory");
    datadir_close(second);
}

static void test_parts(void **state)
{
    static const struct datadir_identity other = {.cluster_id = {0xab, 1, 2, 3}, .replica_id = 4};
    struct datadir *d = fixture_open();
    char path[700];
    char theirs[720];

    (void)state;
    put_copy("LOCK");
    expect_lost(d, "LOCK was deleted or replaced");
    d = fixture_open();
    assert_int_equal(unlink(fixture_inside("LOCK")), 0);
    expect_lost(d, "LOCK was deleted or replaced");
    d = fixture_open();
    assert_int_equal(unlink(fixture_inside("identity")), 0);
    expect_lost(d, "identity was deleted");

    (void)snprintf(path, sizeof path, "%s", away());
    assert_int_equal(datadir_open(path, &other, why, sizeof why, &d), ERR_OK);
    datadir_close(d);
    d = fixture_open();
    (void)snprintf(theirs, sizeof theirs, "%s/identity", path);
    assert_int_equal(rename(theirs, fixture_inside("identity")), 0);
    expect_lost(d, "identity says replica 4");
}

/* What the file system cannot tell is no loss, and neither is damage. */
static void test_unknown(void **state)
{
    struct datadir *d = fixture_open();

    (void)state;
    fixture_put_file("identity", "rot", 3);
    assert_int_equal(check(d), ERR_OK);
    assert_int_equal(rename(fixture_path, away()), 0);
    assert_int_equal(symlink("data", fixture_path), 0); /* to itself: ELOOP */
    assert_int_equal(check(d), ERR_AGAIN);
    assert_non_null(strstr(why, "symbolic links"));
    datadir_close(d);
    assert_int_equal(unlink(fixture_path), 0);
}

/* --- Mounts, in a child with mounts of its own ------------------------------------- */

enum { FAILED = 1, NO_MOUNTS = 77 };

static int try_mounts(int (*work)(void))
{
    int status;
    pid_t pid = fork();

    assert_true(pid >= 0);
    if (pid == 0) {
        _exit(unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0
                  ? NO_MOUNTS
                  : work());
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static int fail_because(const char *what)
{
    printf("# %s: %s\n", what, why);
    return FAILED;
}

static int cover(void)
{
    struct datadir *d = fixture_open();

    if (mount(fixture_path, fixture_path, NULL, MS_BIND, NULL) != 0) {
        return NO_MOUNTS;
    }
    if (check(d) != ERR_OK) {
        return fail_because("a bind mount of the same directory");
    }
    if (mount("tmpfs", fixture_path, "tmpfs", 0, NULL) != 0) {
        return NO_MOUNTS;
    }
    if (check(d) != ERR_STORAGE) {
        return fail_because("another mount");
    }
    return umount2(fixture_path, MNT_DETACH) == 0 && check(d) == ERR_OK
               ? 0
               : fail_because("without it again");
}

/* The directory comes from the lower layer, as in an image of a container, and
 * moves to the upper one while it is open. */
static int overlay(void)
{
    static const char *const folders[] = {"layers", "layers/upper", "layers/work", "layers/all"};
    char names[4][700];
    char options[2800];
    struct datadir *d = fixture_open();

    datadir_close(d);
    for (unsigned i = 0; i < 4; i++) {
        (void)snprintf(names[i], sizeof names[i], "%s/%s", fixture_root, folders[i]);
        (void)mkdir(names[i], 0700);
        if (i == 0 && mount("tmpfs", names[0], "tmpfs", 0, NULL) != 0) {
            return NO_MOUNTS;
        }
    }
    (void)snprintf(options, sizeof options, "lowerdir=%s,upperdir=%s,workdir=%s", fixture_path,
                   names[1], names[2]);
    if (mount("overlay", names[3], "overlay", 0, options) != 0) {
        return NO_MOUNTS;
    }
    if (datadir_open(names[3], &fixture_self, why, sizeof why, &d) != ERR_OK) {
        return fail_because("open");
    }
    if (check(d) != ERR_OK || chmod(names[3], 0755) != 0 || datadir_bootstrap_commit(d) != ERR_OK ||
        check(d) != ERR_OK) {
        return fail_because("copied up");
    }
    (void)snprintf(options, sizeof options, "%s/LOCK", names[3]);
    return unlink(options) == 0 && check(d) == ERR_STORAGE ? 0 : fail_because("deleted");
}

static void expect_mounts(int (*work)(void))
{
    int status = try_mounts(work);

    if (status == NO_MOUNTS) {
        printf("# mounting is not allowed here\n");
        skip();
    }
    assert_int_equal(status, 0);
}

static void test_mounts(void **state)
{
    (void)state;
    expect_mounts(cover);
}

static void test_overlay(void **state)
{
    (void)state;
    expect_mounts(overlay);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_in_place, fixture_fresh_path),
        cmocka_unit_test_setup(test_gone, fixture_fresh_path),
        cmocka_unit_test_setup(test_replaced, fixture_fresh_path),
        cmocka_unit_test_setup(test_parts, fixture_fresh_path),
        cmocka_unit_test_setup(test_unknown, fixture_fresh_path),
        cmocka_unit_test_setup(test_mounts, fixture_fresh_path),
        cmocka_unit_test_setup(test_overlay, fixture_fresh_path),
    };

    return cmocka_run_group_tests(tests, fixture_make_root, fixture_remove_root);
}
