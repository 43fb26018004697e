/* Leaders, in the registry of this process. What an outage does to them: test_run.py. */
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/callsign.h"

enum { TTL_MS = 60000, CANDIDATES = 6, ROUNDS = 20, LOSSES = 1000 };

static const struct callsign_lead leader = {
    .env_id = CALLSIGN_ENV_DEFAULT, .name = "leader", .ttl_ms = TTL_MS};

struct office {
    struct callsign *c;
    atomic_uint leaders;
    uint64_t token; /* of the last leader */
    unsigned terms;
    sem_t lost;
};

static void open_office(struct office *o)
{
    const struct callsign_config config = {.size = sizeof(config)};

    *o = (struct office){.c = NULL};
    assert_int_equal(callsign_new(&config, NULL, &o->c), CALLSIGN_DONE);
    assert_int_equal(sem_init(&o->lost, 0, 0), 0);
}

static void close_office(struct office *o)
{
    (void)sem_destroy(&o->lost);
    callsign_free(o->c);
}

static enum callsign_result look(struct office *o, struct callsign_answer *ret_answer)
{
    const struct callsign_get get = {.env_id = leader.env_id, .name = leader.name};

    return callsign_get(o->c, &get, ret_answer);
}

/* Without locks: there is only one leader at a time. */
static void lead_once(void *data, const struct callsign_leadership *l)
{
    struct office *o = data;
    struct callsign_answer a;

    assert_int_equal(atomic_fetch_add(&o->leaders, 1), 0);
    assert_in_range(callsign_lead_left_ms(l), 1, TTL_MS);
    assert_int_equal(look(o, &a), CALLSIGN_DONE);
    assert_int_equal(a.entry.revision, callsign_lead_token(l));
    assert_true(callsign_lead_token(l) > o->token);
    o->token = callsign_lead_token(l);
    o->terms++;
    callsign_lead_fail(l, "has no effect in local mode");
    (void)atomic_fetch_sub(&o->leaders, 1);
}

static void *lead_often(void *data)
{
    struct office *o = data;
    struct callsign_answer a;

    for (unsigned i = 0; i < ROUNDS; i++) {
        assert_int_equal(callsign_lead(o->c, &leader, lead_once, o, &a), CALLSIGN_DONE);
    }
    return NULL;
}

static void one_leads_at_a_time(void **state)
{
    pthread_t threads[CANDIDATES];
    struct callsign_answer a;
    struct office o;

    (void)state;
    open_office(&o);
    for (unsigned i = 0; i < CANDIDATES; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, lead_often, &o), 0);
    }
    for (unsigned i = 0; i < CANDIDATES; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    assert_int_equal(o.terms, CANDIDATES * ROUNDS);
    assert_int_equal(look(&o, &a), CALLSIGN_NOT_FOUND);
    close_office(&o);
}

static void on_lost(void *data)
{
    struct office *o = data;

    assert_int_equal(sem_post(&o->lost), 0);
}

static void put_other(struct office *o, bool if_absent, enum callsign_result expected)
{
    const struct callsign_put put = {.env_id = leader.env_id,
                                     .name = leader.name,
                                     .node_id = 1,
                                     .process_id = 2,
                                     .if_absent = if_absent};
    struct callsign_answer a;

    assert_int_equal(callsign_put(o->c, &put, &a), expected);
}

static void lead_until_replaced(void *data, const struct callsign_leadership *l)
{
    struct office *o = data;

    assert_int_equal(callsign_lead_loss(l), CALLSIGN_LOSS_NONE);
    put_other(o, true, CALLSIGN_REFUSED);
    put_other(o, false, CALLSIGN_DONE);
    assert_int_equal(sem_wait(&o->lost), 0);
    assert_int_equal(callsign_lead_left_ms(l), 0);
    assert_int_equal(callsign_lead_loss(l), CALLSIGN_LOSS_REMOVED);
}

