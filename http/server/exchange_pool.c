#include "http/server/exchange_pool.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "http/backup.h"
#include "http/control/step_call.h"
#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"
#include "http/upload.h"
#include "modules/modstore.h"

enum { FREE_MAX = 256 }; /* exchanges kept for reuse */

static void dispose(struct exchange *x)
{
    buf_fini(&x->body);
    buf_fini(&x->out);
    free(x);
}

struct exchange *exchange_pool_take(struct exchange_host *h)
{
    struct list *link = list_pop_front(&h->free);
    struct exchange *x;

    if (link != NULL) {
        h->free_count--;
        x = LIST_ENTRY(link, struct exchange, link);
    } else {
        x = mem_alloc(sizeof(*x));
        list_init(&x->link);
        buf_init(&x->body, EXCHANGE_BODY_MAX);
        buf_init(&x->out, EXCHANGE_ANSWER_MAX);
    }
    memset(&x->host, 0, offsetof(struct exchange, name_buffer) - offsetof(struct exchange, host));
    x->host = h;
    x->short_uri[0] = '\0';
    x->uri = x->short_uri;
    x->route = ROUTE_OTHER;
    list_init(&x->request.link);
    list_init(&x->job_link);
    list_init(&x->queue_link);
    return x;
}

void exchange_pool_drop_answer(struct exchange *x)
{
    service_request_drop_results(&x->request);
    free(x->ops);
    x->ops = NULL;
}

void exchange_pool_release(struct exchange *x)
{
    struct exchange_host *h = x->host;

    if (x->connection != NULL || x->in_core) {
        return;
    }
    exchange_pool_drop_answer(x);
    exchange_budget_return(x);
    account_release(&h->accounts, x->account);
    x->account = NULL;
    free(x->request.members);
    x->request.members = NULL;
    free(x->long_uri);
    x->long_uri = NULL;
    free(x->location);
    x->location = NULL;
    free(x->node_refusal);
    x->node_refusal = NULL;
    step_call_free(x->call);
    x->call = NULL;
    if (h->backup == x) {
        backup_free(x->backup);
        upload_free(x->upload);
        x->backup = NULL;
        x->upload = NULL;
        h->backup = NULL;
    }
    modstore_free_job(x->module);
    x->module = NULL;
    if (x->response != NULL) {
        MHD_destroy_response(x->response); /* it was not sent */
        x->response = NULL;
    }
    if (h->free_count == FREE_MAX) {
        dispose(x);
        return;
    }
    if (x->body.capacity > EXCHANGE_POOL_BODY_KEPT) {
        buf_fini(&x->body);
        buf_init(&x->body, EXCHANGE_BODY_MAX);
    }
    if (x->out.capacity > EXCHANGE_POOL_ANSWER_KEPT) {
        buf_fini(&x->out);
        buf_init(&x->out, EXCHANGE_ANSWER_MAX);
    }
    buf_reset(&x->body);
    buf_reset(&x->out);
    list_push_back(&h->free, &x->link);
    h->free_count++;
}

void exchange_pool_empty(struct exchange_host *h)
{
    while (!list_empty(&h->free)) {
        struct list *link = list_pop_front(&h->free);

        dispose(LIST_ENTRY(link, struct exchange, link));
    }
}
