/*
 * /api/environments: lists the environments with their numbers of names and values, and empties
 * one.
 *
 * A removal alternates between two requests to the core: one lists a page of names, and the next
 * removes them in a batch. The values follow, when no lock is left to guard a write. The records
 * of singletons are the last. It ends when nothing is left or its time limit is reached.
 */
#include <string.h>

#include "http/api/api.h"
#include "http/cursor.h"
#include "http/json.h"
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
    exchange_prepare(x, SERVICE_ENVS);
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
    ask(x, x->path_id, 1);
}

static void put_environment(struct buf *out, const struct registry_environment *e)
{
    buf_put_string(out, "{\"env_id\":");
    buf_put_decimal(out, e->env_id);
    buf_put_string(out, ",\"names\":");
    buf_put_decimal(out, e->names);
    if (e->values > 0) {
        json_put_number(out, ",\"values\":", e->values);
    }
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
        put_environment(out, &page->at[i]);
        buf_put_char(out, '}');
    }
    buf_put_string(out, "],\"unleased\":");
    buf_put_decimal(out, page->unleased);
    if (page->more) {
        cursor_put_next(out, digits, decimal_format(page->next, digits));
    }
}

static void put_one(struct exchange *x)
{
    const struct registry_environments *page = x->request.environments;
    const struct registry_environment empty = {.env_id = x->request.command.env_id};
    bool found = page->count > 0 && page->at[0].env_id == empty.env_id;

    put_environment(&x->out, found ? &page->at[0] : &empty);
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

/* Requests the page of names or values after the one in x->name_buffer. */
static void ask_page(struct exchange *x)
{
    x->request.command = (struct command){.op = COMMAND_REMOVE, .env_id = x->path_id};
    x->request.list = (struct service_list){.after = x->name_buffer,
                                            .after_len = x->name_len,
                                            .keys_only = true,
                                            .bytes_max = (size_t)COMMAND_OPS_MAX * COMMAND_NAME_MAX,
                                            .limit = COMMAND_OPS_MAX};
    exchange_prepare(x, x->removes_values ? SERVICE_VALUES : SERVICE_LIST);
}

void api_environments_delete(struct exchange *x)
{
    if (!write_take_no_conditions(x)) {
        return;
    }
    if (x->head.idempotency_key != NULL) {
        exchange_refuse(x, ERR_BAD_HEADER,
                        "this request takes no Idempotency-Key: a retry removes the names that are "
                        "registered at that time");
        return;
    }
    x->body.max = COMMAND_OPS_BYTES_MAX;
    ask_page(x);
}

static void reply_removed(struct exchange *x, bool more)
{
    json_put_number(&x->out, "{\"removed\":", x->removed);
    if (x->values_removed > 0) {
        json_put_number(&x->out, ",\"values_removed\":", x->values_removed);
    }
    if (more) {
        buf_put_string(&x->out, ",\"more\":true");
    }
    reply(x, x->request.revision);
}

static bool is_removal_late(const struct exchange *x)
{
    const uint64_t spent_ms = x->host->conns.now_ms - x->waits_ms;

    return spent_ms >= x->host->config->request_timeout_ms / TIMEOUT_DIVISOR;
}

/* Looks for a record first, because a cluster that keeps none would refuse to forget them. */
static void ask_records(struct exchange *x)
{
    x->request.command = (struct command){.op = COMMAND_REMOVE, .env_id = x->path_id};
    x->request.list = (struct service_list){.limit = 1};
    exchange_prepare(x, SERVICE_SINGLETONS);
}

static void forget_records(struct exchange *x, bool has_more)
{
    const bool must_stop = is_removal_late(x) && x->request.op == SERVICE_WRITE;

    if (!has_more || must_stop) {
        reply_removed(x, has_more);
        return;
    }
    x->request.command =
        (struct command){.op = COMMAND_LOCKS_FORGET, .env_id = x->path_id, .name = ""};
    exchange_prepare(x, SERVICE_WRITE);
}

/* Continues after a page whose names or values are gone. */
static void end_page(struct exchange *x)
{
    const bool has_more_pages = x->name_len > 0;

    if (has_more_pages && is_removal_late(x) && x->request.op == SERVICE_WRITE) {
        reply_removed(x, true);
    } else if (has_more_pages) {
        ask_page(x);
    } else if (!x->removes_values) {
        x->removes_values = true;
        ask_page(x);
    } else {
        ask_records(x);
    }
}

static void add_removal(struct exchange *x, enum command_op kind, const char *name, size_t len)
{
    const struct command op = {.op = kind, .env_id = x->path_id, .name = name, .name_len = len};

    command_ops_add(&x->body, &op);
}

/* Proposes the `count` operations in x->body. */
static void ask_removal(struct exchange *x, enum command_op kind, unsigned count)
{
    if (count == 0) {
        end_page(x);
        return;
    }
    x->request.command = (struct command){
        .op = kind,
        .env_id = x->path_id,
        .ops = {.bytes = x->body.data, .len = x->body.len, .count = count},
    };
    exchange_prepare(x, SERVICE_WRITE);
}

static void take_names(struct exchange *x)
{
    const struct service_page *page = x->request.page;

    x->name_len = page->more ? page->next_len : 0;
    memcpy(x->name_buffer, page->next, x->name_len);
    buf_reset(&x->body);
    for (unsigned i = 0; i < page->count; i++) {
        add_removal(x, COMMAND_REMOVE, page->entries[i].name, page->entries[i].name_len);
    }
    ask_removal(x, COMMAND_BATCH, page->count);
}

static void take_values(struct exchange *x)
{
    const struct service_values *page = x->request.values;

    x->name_len = 0;
    if (page->more) {
        x->name_len = page->at[page->count - 1].key_len;
        memcpy(x->name_buffer, page->at[page->count - 1].key, x->name_len);
    }
    buf_reset(&x->body);
    for (unsigned i = 0; i < page->count; i++) {
        add_removal(x, COMMAND_UNSET, page->at[i].key, page->at[i].key_len);
    }
    ask_removal(x, COMMAND_VALUES, page->count);
}

static void take_removal(struct exchange *x)
{
    const struct verdict_results *results = x->request.verdict.results;
    uint64_t *removed = x->removes_values ? &x->values_removed : &x->removed;

    for (unsigned i = 0; i < results->count; i++) {
        if (results->at[i].has_owner) {
            ++*removed;
        }
    }
    end_page(x);
}

void api_environments_delete_answer(struct exchange *x)
{
    if (x->request.err != ERR_OK) {
        exchange_refuse(x, x->request.err, NULL);
    } else if (x->request.op == SERVICE_LIST) {
        take_names(x);
    } else if (x->request.op == SERVICE_VALUES) {
        take_values(x);
    } else if (x->request.op == SERVICE_SINGLETONS) {
        forget_records(x, x->request.singletons->count > 0);
    } else if (x->request.command.op == COMMAND_LOCKS_FORGET) {
        forget_records(x, x->request.verdict.removed > 0);
    } else {
        take_removal(x);
    }
}
