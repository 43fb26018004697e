/* The proof of locks, with orders of responses that real replicas produce only by chance. */
#include "client/c/lock/tickets.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

enum { TTL_MS = 1000, START_MS = 5000, REVISION = 10, TOKEN = 11 };

static struct tickets s;
static struct ticket t;

static void ignore_news(void *data, struct ticket *ticket)
{
    (void)data;
    (void)ticket;
}

static void beat(uint64_t sent_ms, uint64_t revision, struct lease_tally tally)
{
    tickets_renew(&s,
                  &(struct lease_beat){
                      .sent_ms = sent_ms, .revision = revision, .ttl_ms = TTL_MS, .tally = tally},
                  sent_ms + 1);
}

static struct lock_call_report report_of(enum lock_call_state state, uint64_t token)
{
    return (struct lock_call_report){
        .state = state, .process_id = t.item.process_id, .token = token, .name = "a"};
}

static void learn(enum lock_call_state state, uint64_t token, uint64_t now_ms)
{
    const struct lock_call_report r = report_of(state, token);

    tickets_learn(&s, &r, now_ms);
}

/* The acquire of `t` is sent. */
static int set_up(void **state)
{
    (void)state;
    t = (struct ticket){.item = {.name = "a"}};
    tickets_init(&s, TTL_MS, ignore_news, NULL);
    beat(START_MS, REVISION, (struct lease_tally){.held = 0});
    assert_true(tickets_add(&s, &t));
    assert_ptr_equal(tickets_take_acquire(&s), &t);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    (void)tickets_remove(&s, &t);
    tickets_fini(&s);
    return 0;
}

static void hold(void)
{
    learn(LOCK_CALL_HELD, TOKEN, START_MS);
    assert_true(tickets_begin(&s, &t, START_MS));
}

static void only_the_right_tally_is_a_proof(void **state)
{
    static const struct lease_tally wrong[] = {{.held = 0},
                                               {.held = 1, .tokens = TOKEN + 1},
                                               {.held = 1, .tokens = TOKEN, .lost = 1},
                                               {.held = 1, .tokens = TOKEN, .waiting = 1}};

    (void)state;
    hold();
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        beat(START_MS + 100, TOKEN, wrong[i]);
        assert_true(s.needs_list);
        assert_int_equal(t.deadline_ms, START_MS + TTL_MS);
    }
    beat(START_MS + 200, TOKEN, (struct lease_tally){.held = 1, .tokens = TOKEN});
    assert_false(s.needs_list);
    assert_int_equal(t.deadline_ms, START_MS + 200 + TTL_MS);
}

static void a_late_proof_revives_nothing(void **state)
{
    (void)state;
    hold();
    beat(START_MS + TTL_MS, TOKEN, (struct lease_tally){.held = 1, .tokens = TOKEN});
    assert_int_equal(t.state, TICKET_LOST);
    assert_true(list_empty(&s.releases)); /* its work may still run */
}

/* Lists the removed lock after a heartbeat at that time. */
static void list_as_lost(uint64_t now_ms)
{
    const struct lock_call_report lost = report_of(LOCK_CALL_LOST, TOKEN);

    beat(now_ms, TOKEN, (struct lease_tally){.lost = 1});
    assert_true(s.needs_list);
    tickets_prove(&s, &lost, tickets_begin_list(&s), now_ms);
    tickets_end_list(&s);
}

static void a_removed_lock_is_exclusive_while_it_is_listed(void **state)
{
    (void)state;
    hold();
    list_as_lost(START_MS + 100);
    assert_int_equal(t.state, TICKET_LOST);
    assert_true(tickets_is_exclusive(&t));

    beat(START_MS + 200, TOKEN, (struct lease_tally){.lost = 0});
    assert_true(s.needs_list);
    assert_int_equal(t.deadline_ms, START_MS + 100 + TTL_MS);
    (void)tickets_begin_list(&s);
    tickets_end_list(&s);
    assert_false(tickets_is_exclusive(&t));
}

static void a_late_list_makes_no_lock_exclusive_again(void **state)
{
    (void)state;
    hold();
    learn(LOCK_CALL_LOST, TOKEN, START_MS);
    list_as_lost(START_MS + TTL_MS);
    assert_false(tickets_is_exclusive(&t));
}