static void a_leader_notices_its_successor(void **state)
{
    struct callsign_lead watchful = leader;
    struct callsign_answer a;
    struct office o;

    (void)state;
    open_office(&o);
    watchful.on_lost = on_lost;
    assert_int_equal(callsign_lead(o.c, &watchful, lead_until_replaced, &o, &a), CALLSIGN_DONE);
    assert_int_equal(look(&o, &a), CALLSIGN_DONE);
    assert_int_equal(a.entry.node_id, 1);
    close_office(&o);
}

static void lead_without_node(void *data, const struct callsign_leadership *l)
{
    struct office *o = data;
    struct callsign_answer a;
    uint64_t removed;

    assert_true(callsign_lead_left_ms(l) > 0);
    assert_int_equal(look(o, &a), CALLSIGN_DONE);
    assert_int_equal(callsign_node_remove(o->c, a.entry.node_id, &removed, &a), CALLSIGN_DONE);
    assert_int_equal(removed, 1);
    assert_int_equal(sem_wait(&o->lost), 0);
    assert_int_equal(callsign_lead_left_ms(l), 0);
    assert_int_equal(callsign_lead_loss(l), CALLSIGN_LOSS_LEASE_ENDED);
}

static void a_leader_notices_the_end_of_its_node(void **state)
{
    struct callsign_lead watchful = leader;
    struct callsign_answer a;
    struct office o;

    (void)state;
    open_office(&o);
    watchful.on_lost = on_lost;
    assert_int_equal(callsign_lead(o.c, &watchful, lead_without_node, &o, &a), CALLSIGN_DONE);
    close_office(&o);
}

/* --- A name that is taken away ------------------------------------------------------------- */

static void *take_away(void *data)
{
    struct office *o = data;
    struct callsign_answer a;

    while (atomic_load(&o->leaders) == 0) {
        if (look(o, &a) == CALLSIGN_DONE) {
            const struct callsign_remove remove = {.env_id = leader.env_id, .name = leader.name};

            put_other(o, false, CALLSIGN_DONE);
            (void)callsign_remove(o->c, &remove, &a);
        }
    }
    return NULL;
}

static void lead_until_lost(void *data, const struct callsign_leadership *l)
{
    struct office *o = data;

    assert_int_equal(sem_wait(&o->lost), 0);
    assert_int_equal(callsign_lead_left_ms(l), 0);
}

/* Also if that happens before `work` is called. */
static void a_leader_always_notices_a_loss(void **state)
{
    struct callsign_lead watchful = leader;
    struct callsign_answer a;
    pthread_t rival;
    struct office o;

    (void)state;
    open_office(&o);
    watchful.on_lost = on_lost;
    assert_int_equal(pthread_create(&rival, NULL, take_away, &o), 0);
    for (unsigned i = 0; i < LOSSES; i++) {
        assert_int_equal(callsign_lead(o.c, &watchful, lead_until_lost, &o, &a), CALLSIGN_DONE);
    }
    atomic_store(&o.leaders, 1);
    assert_int_equal(pthread_join(rival, NULL), 0);
    close_office(&o);
}

static void never_leads(void *data, const struct callsign_leadership *l)
{
    (void)data;
    (void)l;
    fail();
}

static void a_wait_ends(void **state)
{
    struct callsign_lead hurried = leader;
    struct callsign_answer a;
    struct office o;

    (void)state;
    open_office(&o);
    put_other(&o, true, CALLSIGN_DONE);
    hurried.wait_ms = 20;
    assert_int_equal(callsign_lead(o.c, &hurried, never_leads, &o, &a), CALLSIGN_REFUSED);
    assert_true(a.has_entry && a.entry.node_id == 1);
    hurried.ttl_ms = 1;
    assert_int_equal(callsign_lead(o.c, &hurried, never_leads, &o, &a), CALLSIGN_INVALID);
    hurried.name = "";
    assert_int_equal(callsign_lead(o.c, &hurried, never_leads, &o, &a), CALLSIGN_INVALID);
    close_office(&o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_leads_at_a_time),
        cmocka_unit_test(a_leader_notices_its_successor),
        cmocka_unit_test(a_leader_notices_the_end_of_its_node),
        cmocka_unit_test(a_leader_always_notices_a_loss),
        cmocka_unit_test(a_wait_ends),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
