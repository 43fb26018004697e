/*
 * job_errand.h - the errand (client/c/lock/errand.h) that finds out why a job has lost its name.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_ERRAND_H
#define CALLSIGN_COMMAND_RUN_JOB_ERRAND_H

#include <stdbool.h>

struct callsign_leadership;
struct errand;

/* Returns whether the entry of `l` is known to be removed or replaced. That tells a removal from a
 * move or a pause, after which the ticket also reads `lost`. Call it repeatedly; it never waits. */
bool job_errand_find_removal(struct errand *e, const struct callsign_leadership *l);

#endif