static void a_late_grant_waits_for_a_proof(void **state)
{
    const uint64_t now_ms = START_MS + TTL_MS / 2 + 1;

    (void)state;
    learn(LOCK_CALL_HELD, TOKEN, now_ms);
    assert_false(tickets_begin(&s, &t, now_ms));
    assert_true(s.needs_heartbeat);
    beat(now_ms, TOKEN, (struct lease_tally){.held = 1, .tokens = TOKEN});
    assert_true(tickets_begin(&s, &t, now_ms + 1));
}

static void an_older_response_does_not_undo_a_grant(void **state)
{
    (void)state;
    hold();
    learn(LOCK_CALL_WAITING, 0, START_MS);
    assert_int_equal(t.state, TICKET_HELD);
}

static void a_list_that_lacks_a_known_grant_loses_it(void **state)
{
    const struct lock_call_report waiting = report_of(LOCK_CALL_WAITING, 0);

    (void)state;
    hold();
    tickets_prove(&s, &waiting, tickets_begin_list(&s), START_MS);
    assert_int_equal(t.state, TICKET_LOST);
}

static void a_list_need_not_have_a_later_ticket(void **state)
{
    (void)state;
    (void)tickets_begin_list(&s);
    hold();
    tickets_end_list(&s);
    assert_int_equal(t.state, TICKET_HELD);
}

static void a_missing_waiter_is_acquired_again(void **state)
{
    const uint64_t process_id = t.item.process_id;

    (void)state;
    learn(LOCK_CALL_WAITING, 0, START_MS);
    (void)tickets_begin_list(&s);
    tickets_end_list(&s);
    assert_ptr_equal(tickets_take_acquire(&s), &t);
    assert_int_not_equal(t.item.process_id, process_id);
}

static void no_work_begins_after_a_revision_has_fallen(void **state)
{
    const struct lease_tally tally = {.held = 1, .tokens = TOKEN};

    (void)state;
    learn(LOCK_CALL_HELD, TOKEN, START_MS);
    beat(START_MS, REVISION - 1, tally);
    beat(START_MS + TTL_MS - 2, REVISION, tally);
    assert_false(tickets_begin(&s, &t, START_MS + TTL_MS));
    assert_true(tickets_begin(&s, &t, START_MS + TTL_MS + 1));
}

static void a_token_shows_a_restore_before_a_heartbeat(void **state)
{
    (void)state;
    learn(LOCK_CALL_HELD, 1000000000, START_MS);
    assert_false(tickets_begin(&s, &t, START_MS));
}

static void an_acquire_that_may_have_arrived_is_released(void **state)
{
    (void)state;
    tickets_repeat(&s, t.item.process_id, true);
    assert_ptr_equal(tickets_take_acquire(&s), &t);
    tickets_repeat(&s, t.item.process_id, false);
    assert_true(tickets_may_exist(&t));
}

static void a_refused_retry_is_released(void **state)
{
    const struct callsign_answer why = {.result = CALLSIGN_INVALID, .code = "unauthorized"};
    struct lock_call_report refused = report_of(LOCK_CALL_REFUSED, 0);

    (void)state;
    tickets_repeat(&s, t.item.process_id, true);
    assert_ptr_equal(tickets_take_acquire(&s), &t);
    refused.refusal = &why;
    tickets_learn(&s, &refused, START_MS);
    assert_int_equal(t.state, TICKET_REFUSED);
    assert_false(list_empty(&s.releases));
}

static void a_holder_has_a_tenth_to_stop(void **state)
{
    const uint64_t stop_ms = START_MS + TTL_MS - TTL_MS / 10;

    (void)state;
    hold();
    tickets_tick(&s, stop_ms - 1);
    assert_int_equal(t.state, TICKET_HELD);
    assert_int_equal(s.due_ms, stop_ms);
    tickets_tick(&s, stop_ms);
    tickets_lose_lease(&s);
    assert_int_equal(t.loss, CALLSIGN_LOSS_NO_PROOF);
}

