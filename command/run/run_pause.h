/*
 * run_pause.h - finds out whether a pause or a drain keeps `callsign run` from its lock, and which
 * order has taken the lock from it.
 *
 * Threads: any. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_RUN_PAUSE_H
#define CALLSIGN_COMMAND_RUN_RUN_PAUSE_H

#include <stdbool.h>
#include <stdint.h>

struct callsign;
struct options;

enum { RUN_PAUSE_BYTES = 256 };

/* The phrase for a drain of which nothing else is known. */
#define RUN_PAUSE_DRAINED "free, but this host is drained"

struct run_pause {
    /* "paused by AUTHOR: REASON", RUN_PAUSE_DRAINED " by AUTHOR: REASON", or "" for neither */
    char phrase[RUN_PAUSE_BYTES];
    bool is_drain;
};

/* Returns false, and leaves *ret_pause unchanged, if the cluster does not respond or is too old. */
bool run_pause_describe(struct callsign *c, const struct options *o, struct run_pause *ret_pause);

/* Logs whether the holder with the fencing `token`, which has released the lock, was moved, paused,
 * removed or replaced. Waits up to a second, and logs nothing unless the cluster names it. */
void run_pause_log_loss(struct callsign *c, const struct options *o, uint64_t token);

#endif
