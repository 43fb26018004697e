/*
 * errand.h - a request that a leader retries in the background until it has served its purpose.
 *
 * The work must not be delayed, and the keeper's threads must send heartbeats. So none of them
 * waits for such a request.
 *
 * Threads: one caller at a time, and one thread for each errand. Memory: that of the caller.
 */
#ifndef CALLSIGN_CLIENT_ERRAND_H
#define CALLSIGN_CLIENT_ERRAND_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "client/c/cancel.h"

struct callsign;
struct callsign_leadership;
struct channel_ending;

/* Returns false if it must be called again. */
typedef bool (*errand_attempt_cb)(struct callsign *c, const struct callsign_leadership *l);

/* Begins as zero. */
struct errand {
    const struct callsign_leadership *leadership; /* borrowed; NULL while there is no thread */
    const struct channel_ending *ending;          /* borrowed */
    errand_attempt_cb attempt;
    struct cancel cancel;
    pthread_t thread;
    atomic_bool is_done;
};

/* The next two may be called repeatedly. The first call that can start a thread begins the errand.
 */

/* Returns whether an attempt has succeeded. */
bool errand_pursue(struct errand *e, const struct callsign_leadership *l,
                   errand_attempt_cb attempt);
/* Tells the cluster that the work has begun or, unless `ending` is NULL, how it has ended. `ending`
 * must not change until errand_fini(). Does nothing for a leader without a lock. */
void errand_report(struct errand *e, const struct callsign_leadership *l,
                   const struct channel_ending *ending);

bool errand_is_done(const struct errand *e);

/* Cancels the errand, if it has begun. `e` can then be used for another one. */
void errand_fini(struct errand *e);

#endif
