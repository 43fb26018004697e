/*
 * job_rest.h - finds out what the command of `callsign run` has left running.
 *
 * A process belongs to the rest of a pipeline if
 *   1. it reads a pipe whose writers have all exited, or belong to that rest themselves; or
 *   2. its parent belongs to it; or
 *   3. it did at the previous survey, because it may close its input before it writes its output.
 *
 * So the end of its input is certain. That excludes the reader in `server | logger &`, a server's
 * own pipes, and those that `callsign run` has inherited, such as the standard input from cron.
 *
 * Threads: the main thread. Memory: see descendants.h. The list is kept until job_rest_fini().
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_REST_H
#define CALLSIGN_COMMAND_RUN_JOB_REST_H

#include <stdbool.h>
#include <stddef.h>

#include "command/descendants.h"

/* The result of the last survey. Begins as zero. */
struct job_rest {
    struct descendant *at; /* those of a pipeline are marked */
    size_t count;
    const char *name; /* of a process, if possible one of a pipeline; NULL if none was found */
    bool has_pipeline;
    bool is_starting; /* a process may still be setting up its pipes */
};

/* Finds nothing if /proc cannot be read, and no new pipeline if `guard` ends the survey. */
void job_rest_survey(struct job_rest *r, const struct descendants_guard *guard);
void job_rest_fini(struct job_rest *r);

#endif
