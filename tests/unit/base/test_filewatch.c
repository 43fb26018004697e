#include "base/filewatch.h"

#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/clock.h"
#include "tests/lib/wait.h"

enum { POLL_MS = 5 };

static char path[64];
static struct filewatch_reader reader;

static void read_file(bool is_used)
{
    filewatch_begin(&reader);
    filewatch_end(&reader, is_used);
}

static int start_watch(void **state)
{
    const char *const paths[FILEWATCH_FILES_MAX] = {path};
    int fd;

    (void)state;
    snprintf(path, sizeof path, "/tmp/callsign-test-filewatch-XXXXXX");
    fd = mkstemp(path);
    assert_true(fd >= 0);
    assert_int_equal(ftruncate(fd, 10), 0);
    reader = (struct filewatch_reader){.watch = filewatch_new(paths, POLL_MS)};
    read_file(true);
    return close(fd);
}

static int end_watch(void **state)
{
    (void)state;
    filewatch_free(reader.watch);
    return unlink(path);
}

static uint64_t polls_since_reading(void)
{
    struct filewatch_reader other = {.watch = reader.watch};

    filewatch_begin(&other);
    return other.polls - reader.polls;
}

static void wait_due(void)
{
    const uint64_t until_ms = clock_now_ms() + WAIT_MS;

    while (!filewatch_is_due(&reader)) {
        assert_true(clock_now_ms() < until_ms);
        (void)poll(NULL, 0, 1);
    }
}

static void test_a_change_is_due_once(void **state)
{
    (void)state;
    assert_int_equal(truncate(path, 20), 0);
    wait_due();
    assert_true(filewatch_is_settled(&reader));
    assert_int_equal(truncate(path, 30), 0);
    assert_false(filewatch_is_settled(&reader));
    read_file(true);
    while (polls_since_reading() < 2 * FILEWATCH_PATIENCE) {
        assert_false(filewatch_is_due(&reader));
        (void)poll(NULL, 0, 1);
    }
}

static void test_a_shortened_file_waits_longer(void **state)
{
    (void)state;
    assert_int_equal(truncate(path, 5), 0);
    wait_due();
    assert_true(polls_since_reading() >= FILEWATCH_PATIENCE);
}

static void test_a_failure_is_retried(void **state)
{
    (void)state;
    read_file(false);
    wait_due();
    assert_true(polls_since_reading() >= FILEWATCH_PATIENCE);
    read_file(false);
    assert_int_equal(reader.failures, 2);
    assert_int_equal(truncate(path, 20), 0);
    read_file(false);
    assert_int_equal(reader.failures, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_change_is_due_once, start_watch, end_watch),
        cmocka_unit_test_setup_teardown(test_a_shortened_file_waits_longer, start_watch, end_watch),
        cmocka_unit_test_setup_teardown(test_a_failure_is_retried, start_watch, end_watch),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
