/*
 * GET /api/locks and GET /api/nodes/{node_id}/locks: the tickets on a name, and those of a node.
 *
 * With wait=, the core gets two requests: one waits, and the next reads the page. So no memory is
 * reserved for the page during the wait. An empty page comes with the first response.
 */
#include "base/buf.h"
#include "http/api/api.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/token.h"

void api_locks_get(struct exchange *x)
{
    struct service_request *r = &x->request;

    if (x->name == NULL) {
        exchange_refuse(x, ERR_BAD_QUERY, "this request takes name=");
        return;
    }
    r->command.env_id = query_env_id(&x->query);
    r->command.name = x->name;
    r->command.name_len = x->name_len;
    r->consistency = x->query.consistency;
    r->at_least = x->query.at_least;
    exchange_prepare(x, SERVICE_LOCKS);
}

void api_locks_follow(struct exchange *x)
{
    struct service_request *r = &x->request;

    x->request.command.node_id = x->path_id;
    r->locks_after = x->query.after_revision;
    r->learns_members = x->learns_members;
    r->members_version = x->head.members_version;
    r->wait_ms = (uint32_t)x->query.wait * 1000;
    exchange_prepare(x, r->wait_ms > 0 ? SERVICE_LOCKS_WAIT : SERVICE_LOCKS);
}

/* --- The response ------------------------------------------------------------------ */

void api_locks_put_state(struct buf *out, enum lock_state state, uint64_t token)
{
    static const char *const states[] = {
        [LOCK_STATE_WAITING] = "waiting",   [LOCK_STATE_HELD] = "held",
        [LOCK_STATE_LOST] = "lost",         [LOCK_STATE_REGISTERED] = "registered",
        [LOCK_STATE_EXPIRING] = "expiring",
    };

    buf_put_string(out, "\"state\":\"");
    buf_put_string(out, states[state]);
    buf_put_char(out, '"');
    if (token != 0) {
        buf_put_string(out, ",\"token\":");
        buf_put_decimal(out, token);
    }
}

static void put_ticket(struct buf *out, const struct lock_info *i)
{
    const struct entry *e = &i->entry;

    buf_put_string(out, "{\"env_id\":");
    buf_put_decimal(out, e->env_id);
    buf_put_string(out, ",\"name\":");
    json_put_text(out, e->name, e->name_len);
    buf_put_string(out, ",\"node_id\":");
    buf_put_decimal(out, e->owner.node_id);
    buf_put_string(out, ",\"process_id\":");
    buf_put_decimal(out, e->owner.process_id);
    buf_put_char(out, ',');
    api_locks_put_state(out, i->state, e->owner.revision);
    if (i->is_away) {
        buf_put_string(out, ",\"connected\":false");
    }
    if (i->is_drained) {
        buf_put_string(out, ",\"drained\":true");
    }
    if (i->state == LOCK_STATE_EXPIRING) {
        buf_put_string(out, ",\"ttl_ms\":");
        buf_put_decimal(out, i->ttl_ms);
    }
    buf_put_char(out, '}');
}

/* Appends the page of tickets, except those in environments that the token may not read. A node can
 * have such tickets. */
static void put_page(struct exchange *x)
{
    const struct service_locks *page = x->request.locks;
    struct buf *out = &x->out;
    const char *separator = "";

    buf_put_string(out, "{\"locks\":[");
    for (unsigned i = 0; i < page->count; i++) {
        if (x->token == NULL || token_has_env(x->token, page->at[i].entry.env_id)) {
            buf_put_string(out, separator);
            put_ticket(out, &page->at[i]);
            separator = ",";
        }
    }
    buf_put_char(out, ']');
    if (x->route == ROUTE_NODE_LOCKS) {
        buf_put_string(out, ",\"after\":");
        buf_put_decimal(out, page->after);
    }
    buf_put_string(out, ",\"more\":");
    json_put_bool(out, page->more);
    buf_put_string(out, ",\"revision\":");
    buf_put_decimal(out, x->request.revision);
    if (x->route == ROUTE_NODE_LOCKS && !page->more) {
        buf_put_string(out, ",\"summary\":");
        api_nodes_put_proof(out, &page->summary);
    }
    buf_put_string(out, "}\n");
}

void api_locks_get_answer(struct exchange *x)
{
    struct service_request *r = &x->request;

    x->no_cache = true;
    x->has_staleness = x->query.consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    if (!exchange_has_succeeded(x)) {
        return;
    }
    if (r->locks == NULL) {
        r->wait_ms = 0;
        /* The first request, which waited, has already passed the read gate. */
        r->consistency = SERVICE_AT_LEAST;
        exchange_prepare(x, SERVICE_LOCKS);
        return;
    }
    put_page(x);
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
