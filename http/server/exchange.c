#include "http/server/exchange.h"

#include <string.h>
#include <uv.h>

#include "base/check.h"
#include "base/mem.h"
#include "http/holder.h"
#include "http/json.h"
#include "http/problem.h"
#include "http/server/exchange_pool.h"
#include "http/token.h"

/* --- The host ------------------------------------------------------------- */

void exchange_host_init(struct exchange_host *h, struct service *service,
                        const struct http_config *config)
{
    unsigned threads = config->threads;

    memset(h, 0, sizeof(*h));
    h->service = service;
    h->config = config;
    h->threads = threads;
    h->started_ms = uv_hrtime() / 1000000;
    decimal_format(service_replica_id(service), h->served_by);
    conn_table_init(&h->conns, config->header_timeout_ms, config->idle_timeout_ms);
    h->conns.max = (config->connections_max + threads - 1) / threads;
    h->conns.streams_max = (config->watch_streams_max + threads - 1) / threads;
    h->conns.reserve = (config->connections_reserve + threads - 1) / threads;
    h->conns.streams_reserve = (config->streams_reserve + threads - 1) / threads;
    metrics_set(&h->metrics.connections_max, h->conns.max);
    metrics_set(&h->metrics.streams_max, h->conns.streams_max);
    h->conns.now_ms = h->started_ms;
    account_table_init(&h->accounts, h->started_ms);
    h->conns.accounts = &h->accounts;
    /* Allow two requests per connection: while the core is blocked, abandoned exchanges outlive
     * their connections. */
    h->in_core_max = 2 * h->conns.max;
    control_thread_init(&h->control);
    list_init(&h->waiting);
    list_init(&h->holding);
    list_init(&h->unreserved);
    list_init(&h->pages);
    list_init(&h->jobs);
    list_init(&h->free);
}

void exchange_host_fini(struct exchange_host *h)
{
    CHECK(h->live == 0 && h->in_core == 0 && h->backup == NULL);
    tokens_release(h->tokens);
    control_thread_fini(&h->control);
    vault_fini(&h->vault);
    exchange_pool_empty(h);
    account_table_fini(&h->accounts);
}

void exchange_refresh_vault(struct exchange_host *h)
{
    if (h->vault_changes != service_vault_changes(h->service)) {
        h->vault_changes = service_vault(h->service, &h->vault);
    }
}

bool exchange_host_is_stale(const struct exchange_host *h)
{
    return h->conns.now_ms >= service_stale_from_ms(h->service);
}

bool exchange_rate_allows(const struct exchange_host *h, struct exchange_rate *rate, unsigned max)
{
    const uint64_t second = h->conns.now_ms / 1000;

    if (second != rate->second) {
        *rate = (struct exchange_rate){.second = second};
    }
    rate->count++;
    return rate->count <= max;
}

/* --- For the handlers ----------------------------------------------------- */

void exchange_reply(struct exchange *x, int status, const char *content_type)
{
    CHECK(x->status == 0);
    x->status = status;
    x->content_type = content_type;
    if (x->query.ids_are_strings && !x->is_raw) {
        json_quote_ids(&x->out);
    }
}

void exchange_reply_document(struct exchange *x, const char *content_type, const void *bytes,
                             size_t len)
{
    x->document = bytes;
    x->document_len = len;
    exchange_reply(x, MHD_HTTP_OK, content_type);
}

void exchange_refuse_with(struct exchange *x, const struct problem *p)
{
    int status = err_http_status(p->err);

    if (x->route == ROUTE_NODE_REGISTER || x->route == ROUTE_NODE_STARTED) {
        x->node_refusal = mem_string(problem_detail(p));
    }
    buf_reset(&x->out);
    x->as_event = x->route == ROUTE_WATCH && x->head.accepts_events && !x->is_head &&
                  status >= MHD_HTTP_INTERNAL_SERVER_ERROR;
    if (!x->as_event) {
        problem_put(&x->out, p);
        exchange_reply(x, status, PROBLEM_CONTENT_TYPE);
        return;
    }
    x->no_cache = true;
    buf_put_string(&x->out, "retry: 1000\nevent: unavailable\ndata: ");
    problem_put(&x->out, p);
    buf_put_char(&x->out, '\n');
    exchange_reply(x, status, "text/event-stream");
}

