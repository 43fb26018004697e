#include "http/server/exchange_budget.h"

#include <sys/param.h>

#include "base/check.h"
#include "http/drain.h"
#include "http/entry.h"
#include "http/holder.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/server/exchange_pool.h"
#include "http/value.h"
#include "raft_fsm/commands/command.h"

enum {
    /* Upper bounds for the JSON of each item, without its variable strings. NODE includes 16
     * attributes, RESULT is for one operation of a batch, FRAME is the enclosing object, and HOLDER
     * is the node of an entry in a list. */
    NODE_BYTES = 400,
    RESULT_BYTES = 64,
    MEMBER_BYTES = 256,
    ENVIRONMENT_BYTES = 96,
    CHANGE_BYTES = 500, /* one change in a name's history, with its author, host and pid */
    TICKET_BYTES = 200, /* one lock ticket in a list */
    SAMPLE_BYTES = 112, /* one line of the metrics of a lock */
    LOCK_GAUGES_N = 8,
    SINGLETON_JSON_USUAL = 1200, /* with its strings; longer ones make a page end early */
    SINGLETON_JSON_MAX = 28 * 1024,
    SINGLETON_QUOTES = 28, /* what ids=string adds to one */
    FRAME_BYTES = 1024,
    HOLDER_BYTES = 64,
    METRICS_BYTES = 96 * 1024, /* the metrics page with the longest names of tokens */
    OPERATORS_PART = 16,       /* 1/16 of the budget is left to operators (invariant 2) */
    BODIES_PART = 4,           /* 1/4 of the budget is left to bodies (invariant 3) */
    RESERVE_PART = 8,          /* 1/8 is added for clients that hold little (invariant 1) */
};

/* Bytes of JSON for n bytes of text, at most. */
static size_t escaped(size_t n)
{
    return n * JSON_ESCAPE_MAX;
}

/* --- How long responses may get ------------------------------------------------------ */

/* Bytes of JSON for one entry of a page, without its strings. */
static size_t entry_bytes(const struct service_list *list)
{
    if (list->with_attributes) {
        return ENTRY_BYTES_MAX + NODE_BYTES;
    }
    if (list->with_addresses) {
        return ENTRY_BYTES_MAX + HOLDER_BYTES;
    }
    return ENTRY_BYTES_MAX;
}

/* Bytes of JSON for the strings of one entry, at most. */
static size_t entry_texts_bytes(const struct service_list *list)
{
    if (list->with_attributes) {
        return escaped(COMMAND_NAME_MAX + SERVICE_NODE_TEXT_MAX);
    }
    if (list->with_addresses) {
        return escaped(COMMAND_NAME_MAX + COMMAND_ADDRESS_MAX);
    }
    return escaped(COMMAND_NAME_MAX);
}

static size_t node_texts_bytes(unsigned limit)
{
    return MIN((size_t)limit * SERVICE_NODE_TEXT_MAX, (size_t)SERVICE_PAGE_NAMES_MAX);
}

static size_t entries_budget(const struct service_list *list)
{
    return list->limit * entry_bytes(list) + service_page_texts_bytes(list) +
           entry_texts_bytes(list);
}

static size_t nodes_budget(unsigned limit)
{
    return limit * (size_t)NODE_BYTES + node_texts_bytes(limit) + escaped(SERVICE_NODE_TEXT_MAX);
}

bool exchange_budget_for_entry(const struct exchange *x)
{
    const struct service_list *list = &x->request.list;

    return x->out.len + entry_bytes(list) + entry_texts_bytes(list) <= entries_budget(list);
}

bool exchange_budget_for_node(const struct exchange *x)
{
    return x->out.len + NODE_BYTES + escaped(SERVICE_NODE_TEXT_MAX) <=
           nodes_budget(x->request.list.limit);
}

static size_t values_budget(const struct service_list *list)
{
    size_t bytes = list->limit * (size_t)VALUE_JSON_BYTES + value_base64_len(list->bytes_max) +
                   escaped(COMMAND_NAME_MAX);

    /* A folder repeats a part of its key. */
    if (list->separator_len > 0) {
        bytes += list->bytes_max;
    }
    return bytes;
}

bool exchange_budget_for_value(const struct exchange *x, const struct value *v, size_t later_bytes)
{
    const size_t folder_len = service_folder_len(&x->request.list, v->key, v->key_len);
    size_t bytes = VALUE_JSON_BYTES + escaped(v->key_len + folder_len);

    if (v->bytes != NULL) {
        bytes += value_base64_len(v->size);
    }
    return x->out.len + later_bytes + bytes <= values_budget(&x->request.list);
}

