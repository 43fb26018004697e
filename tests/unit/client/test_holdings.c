#include "client/c/keeper/holdings.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

enum { NODE = 7, NAMES_N = 5000, ROUNDS_N = 2000 };

static struct holdings holdings;

static int open_holdings(void **state)
{
    (void)state;
    holdings_init(&holdings);
    return 0;
}

static int close_holdings(void **state)
{
    (void)state;
    holdings_fini(&holdings);
    return 0;
}

static void keep(const char *name, uint64_t process_id)
{
    struct holding *i = holdings_take(&holdings, 1, name);

    holdings_offer(&holdings, i, process_id);
    holdings_give(&holdings, i, process_id, HOLDING_KEPT);
}

/* The state of a name; it stays the same. */
static enum holding_state state_of(const char *name)
{
    struct holding *i = holdings_take(&holdings, 1, name);
    enum holding_state state = i->state;

    holdings_give(&holdings, i, i->process_id, state);
    return state;
}

static void remembers_names(void **state)
{
    struct holding *i;

    (void)state;
    assert_null(holdings_take_next(&holdings, HOLDING_KEPT));
    assert_null(holdings_take_ended(&holdings, 7));
    holdings_end(&holdings, 7);
    assert_int_equal(state_of("a"), HOLDING_FORGOTTEN);
    keep("a", 7);
    keep("b", 7);
    assert_int_equal(state_of("a"), HOLDING_KEPT);
    i = holdings_take(&holdings, 2, "a"); /* another environment */
    assert_int_equal(i->state, HOLDING_FORGOTTEN);
    holdings_give(&holdings, i, i->process_id, HOLDING_FORGOTTEN);
    i = holdings_take(&holdings, 1, "a");
    assert_int_equal(i->process_id, 7);
    holdings_give(&holdings, i, i->process_id, HOLDING_FORGOTTEN);
    assert_int_equal(state_of("a"), HOLDING_FORGOTTEN);
    assert_int_equal(state_of("b"), HOLDING_KEPT);
}

static void loses_names_with_the_lease(void **state)
{
    struct holding *taken, *i;

    (void)state;
    keep("kept", 1);
    keep("taken", 1);
    taken = holdings_take(&holdings, 1, "taken");
    holdings_lose(&holdings);
    i = holdings_take_next(&holdings, HOLDING_LOST);
    assert_string_equal(i->name, "kept");
    assert_null(holdings_take_next(&holdings, HOLDING_LOST));
    holdings_give(&holdings, i, i->process_id, HOLDING_KEPT);
    /* The request may have registered the name before the lease ended, so the name counts as lost.
     */
    holdings_give(&holdings, taken, taken->process_id, HOLDING_KEPT);
    assert_int_equal(state_of("taken"), HOLDING_LOST);
    assert_int_equal(state_of("kept"), HOLDING_KEPT);
}

static void ends_names_with_their_process(void **state)
{
    struct holding *taken, *i;

    (void)state;
    keep("a", 7);
    keep("b", 8);
    taken = holdings_take(&holdings, 1, "new");
    holdings_offer(&holdings, taken, 7);
    holdings_end(&holdings, 7);
    i = holdings_take_ended(&holdings, 7);
    assert_string_equal(i->name, "a");
    holdings_give(&holdings, i, i->process_id, HOLDING_FORGOTTEN);
    /* The process ended while it was being registered. */
    holdings_give(&holdings, taken, 7, HOLDING_KEPT);
    i = holdings_take_ended(&holdings, 7);
    assert_string_equal(i->name, "new");
    holdings_give(&holdings, i, i->process_id, HOLDING_ENDED);
    holdings_lose(&holdings);
    assert_int_equal(state_of("new"), HOLDING_ENDED);
    assert_int_equal(state_of("b"), HOLDING_LOST);
    /* Another process with this id gets the name. */
    keep("new", 7);
    assert_null(holdings_take_ended(&holdings, 7));
}

/* The program that ends a process learns how many names it had, so no other thread removes any,
 * unless the program has given up. */
static void the_caller_counts_ended_names(void **state)
{
    struct holding *i;

    (void)state;
    keep("a", 7);
    holdings_end(&holdings, 7);
    assert_null(holdings_take_next(&holdings, HOLDING_ENDED));
    holdings_finish_end(&holdings);
    i = holdings_take_next(&holdings, HOLDING_ENDED);
    assert_string_equal(i->name, "a");
    holdings_give(&holdings, i, i->process_id, HOLDING_FORGOTTEN);
}