static void a_shorter_ttl_limits_earlier_proofs(void **state)
{
    const struct lock_call_report held = report_of(LOCK_CALL_HELD, TOKEN);
    const struct lease_beat shorter = {.sent_ms = START_MS, .ttl_ms = 500};
    uint64_t deadline_ms;

    (void)state;
    hold();
    deadline_ms = tickets_begin_list(&s);
    tickets_renew(&s, &shorter, START_MS);
    assert_int_equal(s.due_ms, START_MS + 450);
    tickets_prove(&s, &held, deadline_ms, START_MS);
    assert_int_equal(t.deadline_ms, START_MS + 500);
}

static void a_foreign_ticket_is_kept_and_proves_nothing(void **state)
{
    struct lock_call_report foreign = report_of(LOCK_CALL_HELD, TOKEN);

    (void)state;
    hold();
    foreign.process_id++;
    tickets_learn(&s, &foreign, START_MS);
    assert_true(list_empty(&s.releases));
    beat(START_MS + 100, TOKEN, (struct lease_tally){.held = 1, .tokens = TOKEN});
    assert_true(s.needs_list);
    (void)tickets_begin_list(&s);
    tickets_end_list(&s);
    assert_false(s.has_foreign);
}

/* A heartbeat has proved nothing. Returns the deadline that the list of changes would prove. */
static uint64_t begin_changes(void)
{
    tickets_advance(&s, 1, s.histories);
    beat(START_MS + 100, TOKEN, (struct lease_tally){.lost = 1});
    assert_true(tickets_may_list_changes(&s));
    return tickets_begin_changes(&s);
}

static void changes_prove_a_ticket_that_they_omit(void **state)
{
    uint64_t deadline_ms;

    (void)state;
    learn(LOCK_CALL_WAITING, 0, START_MS);
    deadline_ms = begin_changes();
    hold(); /* from a poll that is newer than the list */
    tickets_end_changes(&s, &(struct lease_tally){.waiting = 1}, deadline_ms, START_MS);
    assert_false(s.needs_list);
    assert_int_equal(t.deadline_ms, START_MS + 100 + TTL_MS);
}

static void a_queued_release_stands_in_for_no_ticket(void **state)
{
    const struct lease_tally one = {.held = 1, .tokens = TOKEN};
    const struct lease_tally both = {.held = 2, .tokens = TOKEN + TOKEN};
    struct lock_call_report held = report_of(LOCK_CALL_HELD, TOKEN);
    struct ticket other = {.item = {.name = "b"}};

    (void)state;
    hold();
    assert_true(tickets_add(&s, &other));
    held.process_id = tickets_take_acquire(&s)->item.process_id;
    tickets_learn(&s, &held, START_MS);
    (void)tickets_remove(&s, &other);
    tickets_end_changes(&s, &one, begin_changes(), START_MS);
    assert_int_equal(t.deadline_ms, START_MS + TTL_MS);
    tickets_end_changes(&s, &both, begin_changes(), START_MS);
    assert_int_equal(t.deadline_ms, START_MS + 100 + TTL_MS);
}

static void changes_without_a_tally_prove_nothing(void **state)
{
    (void)state;
    hold();
    tickets_end_changes(&s, NULL, begin_changes(), START_MS);
    assert_int_equal(t.deadline_ms, START_MS + TTL_MS);
    assert_true(s.needs_list);
    assert_false(tickets_may_list_changes(&s));
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_right_tally_is_a_proof),
        TEST(a_late_proof_revives_nothing),
        TEST(a_removed_lock_is_exclusive_while_it_is_listed),
        TEST(a_late_list_makes_no_lock_exclusive_again),
        TEST(a_late_grant_waits_for_a_proof),
        TEST(an_older_response_does_not_undo_a_grant),
        TEST(a_list_that_lacks_a_known_grant_loses_it),
        TEST(a_list_need_not_have_a_later_ticket),
        TEST(a_missing_waiter_is_acquired_again),
        TEST(no_work_begins_after_a_revision_has_fallen),
        TEST(a_token_shows_a_restore_before_a_heartbeat),
        TEST(an_acquire_that_may_have_arrived_is_released),
        TEST(a_refused_retry_is_released),
        TEST(a_holder_has_a_tenth_to_stop),
        TEST(a_shorter_ttl_limits_earlier_proofs),
        TEST(a_foreign_ticket_is_kept_and_proves_nothing),
        TEST(changes_prove_a_ticket_that_they_omit),
        TEST(a_queued_release_stands_in_for_no_ticket),
        TEST(changes_without_a_tally_prove_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
