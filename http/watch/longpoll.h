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
#include "http/watch/watcher.h"
#include "raft_fsm/state/history.h"

struct exchange;
struct owner;

/* Responds with the entry of the name, which has this owner now, and status 200 or 304. */
typedef void (*longpoll_found_cb)(struct exchange *x, int status, const struct owner *owner);

struct longpoll {
    struct watcher watcher;
    struct list link; /* in hub->polls */
    struct exchange *exchange;
    longpoll_found_cb found;
    uint64_t found_at; /* the core looked the name up at this revision */
    bool held;         /* the name is registered */
    uint64_t held_by;  /* the node that holds the name, if `held` is set */
    bool awaits;       /* the request has no after=, so only a registration ends the wait */
    bool hit;
    struct history_change change; /* valid if `hit` is set, except for its name */
};

/*
 * Called when the core has looked up the name. Returns true if the poll responds: with the first
 * change after after= (without after=, the first registration), with 304 on timeout, or immediately
 * with a refusal. Returns false if the caller must respond with the result of the lookup. With
 * after=, that happens if the entry is newer, or if after= is too old or from another history.
 * Without after=, it happens if the name is registered or the wait is over.
 */
bool longpoll_begin(struct exchange *x, longpoll_found_cb found);

/* Frees the poll without responding. NULL-safe. */
void longpoll_drop(struct longpoll *p);

/* --- For watches.c -------------------------------------------------------------- */

/* Ends the poll if its time is over, if its lunatic node was removed, or if it needs a replica that
 * is up to date and this one is stale. */
void longpoll_sweep(struct longpoll *p, bool is_stale);
/* Asks the core for the name again, for example because the history is gone. The exchange is
 * answered with the result, or continues to wait if the name did not change (longpoll_begin). */
void longpoll_restart(struct longpoll *p);
/* Checks the client's token after the tokens were replaced. If it no longer permits the poll,
 * responds with a refusal and returns false. */
bool longpoll_renew(struct longpoll *p);
/* Responds that the replica stops. */
void longpoll_refuse(struct longpoll *p);

#endif
