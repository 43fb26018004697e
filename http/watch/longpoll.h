/*
 * longpoll.h - GET /api/registry/{name}?wait=: waits until a name is registered, or, with after=,
 * until it changes.
 *
 * Threads: the HTTP thread. Memory: a struct longpoll in addition to the exchange, whose
 * connection stays suspended.
 */
#ifndef CALLSIGN_HTTP_LONGPOLL_H
#define CALLSIGN_HTTP_LONGPOLL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "history.h"
#include "http/watch/watcher.h"

struct exchange;
struct owner;

/* Answers with the entry of the name, which has this owner now, and status 200 or 304. */
typedef void (*longpoll_found_cb)(struct exchange *x, int status, const struct owner *owner);

struct longpoll {
    struct watcher watcher;
    struct list link; /* in hub->polls */
    struct exchange *exchange;
    longpoll_found_cb found;
    uint64_t found_at; /* the core looked the name up at this revision */
    bool held;         /* the name is registered ... */
    uint64_t held_by;  /* ... by this node */
    bool awaits;       /* without after=: only a registration is an answer */
    bool hit;
    struct history_change change; /* with `hit`; without its name */
};

/*
 * Called when the core has looked up the name of the exchange. True: the exchange is answered by
 * the poll: with the first change after after=, with 304 if there is none in time, or immediately
 * with a refusal. Without after=, with the first registration. False: the caller answers with what
 * the core found, because that is newer than after=, because the history does not go back to
 * after=, or because after= belongs to another history; without after=, because the name is
 * registered, or the time is over.
 */
bool longpoll_begin(struct exchange *x, longpoll_found_cb found);

/* The client has gone. NULL-safe. */
void longpoll_drop(struct longpoll *p);

/* --- For watches.c -------------------------------------------------------------- */

/* Ends the poll if its time is over, if its lunatic node was removed, or if it needs a replica that
 * is up to date and this one is stale. */
void longpoll_sweep(struct longpoll *p, bool is_stale);
/* The history that it reads is gone: asks the core for the name again. The exchange is answered
 * with the result, or continues to wait if the name did not change (longpoll_begin). */
void longpoll_lose(struct longpoll *p);
/* The host has new tokens. False: the token does not permit this any more; the poll is answered. */
bool longpoll_renew(struct longpoll *p);
/* Answers that the replica stops. */
void longpoll_refuse(struct longpoll *p);

#endif