/* Memory for a page of values with its last key, and for its JSON with the cursor. */
static size_t values_bytes(const struct exchange *x)
{
    const struct service_list *list = &x->request.list;

    return list->limit * sizeof(struct value) + list->bytes_max + values_budget(list) +
           3 * COMMAND_NAME_MAX + FRAME_BYTES;
}

/* Memory for a list: the page that the core copies, and its JSON with the cursor. */
static size_t list_bytes(const struct exchange *x)
{
    const struct service_list *list = &x->request.list;

    return service_page_bytes(list) + entries_budget(list) + 2 * COMMAND_NAME_MAX + FRAME_BYTES;
}

static size_t nodes_bytes(const struct exchange *x)
{
    const unsigned limit = x->request.list.limit;

    return sizeof(struct service_nodes) + limit * sizeof(struct service_node) +
           node_texts_bytes(limit) + nodes_budget(limit) + FRAME_BYTES;
}

/* Memory for a batch: two copies of the operations, their results and the JSON. The names are
 * known, so their escapes are counted instead of assumed. */
static size_t batch_bytes(const struct command_ops *ops)
{
    size_t bytes = 2 * ops->len + sizeof(struct verdict_results) + FRAME_BYTES;
    struct command op;
    size_t at = 0;

    for (unsigned i = 0; i < ops->count; i++) {
        command_ops_next(ops, &at, &op);
        bytes += sizeof(struct verdict_result) + RESULT_BYTES + ENTRY_BYTES_MAX +
                 json_text_len(op.name, op.name_len);
    }
    return bytes;
}

/* Memory for a lookup of many names: the names, their nodes if requested, and the JSON. */
static size_t lookup_bytes(const struct service_request *r)
{
    size_t each = ENTRY_BYTES_MAX;

    if (r->list.by_node) {
        each += sizeof(struct service_node) + NODE_BYTES + SERVICE_NODE_TEXT_MAX +
                escaped(SERVICE_NODE_TEXT_MAX);
    }
    return r->lookup->count * each + r->lookup->names_bytes + escaped(r->lookup->names_bytes) +
           FRAME_BYTES;
}

static size_t locks_bytes(const struct exchange *x)
{
    (void)x;
    return SERVICE_PAGE_MAX * (sizeof(struct lock_info) + TICKET_BYTES) + SERVICE_LOCKS_NAMES_MAX +
           escaped(SERVICE_LOCKS_NAMES_MAX) + FRAME_BYTES;
}

/* An escape in a label has two bytes. */
static size_t lock_metrics_bytes(const struct exchange *x)
{
    const struct query *q = &x->query;
    const size_t gauge_bytes = q->names_count * (size_t)SAMPLE_BYTES + 2 * q->names_len;

    return q->names_count * sizeof(struct service_lock_count) + LOCK_GAUGES_N * gauge_bytes +
           FRAME_BYTES;
}

bool exchange_budget_for_singleton(const struct exchange *x)
{
    return x->out.len <= x->request.list.limit * (size_t)SINGLETON_JSON_USUAL;
}

static size_t some_drains_bytes(unsigned count)
{
    return service_drains_bytes(count) + count * (size_t)DRAIN_JSON_BYTES_MAX;
}

static size_t drains_bytes(const struct exchange *x)
{
    (void)x;
    return some_drains_bytes(DRAINS_MAX) + FRAME_BYTES;
}

static size_t hosts_bytes(const struct exchange *x)
{
    /* A name has no control characters, so an escape has two bytes. */
    const size_t json_bytes_max = 2 * SINGLETON_HOST_MAX + 64;

    (void)x;
    return HOSTS_MAX * (sizeof(struct known_host) + json_bytes_max) + FRAME_BYTES;
}

static size_t singletons_bytes(const struct exchange *x)
{
    const unsigned limit = x->request.list.limit;

    return service_singletons_bytes(limit) +
           limit * (size_t)(SINGLETON_JSON_USUAL + SINGLETON_QUOTES) + SINGLETON_JSON_MAX +
           2 * COMMAND_NAME_MAX + some_drains_bytes(SERVICE_PAGE_DRAINS_MAX) + FRAME_BYTES;
}

static size_t cluster_bytes(const struct exchange *x)
{
    if (x->route == ROUTE_READYZ) {
        return 0;
    }
    return sizeof(struct service_cluster) + escaped(SERVICE_WHY_MAX) + FRAME_BYTES +
           escaped(sizeof(struct service_details)) +
           SERVICE_MEMBERS_MAX *
               (MEMBER_BYTES + escaped(2 * (size_t)SERVICE_ADDRESS_MAX + SINGLETON_HOST_MAX));
}

static size_t environments_bytes(const struct exchange *x)
{
    return sizeof(struct registry_environments) + x->request.list.limit * (size_t)ENVIRONMENT_BYTES;
}

