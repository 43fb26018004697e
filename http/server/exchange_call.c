#include "http/server/exchange_call.h"

#include <sys/param.h>

#include "base/mem.h"
#include "http/server/exchange.h"

void exchange_call_begin(struct exchange *x)
{
    uint32_t timeout_ms = x->host->config->request_timeout_ms;

    x->call = mem_zalloc(1, sizeof(*x->call));
    x->call->end_ms = x->host->conns.now_ms + MIN(timeout_ms, (uint32_t)STEP_CALL_MS);
    buf_init(&x->call->texts, (size_t)EXCHANGE_BODY_MAX + SERVICE_NODE_TEXT_MAX);
}

void exchange_call_wait(struct exchange *x, step_call_shown_cb shown,
                        void (*then)(struct exchange *x))
{
    x->call->shown = shown;
    x->call->then = then;
    list_push_back(&x->host->control.waiting, &x->link);
}

void exchange_call_continue(struct exchange_host *h, uint64_t now_ms,
                            void (*step)(struct exchange *x))
{
    struct list waiting;

    if (list_empty(&h->control.waiting)) {
        return;
    }
    control_thread_refresh(&h->control, h->port);
    list_init(&waiting);
    list_splice_back(&waiting, &h->control.waiting);
    while (!list_empty(&waiting)) {
        struct list *link = list_pop_front(&waiting);
        struct exchange *x = LIST_ENTRY(link, struct exchange, link);

        if (x->call->end_ms <= now_ms || x->call->shown(x, h->control.runtime_list)) {
            step(x);
        } else {
            list_push_back(&h->control.waiting, link);
        }
    }
}
