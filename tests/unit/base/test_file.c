#include "base/file.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

static char folder[] = "/tmp/callsign-test-file-XXXXXX";
static char path[sizeof folder + 8];
static char errmsg[256];

static int make_folder(void **state)
{
    (void)state;
    if (mkdtemp(folder) == NULL) {
        return -1;
    }
    snprintf(path, sizeof path, "%s/file", folder);
    return 0;
}

static int remove_folder(void **state)
{
    (void)state;
    (void)unlink(path);
    return rmdir(folder);
}

static void put(const void *bytes, size_t n, mode_t mode)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    assert_true(fd >= 0);
    assert_int_equal(write(fd, bytes, n), n);
    assert_int_equal(fchmod(fd, mode), 0);
    assert_int_equal(close(fd), 0);
}

static void expect_refused(bool secret, const char *says)
{
    struct file_content f = {NULL, 7};

    assert_int_equal(file_read(path, secret, &f, errmsg, sizeof errmsg), ERR_CONFIG);
    assert_null(f.bytes);
    assert_int_equal(f.len, 7);
    assert_ptr_equal(strstr(errmsg, path), errmsg);
    assert_non_null(strstr(errmsg, says));
}

static void test_whole(void **state)
{
    static char bytes[200000];
    struct file_content f;

    (void)state;
    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = (char)(i * 7);
    }
    for (size_t n = 0; n <= sizeof bytes; n += sizeof bytes / 4) {
        put(bytes, n, 0644);
        assert_int_equal(file_read(path, false, &f, errmsg, sizeof errmsg), ERR_OK);
        assert_int_equal(f.len, n);
        assert_memory_equal(f.bytes, bytes, n);
        assert_int_equal(f.bytes[n], '\0');
        file_free(&f);
        assert_null(f.bytes);
        file_free(&f);
    }
}

static void test_secrets(void **state)
{
    struct file_content f;

    (void)state;
    for (mode_t mode = 0; mode <= 0777; mode++) {
        put("x", 1, mode | 0400);
        if ((mode & 037) == 0) {
            assert_int_equal(file_read(path, true, &f, errmsg, sizeof errmsg), ERR_OK);
            file_free(&f);
        } else {
            expect_refused(true, "chmod 0600");
        }
        assert_int_equal(unlink(path), 0);
    }
}

static void test_secrets_in_a_shared_directory(void **state)
{
    static const mode_t not_shared[] = {0770, 02750, 03770, 0700};
    struct file_content f;

    (void)state;
    assert_int_equal(chmod(folder, 02770), 0);
    put("x", 1, 0664);
    expect_refused(true, "chmod 0600");
    put("x", 1, 0660);
    assert_int_equal(file_read(path, true, &f, errmsg, sizeof errmsg), ERR_OK);
    file_free(&f);
    for (size_t i = 0; i < sizeof not_shared / sizeof not_shared[0]; i++) {
        assert_int_equal(chmod(folder, not_shared[i]), 0);
        expect_refused(true, "chmod 0600");
    }
}

static void test_what_is_no_file(void **state)
{
    (void)state;
    (void)unlink(path);
    expect_refused(false, "No such file");
    assert_int_equal(mkdir(path, 0700), 0);
    expect_refused(false, "is not a regular file");
    assert_int_equal(rmdir(path), 0);
    /* Opening this FIFO for reading would block. */
    assert_int_equal(mkfifo(path, 0600), 0);
    expect_refused(true, "is not a regular file");
    assert_int_equal(unlink(path), 0);
}

static void test_too_long(void **state)
{
    struct file_content f;

    (void)state;
    put("x", 1, 0600);
    assert_int_equal(truncate(path, FILE_BYTES_MAX), 0);
    assert_int_equal(file_read(path, false, &f, errmsg, sizeof errmsg), ERR_OK);
    assert_int_equal(f.len, FILE_BYTES_MAX);
    file_free(&f);
    assert_int_equal(truncate(path, FILE_BYTES_MAX + 1), 0);
    expect_refused(false, "is longer than 4 MiB");
}

static uint8_t pattern(size_t i)
{
    return (uint8_t)(i * 31 + i / 251);
}

/* Reads in small pieces; the exit status says whether all came, in order. */
static int read_slowly(int fd, size_t n)
{
    uint8_t piece[1000];
    size_t seen = 0;
    ssize_t got;

    while ((got = read(fd, piece, sizeof piece)) > 0) {
        for (ssize_t i = 0; i < got; i++) {
            if (piece[i] != pattern(seen++)) {
                return 1;
            }
        }
    }
    return seen == n ? 0 : 2;
}

