#include "http/server/pages.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* Returns the only page whose turn it is, or NULL. */
static struct list *take(struct pages *p, uint64_t now_ms)
{
    struct list taken;
    struct list *page;

    list_init(&taken);
    pages_take(p, now_ms * 1000000, &taken);
    page = list_empty(&taken) ? NULL : list_pop_front(&taken);
    assert_true(list_empty(&taken));
    return page;
}

static void a_backlog_rests_and_others_pass(void **state)
{
    struct list backlog[3], other;
    struct pages p;

    (void)state;
    pages_init(&p);
    for (unsigned i = 0; i < 3; i++) {
        list_init(&backlog[i]);
        list_push_back(&p.backlog, &backlog[i]);
    }
    assert_ptr_equal(take(&p, 1), &backlog[0]);
    pages_end_turn(&p, 1000000, true);
    assert_null(take(&p, 2));
    pages_end_turn(&p, 3000000, false);

    list_init(&other);
    list_push_back(&p.prompt, &other);
    assert_ptr_equal(take(&p, 3), &other);
    assert_null(take(&p, 16));
    assert_ptr_equal(take(&p, 17), &backlog[1]);

    pages_end_turn(&p, 1000000000, true); /* the process was paused */
    assert_ptr_equal(take(&p, 1020), &backlog[2]);
    assert_false(pages_are_waiting(&p));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_backlog_rests_and_others_pass)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
