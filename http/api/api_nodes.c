/*
 * /api/nodes: nodes and their leases.
 */
#include <string.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "http/api/api.h"
#include "http/attributes.h"
#include "http/cursor.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"
#include "http/write.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/shares.h"
#include "usage.h"
#include "web/uri.h"

#define JSON_CONTENT_TYPE "application/json"

static const char *const states[] = {[REGISTRY_NODE_UP] = "up",
                                     [REGISTRY_NODE_DOWN] = "down",
                                     [REGISTRY_NODE_UNLEASED] = "unleased"};

/* The body of a PUT. */
struct node_body {
    uint64_t ttl_ms;
    uint64_t long_ttl_ms;
    struct json_text address;
    struct json_map attributes;
    uint64_t incarnation;
};

enum {
    NODE_TTL_MS = 1 << 0,
    NODE_LONG_TTL_MS = 1 << 1,
    NODE_ADDRESS = 1 << 2,
    NODE_ATTRIBUTES = 1 << 3,
};

static const struct json_member node_members[] = {
    {"ttl_ms", JSON_ID, offsetof(struct node_body, ttl_ms)},
    {"long_ttl_ms", JSON_ID, offsetof(struct node_body, long_ttl_ms)},
    {"address", JSON_TEXT, offsetof(struct node_body, address)},
    {"attributes", JSON_MAP, offsetof(struct node_body, attributes)},
    {"revision", JSON_ANY, 0}, /* present if a node is sent back as it was read */
    {"incarnation", JSON_ID, offsetof(struct node_body, incarnation)},
};

static const struct json_schema node_schema = {node_members,
                                               sizeof(node_members) / sizeof(node_members[0])};

/* --- Taking or replacing a lease ------------------------------------------ */

/* Copies the strings of the body into the command. Returns false if the request was refused. */
static bool keep_texts(struct exchange *x, struct node_body *body)
{
    struct command_node *n = &x->request.command.node;
    struct buf texts;
    size_t len;

    if (body->address.raw != NULL &&
        (!attributes_unescape(&body->address) || body->address.raw_len > COMMAND_ADDRESS_MAX ||
         memchr(body->address.raw, '\0', body->address.raw_len) != NULL)) {
        exchange_refuse(x, ERR_BAD_JSON, "address must be at most 255 bytes without NUL");
        return false;
    }
    buf_init(&texts, (size_t)EXCHANGE_BODY_MAX + SERVICE_NODE_TEXT_MAX);
    buf_put(&texts, body->address.raw, body->address.raw_len);
    if (body->attributes.raw != NULL && !attributes_put(body->attributes, &texts)) {
        exchange_refuse(x, ERR_BAD_JSON, ATTRIBUTES_RULE);
        buf_fini(&texts);
        return false;
    }
    x->ops = buf_take(&texts, &len);
    n->address = (const char *)x->ops;
    n->address_len = body->address.raw_len;
    n->attributes = NULL;
    if (len > n->address_len) {
        n->attributes = x->ops + n->address_len;
    }
    n->attributes_len = len - n->address_len;
    return true;
}

/* A long lease has its own member, so that no client gets one without knowing its rules. Returns
 * false if the request was refused. */
static bool take_ttl(struct exchange *x, const struct node_body *body, uint32_t seen)
{
    uint64_t ttl_ms = body->ttl_ms;

    if ((seen & NODE_LONG_TTL_MS) != 0) {
        ttl_ms = body->long_ttl_ms;
        if (ttl_ms <= COMMAND_TTL_MAX_MS || ttl_ms > COMMAND_LONG_TTL_MAX_MS) {
            exchange_refuse(x, ERR_BAD_JSON, "long_ttl_ms must be from 600001 to 172860000");
            return false;
        }
    } else if (ttl_ms < COMMAND_TTL_MIN_MS || ttl_ms > COMMAND_TTL_MAX_MS) {
        exchange_refuse(x, ERR_BAD_JSON, "the body takes ttl_ms, from 1000 to 600000");
        return false;
    }
    x->request.command.node.ttl_ms = (uint32_t)ttl_ms;
    return true;
}

/* Holders of locks count with ttl_ms, so a longer time has a member of its own. */
static void put_ttl(struct buf *out, uint64_t ttl_ms)
{
    if (ttl_ms > COMMAND_TTL_MAX_MS) {
        json_put_number(out, "\"ttl_ms\":", COMMAND_TTL_MAX_MS);
        json_put_number(out, ",\"long_ttl_ms\":", ttl_ms);
    } else {
        json_put_number(out, "\"ttl_ms\":", ttl_ms);
    }
}

