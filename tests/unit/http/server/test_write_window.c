/* The window of a client with an endless backlog, in front of a log with a given speed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "http/server/write_window.h"

enum { COST = 16000, WRITES = 2000, BYTES_PER_US = 50, NEAR_US = 500, FAR_US = 100000 };

/* Returns the bytes in the core at the end. `changes` is 2 if another client writes, or 0. */
static size_t run_backlog(struct write_window *w, uint64_t round_trip_us, unsigned changes,
                          uint64_t now_ms)
{
    for (unsigned i = 0; i < WRITES; i++) {
        while (write_window_is_open(w)) {
            write_window_enter(w, COST);
        }
        write_window_note_clients(w, w->client_changes + changes, now_ms);
        write_window_leave(w, COST, round_trip_us + w->used / BYTES_PER_US);
    }
    return w->used;
}

static void a_distant_leader_gets_more_than_a_log_entry(void **state)
{
    struct write_window w = {0};

    (void)state;
    assert_in_range(run_backlog(&w, FAR_US, 2, 1), 1 << 20, 3 << 20);
    assert_in_range(run_backlog(&w, FAR_US, 0, 70000), 2 << 20, 3 << 20);
}

static void the_window_is_narrow_while_others_write(void **state)
{
    struct write_window w = {0};

    (void)state;
    assert_in_range(run_backlog(&w, NEAR_US, 0, 1), 384 << 10, 1 << 20);
    assert_in_range(run_backlog(&w, NEAR_US, 2, 1), 64 << 10, 160 << 10);
    assert_in_range(run_backlog(&w, NEAR_US, 0, 50000), 64 << 10, 160 << 10);
    assert_in_range(run_backlog(&w, NEAR_US, 0, 70000), 384 << 10, 1 << 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_distant_leader_gets_more_than_a_log_entry),
        cmocka_unit_test(the_window_is_narrow_while_others_write),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
