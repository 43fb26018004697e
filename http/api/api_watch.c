/*
 * /api/watch: a stream of changes.
 */
#include "http/api/api.h"
#include "http/auth.h"
#include "http/server/exchange.h"
#include "http/watch/hub.h"
#include "http/watch/stream.h"
#include "web/position.h"

static bool has_id(const struct exchange *x)
{
    const char *id = x->head.last_event_id;

    return id != NULL && id[0] != '\0';
}

/* Reads the revision after which the client wants to continue, if any. Returns false if the request
 * was refused. */
static bool read_after(struct exchange *x)
{
    struct service_request *r = &x->request;
    const char *id = x->head.last_event_id;
    struct position after;

    r->resumes = (x->query.seen & QUERY_AFTER) != 0;
    r->at_least = x->query.after_revision;
    if (!has_id(x)) {
        return true;
    }
    if (!position_parse(id, head_value_len(id), &after)) {
        exchange_refuse(x, ERR_BAD_HEADER, "Last-Event-ID is not the id of an event");
        return false;
    }
    /* Revision 0 means that the client's previous stream ended before the event `synced`. */
    r->resumes = after.revision != 0;
    r->at_least = after.revision;
    x->query.mark = after.mark; /* replaces the history mark from after= */
    return true;
}

void api_watch_get(struct exchange *x)
{
    struct service_request *r = &x->request;

    if ((x->query.seen & QUERY_NAME) != 0 && (x->query.seen & QUERY_PREFIX) != 0) {
        exchange_refuse(x, ERR_BAD_QUERY, "name= and prefix= exclude each other");
        return;
    }
    if (x->query.with_values && (x->query.seen & QUERY_NODE_ID) != 0) {
        exchange_refuse(x, ERR_BAD_QUERY, "values=true excludes node_id=: a value has no node");
        return;
    }
    if (!read_after(x)) {
        return;
    }
    if (!hub_has_capacity(x->host->hub, x)) {
        exchange_refuse(x, ERR_OVERLOADED, "this replica has reached its limit of watches");
        return;
    }
    r->command.env_id = query_env_id(&x->query);
    if (r->resumes) {
        r->consistency = SERVICE_AT_LEAST;
    } else {
        r->consistency = x->query.consistency;
    }
    if (r->consistency == SERVICE_AT_LEAST && x->query.consistency != SERVICE_STALE &&
        hub_is_stale(x->host->hub)) {
        exchange_refuse(x, HUB_STALE_ERR, HUB_STALE_DETAIL);
        return;
    }
    if (!r->resumes) {
        r->at_least = x->query.at_least;
    }
    exchange_prepare(x, SERVICE_WATCH);
}

static struct watch_filter make_filter(const struct exchange *x)
{
    const struct query *q = &x->query;
    struct watch_filter f = {
        .env_id = x->request.command.env_id,
        .by_node = (q->seen & QUERY_NODE_ID) != 0,
        .node_id = q->node_id,
        .exact = x->name != NULL,
        .text = q->prefix,
        .text_len = q->prefix_len,
    };

    if (f.exact) {
        f.text = x->name;
        f.text_len = x->name_len;
    }
    return f;
}

void api_watch_get_answer(struct exchange *x)
{
    struct service_request *r = &x->request;
    struct stream_start start = {
        .filter = make_filter(x),
        .view = r->view,
        .revision = r->view != NULL ? r->revision : r->at_least,
        .is_reset = (r->resumes || has_id(x)) && r->view != NULL,
        .ids_are_positions = x->query.ids_are_positions,
        .ids_are_strings = x->query.ids_are_strings,
        .with_nodes = x->query.with_node,
        .with_values = x->query.with_values,
        .caller_id = x->caller_id,
        .accepts_stale = x->query.consistency == SERVICE_STALE,
        .pings = x->head.wants_pings,
        .names_only = x->head.names_only,
        .keys_only = x->head.keys_only,
        .learns_members = x->learns_members,
        .members_version = x->head.members_version,
    };

    if (!auth_renew(x)) {
        return;
    }
    if (x->host->draining) {
        exchange_refuse(x, ERR_SHUTTING_DOWN, NULL);
        return;
    }
    if (!x->is_head && !hub_has_capacity(x->host->hub, x)) {
        exchange_refuse(x, ERR_OVERLOADED, "this replica has reached its limit of watches");
        return;
    }
    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    if (!x->is_head) {
        r->view = NULL;
        start.token = x->token;
        x->stream = stream_new(x->host->hub, &start);
        /* It must count for its client before the next watch of a burst is admitted. */
        conn_enter(&x->host->conns, x->conn, CONN_STREAM);
    }
    exchange_reply(x, MHD_HTTP_OK, "text/event-stream");
}
