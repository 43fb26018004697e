/*
 * hub.h - what the watches of one HTTP thread share: their place in the history, and the lists of
 * those that have something to do. watches.h runs them.
 *
 * Threads: the HTTP thread of the host. The history belongs to the core and is read without it.
 */
#ifndef CALLSIGN_HTTP_HUB_H
#define CALLSIGN_HTTP_HUB_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/list.h"
#include "http/watch/watchset.h"
#include "raft_fsm/state/history.h"
#include "service.h"

struct exchange;
struct exchange_host;

struct hub {
    struct exchange_host *host;
    struct history *history;
    struct watchset set; /* finds the watchers that a change concerns */
    unsigned watchers;   /* streams and polls in all states */
    unsigned streams_count;
    struct list streams;
    struct list polls;
    struct list todo;    /* watchers that continue reading in the next iteration */
    struct list touched; /* watchers that got a change of the current revision */
    struct list ready;   /* streams that have something to send, by stream.ready */
    struct list viewing; /* streams that hold a view, by stream.viewing; oldest first */
    struct list waiting; /* streams that wait for a view, by watcher.todo */
    struct buf scratch;  /* events are formatted here */

    bool follows; /* the cursor is open, and the core wakes this thread when the history grows */
    struct history_cursor cursor;
    uint64_t seen;         /* all changes up to this revision were delivered */
    uint64_t confirmed_ms; /* all changes committed before this time were delivered */
    unsigned slices;       /* slices that streams may still read in this iteration */

    struct service_request request; /* asks the core for a view */
    bool asked;                     /* `request` is in the core */
    bool draining;
    int gone_fd; /* an epoll set that is readable when the client of a stream has disconnected */
};

void hub_init(struct hub *h, struct exchange_host *host);
/* Requires that no watcher is left. */
void hub_fini(struct hub *h);

/* Counts streams and all long polls, also those for claims and locks, which are no watchers. */
unsigned hub_count_places(const struct hub *h);
/* Whether x may begin a stream or long poll. The reserve is for a client that has fewer than there
 * are free places, or that only replaces one. */
bool hub_has_capacity(const struct hub *h, const struct exchange *x);
/* Counts x as a long poll until its response. At the limit, refuses x and returns false. */
bool hub_admit_poll(struct hub *h, struct exchange *x);

/* Whether this replica cannot know if it is up to date (core_confirm.c). Then only clients that
 * have asked for stale data may watch; the others get HUB_STALE_ERR and HUB_STALE_DETAIL. */
bool hub_is_stale(const struct hub *h);

#define HUB_STALE_ERR    ERR_NOT_CAUGHT_UP
#define HUB_STALE_DETAIL "this replica cannot know whether it is up to date: ask another one"

/* Whether a stream may read a slice of entries or history now. Otherwise it continues reading in a
 * later iteration. */
bool hub_grants_slice(struct hub *h);

/* Begins to follow the history, unless the hub does already. */
void hub_follow(struct hub *h);
void hub_unfollow(struct hub *h);
/* Moves the cursor to the newest revision; watchers that began earlier catch up by themselves. */
void hub_seek_present(struct hub *h);

/* Asks the core for a view for the streams in h->waiting, unless it was asked already. */
void hub_ask_for_view(struct hub *h);

#endif
