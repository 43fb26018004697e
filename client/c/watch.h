/*
 * watch.h - one running watch. callsign_watch(), the thread of a watcher and local mode use
 * it.
 *
 * Threads: one runs the watch, any may ask it to stop.
 */
#ifndef CALLSIGN_CLIENT_WATCH_H
#define CALLSIGN_CLIENT_WATCH_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "client/c/trouble.h"
#include "client/callsign.h"

struct channel;

struct watch {
    struct callsign *c;
    const struct callsign_watch *wanted;
    callsign_event_cb on_event;
    void *data;
    struct callsign_answer *answer;
    struct trouble *trouble; /* `own_trouble`, or that of a mirror */
    struct trouble own_trouble;
    uint64_t idle_ms; /* after this time without an event the connection is closed */
    bool keys_only;   /* events have no contents */
    atomic_bool stopping;
    pthread_mutex_t lock;    /* protects `channel` */
    struct channel *channel; /* for watch_stop(); NULL: none */
    pthread_cond_t wake;     /* ends the pause between two connections */
};

void watch_init(struct watch *w, struct callsign *c, const struct callsign_watch *wanted,
                struct callsign_answer *answer);
void watch_fini(struct watch *w);

/* Returns false, with the response filled in, if the request is not valid. */
bool watch_check(const struct callsign *c, const struct callsign_watch *wanted,
                 struct callsign_answer *answer);

/* Whether the watch includes that name. */
bool watch_accepts_name(const struct callsign_watch *wanted, uint64_t env_id, const char *name);

/* Whether the callback knows that event. */
bool watch_knows(const struct callsign_watch *wanted, enum callsign_event_kind kind);

/* Calls the callback, and returns its result. */
bool watch_tell(const struct watch *w, const struct callsign_event *event);

/* Runs the watch until it ends, and returns the result of the response. */
enum callsign_result watch_run(struct watch *w);

struct watch_owner {
    callsign_event_cb on_event;
    void *data;
    /* Borrowed from an owner that starts another watcher if this one ends. If NULL, the watcher has
     * its own. */
    struct trouble *trouble;
};

/* As callsign_watcher_start(). */
enum callsign_result watch_start(struct callsign *c, const struct callsign_watch *watch,
                                 const struct watch_owner *owner,
                                 struct callsign_watcher **ret_watcher);

/* Ends the watch. Any thread may call it; `data` is the watch. */
void watch_stop(void *data);

#endif
