/*
 * The pauses of a transfer, with a simulated disk and clock.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/pace.h"

static struct model {
    uint64_t now_us;
    uint64_t piece_us;
    uint64_t urgent_from_us;
    int write_error;
    bool unsupported;
} model;

uint64_t model_now_us(void) __asm__("__wrap_clock_now_us");
int model_sleep(useconds_t us) __asm__("__wrap_usleep");
int model_push(int fd, off_t offset, off_t n, unsigned flags) __asm__("__wrap_sync_file_range");

uint64_t model_now_us(void)
{
    return model.now_us;
}

int model_sleep(useconds_t us)
{
    model.now_us += us;
    return 0;
}

int model_push(int fd, off_t offset, off_t n, unsigned flags)
{
    (void)fd;
    (void)offset;
    errno = 0;
    if (model.unsupported) {
        errno = ENOSYS;
    } else if (flags != 0) {
        assert_int_equal(n, PACE_PIECE_BYTES);
        model.now_us += model.piece_us;
        errno = model.write_error;
    }
    return errno == 0 ? 0 : -1;
}

static bool is_urgent(void *data, uint64_t offset)
{
    (void)data;
    (void)offset;
    return model.urgent_from_us != 0 && model.now_us >= model.urgent_from_us;
}

/* Returns the milliseconds that it takes to write the pieces, in halves. */
static uint64_t write_pieces(struct model disk, uint64_t pieces)
{
    struct pace p;

    model = disk;
    pace_init(&p, 400, NULL, is_urgent);
    for (uint64_t i = 1; i <= 2 * pieces; i++) {
        assert_int_equal(pace_push(&p, -1, i * PACE_PIECE_BYTES / 2), 0);
    }
    return model.now_us / 1000;
}

static void test_pauses_are_proportional(void **state)
{
    (void)state;
    assert_int_equal(write_pieces((struct model){.piece_us = 2000}, 100), 1000);
    assert_int_equal(write_pieces((struct model){.piece_us = 100}, 100), 50);
}

static void test_pauses_end(void **state)
{
    (void)state;
    assert_int_equal(write_pieces((struct model){.piece_us = 2000, .urgent_from_us = 5000}, 9), 6);
    assert_int_equal(write_pieces((struct model){.piece_us = 2000}, 10000), 60000);
    assert_int_equal(write_pieces((struct model){.piece_us = 20000}, 1000), 8 * 20 + 7 * 50);
    assert_int_equal(write_pieces((struct model){.piece_us = 2000, .unsupported = true}, 9), 0);
}

static void test_failed_write_is_reported(void **state)
{
    struct pace p;

    (void)state;
    model = (struct model){.write_error = EIO};
    pace_init(&p, 400, NULL, is_urgent);
    assert_int_equal(pace_push(&p, -1, PACE_PIECE_BYTES), EIO);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_pauses_are_proportional),
        cmocka_unit_test(test_pauses_end),
        cmocka_unit_test(test_failed_write_is_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
