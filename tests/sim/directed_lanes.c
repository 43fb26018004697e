/*
 * Limits of the work for clients in one turn (core_lanes.h). However many requests are queued, a
 * turn executes only a few steps of each lane. In these tests each reading of clock_us uses up the
 * time limit of a lane (tests/sim/node.c).
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "directed.h"
#include "service.h"

enum { SCANS = 40, TIMEOUT_MS = 1000 };

struct given {
    struct service_request *requests;
    unsigned count;
};

static struct service_request *answered[SCANS * 2];
static unsigned answered_count;

static void on_answer(void *data, struct service_request *r)
{
    (void)data;
    assert_in_range(answered_count, 0, SCANS * 2 - 1);
    answered[answered_count++] = r;
}

static void begin(struct world *w)
{
    directed_begin_real(w, 1);
    directed_node(w)->core->env.answer = on_answer;
    answered_count = 0;
}

static void submit(struct node *n, void *arg)
{
    const struct given *g = arg;

    for (unsigned i = 0; i < g->count; i++) {
        core_submit(n->core, &g->requests[i]);
    }
}

/* Submits all requests in one turn. */
static void give(struct world *w, struct service_request *requests, unsigned count)
{
    struct given g = {requests, count};

    node_run(directed_node(w), submit, &g);
}

static struct service_request make_scan(void)
{
    return (struct service_request){.op = SERVICE_LIST,
                                    .command = {.env_id = 1},
                                    .list = {.by_node = true, .node_id = 9, .limit = 10},
                                    .consistency = SERVICE_STALE,
                                    .timeout_ms = TIMEOUT_MS};
}

static struct service_request make_put(const char *name)
{
    return (struct service_request){.op = SERVICE_WRITE,
                                    .command = {.op = COMMAND_PUT,
                                                .env_id = 1,
                                                .name = name,
                                                .name_len = strlen(name),
                                                .node_id = 9,
                                                .process_id = 1},
                                    .timeout_ms = TIMEOUT_MS};
}

/* Registers a name for node 9, and waits for the result. */
static void put(struct world *w, const char *name)
{
    struct service_request r = make_put(name);

    history_submitted(&w->history, history_key(&w->history, &r.command));
    give(w, &r, 1);
    directed_settle(w);
    assert_int_equal(answered_count, 1);
    assert_int_equal(r.err, ERR_OK);
    verdict_clear(&r.verdict);
    answered_count = 0;
}

static bool was_answered(const struct service_request *r)
{
    for (unsigned i = 0; i < answered_count; i++) {
        if (answered[i] == r) {
            return true;
        }
    }
    return false;
}

static void scans_do_not_delay_other_requests(void **state)
{
    struct service_request requests[SCANS + 1];
    struct world w;
    unsigned scan = 0;

    (void)state;
    begin(&w);
    put(&w, "a");
    for (unsigned i = 0; i < SCANS; i++) {
        requests[i] = make_scan();
    }
    requests[SCANS] = (struct service_request){.op = SERVICE_READ,
                                               .command = {.env_id = 1, .name = "a", .name_len = 1},
                                               .timeout_ms = TIMEOUT_MS};
    give(&w, requests, SCANS + 1);
    assert_in_range(answered_count, 1, 2);
    while (!was_answered(&requests[SCANS])) {
        give(&w, NULL, 0); /* another turn */
        assert_in_range(answered_count, 1, SCANS / 4);
    }
    directed_settle(&w);
    assert_int_equal(answered_count, SCANS + 1);
    for (unsigned i = 0; i < answered_count; i++) {
        assert_int_equal(answered[i]->err, ERR_OK);
        if (answered[i]->op == SERVICE_LIST) {
            assert_ptr_equal(answered[i], &requests[scan++]); /* in the order of submission */
            assert_int_equal(answered[i]->page->count, 1);
            free(answered[i]->page);
        }
    }
    directed_end(&w);
}

static void a_page_is_as_new_as_its_revision(void **state)
{
    struct service_request requests[SCANS];
    struct service_request late = make_put("b");
    struct world w;

    (void)state;
    begin(&w);
    put(&w, "a");
    for (unsigned i = 0; i < SCANS; i++) {
        requests[i] = make_scan();
    }
    give(&w, requests, SCANS);
    history_submitted(&w.history, history_key(&w.history, &late.command));
    give(&w, &late, 1);
    directed_settle(&w);
    assert_int_equal(answered_count, SCANS + 1);
    assert_int_equal(late.err, ERR_OK);
    verdict_clear(&late.verdict);
    for (unsigned i = 0; i < SCANS; i++) {
        bool has_both = requests[i].revision >= late.revision;

        assert_int_equal(requests[i].err, ERR_OK);
        assert_int_equal(requests[i].page->count, has_both ? 2 : 1);
        free(requests[i].page);
    }
    /* The scans submitted before the write did not delay it. */
    assert_true(requests[0].revision < late.revision);
    assert_true(requests[SCANS - 1].revision >= late.revision);
    directed_end(&w);
}

static void expired_and_abandoned_reads_are_refused(void **state)
{
    struct service_request requests[3];
    struct world w;

    (void)state;
    begin(&w);
    for (unsigned i = 0; i < 3; i++) {
        requests[i] = make_scan();
    }
    atomic_store(&requests[0].gone, true);
    requests[1].timeout_ms = 0;
    give(&w, requests, 3);
    directed_settle(&w);
    assert_int_equal(answered_count, 3);
    assert_int_equal(requests[0].err, ERR_OVERLOADED);
    assert_null(requests[0].page);
    assert_int_equal(requests[1].err, ERR_OVERLOADED);
    assert_null(requests[1].page);
    assert_int_equal(requests[2].err, ERR_OK);
    free(requests[2].page);
    directed_end(&w);
}

static void count_answer(void *data, struct service_request *r)
{
    (void)data;
    (void)r;
    answered_count++;
}

static void a_heartbeat_passes_a_full_queue(void **state)
{
    enum { READS = CORE_REQUESTS_MAX + 1 };
    struct service_request *reads = calloc(READS + 1, sizeof *reads);
    struct service_request *beat = &reads[READS];
    struct world w;

    (void)state;
    begin(&w);
    directed_node(&w)->core->env.answer = count_answer;
    for (unsigned i = 0; i < READS; i++) {
        reads[i] = (struct service_request){.op = SERVICE_CATCH_UP, .timeout_ms = TIMEOUT_MS};
    }
    *beat = (struct service_request){
        .op = SERVICE_HEARTBEAT, .command = {.node_id = 9}, .timeout_ms = TIMEOUT_MS};
    give(&w, reads, READS + 1);
    assert_int_equal(reads[READS - 1].err, ERR_OVERLOADED);
    assert_int_equal(beat->err, ERR_NODE_NOT_FOUND);
    assert_in_range(answered_count, 2, SCANS);
    while (answered_count <= READS) {
        give(&w, NULL, 0);
    }
    directed_end(&w);
    free(reads);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_heartbeat_passes_a_full_queue),
        cmocka_unit_test(scans_do_not_delay_other_requests),
        cmocka_unit_test(a_page_is_as_new_as_its_revision),
        cmocka_unit_test(expired_and_abandoned_reads_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