static size_t write_bytes(const struct exchange *x)
{
    const struct command *k = &x->request.command;

    if (command_has_ops(k->op)) {
        return batch_bytes(&k->ops);
    }
    return 0;
}

static size_t metrics_bytes(const struct exchange *x)
{
    (void)x;
    return sizeof(struct service_metrics) + METRICS_BYTES +
           some_drains_bytes(SERVICE_METRICS_HOSTS_MAX);
}

static size_t read_bytes(const struct exchange *x)
{
    if (x->request.lookup != NULL) {
        return lookup_bytes(&x->request);
    }
    if (x->request.list.by_node) {
        return nodes_bytes(x);
    }
    return 0;
}

/* A recorded holder appears twice: by itself, and in its changes. */
static size_t history_bytes(const struct exchange *x)
{
    (void)x;
    return (size_t)SERVICE_PAGE_MAX * CHANGE_BYTES + service_singletons_bytes(1) +
           (2 * SINGLETON_HOLDERS_MAX + SINGLETON_OPERATIONS_MAX) * (size_t)HOLDER_JSON_BYTES_MAX;
}

/* For the kinds whose response needs no reservation. */
static size_t no_bytes(const struct exchange *x)
{
    (void)x;
    return 0;
}

typedef size_t (*answer_bytes_cb)(const struct exchange *x);

static const answer_bytes_cb answer_bytes[] = {
#define KIND(op, class, lane, serve, expire, bytes) [op] = (bytes),
    SERVICE_KINDS(KIND)
#undef KIND
};

/* Buffers that an exchange may keep are not counted. */
static size_t counted_bytes(size_t capacity, size_t kept)
{
    return capacity > kept ? capacity : 0;
}

size_t exchange_budget_needed(const struct exchange *x)
{
    return counted_bytes(answer_bytes[x->request.op](x), EXCHANGE_POOL_ANSWER_KEPT);
}

/* --- Counting --------------------------------------------------------------------- */

/* Replaces the reservation of x. */
static void set_reservation(struct exchange *x, size_t bytes)
{
    x->host->held_bytes += bytes - x->held;
    if (x->account != NULL) {
        x->account->held_bytes += bytes - x->held;
    }
    x->held = bytes;
}

static size_t limit_for(const struct exchange *x, bool for_body)
{
    const struct exchange_host *h = x->host;
    size_t max = h->config->held_bytes_max;

    /* If bodies have filled their part, their writes must still get through to free it. */
    if (x->write_cost > 0 && x->held > 0) {
        return max;
    }
    if (!for_body && h->overtaker != x) {
        max -= max / BODIES_PART;
    }
    if (route_get(x->route)->kind != ROUTE_ADMIN) {
        max -= max / OPERATORS_PART;
    }
    return max;
}

/* Whether x may get `more` bytes. */
static bool fits(const struct exchange *x, size_t more, bool for_body)
{
    const size_t budget = x->host->config->held_bytes_max;
    const size_t total = x->host->held_bytes + more;
    const size_t own = x->account->held_bytes + more;

    return total <= limit_for(x, for_body) || total + own <= budget + budget / RESERVE_PART;
}

static bool reserve(struct exchange *x, size_t bytes, bool for_body)
{
    if (bytes > x->held && !fits(x, bytes - x->held, for_body)) {
        return false;
    }
    set_reservation(x, bytes);
    return true;
}

bool exchange_budget_for_body(struct exchange *x, size_t n)
{
    return reserve(x, counted_bytes(buf_capacity_for(&x->body, n), EXCHANGE_POOL_BODY_KEPT), true);
}

bool exchange_budget_for_answer(struct exchange *x)
{
    return reserve(x, counted_bytes(x->body.capacity, EXCHANGE_POOL_BODY_KEPT) + x->answer_budget,
                   false);
}

bool exchange_budget_overtake(struct exchange *x)
{
    struct exchange_host *h = x->host;

    if (h->overtaker != NULL || x->request.consistency != SERVICE_STALE) {
        return false;
    }
    h->overtaker = x;
    if (!exchange_budget_for_answer(x)) {
        h->overtaker = NULL;
        return false;
    }
    return true;
}

void exchange_budget_settle(struct exchange *x)
{
    if (x->out.capacity > EXCHANGE_POOL_ANSWER_KEPT) {
        buf_trim(&x->out);
    }
    set_reservation(x, counted_bytes(x->body.capacity, EXCHANGE_POOL_BODY_KEPT) +
                           counted_bytes(x->out.capacity, EXCHANGE_POOL_ANSWER_KEPT));
}

void exchange_budget_return(struct exchange *x)
{
    set_reservation(x, 0);
    if (x->host->overtaker == x) {
        x->host->overtaker = NULL;
    }
}
