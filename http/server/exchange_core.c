#include "http/server/exchange_core.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "http/control/step_call.h"
#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"

/* The core answers within the timeout of a request. If its thread is blocked, for example by a
 * disk, the client gets its response this much later. */
enum { CORE_SLACK_MS = 1000 };

/* A request may wait half of its timeout for memory. The other half is left for the core: a write
 * that is handed over late could time out with an unknown outcome. */
enum { BUDGET_WAIT_DIVISOR = 2 };

enum {
    PAGES_MAX = 1,   /* long pages that are formatted at a time: about 0.3 ms */
    LONG_PAGE = 100, /* the number of entries or nodes that makes a page long */
};

bool exchange_core_is_full(const struct exchange_host *h)
{
    return h->in_core >= h->in_core_max + h->conns.counts[CONN_POLL];
}

void exchange_core_enter(struct exchange *x)
{
    x->in_core = true;
    x->host->in_core++;
}

void exchange_core_leave(struct exchange *x)
{
    CHECK(x->in_core);
    x->in_core = false;
    x->host->in_core--;
}

/* Submits a request whose response memory is reserved. The core counts the timeout from since_ms,
 * which includes the wait for memory; expires_ms counts from now, which keeps the list sorted. */
static void submit_reserved(struct exchange *x)
{
    struct exchange_host *h = x->host;

    if (x->call != NULL) {
        x->expires_ms = x->call->end_ms + STEP_CALL_SLACK_MS;
        list_push_back(&h->control.asking, &x->link);
    } else {
        x->expires_ms = h->conns.now_ms + x->request.timeout_ms + CORE_SLACK_MS;
        list_push_back(x->request.wait_ms > 0 ? &h->holding : &h->waiting, &x->link);
    }
    exchange_core_enter(x);
    service_submit(h->port, &x->request);
    h->unflushed = true;
}

/* Whether x need not queue behind the exchanges that wait for memory. */
static bool skips_queue(const struct exchange *x)
{
    return x->answer_budget == 0 || route_get(x->route)->kind == ROUTE_ADMIN;
}

void exchange_core_submit(struct exchange *x)
{
    struct exchange_host *h = x->host;
    uint32_t timeout_ms = h->config->request_timeout_ms;

    CHECK(x->state == EXCHANGE_WAIT);
    if (x->call != NULL) {
        x->request.timeout_ms = step_call_left_ms(x->call, h->conns.now_ms);
    } else {
        x->request.timeout_ms = timeout_ms + x->request.wait_ms;
    }
    /* Read the clock again: the process may have been paused since this iteration began. */
    x->request.since_ms = clock_now_ms();
    x->request.owner = x;
    x->answer_budget = exchange_budget_needed(x);
    if ((list_empty(&h->unreserved) || skips_queue(x)) && exchange_budget_for_answer(x)) {
        submit_reserved(x);
        return;
    }
    if (exchange_budget_overtake(x)) {
        submit_reserved(x);
        return;
    }
    x->expires_ms = h->conns.now_ms + timeout_ms / BUDGET_WAIT_DIVISOR;
    list_push_back(&h->unreserved, &x->link);
}

bool exchange_core_return_claim(struct exchange *x)
{
    struct exchange_host *h = x->host;

    if (!service_claim_return(&x->request)) {
        return false;
    }
    x->request.timeout_ms = h->config->request_timeout_ms;
    exchange_core_enter(x);
    service_submit(h->port, &x->request);
    h->unflushed = true;
    return true;
}

uint64_t exchange_core_due_ms(struct exchange_host *h)
{
    uint64_t now_ms = h->conns.now_ms, gap_ms = now_ms - h->core_checked_ms;
    bool is_new_pause =
        gap_ms >= CORE_SLACK_MS && h->core_ran_ms - h->core_resumed_ms >= CORE_SLACK_MS;

    h->core_ran_ms += MIN(gap_ms, (uint64_t)CORE_SLACK_MS / 2);
    if (is_new_pause) {
        h->core_resumed_ms = h->core_ran_ms;
    }
    h->core_checked_ms = now_ms;
    if (h->core_ran_ms - h->core_resumed_ms < CORE_SLACK_MS) {
        return 0;
    }
    return now_ms;
}

static bool has_long_page(const struct service_request *r)
{
    return (r->op == SERVICE_LIST && r->page != NULL && r->page->count >= LONG_PAGE) ||
           (r->op == SERVICE_NODES && r->nodes != NULL && r->nodes->count >= LONG_PAGE) ||
           (r->op == SERVICE_VALUES && r->values != NULL && r->values->count > 1);
}

void exchange_core_take(struct exchange_host *h, struct list *ret_answered)
{
    struct list answered;

    list_init(&answered);
    service_collect(h->port, &answered);
    while (!list_empty(&answered)) {
        struct list *link = list_pop_front(&answered);
        struct service_request *r = LIST_ENTRY(link, struct service_request, link);

        if (has_long_page(r)) {
            list_remove(&((struct exchange *)r->owner)->link); /* answered in time: never expires */
            list_push_back(&h->pages, link);
        } else {
            list_push_back(ret_answered, link);
        }
    }
    /* During shutdown take all pages, because libmicrohttpd must not stop with suspended
     * connections. */
    for (unsigned n = 0; (n < PAGES_MAX || h->draining) && !list_empty(&h->pages); n++) {
        list_push_back(ret_answered, list_pop_front(&h->pages));
    }
}

static void admit_stale_read(struct exchange_host *h)
{
    for (struct list *at = h->unreserved.next; at != &h->unreserved; at = at->next) {
        struct exchange *x = LIST_ENTRY(at, struct exchange, link);

        if (x->expires_ms > h->conns.now_ms && exchange_budget_overtake(x)) {
            list_remove(&x->link);
            submit_reserved(x);
            return;
        }
    }
}

void exchange_core_admit(struct exchange_host *h)
{
    while (!list_empty(&h->unreserved) && !exchange_core_is_full(h)) {
        struct exchange *x = LIST_ENTRY(h->unreserved.next, struct exchange, link);

        /* After a pause of this process the client may have given up. So an expired request is not
         * submitted, and request_expire() refuses it. */
        if (x->expires_ms <= h->conns.now_ms || !exchange_budget_for_answer(x)) {
            admit_stale_read(h);
            return;
        }
        list_remove(&x->link);
        submit_reserved(x);
    }
}

void exchange_core_abandon(struct exchange *x)
{
    list_remove(&x->link);
    x->abandoned = true;
    if (service_op_reads(x->request.op)) {
        atomic_store_explicit(&x->request.gone, true, memory_order_relaxed);
    }
    if (x->job != NULL) {
        x->job->cancel(x);
    }
}
