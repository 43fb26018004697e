#include "http/server/request_admit.h"

#include "http/server/exchange.h"
#include "http/server/exchange_core.h"
#include "http/watch/disconnect.h"
#include "http/watch/hub.h"
#include "raft_fsm/commands/command.h"

#define SURPLUS_DETAIL "too many connections are open"

static bool may_serve_lease(const struct exchange *x)
{
    if (x->caller_id != 0 && x->route != ROUTE_WATCH) {
        return true;
    }
    return x->route == ROUTE_NODE_BEAT || x->route == ROUTE_NODE_DELETE ||
           x->route == ROUTE_NODE_LOCKS || x->route == ROUTE_LOCKS;
}

/* Releases come before the acquires of a request. */
static bool has_release(const struct command_ops *ops)
{
    struct command first;
    size_t at = 0;

    command_ops_next(ops, &at, &first);
    return first.op == COMMAND_REMOVE;
}

static bool serves_lease(const struct exchange *x)
{
    if (x->query.wait > 0) {
        return false;
    }
    if (x->route == ROUTE_LOCKS) {
        return has_release(&x->request.command.ops);
    }
    return may_serve_lease(x);
}

/* Probes are answered even if there are too many connections. So are requests for the metrics,
 * which report that. */
static bool is_surplus(const struct exchange *x)
{
    const bool monitors = x->route == ROUTE_LIVEZ || x->route == ROUTE_READYZ ||
                          x->route == ROUTE_METRICS || x->route == ROUTE_LOCK_METRICS;

    return x->conn->surplus && !monitors;
}

/* Whether the queue to the core has a place for x. */
static bool fits_queue(const struct exchange *x)
{
    const struct exchange_host *h = x->host;

    if (!exchange_core_is_full(h)) {
        return true;
    }
    return serves_lease(x) && h->in_core < 2 * (h->in_core_max + h->conns.streams_max);
}

bool request_admit_head(struct exchange *x)
{
    if (is_surplus(x) && !may_serve_lease(x)) {
        exchange_refuse(x, ERR_OVERLOADED, SURPLUS_DETAIL);
        return false;
    }
    return true;
}

bool request_admit_to_core(struct exchange *x)
{
    struct exchange_host *h = x->host;

    if (is_surplus(x) && !serves_lease(x)) {
        exchange_refuse(x, ERR_OVERLOADED, SURPLUS_DETAIL);
        return false;
    }
    if (!fits_queue(x)) {
        exchange_refuse(x, ERR_OVERLOADED, NULL);
        return false;
    }
    if (disconnect_matters(x)) {
        return hub_admit_poll(h->hub, x);
    }
    return true;
}
