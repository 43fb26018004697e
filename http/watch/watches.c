#include "http/watch/watches.h"

#include <sys/epoll.h>

#include "http/auth.h"
#include "http/server/exchange.h"
#include "http/watch/event.h"
#include "http/watch/hub.h"
#include "http/watch/longpoll.h"
#include "http/watch/stream.h"

enum {
    /* Changes read in one turn, and times that one was handed to a watcher: a few milliseconds,
     * unless a single revision concerns more watchers. */
    SLICE_CHANGES = 4096,
    SLICE_HANDED = 4096,
    /* Watchers that read on in one turn, and slices that streams read for libmicrohttpd before the
     * next turn: about 0.1 ms each. */
    SLICE_WATCHERS = 4,
    VIEW_MS = 5000, /* how long a stream holds a view: fast clients read a million names */
    GONE_MAX = 64,
    RECONFIRM_MS = 400, /* after a pause of the process, the core has this long to confirm again */
};

/* --- Following the history ----------------------------------------------------- */

/* A change on its way to the watchers that it concerns. */
struct delivery {
    struct hub *hub;
    struct history_change change;
    struct event_forms forms; /* of the change, shared by all streams */
    unsigned handed;          /* how often a change was handed to a watcher */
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
    w->type->on_change(w, &d->change, &d->forms);
}

static void end_revision(struct hub *h, uint64_t revision)
{
    struct list *link;

    h->seen = revision;
    while ((link = list_pop_front(&h->touched)) != NULL) {
        struct watcher *w = LIST_ENTRY(link, struct watcher, touched);

        w->position = revision;
        w->type->on_revision(w);
    }
}

/* The registry was replaced by a snapshot: watchers that are up to date have to begin again. */
static void lose_all(struct hub *h)
{
    struct list *link, *next;

    for (link = h->streams.next; link != &h->streams; link = next) {
        struct stream *s = LIST_ENTRY(link, struct stream, link);

        next = link->next;
        if (s->watcher.state == WATCHER_LIVE) {
            stream_lose(s);
        }
    }
    for (link = h->polls.next; link != &h->polls; link = next) {
        next = link->next;
        longpoll_lose(LIST_ENTRY(link, struct longpoll, link));
    }
    history_close(&h->cursor);
    hub_seek_present(h);
}

/* Hands on a limited number of changes, always whole revisions. True: there are more. */
static bool hand_on(struct hub *h)
{
    struct delivery d = {.hub = h};
    unsigned changes = 0;
    uint64_t revision;

    for (;;) {
        /* Read before history_next(), so that all changes up to it can be read. It may be newer
         * than the last change. */
        revision = history_revision(h->history);
        switch (history_next(&h->cursor, &d.change)) {
        case HISTORY_CHANGE:
            watchset_match(&h->set, &d.change, on_match, &d);
            event_forms_clear(&d.forms);
            changes++;
            if (d.change.last) {
                end_revision(h, d.change.revision);
                if (changes >= SLICE_CHANGES || d.handed >= SLICE_HANDED) {
                    return true;
                }
            }
            break;
        case HISTORY_END:
            h->seen = revision > h->seen ? revision : h->seen;
            return false;
        case HISTORY_GONE:
            lose_all(h);
            break;
        }
    }
}

/* Lets watchers that are behind continue to read. Those that have more to read get their next turn
 * later. */
static void read_on(struct hub *h)
{
    unsigned left = SLICE_WATCHERS;
    struct list now;
    struct list *link;

    list_init(&now);
    list_splice_back(&now, &h->todo);
    while (left-- > 0 && (link = list_pop_front(&now)) != NULL) {
        struct watcher *w = LIST_ENTRY(link, struct watcher, todo);

        w->type->read_on(w);
    }
    list_splice_back(&now, &h->todo);
    list_splice_back(&h->todo, &now);
}

bool watches_turn(struct hub *h)
{
    struct list *link;
    bool more;

    h->slices = SLICE_WATCHERS;
    if (h->watchers == 0) {
        hub_unfollow(h);
        return false;
    }
    more = hand_on(h);
    read_on(h);
    while ((link = list_pop_front(&h->ready)) != NULL) {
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
    struct list *link;

    h->asked = false;
    h->host->in_core--;
    if (h->request.err != ERR_OK) {
        return; /* watches_sweep() asks again */
    }
    list_init(&now);
    list_splice_back(&now, &h->waiting);
    while ((link = list_pop_front(&now)) != NULL) {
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
    if (s->suspended) {
        stream_keep_alive(s);
    } else if (!s->cut && h->host->conns.now_ms - s->active_ms > h->host->config->idle_timeout_ms) {
        metrics_add(&h->host->metrics.watch_drops, 1);
        stream_cut(s);
    }
}

/* The confirmation is read first: the changes that it covers are then in the history. */
static void take_confirmation(struct hub *h)
{
    const uint64_t confirmed_ms = service_confirmed_ms(h->host->service);
    const uint64_t now_ms = h->host->conns.now_ms;

    if (h->follows && !hand_on(h)) {
        h->confirmed_ms = confirmed_ms < now_ms ? confirmed_ms : now_ms;
    }
}

/* Views hold memory, and their number is limited (core_view.h). */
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
        ended += !stream_renew(LIST_ENTRY(link, struct stream, link));
    }
    for (link = h->polls.next; link != &h->polls; link = next) {
        next = link->next;
        ended += !longpoll_renew(LIST_ENTRY(link, struct longpoll, link));
    }
    return ended;
}

/* --- The end ---------------------------------------------------------------------- */

void watches_drain(struct hub *h)
{
    struct list *link, *next;

    h->draining = true;
    for (link = h->streams.next; link != &h->streams; link = next) {
        next = link->next;
        stream_finish(LIST_ENTRY(link, struct stream, link));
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
