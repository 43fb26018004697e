#include "http/watch/watches.h"

#include <sys/epoll.h>
#include <sys/param.h>

#include "http/auth.h"
#include "http/server/exchange.h"
#include "http/watch/event.h"
#include "http/watch/hub.h"
#include "http/watch/longpoll.h"
#include "http/watch/stream.h"

enum {
    /* One iteration reads up to SLICE_CHANGES changes and makes up to SLICE_HANDED deliveries to
     * watchers. This takes a few milliseconds, unless a single revision concerns more watchers. */
    SLICE_CHANGES = 4096,
    SLICE_HANDED = 4096,
    /* This many watchers may continue reading in one iteration. Until the next iteration, streams
     * may also read this many slices when libmicrohttpd asks for bytes. Each read takes about 0.1
     * ms. */
    SLICE_WATCHERS = 4,
    /* A stream may hold a view this long. A fast client reads a million names in that time. */
    VIEW_MS = 5000,
    GONE_MAX = 64,
    /* After a pause of the process, the core has this long to confirm that it is up to date. */
    RECONFIRM_MS = 400,
};

/* --- Following the history ----------------------------------------------------- */

/* A change on its way to the watchers that it concerns. */
struct delivery {
    struct hub *hub;
    struct history_change change;
    struct event_forms forms; /* the events of the change, shared by all streams */
    unsigned handed;          /* how often a change was handed to a watcher */
    struct list postponing;   /* watchers that have postponed the change, by their `touched` */
};

static void on_match(void *data, struct watch_member *m)
{
    struct delivery *d = data;
    struct watcher *w = LIST_ENTRY(m, struct watcher, member);

    if (d->change.revision <= w->position) {
        return;
    }
    if (!list_linked(&w->touched)) {
        list_push_back(&d->hub->touched, &w->touched);
    }
    d->handed++;
    if (!w->type->on_change(w, &d->change, &d->forms)) {
        list_remove(&w->touched);
        list_push_back(&d->postponing, &w->touched);
    }
}

/* The set must not change during a match, so watchers leave it afterwards. */
static void deliver_change(struct delivery *d)
{
    list_init(&d->postponing);
    watchset_match(&d->hub->set, &d->change, on_match, d);
    event_forms_clear(&d->forms);
    while (!list_empty(&d->postponing)) {
        struct list *link = list_pop_front(&d->postponing);
        struct watcher *w = LIST_ENTRY(link, struct watcher, touched);

        w->position = MAX(w->position, d->hub->seen);
        w->postponed = d->change.place;
        watcher_fall_back(w);
    }
}

static void end_revision(struct hub *h, uint64_t revision)
{
    h->seen = revision;
    while (!list_empty(&h->touched)) {
        struct list *link = list_pop_front(&h->touched);
        struct watcher *w = LIST_ENTRY(link, struct watcher, touched);

        w->position = revision;
        w->type->on_revision(w);
    }
}

/* The registry was replaced by a snapshot: watchers that are up to date have to begin again. */
static void restart_all(struct hub *h)
{
    struct list *link, *next;

    for (link = h->streams.next; link != &h->streams; link = next) {
        struct stream *s = LIST_ENTRY(link, struct stream, link);

        next = link->next;
        if (s->watcher.state == WATCHER_LIVE) {
            stream_await_view(s);
        }
    }
    for (link = h->polls.next; link != &h->polls; link = next) {
        next = link->next;
        longpoll_restart(LIST_ENTRY(link, struct longpoll, link));
    }
    history_close(&h->cursor);
    hub_seek_present(h);
}

/* Delivers a limited number of changes, always whole revisions. Returns true if there are more. */
static bool deliver_changes(struct hub *h)
{
    struct delivery d = {.hub = h};
    unsigned changes = 0;
    uint64_t revision;

    for (;;) {
        /* Read the revision before history_next(), so that all changes up to this revision can be
         * read. The revision may be newer than the last change. */
        revision = history_revision(h->history);
        switch (history_next(&h->cursor, &d.change)) {
        case HISTORY_CHANGE:
            deliver_change(&d);
            changes++;
            if (d.change.last) {
                end_revision(h, d.change.revision);
                if (changes >= SLICE_CHANGES || d.handed >= SLICE_HANDED) {
                    return true;
                }
            }
            break;
        case HISTORY_END:
            h->seen = MAX(revision, h->seen);
            return false;
        case HISTORY_GONE:
            restart_all(h);
            break;
        }
    }
}

/* Lets watchers that are behind continue to read. Those that have more to read go to the end of the
 * queue. */
static void read_more(struct hub *h)
{
    struct list now;

    list_init(&now);
    list_splice_back(&now, &h->todo);
    for (unsigned n = 0; n < SLICE_WATCHERS && !list_empty(&now); n++) {
        struct list *link = list_pop_front(&now);
        struct watcher *w = LIST_ENTRY(link, struct watcher, todo);

        w->type->read_more(w);
    }
    list_splice_back(&now, &h->todo);
    list_splice_back(&h->todo, &now);
}

bool watches_turn(struct hub *h)
{
    bool more;

    h->slices = SLICE_WATCHERS;
    if (h->watchers == 0) {
        hub_unfollow(h);
        return false;
    }
    more = deliver_changes(h);
    read_more(h);
    while (!list_empty(&h->ready)) {
        struct list *link = list_pop_front(&h->ready);

        stream_flush(LIST_ENTRY(link, struct stream, ready));
    }
    return more || !list_empty(&h->todo);
}

bool watches_have_work(const struct hub *h)
{
    return !list_empty(&h->todo);
}