void exchange_refuse(struct exchange *x, enum err err, const char *detail)
{
    struct problem p = {.err = err, .detail = detail};

    if (x->removed + x->values_removed > 0 && err_class(err) == ERR_CLASS_DEFINITE) {
        /* A definite error would tell the client that nothing was changed, which is not true. */
        err = ERR_OUTCOME_UNKNOWN;
        p = (struct problem){.err = err,
                             .detail = "some names were removed; retry the request for the rest"};
    }
    if (err == ERR_SEQUENCE_TOO_LOW) {
        p.sequence = x->request.verdict.sequence;
    }
    /* The fields of a request that belongs to the core must not be read. */
    if (err == ERR_NO_LEADER || err == ERR_OVERLOADED || err == ERR_NOT_CAUGHT_UP ||
        err == ERR_OUTCOME_UNKNOWN) {
        p.leader_id = x->in_core ? 0 : x->request.leader_id;
    }
    exchange_refuse_with(x, &p);
}

bool exchange_has_succeeded(struct exchange *x)
{
    if (x->request.err != ERR_OK) {
        exchange_refuse(x, x->request.err, NULL);
    }
    return x->request.err == ERR_OK;
}

void exchange_refuse_entry(struct exchange *x, enum err err, const struct entry *current)
{
    struct problem p = {.err = err, .current = current};

    exchange_refuse_with(x, &p);
}

static bool has_report(const struct exchange *x)
{
    const struct head *h = &x->head;

    if (x->route == ROUTE_SINGLETON_REPORT) {
        return true;
    }
    if (x->route != ROUTE_LOCKS && x->route != ROUTE_NODE_DELETE) {
        return false;
    }
    return h->outcome != NULL || h->reason != NULL || h->duration_ms != NULL;
}

static bool has_traits(const struct exchange *x)
{
    return x->route == ROUTE_LOCKS && ticket_traits_any(holder_read_traits(&x->head));
}

/* Copies the name, because the token may be freed before the core is done. */
struct command_context exchange_context(struct exchange *x)
{
    struct command_context context = {.removes_environment = x->route == ROUTE_ENVIRONMENT_DELETE};
    const char *name = "";

    _Static_assert((int)TOKEN_NAME_MAX <= (int)COMMAND_AUTHOR_MAX, "a name fits");
    if (x->token != NULL) {
        name = x->token->name;
        context.own_leases = x->token->own_leases;
        context.values_bytes_max = x->token->bytes_max;
    } else if (x->request.command.op == COMMAND_NODE_UP) {
        name = x->account->usage.client;
        context.is_address = true;
    }
    context.name_len = (uint8_t)strlen(name);
    context.name = memcpy(x->author, name, context.name_len);
    if (has_report(x)) {
        context.report = holder_read_report(&x->head, x->reason);
    }
    if (has_traits(x)) {
        context.traits = holder_read_traits(&x->head);
    }
    return context;
}

static bool has_author(const struct exchange *x)
{
    return x->token != NULL || x->route == ROUTE_ENVIRONMENT_DELETE ||
           x->request.command.op == COMMAND_NODE_UP || has_report(x) || has_traits(x);
}

void exchange_prepare(struct exchange *x, enum service_op op)
{
    if (op == SERVICE_WRITE && has_author(x)) {
        x->request.command.flags |= COMMAND_AUTHORED;
        x->request.command.context = exchange_context(x);
    }
    if (op == SERVICE_WRITE && x->head.writer.id != 0) {
        const struct head_writer *w = &x->head.writer;

        command_ensure_context(&x->request.command)->writer =
            (struct command_writer){.id = w->id, .number = w->number, .floor = w->floor};
    }
    x->request.op = op;
    x->request.mark = x->query.mark != 0 ? x->query.mark : x->head.mark;
    x->prepared = true;
}

/* --- The end of a wait ---------------------------------------------------- */

void exchange_end_unsuspended(struct exchange *x)
{
    x->unsuspended = false;
    x->host->unsuspended--;
}

void exchange_make_ready(struct exchange *x)
{
    CHECK(x->state == EXCHANGE_WAIT);
    x->state = EXCHANGE_READY;
    x->host->again = true;
    if (x->unsuspended) {
        exchange_end_unsuspended(x);
    } else {
        x->resumed = true;
        MHD_resume_connection(x->connection);
    }
}