/* A request may give a name to another process, or not. */
static void ends_names_of_the_process_that_has_them(void **state)
{
    struct holding *i;

    (void)state;
    for (uint64_t ended = 7; ended <= 8; ended++) {
        for (uint64_t holder = 7; holder <= 8; holder++) {
            keep("a", 7);
            i = holdings_take(&holdings, 1, "a");
            holdings_offer(&holdings, i, 8);
            holdings_end(&holdings, ended);
            holdings_give(&holdings, i, holder, HOLDING_KEPT);
            assert_int_equal(state_of("a"), ended == holder ? HOLDING_ENDED : HOLDING_KEPT);
            i = holdings_take_ended(&holdings, ended);
            assert_int_equal(i != NULL, ended == holder);
            if (i != NULL) {
                holdings_give(&holdings, i, holder, HOLDING_FORGOTTEN);
            }
        }
    }
}

static void *change_often(void *data)
{
    unsigned *changes = data;

    for (unsigned n = 0; n < ROUNDS_N; n++) {
        struct holding *i = holdings_take(&holdings, 1, n % 2 == 0 ? "a" : "b");

        /* Without a lock: no other thread has the name. */
        changes[n % 2]++;
        holdings_offer(&holdings, i, n % 3);
        holdings_give(&holdings, i, n % 3, n % 5 == 0 ? HOLDING_FORGOTTEN : HOLDING_KEPT);
    }
    return NULL;
}

static void gives_a_name_to_one_thread(void **state)
{
    unsigned changes[2] = {0};
    pthread_t threads[4];

    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, change_often, changes), 0);
    }
    for (unsigned n = 0; n < ROUNDS_N; n++) {
        struct holding *i;

        holdings_end(&holdings, n % 3);
        if ((i = holdings_take_ended(&holdings, n % 3)) != NULL) {
            holdings_give(&holdings, i, i->process_id, HOLDING_FORGOTTEN);
        }
    }
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    assert_int_equal(changes[0], 2 * ROUNDS_N);
    assert_int_equal(changes[1], 2 * ROUNDS_N);
}

/* A batch that was refused is tried again from its first name on. */
static void keeps_the_order_of_lost_names(void **state)
{
    struct holding *first, *second;
    char name[16];

    (void)state;
    for (unsigned i = 0; i < NAMES_N; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        keep(name, i);
    }
    holdings_lose(&holdings);
    first = holdings_take_next(&holdings, HOLDING_LOST);
    second = holdings_take_next(&holdings, HOLDING_LOST);
    holdings_give(&holdings, second, second->process_id, HOLDING_LOST);
    holdings_give(&holdings, first, first->process_id, HOLDING_LOST);
    for (unsigned i = 0; i < NAMES_N; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        first = holdings_take_next(&holdings, HOLDING_LOST);
        assert_string_equal(first->name, name);
        holdings_give(&holdings, first, first->process_id, HOLDING_KEPT);
    }
    assert_null(holdings_take_next(&holdings, HOLDING_LOST));
}

static void note_entry(const char *name, uint64_t node_id, uint64_t process_id)
{
    struct callsign_entry entry = {
        .env_id = 1, .node_id = node_id, .process_id = process_id, .revision = 5};

    (void)snprintf(entry.name, sizeof(entry.name), "%s", name);
    holdings_note_entry(&holdings, NODE, &entry);
}

/* Returns the number of names in the check. */
static size_t begin_check(void)
{
    struct holdings_check check;

    if (!holdings_begin_check(&holdings, &check)) {
        return 0;
    }
    return check.count;
}

static void finds_replaced_and_removed_names(void **state)
{
    (void)state;
    keep("kept", 1);
    keep("removed", 1);
    keep("other node", 1);
    keep("other process", 1);
    assert_int_equal(begin_check(), 0);
    holdings_doubt(&holdings);
    assert_int_equal(begin_check(), 4);
    holdings_end_check(&holdings, HOLDING_DOUBTED);
    assert_int_equal(begin_check(), 4);
    note_entry("kept", NODE, 1);
    note_entry("other node", NODE + 1, 1);
    note_entry("other process", NODE, 2);
    holdings_end_check(&holdings, HOLDING_MISSING);
    assert_true(holdings_have_missing(&holdings));
    assert_null(holdings_take_next(&holdings, HOLDING_GONE));
    holdings_confirm_missing(&holdings);
    holdings_lose(&holdings);
    assert_int_equal(state_of("kept"), HOLDING_LOST);
    assert_int_equal(state_of("removed"), HOLDING_GONE);
    assert_int_equal(state_of("other node"), HOLDING_GONE);
    assert_int_equal(state_of("other process"), HOLDING_GONE);
}

