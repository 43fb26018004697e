/* The views that watches begin with: shared for a while, and never too many. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/core_view.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/history.h"
#include "service.h"

static const uint8_t hash_key[16];

struct fixture {
    struct registry *registry;
    struct history *history;
    struct core_view cut;
    uint64_t now_ms;
};

static int make(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    f->registry = registry_new(hash_key);
    f->history = history_new(4, HISTORY_ITEM_MAX);
    registry_set_history(f->registry, f->history);
    f->now_ms = 5000;
    *state = f;
    return 0;
}

static int destroy(void **state)
{
    struct fixture *f = *state;

    core_view_drop(&f->cut);
    core_view_drop(&f->cut);
    registry_free(f->registry);
    history_free(f->history);
    free(f);
    return 0;
}

static void put(struct fixture *f, uint64_t process_id)
{
    const struct command c = {
        .op = COMMAND_PUT, .env_id = 1, .name = "n", .name_len = 1, .process_id = process_id};
    struct verdict v;

    registry_apply(f->registry, &c, 0, &v);
    assert_true(v.changed);
    history_commit(f->history, v.revision);
}

static struct registry_view *serve(struct fixture *f, bool resumes, uint64_t after)
{
    struct service_request r = {.op = SERVICE_WATCH, .resumes = resumes, .at_least = after};

    assert_true(core_view_serve(&f->cut, f->registry, f->history, f->now_ms, &r));
    return r.view;
}

static void watches_that_begin_together_share_a_view(void **state)
{
    struct fixture *f = *state;
    struct registry_view *first, *second, *third;

    put(f, 1);
    first = serve(f, false, 0);
    put(f, 2);
    f->now_ms += CORE_VIEW_SHARED_MS;
    second = serve(f, false, 0);
    assert_ptr_equal(first, second);
    f->now_ms++;
    third = serve(f, false, 0);
    assert_ptr_not_equal(first, third);
    assert_int_equal(registry_view_revision(first), 1);
    assert_int_equal(registry_view_revision(third), 2);
    assert_int_equal(registry_views(f->registry), 2);
    registry_view_free(first);
    registry_view_free(second);
    registry_view_free(third);
    assert_int_equal(registry_views(f->registry), 1);
    f->now_ms += CORE_VIEW_SHARED_MS + 1;
    core_view_turn(&f->cut, f->registry, f->now_ms);
    assert_int_equal(registry_views(f->registry), 0);
}

static void a_watch_without_history_gets_a_new_view(void **state)
{
    struct fixture *f = *state;
    struct service_request r = {.op = SERVICE_WATCH, .fresh = true};
    struct registry_view *old;

    put(f, 1);
    old = serve(f, false, 0);
    put(f, 2);
    assert_true(core_view_serve(&f->cut, f->registry, f->history, f->now_ms, &r));
    assert_int_equal(registry_view_revision(r.view), 2);
    registry_view_free(old);
    registry_view_free(r.view);
}

static void watches_that_can_resume_get_no_view(void **state)
{
    struct fixture *f = *state;
    struct registry_view *v;

    for (unsigned i = 1; i <= 100; i++) {
        put(f, i);
    }
    assert_null(serve(f, true, 100));
    assert_null(serve(f, true, 96));
    v = serve(f, true, 5);
    assert_int_equal(registry_view_revision(v), 100);
    registry_view_free(v);
}

/* The history has all behind that revision, but it is another one. */
static void watches_of_another_history_get_a_view(void **state)
{
    struct fixture *f = *state;
    struct service_request r = {
        .op = SERVICE_WATCH, .resumes = true, .at_least = 1, .is_foreign = true};

    put(f, 1);
    put(f, 2);
    assert_true(core_view_serve(&f->cut, f->registry, f->history, f->now_ms, &r));
    assert_int_equal(registry_view_revision(r.view), 2);
    registry_view_free(r.view);
}

/* Were it shared, a watch could not go on from it. */
static void a_view_from_before_the_history_is_not_shared(void **state)
{
    struct fixture *f = *state;
    struct registry_view *old, *v;

    put(f, 1);
    old = serve(f, false, 0);
    for (unsigned i = 2; i <= 100; i++) {
        put(f, i);
    }
    v = serve(f, false, 0);
    assert_int_equal(registry_view_revision(v), 100);
    registry_view_free(old);
    registry_view_free(v);
}

