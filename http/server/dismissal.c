#include "http/server/dismissal.h"

#include <sys/param.h>

#include "http/server/exchange.h"
#include "http/watch/watches.h"

enum {
    PER_TICK_MIN = 30, /* connections of a replica in each tick, at the full pace */
    TICKS_MAX = 200,   /* a replica with more connections dismisses them faster */
    /* After this time the sessions go first. Even if they are throttled, they need only
     * SESSION_TICKS_MAX, which ends before the replica has to exit (replica_stop.c). */
    WATCHES_FIRST_MS = 6000,
    SESSION_TICKS_MAX = 180,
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
    unsigned sessions = 0;
    unsigned count;

    for (struct list *link = t->conns.next; link != &t->conns; link = link->next) {
        struct conn *c = LIST_ENTRY(link, struct conn, link);

        c->must_leave = true;
        if (t->now_ms < c->session_end_ms) {
            sessions++;
        }
    }
    count = count_remaining(t);
    d->sessions_per_tick_min = howmany(sessions, SESSION_TICKS_MAX);
    d->per_tick_max = MAX(howmany(PER_TICK_MIN, h->threads), howmany(count, TICKS_MAX));
    d->per_tick = d->per_tick_max;
    d->ticks_left = howmany(count, d->per_tick) + NEXT_REQUEST_MS / DISMISSAL_TICK_MS;
    d->begin_ms = t->now_ms;
}

/* The pace recovers gradually, because a queue is reported only some ticks after its cause. */
static void adjust_pace(struct exchange_dismissal *d, bool is_throttled)
{
    if (is_throttled) {
        d->per_tick /= 2;
    } else if (d->per_tick < d->per_tick_max) {
        d->per_tick++;
    } else if (d->ticks_left > 0) {
        d->ticks_left--;
    }
}

bool dismissal_tick(struct exchange_host *h, bool is_throttled)
{
    struct exchange_dismissal *d = &h->dismissal;

    adjust_pace(d, is_throttled);
    if (h->conns.now_ms - d->begin_ms < WATCHES_FIRST_MS) {
        d->allowance = watches_dismiss(h->hub, d->per_tick);
    } else {
        (void)watches_dismiss(h->hub, MIN(d->allowance, d->per_tick));
        d->allowance = MAX(d->per_tick, d->sessions_per_tick_min);
    }
    return d->ticks_left > 0 && count_remaining(&h->conns) > DISMISSAL_FEW / h->threads;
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
