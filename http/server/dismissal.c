#include "http/server/dismissal.h"

#include <sys/param.h>

#include "http/server/exchange.h"
#include "http/watch/watches.h"

enum {
    /* Connections of a replica in each tick. Two cores manage these handshakes beside the
     * heartbeats of 5,000 programs. */
    PER_TICK_MIN = 30,
    TICKS_MAX = 200, /* a replica with more connections dismisses them faster */
    /* Additional time for the next request of the last clients. A session whose heartbeats are
     * rarer has enough time to move after the stop. */
    NEXT_REQUEST_MS = 3000,
    /* After this time without a request, a client is not expected to connect again immediately. */
    UNUSED_MS = 1000,
};

static bool is_in_use(const struct conn_table *t, const struct conn *c)
{
    if (c->phase == CONN_IDLE || c->phase == CONN_SILENT) {
        return t->now_ms - c->since_ms < UNUSED_MS;
    }
    return c->phase != CONN_CUT;
}

static unsigned count_remaining(const struct conn_table *t)
{
    unsigned count = 0;

    for (const struct list *link = t->conns.next; link != &t->conns; link = link->next) {
        const struct conn *c = LIST_ENTRY(link, struct conn, link);

        if (c->must_leave && is_in_use(t, c)) {
            count++;
        }
    }
    return count;
}

void dismissal_begin(struct exchange_host *h)
{
    struct exchange_dismissal *d = &h->dismissal;
    struct conn_table *t = &h->conns;
    unsigned count;
    uint64_t ticks;

    for (struct list *link = t->conns.next; link != &t->conns; link = link->next) {
        LIST_ENTRY(link, struct conn, link)->must_leave = true;
    }
    count = count_remaining(t);
    d->per_tick = MAX(howmany(PER_TICK_MIN, h->threads), howmany(count, TICKS_MAX));
    ticks = howmany(count, d->per_tick);
    d->end_ms = t->now_ms + ticks * DISMISSAL_TICK_MS + NEXT_REQUEST_MS;
}

bool dismissal_tick(struct exchange_host *h)
{
    struct exchange_dismissal *d = &h->dismissal;

    watches_dismiss(h->hub, d->allowance);
    d->allowance = d->per_tick;
    return h->conns.now_ms < d->end_ms && count_remaining(&h->conns) > DISMISSAL_FEW / h->threads;
}

/* Closes the connection after this response, if it is its turn. */
static bool take_turn(struct exchange *x)
{
    struct exchange_dismissal *d = &x->host->dismissal;

    if (!x->conn->must_leave || d->allowance == 0) {
        return false;
    }
    d->allowance--;
    x->closes = true;
    return true;
}

bool dismissal_take_request(struct exchange *x)
{
    if (x->route == ROUTE_WATCH && x->conn->must_leave) {
        x->closes = true;
        return true;
    }
    if (x->route != ROUTE_NODE_BEAT) {
        return false;
    }
    return take_turn(x);
}

void dismissal_take_response(struct exchange *x)
{
    const bool is_of_session =
        x->route == ROUTE_NODE_LOCKS || x->host->conns.now_ms < x->conn->session_end_ms;

    if (!x->closes && !is_of_session && x->stream == NULL) {
        (void)take_turn(x);
    }
}
