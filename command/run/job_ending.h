/*
 * job_ending.h - records how a job of `callsign run` ended, for its release and for the log.
 *
 * Invariants
 *   1. The first cause wins. So nothing that follows the command's exit changes the outcome.
 *      Only a stop at the cluster's request becomes a failure, if it ends with SIGKILL.
 *   2. A job has succeeded only if its command exited with status 0 before any stop began.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_ENDING_H
#define CALLSIGN_COMMAND_RUN_JOB_ENDING_H

#include <stdbool.h>
#include <stdint.h>

#include "client/c/net/attempt.h"

/* Begins as zero. */
struct job_ending {
    struct channel_ending report;
    uint64_t start_ms;
    int stop_signal;       /* the signal that was the first cause, or 0 */
    bool is_asked_to_stop; /* job_ending_note_stop() gave the first cause */
};

/* These three record a cause. `why` may be any bytes, and is cut to fit. */
void job_ending_note_failure(struct job_ending *e, const char *why);
void job_ending_note_stop(struct job_ending *e, const char *why);
void job_ending_note_signal(struct job_ending *e, int number);

/* Whether standard error gets the lines that report no problem. */
bool job_ending_wants_log(void);

/* Records the start of the command, and logs the grant. */
void job_ending_note_start(struct job_ending *e, const char *name, uint64_t token);
/* Records and logs the end of the command. `status` is from waitpid(). */
void job_ending_note_exit(struct job_ending *e, int status);

#endif