static void a_name_that_is_missing_with_its_lease_returns(void **state)
{
    struct holding *taken;

    (void)state;
    keep("missing", 1);
    keep("taken", 1);
    holdings_doubt(&holdings);
    assert_int_equal(begin_check(), 2);
    holdings_end_check(&holdings, HOLDING_MISSING);
    keep("doubted", 1);
    holdings_doubt(&holdings);
    taken = holdings_take(&holdings, 1, "taken");
    holdings_lose(&holdings);
    holdings_give(&holdings, taken, 1, taken->state);
    holdings_confirm_missing(&holdings);
    assert_int_equal(state_of("missing"), HOLDING_LOST);
    assert_int_equal(state_of("taken"), HOLDING_LOST);
    assert_int_equal(state_of("doubted"), HOLDING_LOST);
}

static void a_check_skips_names_that_the_program_changes(void **state)
{
    struct holding *before, *during;

    (void)state;
    keep("before", 1);
    keep("during", 1);
    keep("replaced", 1);
    before = holdings_take(&holdings, 1, "before");
    holdings_doubt(&holdings);
    assert_int_equal(begin_check(), 2);
    holdings_give(&holdings, before, 1, HOLDING_KEPT);
    during = holdings_take(&holdings, 1, "during");
    keep("replaced", 2);
    note_entry("replaced", NODE, 1);
    holdings_end_check(&holdings, HOLDING_MISSING);
    holdings_give(&holdings, during, 1, during->state);
    assert_false(holdings_have_missing(&holdings));
    assert_int_equal(state_of("before"), HOLDING_DOUBTED);
    assert_int_equal(state_of("during"), HOLDING_DOUBTED);
    assert_int_equal(state_of("replaced"), HOLDING_KEPT);
}

static void a_check_fits_into_one_lookup(void **state)
{
    static const size_t counts[] = {128, 128, 1, 1, 31, 9};
    char name[CALLSIGN_NAME_MAX + 1];

    (void)state;
    for (unsigned i = 0; i < 2 * (CALLSIGN_BATCH_MAX + 1); i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        holdings_give(&holdings, holdings_take(&holdings, i % 2, name), 0, HOLDING_KEPT);
    }
    for (unsigned i = 0; i < 40; i++) {
        (void)snprintf(name, sizeof(name), "%01024u", i);
        holdings_give(&holdings, holdings_take(&holdings, 2, name), 0, HOLDING_KEPT);
    }
    holdings_doubt(&holdings);
    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        assert_int_equal(begin_check(), counts[i]);
        holdings_end_check(&holdings, HOLDING_MISSING);
    }
    assert_int_equal(begin_check(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(remembers_names, open_holdings, close_holdings),
        cmocka_unit_test_setup_teardown(loses_names_with_the_lease, open_holdings, close_holdings),
        cmocka_unit_test_setup_teardown(ends_names_with_their_process, open_holdings,
                                        close_holdings),
        cmocka_unit_test_setup_teardown(ends_names_of_the_process_that_has_them, open_holdings,
                                        close_holdings),
        cmocka_unit_test_setup_teardown(the_caller_counts_ended_names, open_holdings,
                                        close_holdings),
        cmocka_unit_test_setup_teardown(gives_a_name_to_one_thread, open_holdings, close_holdings),
        cmocka_unit_test_setup_teardown(keeps_the_order_of_lost_names, open_holdings,
                                        close_holdings),
        cmocka_unit_test_setup_teardown(finds_replaced_and_removed_names, open_holdings,
                                        close_holdings),
        cmocka_unit_test_setup_teardown(a_name_that_is_missing_with_its_lease_returns,
                                        open_holdings, close_holdings),
        cmocka_unit_test_setup_teardown(a_check_skips_names_that_the_program_changes, open_holdings,
                                        close_holdings),
        cmocka_unit_test_setup_teardown(a_check_fits_into_one_lookup, open_holdings,
                                        close_holdings),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