/* --- Views ----------------------------------------------------------------------- */

void watches_on_view(struct hub *h)
{
    struct list now;

    h->asked = false;
    h->host->in_core--;
    if (h->request.err != ERR_OK) {
        return; /* watches_sweep() asks again */
    }
    list_init(&now);
    list_splice_back(&now, &h->waiting);
    while (!list_empty(&now)) {
        struct list *link = list_pop_front(&now);

        registry_view_hold(h->request.view);
        stream_begin(LIST_ENTRY(link, struct stream, watcher.todo), h->request.view,
                     h->request.revision);
    }
    registry_view_free(h->request.view);
    h->request.view = NULL;
}

/* --- The clock ------------------------------------------------------------------- */

static void sweep_stream(struct hub *h, struct stream *s, bool is_stale)
{
    if (is_stale && !s->accepts_stale) {
        stream_refuse(s, HUB_STALE_ERR, HUB_STALE_DETAIL);
    }
    if (s->caller_id != 0 && auth_node_is_removed(h->host, s->caller_id)) {
        stream_revoke(s);
    }
    stream_tell_members(s);
    if (s->suspended) {
        stream_keep_alive(s);
    } else if (!s->cut && h->host->conns.now_ms - s->active_ms > h->host->config->idle_timeout_ms) {
        metrics_add(&h->host->metrics.watch_drops, 1);
        stream_cut(s);
    }
}

/* Updates h->confirmed_ms. Reads the time of the core's confirmation before it delivers changes, so
 * that all changes that the confirmation covers are in the history. */
static void take_confirmation(struct hub *h)
{
    const uint64_t confirmed_ms = service_confirmed_ms(h->host->service);
    const uint64_t now_ms = h->host->conns.now_ms;

    if (h->follows && !deliver_changes(h)) {
        h->confirmed_ms = MIN(confirmed_ms, now_ms);
    }
}

/* Releases views after VIEW_MS, because they hold memory and their number is limited
 * (core_view.h). */
static void release_views(struct hub *h)
{
    while (!list_empty(&h->viewing)) {
        struct stream *s = LIST_ENTRY(h->viewing.next, struct stream, viewing);

        if (h->host->conns.now_ms - s->viewing_ms < VIEW_MS) {
            return;
        }
        stream_release_view(s);
    }
}

void watches_sweep(struct hub *h)
{
    const struct conn_table *conns = &h->host->conns;
    const bool is_stale = hub_is_stale(h) && conns->now_ms - conns->pause.woken_ms >= RECONFIRM_MS;
    struct list *link, *next;

    release_views(h);
    take_confirmation(h);
    if (h->watchers > 0) {
        (void)control_thread_refresh(&h->host->control, h->host->port);
    }
    for (link = h->streams.next; link != &h->streams; link = link->next) {
        sweep_stream(h, LIST_ENTRY(link, struct stream, link), is_stale);
    }
    for (link = h->polls.next; link != &h->polls; link = next) {
        next = link->next;
        longpoll_sweep(LIST_ENTRY(link, struct longpoll, link), is_stale);
    }
    hub_ask_for_view(h);
}

void watches_on_gone(struct hub *h)
{
    struct epoll_event events[GONE_MAX];
    int count = epoll_wait(h->gone_fd, events, GONE_MAX, 0);

    for (int i = 0; i < count; i++) {
        stream_cut(events[i].data.ptr);
    }
}

/* --- Tokens ---------------------------------------------------------------------- */

unsigned watches_renew(struct hub *h)
{
    unsigned ended = 0;
    struct list *link, *next;

    for (link = h->streams.next; link != &h->streams; link = link->next) {
        if (!stream_renew(LIST_ENTRY(link, struct stream, link))) {
            ended++;
        }
    }
    for (link = h->polls.next; link != &h->polls; link = next) {
        next = link->next;
        if (!longpoll_renew(LIST_ENTRY(link, struct longpoll, link))) {
            ended++;
        }
    }
    return ended;
}

/* --- Shutdown --------------------------------------------------------------------- */

unsigned watches_dismiss(struct hub *h, unsigned count)
{
    struct list *link, *next;

    for (link = h->streams.next; link != &h->streams && count > 0; link = link->next) {
        struct stream *s = LIST_ENTRY(link, struct stream, link);

        if (s->conn != NULL && s->conn->must_leave && s->watcher.state != WATCHER_ENDED) {
            stream_finish(s);
            count--;
        }
    }
    for (link = h->polls.next; link != &h->polls && count > 0; link = next) {
        struct longpoll *p = LIST_ENTRY(link, struct longpoll, link);

        next = link->next;
        if (p->exchange->conn->must_leave) {
            p->exchange->closes = true;
            longpoll_refuse(p);
            count--;
        }
    }
    return count;
}

void watches_drain(struct hub *h, bool as_outage)
{
    struct list *link, *next;

    h->draining = true;
    for (link = h->streams.next; link != &h->streams; link = next) {
        struct stream *s = LIST_ENTRY(link, struct stream, link);

        next = link->next;
        if (as_outage) {
            stream_refuse(s, ERR_SHUTTING_DOWN, NULL);
        } else {
            stream_finish(s);
        }
    }
    for (link = h->polls.next; link != &h->polls; link = next) {
        next = link->next;
        longpoll_refuse(LIST_ENTRY(link, struct longpoll, link));
    }
}

void watches_cut(struct hub *h)
{
    for (struct list *link = h->streams.next; link != &h->streams; link = link->next) {
        stream_cut(LIST_ENTRY(link, struct stream, link));
    }
}
