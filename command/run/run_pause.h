/*
 * run_pause.h - finds out whether the name of `callsign run` is paused, which no ticket shows.
 *
 * Threads: any. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_RUN_PAUSE_H
#define CALLSIGN_COMMAND_RUN_RUN_PAUSE_H

#include <stdbool.h>

struct callsign;
struct options;

enum { RUN_PAUSE_BYTES = 232 };

/* Writes "paused by AUTHOR: REASON", or "" if the name is not paused. Returns false, and leaves the
 * phrase unchanged, if the cluster does not respond or is too old. */
bool run_pause_describe(struct callsign *c, const struct options *o,
                        char ret_phrase[RUN_PAUSE_BYTES]);

#endif
