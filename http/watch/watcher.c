#include "http/watch/watcher.h"

#include "http/watch/event.h"
#include "http/watch/hub.h"

/* A watcher reads this many changes at a time. Most do not concern it, so this takes 0.1 ms. */
enum { CATCH_UP_CHANGES = 20000 };

void watcher_init(struct watcher *w, const struct watcher_type *type, struct hub *h,
                  const struct watch_filter *filter, uint64_t position)
{
    w->type = type;
    w->hub = h;
    w->state = WATCHER_CATCHING;
    w->position = position;
    list_init(&w->todo);
    list_init(&w->touched);
    list_init(&w->member.link);
    w->member.filter = watchset_hold(&h->set, filter);
    h->watchers++;
    hub_follow(h);
}

void watcher_end(struct watcher *w)
{
    w->state = WATCHER_ENDED;
    watchset_remove(&w->member);
    list_remove(&w->todo);
}

void watcher_fini(struct watcher *w)
{
    watcher_end(w);
    list_remove(&w->touched);
    watchset_release(&w->hub->set, w->member.filter);
    w->hub->watchers--;
}

void watcher_go_live(struct watcher *w)
{
    w->state = WATCHER_LIVE;
    watchset_add(&w->member);
}

void watcher_fall_back(struct watcher *w)
{
    w->state = WATCHER_CATCHING;
    watchset_remove(&w->member);
}

void watcher_schedule(struct watcher *w)
{
    if (!list_linked(&w->todo)) {
        list_push_back(&w->hub->todo, &w->todo);
    }
}

/* Returns false if the watcher has postponed the change. */
static bool catch_one(struct watcher *w, const struct history_change *change, bool *got)
{
    struct event_forms forms = {0};

    if (watchset_accepts(w->member.filter, change)) {
        const bool is_taken = w->type->on_change(w, change, &forms);

        event_forms_clear(&forms);
        if (!is_taken) {
            w->postponed = change->place;
            return false;
        }
        *got = true;
    }
    if (change->last) {
        w->position = change->revision;
        if (*got) {
            w->type->on_revision(w);
        }
        *got = false;
    }
    return true;
}

static enum catch_up catch_from(struct watcher *w, struct history_cursor *c, uint64_t until,
                                bool (*is_full)(const struct watcher *w))
{
    unsigned left = CATCH_UP_CHANGES;
    bool got = false;
    struct history_change change;

    for (;;) {
        switch (history_next(c, &change)) {
        case HISTORY_CHANGE:
            if (change.revision > until) {
                w->position = until;
                return CATCH_UP_DONE;
            }
            if (!catch_one(w, &change, &got)) {
                return CATCH_UP_MORE;
            }
            if (left > 0) {
                left--;
            }
            if (change.last && (left == 0 || (is_full != NULL && is_full(w)))) {
                return CATCH_UP_MORE;
            }
            break;
        case HISTORY_END:
            w->position = until;
            return CATCH_UP_DONE;
        case HISTORY_GONE:
            return CATCH_UP_GONE;
        }
    }
}

enum catch_up watcher_catch_up(struct watcher *w, uint64_t until,
                               bool (*is_full)(const struct watcher *w))
{
    struct history_cursor c;
    enum catch_up result;

    if (w->position >= until) {
        return CATCH_UP_DONE;
    }
    if (!history_seek(w->hub->history, w->position, &c)) {
        return CATCH_UP_GONE;
    }
    history_skip_to(&c, w->postponed);
    c.with_quiet = true;
    result = catch_from(w, &c, until, is_full);
    history_close(&c);
    return result;
}
