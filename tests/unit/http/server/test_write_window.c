/* The window of a client with an endless backlog, in front of a log with a given speed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "http/server/write_window.h"

enum { COST = 16000, WRITES = 2000, BYTES_PER_US = 50, NEAR_US = 500, FAR_US = 100000 };

/* Returns the bytes in the core at the end. */
static size_t run_backlog(struct write_window *w, uint64_t round_trip_us)
{
    for (unsigned i = 0; i < WRITES; i++) {
        while (write_window_is_open(w)) {
            write_window_enter(w, COST);
        }
        write_window_leave(w, COST, round_trip_us + w->used / BYTES_PER_US);
    }
    return w->used;
}

static void a_distant_leader_gets_more_than_a_log_entry(void **state)
{
    struct write_window w = {0};

    (void)state;
    assert_in_range(run_backlog(&w, FAR_US), 2 << 20, 3 << 20);
}

static void the_window_stops_widening_when_writes_get_slower(void **state)
{
    struct write_window w = {0};

    (void)state;
    assert_in_range(run_backlog(&w, NEAR_US), 384 << 10, 1 << 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_distant_leader_gets_more_than_a_log_entry),
        cmocka_unit_test(the_window_stops_widening_when_writes_get_slower),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
