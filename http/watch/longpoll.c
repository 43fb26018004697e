#include "http/watch/longpoll.h"

#include <stdlib.h>

#include "base/mem.h"
#include "http/auth.h"
#include "http/server/exchange.h"
#include "http/server/exchange_core.h"
#include "http/watch/hub.h"

void longpoll_drop(struct longpoll *p)
{
    if (p != NULL) {
        watcher_fini(&p->watcher);
        list_remove(&p->link);
        free(p);
    }
}

static struct longpoll *poll_of(struct watcher *w)
{
    return LIST_ENTRY(w, struct longpoll, watcher);
}

/* Frees the poll and resumes its exchange, whose response is set. */
static void finish(struct longpoll *p)
{
    struct exchange *x = p->exchange;

    longpoll_drop(p);
    x->poll = NULL;
    exchange_make_ready(x);
}

static void reply_change(struct longpoll *p)
{
    struct exchange *x = p->exchange;
    const struct history_change *c = &p->change;

    if (c->kind == HISTORY_PUT && x->request.list.by_node) {
        longpoll_restart(p); /* the core looks up the entry with its node */
        return;
    }
    x->has_revision = true;
    x->revision = c->revision;
    if (c->kind == HISTORY_PUT) {
        p->found(x, MHD_HTTP_OK, &c->entry.owner);
    } else {
        exchange_refuse(x, ERR_PROCESS_NOT_FOUND, NULL);
    }
    finish(p);
}

/* Whether the poll has read up to the revision at which the core looked the name up. A response
 * from an earlier revision would be outdated. */
static bool has_reached_lookup(const struct longpoll *p)
{
    return p->watcher.position >= p->found_at;
}

static bool is_wait_over(const struct exchange *x)
{
    return x->host->conns.now_ms >= x->poll_end_ms;
}

/* Ends a poll whose wait is over. The response "no change" needs a linearizable read that began
 * after the end of the wait, so the poll may ask the core again first. */
static void expire(struct longpoll *p)
{
    struct exchange *x = p->exchange;
    uint64_t revision = p->watcher.position;

    if (p->watcher.state == WATCHER_LIVE && revision < p->watcher.hub->seen) {
        revision = p->watcher.hub->seen;
    }
    if (p->awaits || (x->query.wait > 0 && x->request.since_ms < x->poll_end_ms)) {
        x->query.after_revision = revision; /* the history may have dropped earlier changes */
        longpoll_restart(p);
        return;
    }
    x->has_revision = true;
    x->revision = revision;
    if (p->held) {
        p->found(x, MHD_HTTP_NOT_MODIFIED, &x->request.found); /* with the headers of 200 */
    } else {
        exchange_reply(x, MHD_HTTP_NOT_MODIFIED, NULL);
    }
    finish(p);
}

void longpoll_sweep(struct longpoll *p, bool is_stale)
{
    struct exchange *x = p->exchange;

    if (x->caller_id != 0 && auth_node_is_removed(x->host, x->caller_id)) {
        exchange_refuse(x, ERR_UNAUTHORIZED, "the lunatic node was removed");
        finish(p);
    } else if (is_stale && x->query.consistency != SERVICE_STALE) {
        exchange_refuse(x, HUB_STALE_ERR, HUB_STALE_DETAIL);
        finish(p);
    } else if (p->watcher.state == WATCHER_LIVE && is_wait_over(x)) {
        expire(p); /* a watcher in another state ends in read_more() */
    }
}

void longpoll_restart(struct longpoll *p)
{
    struct exchange *x = p->exchange;

    x->request.consistency =
        x->query.consistency == SERVICE_STALE ? SERVICE_STALE : SERVICE_LINEARIZABLE;
    x->request.at_least = x->query.at_least;
    longpoll_drop(p);
    x->poll = NULL;
    exchange_core_submit(x);
}

void longpoll_refuse(struct longpoll *p)
{
    exchange_refuse(p->exchange, ERR_SHUTTING_DOWN, NULL);
    finish(p);
}