void api_nodes_put(struct exchange *x)
{
    struct command *c = &x->request.command;
    struct node_body body = {0};
    struct json_result result;
    enum err err;

    x->request.command.node_id = x->path_id;
    if (x->head.if_none_match != NULL) {
        exchange_refuse(x, ERR_BAD_HEADER, "this request does not support If-None-Match");
        return;
    }
    if (!write_take_revision(x, c) || !write_take_key(x)) {
        return;
    }
    err = json_read((const char *)x->body.data, x->body.len, &node_schema, &body, &result);
    if (err != ERR_OK) {
        write_refuse_json(x, err, &result);
        return;
    }
    if (!take_ttl(x, &body, result.seen)) {
        return;
    }
    c->op = COMMAND_NODE_UP;
    if (!write_add_incarnation(x, body.incarnation)) {
        return;
    }
    if (keep_texts(x, &body)) {
        exchange_prepare(x, SERVICE_WRITE);
    }
}

void api_nodes_put_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;
    const uint64_t incarnation = r->command.incarnation;

    x->revision = r->verdict.revision;
    if (r->err != ERR_OK) {
        exchange_refuse(x, r->err, NULL);
        return;
    }
    buf_put_string(&x->out, "{\"node_id\":");
    buf_put_decimal(&x->out, r->command.node_id);
    buf_put_string(&x->out, ",\"state\":\"up\",");
    put_ttl(&x->out, r->command.node.ttl_ms);
    buf_put_string(&x->out, ",\"revision\":");
    buf_put_decimal(&x->out, r->verdict.revision);
    if ((r->command.flags & COMMAND_INCARNATION) != 0) {
        buf_put_string(&x->out, ",\"incarnation\":");
        buf_put_decimal(&x->out, incarnation != 0 ? incarnation : r->verdict.revision);
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
}

/* --- Heartbeats -------------------------------------------------------------- */

void api_nodes_beat(struct exchange *x)
{
    x->request.command.node_id = x->path_id;
    /* A heartbeat needs no idempotency key: a retry has the same effect. */
    if (write_take_no_conditions(x)) {
        exchange_prepare(x, SERVICE_HEARTBEAT);
    }
}

/* The sum of the tokens is truncated to 53 bits, which every parser of JSON reads exactly. */
void api_nodes_put_proof(struct buf *out, const struct lock_proof *p)
{
    buf_put_string(out, "{\"held\":");
    buf_put_decimal(out, p->held);
    buf_put_string(out, ",\"waiting\":");
    buf_put_decimal(out, p->waiting);
    buf_put_string(out, ",\"lost\":");
    buf_put_decimal(out, p->lost);
    buf_put_string(out, ",\"tokens\":");
    buf_put_decimal(out, p->tokens % (UINT64_C(1) << 53));
    buf_put_char(out, '}');
}

void api_nodes_beat_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;

    if (r->err != ERR_OK) {
        exchange_refuse(x, r->err, NULL);
        return;
    }
    buf_put_string(&x->out, "{");
    put_ttl(&x->out, r->ask.ttl_ms);
    if (lock_proof_any(&r->ask.locks)) {
        buf_put_string(&x->out, ",\"locks\":");
        api_nodes_put_proof(&x->out, &r->ask.locks);
    }
    if (r->ask.names_changed != 0) {
        json_put_number(&x->out, ",\"names_changed\":", r->ask.names_changed);
    }
    if (r->spread_ms > 0) {
        buf_put_string(&x->out, ",\"spread_ms\":");
        buf_put_decimal(&x->out, r->spread_ms);
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
}

/* --- The end of a node --------------------------------------------------------- */

void api_nodes_delete(struct exchange *x)
{
    x->request.command.node_id = x->path_id;
    if (!write_take_no_conditions(x) || !write_take_key(x)) {
        return;
    }
    x->request.command.op = COMMAND_NODE_DOWN;
    if (x->query.if_unlocked) {
        x->request.command.flags |= COMMAND_IF_ABSENT;
    }
    if (x->query.if_unused) {
        x->request.command.flags |= COMMAND_IF_ABSENT | COMMAND_IF_UNUSED;
    }
    exchange_prepare(x, SERVICE_WRITE);
}

