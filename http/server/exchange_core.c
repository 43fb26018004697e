#include "http/server/exchange_core.h"

#include <sys/param.h>
#include <uv.h>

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

/* Queues that one call of exchange_core_admit() tries in vain. The next call tries the others. */
enum { BLOCKED_QUEUES_MAX = 16 };

bool exchange_core_is_full(const struct exchange_host *h)
{
    return h->in_core >= h->in_core_max + h->conns.counts[CONN_POLL];
}

void exchange_core_enter(struct exchange *x)
{
    x->in_core = true;
    x->host->in_core++;
}

static void take_next_turn(struct exchange_host *h, struct account_queue *q)
{
    list_remove(&q->link);
    list_push_front(&h->accounts.queues, &q->link);
}

void exchange_core_leave(struct exchange *x)
{
    CHECK(x->in_core);
    x->in_core = false;
    x->host->in_core--;
    if (x->write_cost > 0) {
        write_window_leave(&x->account->window, x->write_cost,
                           (uv_hrtime() - x->submitted_ns) / 1000);
        x->write_cost = 0;
        take_next_turn(x->host, &x->account->writes);
    }
    if (x->checkpoints_cost > 0) {
        write_window_leave_checkpoints(&x->account->window, x->checkpoints_cost);
        x->checkpoints_cost = 0;
    }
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
    if (x->write_cost > 0) {
        write_window_enter(&x->account->window, x->write_cost);
        x->submitted_ns = uv_hrtime();
    }
    exchange_core_enter(x);
    service_submit(h->port, &x->request);
    h->unflushed = true;
}

/* Whether x changes names or values, other than by a lease or a lock. */
static bool is_data_write(const struct exchange *x)
{
    const enum command_op op = x->request.command.op;

    if (x->request.op != SERVICE_WRITE) {
        return false;
    }
    return op == COMMAND_PUT || op == COMMAND_REMOVE || op == COMMAND_CLAIM_CONFIRM ||
           command_is_batch(op);
}

/* Whether no earlier request of its client keeps the new request x waiting. */
static bool may_start(const struct exchange *x)
{
    if (is_data_write(x)) {
        /* Its lock refuses the older changes that a checkpoint passes. */
        const bool is_checkpoint = x->write_cost == 0 && command_is_ordered(&x->request.command);

        return is_checkpoint || write_order_is_next(x->host->write_order, &x->write_place);
    }
    return x->answer_budget == 0 || route_get(x->route)->kind == ROUTE_ADMIN ||
           list_empty(&x->account->others.exchanges);
}

/* Whether c only reads a name. A client sends that to take the idempotency key of a lost batch. */
static bool is_fence(const struct command *c)
{
    struct command op;
    size_t at = 0;

    if (!command_is_batch(c->op) || c->ops.count != 1) {
        return false;
    }
    command_ops_next(&c->ops, &at, &op);
    return op.op == COMMAND_GET;
}

/* Whether x is a batch of checkpoints, or its fence, that may pass the queue and the window. */
static bool may_pass_as_checkpoints(const struct exchange *x)
{
    const struct command *c = &x->request.command;

    if (!x->head.has_checkpoints || !is_data_write(x)) {
        return false;
    }
    if (!command_is_ordered(c) && !is_fence(c)) {
        return false;
    }
    return write_window_takes_checkpoints(&x->account->window, c);
}

static void submit_checkpoints(struct exchange *x)
{
    x->checkpoints_cost = x->write_cost;
    x->write_cost = 0;
    write_window_enter_checkpoints(&x->account->window, x->checkpoints_cost);
    submit_reserved(x);
}

/* Reserves what x needs to go to the core. Returns false if it has to wait. */
static bool reserve(struct exchange *x)
{
    if (x->write_cost > 0 && !write_window_is_open(&x->account->window)) {
        return false;
    }
    return exchange_budget_for_answer(x);
}

static void enqueue(struct exchange *x)
{
    struct account_queue *q = &x->account->others;

    if (is_data_write(x)) {
        q = &x->account->writes;
        write_order_join(x->host->write_order, &x->write_place, x->host->wake);
    }
    list_push_back(&x->host->unreserved, &x->link);
    list_push_back(&q->exchanges, &x->queue_link);
    if (!list_linked(&q->link)) {
        list_push_back(&x->host->accounts.queues, &q->link);
    }
}

