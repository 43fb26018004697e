/*
 * job_errand.h - a request that a job repeats in the background until it has served its purpose.
 *
 * The main thread must renew the deadline of the reaper and forward signals, and the keeper's
 * threads must send heartbeats. So none of them waits for such a request.
 *
 * Threads: the main thread, and one for each errand. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_ERRAND_H
#define CALLSIGN_COMMAND_RUN_JOB_ERRAND_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "client/c/cancel.h"

struct callsign;
struct callsign_leadership;
struct channel_ending;

/* Begins as zero. */
struct job_errand {
    const struct callsign_leadership *leadership; /* borrowed; NULL while there is no thread */
    const struct channel_ending *ending;          /* borrowed */
    bool (*attempt)(struct callsign *c, const struct callsign_leadership *l);
    struct cancel cancel;
    pthread_t thread;
    atomic_bool is_done;
};

/* Call the next two repeatedly. The first call that can start a thread begins the errand. */

/* Returns whether the entry of `l` is known to be removed or replaced. That tells a removal from a
 * move or a pause, after which the ticket also reads `lost`. */
bool job_errand_find_removal(struct job_errand *e, const struct callsign_leadership *l);
/* Tells the cluster that the work has begun or, unless `ending` is NULL, how it has ended. */
void job_errand_report(struct job_errand *e, const struct callsign_leadership *l,
                       const struct channel_ending *ending);

/* Cancels the errand, if it has begun. `e` can then be used for another one. */
void job_errand_fini(struct job_errand *e);

#endif
