/*
 * /api/environments: lists the environments with their numbers of names, and removes all names of
 * one.
 *
 * A removal alternates between two requests to the core: one lists a page of names, and the next
 * removes them in a batch. It ends when no names are left or its time limit is reached.
 */
#include <string.h>

#include "http/api/api.h"
#include "http/cursor.h"
#include "http/server/exchange.h"
#include "http/write.h"

#define JSON_CONTENT_TYPE "application/json"

enum {
    TIMEOUT_DIVISOR = 2, /* a removal may use half of the request timeout */
};

/* --- Reading -------------------------------------------------------------------- */

static void ask(struct exchange *x, uint64_t from, unsigned limit)
{
    x->request.command.env_id = from;
    x->request.list = (struct service_list){.limit = limit};
    x->request.consistency = x->query.consistency;
    x->request.at_least = x->query.at_least;
    exchange_ask(x, SERVICE_ENVS);
}

void api_environments_list(struct exchange *x)
{
    const struct query *q = &x->query;
    uint64_t from = 0;

    if ((q->seen & QUERY_CURSOR) != 0 && !decimal_parse(q->after, q->after_len, &from)) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "cursor= is not the `next` of a response of this version");
        return;
    }
    ask(x, from, query_limit(q));
}

void api_environments_get(struct exchange *x)
{
    ask(x, x->request.command.node_id, 1); /* the id at the end of the path */
}

static void put_environment(struct buf *out, uint64_t env_id, uint64_t names)
{
    buf_put_string(out, "{\"env_id\":");
    buf_put_decimal(out, env_id);
    buf_put_string(out, ",\"names\":");
    buf_put_decimal(out, names);
}

static void put_page(struct exchange *x)
{
    const struct registry_environments *page = x->request.environments;
    struct buf *out = &x->out;
    char digits[DECIMAL_MAX];

    buf_put_string(out, "{\"environments\":[");
    for (unsigned i = 0; i < page->count; i++) {
        if (i > 0) {
            buf_put_char(out, ',');
        }
        put_environment(out, page->at[i].env_id, page->at[i].names);
        buf_put_char(out, '}');
    }
    buf_put_string(out, "],\"unleased\":");
    buf_put_decimal(out, page->unleased);
    if (page->more) {
        buf_put_string(out, ",\"next\":\"");
        cursor_text_put(out, digits, decimal_format(page->next, digits));
        buf_put_char(out, '"');
    }
}

static void put_one(struct exchange *x)
{
    const struct registry_environments *page = x->request.environments;
    uint64_t env_id = x->request.command.env_id;
    bool found = page->count > 0 && page->at[0].env_id == env_id;

    put_environment(&x->out, env_id, found ? page->at[0].names : 0);
}

static void reply(struct exchange *x, uint64_t revision)
{
    buf_put_string(&x->out, ",\"revision\":");
    buf_put_decimal(&x->out, revision);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
}

void api_environments_get_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;

    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    if (x->route == ROUTE_ENVIRONMENTS) {
        put_page(x);
    } else {
        put_one(x);
    }
    reply(x, r->revision);
}

/* --- Removing ------------------------------------------------------------------- */

/* Requests the page of names after x->name. */
static void ask_names(struct exchange *x)
{
    x->request.list =
        (struct service_list){.after = x->name, .after_len = x->name_len, .limit = COMMAND_OPS_MAX};
    exchange_ask(x, SERVICE_LIST);
}

void api_environments_delete(struct exchange *x)
{
    struct command *c = &x->request.command;

    if (!write_take_no_conditions(x)) {
        return;
    }
    if (x->head.idempotency_key != NULL) {
        exchange_refuse(x, ERR_BAD_HEADER,
                        "this request takes no Idempotency-Key: a retry removes the names that are "
                        "registered at that time");
        return;
    }
    *c = (struct command){.op = COMMAND_REMOVE, .env_id = c->node_id};
    ask_names(x);
}

static void ask_removal(struct exchange *x, const struct service_page *page)
{
    uint64_t env_id = x->request.command.env_id;

    buf_reset(&x->body);
    x->body.max = COMMAND_ENCODED_MAX;
    for (unsigned i = 0; i < page->count; i++) {
        const struct entry *e = &page->entries[i];
        const struct command op = {
            .op = COMMAND_REMOVE, .env_id = env_id, .name = e->name, .name_len = e->name_len};

        command_ops_add(&x->body, &op);
    }
    x->request.command = (struct command){
        .op = COMMAND_BATCH,
        .env_id = env_id,
        .ops = {.bytes = x->body.data, .len = x->body.len, .count = page->count},
    };
    exchange_ask(x, SERVICE_WRITE);
}

static void reply_removed(struct exchange *x, uint64_t revision)
{
    buf_put_string(&x->out, "{\"removed\":");
    buf_put_decimal(&x->out, x->removed);
    if (x->name_len > 0) {
        buf_put_string(&x->out, ",\"more\":true");
    }
    reply(x, revision);
}

static void take_names(struct exchange *x)
{
    const struct service_page *page = x->request.page;

    x->name = x->name_buffer;
    x->name_len = page->more ? page->next_len : 0;
    memcpy(x->name_buffer, page->next, x->name_len);
    if (page->count > 0) {
        ask_removal(x, page);
    } else if (page->more) {
        ask_names(x);
    } else {
        reply_removed(x, x->request.revision);
    }
}

static void take_removal(struct exchange *x)
{
    const struct verdict *v = &x->request.verdict;
    uint64_t spent_ms = x->host->conns.now_ms - x->waits_ms;

    for (unsigned i = 0; i < v->results->count; i++) {
        if (v->results->at[i].has_owner) {
            x->removed++;
        }
    }
    if (x->name_len > 0 && spent_ms < x->host->config->request_timeout_ms / TIMEOUT_DIVISOR) {
        ask_names(x);
    } else {
        reply_removed(x, v->revision);
    }
}

void api_environments_delete_answer(struct exchange *x)
{
    if (x->request.err != ERR_OK) {
        exchange_refuse(x, x->request.err, NULL);
    } else if (x->request.op == SERVICE_LIST) {
        take_names(x);
    } else {
        take_removal(x);
    }
}
