/*
 * watcher.h - the common part of event streams (stream.h) and long polls (longpoll.h): their place
 * in the history.
 *
 *     WAITING --got a view--> ENTRIES --all sent--> CATCHING --up to date--> LIVE
 *
 * Streams that resume, and long polls, begin with CATCHING. A stream goes back to WAITING if the
 * history that it needs is gone.
 *
 *   WAITING  streams only: needs a view from the core (hub_ask_for_view)
 *   ENTRIES  streams only: sends the entries of its view, a page at a time
 *   CATCHING reads the history by itself, until it has reached the hub (watcher_catch_up)
 *   LIVE     in the set: gets the changes that concern it from watches_turn()
 *   ENDED    gets no more changes; its connection may still be open
 *
 * Invariant: `position` never decreases, and all changes up to it were delivered.
 *
 * Threads: the HTTP thread of the hub. Memory: part of a stream or a poll.
 */
#ifndef CALLSIGN_HTTP_WATCHER_H
#define CALLSIGN_HTTP_WATCHER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "http/watch/watchset.h"

struct event_forms;
struct hub;
struct watcher;

enum watcher_state {
    WATCHER_WAITING,
    WATCHER_ENTRIES,
    WATCHER_CATCHING,
    WATCHER_LIVE,
    WATCHER_ENDED,
};

struct watcher_type {
    /* Called for each change that concerns the watcher. The first watcher that needs one of its
     * `forms` formats it; the caller clears them. Returns false to postpone the change: the watcher
     * gets it again from its next watcher_catch_up(), and is no longer LIVE. */
    bool (*on_change)(struct watcher *w, const struct history_change *c, struct event_forms *forms);
    /* Called at the end of each revision that concerned the watcher. A poll may free itself
     * here. */
    void (*on_revision)(struct watcher *w);
    /* Continues to read the history, after watcher_schedule(). */
    void (*read_more)(struct watcher *w);
};

struct watcher {
    const struct watcher_type *type;
    struct watch_member member;
    struct hub *hub;
    struct list todo;    /* in hub->todo, or hub->waiting in state WAITING */
    struct list touched; /* in hub->touched */
    enum watcher_state state;
    uint64_t position;
    uint64_t postponed; /* the place (history.h) of the last postponed change, or 0 */
};

/* Sets the state CATCHING, from `position` on. */
void watcher_init(struct watcher *w, const struct watcher_type *type, struct hub *h,
                  const struct watch_filter *filter, uint64_t position);
void watcher_fini(struct watcher *w);
/* Sets the state ENDED. */
void watcher_end(struct watcher *w);
/* Sets the state LIVE. */
void watcher_go_live(struct watcher *w);
/* Returns from LIVE to CATCHING. */
void watcher_fall_back(struct watcher *w);
/* Schedules a call of read_more() for the next iteration. */
void watcher_schedule(struct watcher *w);

enum catch_up {
    CATCH_UP_DONE, /* `position` is at least `until` */
    CATCH_UP_MORE, /* there is more to read */
    CATCH_UP_GONE, /* the history does not go back that far */
};

/* Delivers the changes up to the revision `until`, which is at most hub->seen. Stops early, between
 * two revisions, after a limited number of changes or when `is_full` returns true. `is_full` may be
 * NULL. Also stops at a change that the watcher postpones. */
enum catch_up watcher_catch_up(struct watcher *w, uint64_t until,
                               bool (*is_full)(const struct watcher *w));

#endif
