/*
 * job_ending.h - records how a job of `callsign run` ended, for its release and for the log.
 *
 * Invariants
 *   1. The first cause begins the reason, and the first failure is final.
 *   2. A job has succeeded only if its command exited with status 0 before any stop began, and
 *      no work that it has left had to be stopped (job_rest.h).
 *   3. A stop or a success becomes a failure if a process has to be killed or crashes afterwards.
 *      A success stays one if no process was within reach of that kill.
 *      So the outcome is known only when the last descendant has gone.
 *   4. The duration ends with the command, because what it leaves behind may do no work.
 *   5. Once the command has exited and the outcome is a failure, only the two functions that note
 *      what it has left change `report`.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_ENDING_H
#define CALLSIGN_COMMAND_RUN_JOB_ENDING_H

#include <stdbool.h>
#include <stdint.h>

#include "client/c/net/attempt.h"

/* Such a failure is reported before the release, although it has no hold. */
#define JOB_ENDING_LEFTOVERS ", with processes left"

enum job_ending_kill {
    JOB_ENDING_NO_KILL,
    JOB_ENDING_KILLED_COMMAND,
    JOB_ENDING_KILLED_REST, /* the command had exited, and left descendants */
    JOB_ENDING_KILL_DENIED,
};

/* Begins as zero. The caller sets `kill` and `has_killed_rest`. */
struct job_ending {
    struct channel_ending report;
    uint64_t start_ms;
    int got_signal;   /* the signal that was the first cause, or 0 */
    int crash_signal; /* that of a descendant that crashed after the first cause, or 0 */
    enum job_ending_kill kill;
    bool has_killed_rest; /* a process other than the command has ended by that kill */
};

/* These three record a cause. `why` may be any bytes, and is cut to fit. */
void job_ending_note_failure(struct job_ending *e, const char *why);
void job_ending_note_stop(struct job_ending *e, const char *why);
void job_ending_note_signal(struct job_ending *e, int number);

/* Whether standard error gets the lines that report no problem. */
bool job_ending_wants_log(void);

/* Records the start of the command, and logs the grant. */
void job_ending_note_start(struct job_ending *e, const char *name, uint64_t token);
/* Records that the command was working at that time of clock_now_ms(). */
void job_ending_note_work(struct job_ending *e, uint64_t when_ms);
/* Records the end of the command. `status` is from waitpid(). An end by `stop_signal` is an orderly
 * response to a stop. */
void job_ending_note_exit(struct job_ending *e, int status, int stop_signal);
/* Records that the command has run for too long, which is a failure even during a stop. */
void job_ending_note_overrun(struct job_ending *e, const char *why);
/* Whether the job has succeeded so far. */
bool job_ending_is_success(const struct job_ending *e);
/* Adds to the reason of a success what happens to the remaining process with this name. */
void job_ending_note_rest(struct job_ending *e, const char *name, const char *fate);
/* Adds a phrase about the remaining processes to the reason, whatever the outcome is. */
void job_ending_note_left(struct job_ending *e, const char *phrase);
/* Adds JOB_ENDING_LEFTOVERS to the reason of a failure. */
void job_ending_note_leftovers(struct job_ending *e);
/* Turns a success into a failure or a stop. */
void job_ending_withdraw_success(struct job_ending *e, bool is_failure);
/* Records that another process of the job has crashed with this signal. */
void job_ending_note_crash(struct job_ending *e, int number);
/* Finds when the command has exited. Returns false if it runs, or the job has not failed yet. */
bool job_ending_find_failed_exit(const struct job_ending *e, uint64_t *ret_ms);
/* Decides and logs the outcome. Call it after job_ending_note_exit(), when the job is over. */
void job_ending_finish(struct job_ending *e);

#endif