/* Those who hold all the others, and take their time, keep nobody out. */
static void with_too_many_the_newest_is_shared(void **state)
{
    struct fixture *f = *state;
    struct registry_view *views[CORE_VIEWS_MAX];
    struct registry_view *shared;
    struct service_request r = {.op = SERVICE_WATCH};

    for (unsigned i = 0; i < CORE_VIEWS_MAX; i++) {
        put(f, i + 1);
        f->now_ms += CORE_VIEW_SHARED_MS + 1;
        views[i] = serve(f, false, 0);
    }
    put(f, CORE_VIEWS_MAX + 1);
    f->now_ms += 100 * CORE_VIEW_SHARED_MS;
    core_view_turn(&f->cut, f->registry, f->now_ms);
    shared = serve(f, false, 0);
    assert_ptr_equal(shared, views[CORE_VIEWS_MAX - 1]);
    registry_view_free(shared);
    /* Nobody could go on from it any more. */
    for (unsigned i = 0; i < 100; i++) {
        put(f, i);
    }
    assert_false(core_view_serve(&f->cut, f->registry, f->history, f->now_ms, &r));
    assert_null(r.view);
    registry_view_free(views[0]);
    views[0] = serve(f, false, 0);
    for (unsigned i = 0; i < CORE_VIEWS_MAX; i++) {
        registry_view_free(views[i]);
    }
}

/* Watches hold all the views that they may have. */
static void views_are_reserved_for_backups(void **state)
{
    struct fixture *f = *state;
    struct registry_view *views[CORE_VIEWS_MAX + CORE_VIEWS_BACKUPS];
    struct service_request backup = {.op = SERVICE_WATCH, .fresh = true};
    unsigned count = 0;

    for (; count < CORE_VIEWS_MAX; count++) {
        f->now_ms += CORE_VIEW_SHARED_MS + 1;
        views[count] = serve(f, false, 0);
    }
    put(f, 1);
    for (; count < CORE_VIEWS_MAX + CORE_VIEWS_BACKUPS; count++) {
        assert_true(core_view_serve(&f->cut, f->registry, f->history, f->now_ms, &backup));
        assert_int_equal(registry_view_revision(backup.view), 1);
        views[count] = backup.view;
    }
    assert_false(core_view_serve(&f->cut, f->registry, f->history, f->now_ms, &backup));
    assert_null(backup.view);
    while (count > 0) {
        registry_view_free(views[--count]);
    }
}

struct page {
    char names[64];
    uint64_t revision_max;
};

static bool on_entry(void *data, const struct entry *e)
{
    struct page *p = data;

    assert_true(strlen(p->names) + e->name_len < sizeof p->names);
    memcpy(p->names + strlen(p->names), e->name, e->name_len);
    if (e->owner.revision > p->revision_max) {
        p->revision_max = e->owner.revision;
    }
    return true;
}

static void a_view_is_walked_by_range(void **state)
{
    struct fixture *f = *state;
    struct registry_range range = {.env_id = 1, .prefix = "n", .prefix_len = 1};
    struct registry_view *v;
    struct page p = {0};

    put(f, 1);
    v = serve(f, false, 0);
    put(f, 2);
    registry_view_walk_range(v, &range, on_entry, &p);
    assert_string_equal(p.names, "n");
    assert_int_equal(p.revision_max, 1);
    range.after = "n";
    range.after_len = 1;
    registry_view_walk_range(v, &range, on_entry, &p);
    assert_string_equal(p.names, "n");
    registry_view_free(v);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(watches_that_begin_together_share_a_view, make, destroy),
        cmocka_unit_test_setup_teardown(a_watch_without_history_gets_a_new_view, make, destroy),
        cmocka_unit_test_setup_teardown(watches_that_can_resume_get_no_view, make, destroy),
        cmocka_unit_test_setup_teardown(watches_of_another_history_get_a_view, make, destroy),
        cmocka_unit_test_setup_teardown(a_view_from_before_the_history_is_not_shared, make,
                                        destroy),
        cmocka_unit_test_setup_teardown(with_too_many_the_newest_is_shared, make, destroy),
        cmocka_unit_test_setup_teardown(views_are_reserved_for_backups, make, destroy),
        cmocka_unit_test_setup_teardown(a_view_is_walked_by_range, make, destroy),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