static volatile sig_atomic_t alarms;

static void on_alarm(int signal)
{
    (void)signal;
    alarms++;
}

/* Signals cut writes into a pipe short, or end them before anything was written. */
static void test_written_through_signals(void **state)
{
    static uint8_t bytes[16 << 20];
    struct sigaction action = {.sa_handler = on_alarm};
    struct itimerval often = {{0, 200}, {0, 200}}, never = {{0, 0}, {0, 0}};
    int ends[2], status;
    pid_t reader;

    (void)state;
    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = pattern(i);
    }
    assert_int_equal(pipe(ends), 0);
    reader = fork();
    assert_true(reader >= 0);
    if (reader == 0) {
        (void)close(ends[1]);
        _exit(read_slowly(ends[0], sizeof bytes));
    }
    (void)close(ends[0]);
    assert_int_equal(sigaction(SIGALRM, &action, NULL), 0);
    assert_int_equal(setitimer(ITIMER_REAL, &often, NULL), 0);
    assert_true(file_write_all(ends[1], bytes, sizeof bytes));
    assert_int_equal(setitimer(ITIMER_REAL, &never, NULL), 0);
    (void)close(ends[1]);
    assert_true(alarms > 0);
    assert_int_equal(waitpid(reader, &status, 0), reader);
    assert_int_equal(status, 0);
}

/* The first call takes a part, the second says why there is no more. */
static void test_not_all_written(void **state)
{
    struct rlimit before, few;
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    (void)state;
    assert_true(fd >= 0);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    few = (struct rlimit){.rlim_cur = 5, .rlim_max = before.rlim_max};
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &few), 0);
    assert_true(file_write_all(fd, "12345", 5));
    assert_int_equal(ftruncate(fd, 0), 0);
    assert_int_equal(lseek(fd, 0, SEEK_SET), 0);
    assert_false(file_write_all(fd, "123456", 6));
    assert_int_equal(errno, EFBIG);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(lseek(fd, 0, SEEK_END), 5);
    assert_int_equal(close(fd), 0);
}

/* Compares what a path leads to with an open file. */
static void test_match(void **state)
{
    int fd;

    (void)state;
    put("x", 1, 0600);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(file_match(path, fd), FILE_MATCH_SAME);
    assert_int_equal(file_match(folder, fd), FILE_MATCH_OTHER);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(file_match(path, fd), FILE_MATCH_MISSING);
    put("x", 1, 0600);
    assert_int_equal(file_match(path, fd), FILE_MATCH_OTHER);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(symlink(path, path), 0);
    assert_int_equal(file_match(path, fd), FILE_MATCH_UNKNOWN);
    assert_int_equal(errno, ELOOP);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(close(fd), 0);
}

static void test_sync(void **state)
{
    int fds[2];
    int folder_fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    (void)state;
    assert_true(file_sync(folder_fd));
    assert_int_equal(close(folder_fd), 0);
    assert_int_equal(pipe(fds), 0);
    assert_false(file_sync(fds[1]));
    assert_string_equal(file_strerror(errno), "this file system does not support it");
    assert_string_equal(file_strerror(EIO), strerror(EIO));
    (void)close(fds[0]);
    (void)close(fds[1]);
}

static void test_space(void **state)
{
    int fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    (void)state;
    assert_true(file_space(fd) > 0 && file_space(fd) < UINT64_MAX);
    assert_int_equal(close(fd), 0);
    /* Like a tmpfs without a limit, it has a size of 0. */
    fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(file_space(fd) == UINT64_MAX);
    assert_int_equal(close(fd), 0);
    assert_true(file_space(-1) == UINT64_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_whole),
        cmocka_unit_test(test_secrets),
        cmocka_unit_test(test_secrets_in_a_shared_directory),
        cmocka_unit_test(test_what_is_no_file),
        cmocka_unit_test(test_too_long),
        cmocka_unit_test(test_written_through_signals),
        cmocka_unit_test(test_not_all_written),
        cmocka_unit_test(test_match),
        cmocka_unit_test(test_sync),
        cmocka_unit_test(test_space),
    };

    return cmocka_run_group_tests(tests, make_folder, remove_folder);
}