static void leave_queue(struct exchange *x)
{
    list_remove(&x->queue_link);
    write_order_leave(x->host->write_order, &x->write_place);
}

void exchange_core_dequeue(struct exchange *x)
{
    list_remove(&x->link);
    leave_queue(x);
}

static void submit_queued(struct exchange *x)
{
    list_remove(&x->link);
    submit_reserved(x);
    if (x->host->threads > 1) {
        service_flush(x->host->port); /* before another thread submits the next write */
    }
    leave_queue(x);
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
    if (x->request.op == SERVICE_WRITE) {
        x->write_cost = write_window_cost(&x->request.command);
        x->write_place.user = x->account->user;
    }
    if (may_pass_as_checkpoints(x) && exchange_budget_for_answer(x)) {
        submit_checkpoints(x);
        return;
    }
    if (may_start(x) && reserve(x)) {
        submit_reserved(x);
        return;
    }
    if (exchange_budget_overtake(x)) {
        submit_reserved(x);
        return;
    }
    x->expires_ms = h->conns.now_ms + timeout_ms / BUDGET_WAIT_DIVISOR;
    if (is_data_write(x) && x->write_cost == 0) {
        /* It outlasts the large writes before it, so that it is not refused with them. */
        x->expires_ms += timeout_ms / BUDGET_WAIT_DIVISOR / 2;
    }
    enqueue(x);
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
           (r->singletons != NULL && r->singletons->count >= LONG_PAGE) ||
           r->hosts.count >= LONG_PAGE ||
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

static void admit_stale_read(const struct exchange_host *h, const struct account_queue *q)
{
    for (struct list *at = q->exchanges.next; at != &q->exchanges; at = at->next) {
        struct exchange *x = LIST_ENTRY(at, struct exchange, queue_link);

        if (x->expires_ms > h->conns.now_ms && exchange_budget_overtake(x)) {
            submit_queued(x);
            return;
        }
    }
}

/* A write whose client has given up must not start: a newer one may be at another replica. */
static void expire_if_given_up(struct exchange *x)
{
    const bool has_turn = x->write_cost == 0 || write_window_is_open(&x->account->window);

    if (has_turn && conn_poll_hangup(x->conn) != 0) {
        x->expires_ms = 0;
        list_remove(&x->link);
        list_push_front(&x->host->unreserved, &x->link);
    }
}

/* Returns false if the first request of the queue has to wait longer. */
static bool admit_first(const struct exchange_host *h, const struct account_queue *q)
{
    struct exchange *x = LIST_ENTRY(q->exchanges.next, struct exchange, queue_link);

    if (is_data_write(x)) {
        if (!write_order_is_next(h->write_order, &x->write_place)) {
            return false;
        }
        expire_if_given_up(x);
    }
    /* After a pause of this process the client may have given up. So an expired request is not
     * submitted, and request_expire() refuses it. */
    if (x->expires_ms <= h->conns.now_ms) {
        leave_queue(x);
        return true;
    }
    if (reserve(x)) {
        submit_queued(x);
        return true;
    }
    if (!is_data_write(x)) {
        admit_stale_read(h, q);
    }
    return false;
}

void exchange_core_admit(struct exchange_host *h)
{
    struct list *queues = &h->accounts.queues;
    unsigned blocked_count = 0;
    struct list blocked;

    list_init(&blocked);
    while (!list_empty(queues) && blocked_count < BLOCKED_QUEUES_MAX && !exchange_core_is_full(h)) {
        struct list *link = list_pop_front(queues);
        const struct account_queue *q = LIST_ENTRY(link, struct account_queue, link);

        if (list_empty(&q->exchanges)) {
            continue;
        }
        if (admit_first(h, q)) {
            list_push_back(queues, link);
        } else {
            list_push_back(&blocked, link);
            blocked_count++;
        }
    }
    list_splice_back(queues, &blocked);
}

void exchange_core_abandon(struct exchange *x)
{
    exchange_core_dequeue(x);
    x->abandoned = true;
    if (service_op_reads(x->request.op)) {
        atomic_store_explicit(&x->request.gone, true, memory_order_relaxed);
    }
    if (x->job != NULL) {
        x->job->cancel(x);
    }
}
