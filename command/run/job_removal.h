/*
 * job_removal.h - tells the removal of a job's name from a move or a pause.
 *
 * The ticket reads `lost` in all three cases. But a move or pause leaves the holder's entry, so a
 * thread follows that entry until it is gone.
 *
 * Invariants
 *   1. Only a response of the cluster shows a removal. During an outage, the lease ends the job.
 *   2. The main thread waits for no response, because it must renew the deadline of the reaper.
 *
 * Threads: the main thread, and one of this module. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_REMOVAL_H
#define CALLSIGN_COMMAND_RUN_JOB_REMOVAL_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "client/c/cancel.h"

struct callsign_leadership;

/* Begins as zero. */
struct job_removal {
    const struct callsign_leadership *leadership; /* borrowed; NULL while there is no thread */
    struct cancel cancel;
    pthread_t thread;
    atomic_bool is_removed;
};

/* Returns whether the entry of `l` is known to be removed or replaced. The first call begins to
 * follow it, so call this repeatedly. */
bool job_removal_poll(struct job_removal *r, const struct callsign_leadership *l);

/* Ends the thread, if there is one. */
void job_removal_fini(struct job_removal *r);

#endif
