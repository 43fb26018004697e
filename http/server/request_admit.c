#include "http/server/request_admit.h"

#include <string.h>

#include "http/access.h"
#include "http/auth.h"
#include "http/server/exchange.h"
#include "http/server/exchange_core.h"
#include "http/token.h"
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

static const char *name_client(const struct exchange *x, char address[INET6_ADDRSTRLEN])
{
    const char *name = "";

    if (x->host->tokens == NULL && x->conn->account != NULL) {
        name = x->conn->account->usage.client;
    } else if (x->host->tokens == NULL) {
        name = access_client(x, address);
    } else if (x->token != NULL) {
        name = x->token->name;
    }
    return name[0] != '\0' ? name : "(anonymous)";
}

static void open_account(struct exchange *x)
{
    char address[INET6_ADDRSTRLEN];
    const char *client = name_client(x, address);
    const struct account *last = x->conn->account;

    if (last == NULL || strcmp(last->usage.client, client) != 0) {
        conn_set_client(&x->host->conns, x->conn, client);
    }
    x->account = account_hold(x->conn->account);
}

bool request_admit_client(struct exchange *x)
{
    const bool is_admitted = auth_admit(x);

    open_account(x);
    return is_admitted;
}

bool request_admit_head(struct exchange *x)
{
    if (is_surplus(x)) {
        conn_try_reserve(&x->host->conns, x->conn);
    }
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