void api_nodes_delete_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;

    x->revision = r->verdict.revision;
    if (r->err != ERR_OK) {
        exchange_refuse(x, r->err, NULL);
        return;
    }
    buf_put_string(&x->out, "{\"removed\":");
    buf_put_decimal(&x->out, r->verdict.removed);
    buf_put_string(&x->out, ",\"revision\":");
    buf_put_decimal(&x->out, r->verdict.revision);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
}

/* --- Reading ---------------------------------------------------------------------- */

void api_nodes_get(struct exchange *x)
{
    x->request.list = (struct service_list){.by_node = true, .node_id = x->path_id, .limit = 1};
    x->request.consistency = x->query.consistency;
    x->request.at_least = x->query.at_least;
    exchange_prepare(x, SERVICE_NODES);
}

static uint64_t read_client(const struct query *q)
{
    if (q->client == NULL || uri_equals(q->client, q->client_len, USAGE_UNKNOWN_CLIENT)) {
        return 0;
    }
    return shares_user_of(q->client, q->client_len);
}

void api_nodes_list(struct exchange *x)
{
    const struct query *q = &x->query;
    uint64_t after = 0;

    if ((q->seen & QUERY_CURSOR) != 0 && !decimal_parse(q->after, q->after_len, &after)) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "cursor= is not the `next` of a response of this version");
        return;
    }
    x->request.list = (struct service_list){
        .node_id = after,
        .by_state = (q->seen & QUERY_STATE) != 0,
        .state = q->is_up ? REGISTRY_NODE_UP : REGISTRY_NODE_DOWN,
        .by_client = (q->seen & QUERY_CLIENT) != 0,
        .client = read_client(q),
        .limit = query_limit(q),
    };
    x->request.consistency = q->consistency;
    x->request.at_least = q->at_least;
    exchange_prepare(x, SERVICE_NODES);
}

static void put_node(struct buf *out, const struct service_node *n)
{
    const struct node_info *i = &n->info;

    buf_put_string(out, "{\"node_id\":");
    buf_put_decimal(out, i->node_id);
    buf_put_string(out, ",\"state\":\"");
    buf_put_string(out, states[i->state]);
    buf_put_string(out, "\",");
    put_ttl(out, i->ttl_ms);
    buf_put_string(out, ",\"lease_left_ms\":");
    if (n->left_known) {
        buf_put_decimal(out, n->left_ms);
    } else {
        buf_put_string(out, "null");
    }
    buf_put_string(out, ",\"names\":");
    buf_put_decimal(out, i->names);
    buf_put_string(out, ",\"revision\":");
    buf_put_decimal(out, i->revision);
    if (i->incarnation != 0) {
        buf_put_string(out, ",\"incarnation\":");
        buf_put_decimal(out, i->incarnation);
    }
    buf_put_char(out, ',');
    attributes_put_with_address(out, i);
    buf_put_char(out, '}');
}

void api_nodes_add_holder(struct exchange *x, unsigned index)
{
    struct buf *out = &x->out;

    if (x->request.nodes != NULL) {
        buf_put_string(out, ",\"node\":");
        put_node(out, &x->request.nodes->at[index]);
    }
}

static void put_page(struct exchange *x)
{
    const struct service_nodes *page = x->request.nodes;
    struct buf *out = &x->out;
    char digits[DECIMAL_MAX];
    unsigned count = 0;

    buf_put_string(out, "{\"nodes\":[");
    while (count < page->count && (count == 0 || exchange_budget_for_node(x))) {
        if (count > 0) {
            buf_put_char(out, ',');
        }
        put_node(out, &page->at[count]);
        count++;
    }
    buf_put_string(out, "],\"revision\":");
    buf_put_decimal(out, x->request.revision);
    if (page->more || count < page->count) {
        uint64_t next = count < page->count ? page->at[count].info.node_id : page->next;

        /* The cursor is the first id of the next page. */
        buf_put_string(out, ",\"next\":\"");
        cursor_text_put(out, digits, decimal_format(next, digits));
        buf_put_char(out, '"');
    }
    buf_put_string(out, "}\n");
}

void api_nodes_get_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;

    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    if (r->err != ERR_OK) {
        exchange_refuse(x, r->err, NULL);
        return;
    }
    if (r->list.by_node) {
        put_node(&x->out, &r->nodes->at[0]);
        buf_put_char(&x->out, '\n');
    } else {
        put_page(x);
    }
    exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
}