bool longpoll_renew(struct longpoll *p)
{
    if (auth_renew(p->exchange)) {
        return true;
    }
    finish(p);
    return false;
}

/* The end of a node concerns the name if the node held it. For revisions before the one at which
 * the core found the name free, the holder is unknown: the end of any node counts as a change. */
static bool concerns(const struct longpoll *p, const struct history_change *c)
{
    if (c->kind != HISTORY_NODE_DOWN) {
        return c->kind == HISTORY_PUT || c->kind == HISTORY_REMOVE;
    }
    if (p->held) {
        return p->held_by == c->node_id;
    }
    return !p->hit && c->revision <= p->found_at;
}

static bool on_change(struct watcher *w, const struct history_change *c, struct event_forms *forms)
{
    struct longpoll *p = poll_of(w);

    (void)forms;
    if (!concerns(p, c)) {
        return true;
    }
    p->hit = !p->awaits || c->kind == HISTORY_PUT;
    p->change = *c;
    p->held = c->kind == HISTORY_PUT;
    p->held_by = c->entry.owner.node_id;
    return true;
}

/* A live poll responds immediately. One that is catching up responds in read_more(), with the last
 * change that it finds. */
static void on_revision(struct watcher *w)
{
    struct longpoll *p = poll_of(w);

    if (p->hit && w->state == WATCHER_LIVE) {
        reply_change(p);
    }
}

static void read_more(struct watcher *w)
{
    struct longpoll *p = poll_of(w);

    switch (watcher_catch_up(w, w->hub->seen, NULL)) {
    case CATCH_UP_MORE:
        watcher_schedule(w);
        return;
    case CATCH_UP_GONE:
        longpoll_restart(p);
        return;
    case CATCH_UP_DONE:
        break;
    }
    if (!has_reached_lookup(p)) {
        watcher_schedule(w); /* the hub has not read that far either */
    } else if (p->hit) {
        reply_change(p);
    } else if (is_wait_over(p->exchange)) {
        expire(p);
    } else {
        watcher_go_live(w);
    }
}

static const struct watcher_type poll_type = {on_change, on_revision, read_more};

/* Whether the result of the lookup can be returned without waiting for a change. */
static bool can_reply_now(const struct hub *h, const struct service_request *r, uint64_t after)
{
    if (r->is_foreign) {
        return true;
    }
    if (r->err == ERR_OK) {
        return r->found.revision > after;
    }
    return !history_holds(h->history, after);
}

bool longpoll_begin(struct exchange *x, longpoll_found_cb found)
{
    struct hub *h = x->host->hub;
    const struct service_request *r = &x->request;
    bool awaits = (x->query.seen & QUERY_AFTER) == 0;
    uint64_t after = awaits ? r->revision : x->query.after_revision;
    const struct watch_filter filter = {.env_id = r->command.env_id,
                                        .exact = true,
                                        .text = r->command.name,
                                        .text_len = r->command.name_len};
    bool held = r->err == ERR_OK;
    struct longpoll *p;

    if (x->poll_end_ms == 0) {
        x->poll_end_ms = h->host->conns.now_ms + x->query.wait * 1000;
    }
    if (awaits && (held || is_wait_over(x))) {
        return false;
    }
    if (!awaits && can_reply_now(h, r, after)) {
        return false;
    }
    if (!auth_renew(x)) {
        return true;
    }
    if (h->draining) {
        exchange_refuse(x, ERR_SHUTTING_DOWN, NULL);
        return true;
    }
    if (!hub_admit_poll(h, x)) {
        return true;
    }
    p = mem_zalloc(1, sizeof(*p));
    p->exchange = x;
    p->found = found;
    p->awaits = awaits;
    p->held = held;
    if (held) {
        p->held_by = r->found.node_id;
    }
    p->found_at = r->revision;
    x->poll = p;
    /* A registered name has not changed since `after`: its revision would be newer. */
    watcher_init(&p->watcher, &poll_type, h, &filter, held ? r->revision : after);
    list_push_back(&h->polls, &p->link);
    watcher_schedule(&p->watcher);
    return true;
}
