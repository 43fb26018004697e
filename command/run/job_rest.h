/*
 * job_rest.h - the wait for the processes that the command of `callsign run` has left.
 *
 * The wait begins if the command exits before any stop has begun, and leaves any. Its limit is
 *   - none for a service, and with --stop-leftovers;
 *   - 5 s after a failure of a command without a role, which may be a service that needs a standby;
 *   - otherwise a minute, or --stop-timeout if that is longer.
 *
 * A daemon (descendants.h), such as gpg-agent, would never exit. But it may also be delivering a
 * message, so it gets 5 s after all others have ended. With --let-finish, it is like the others.
 *
 * At the limit, a job leaves its processes running, as cron does: it may have restarted a server.
 * They are stopped instead
 *   - after an interruption;
 *   - if the command may be a service, which would then run twice;
 *   - if the end of this program would kill them, as in a container or a unit of systemd.
 * If other processes than daemons are stopped after a wait, the job is unfinished, and has not
 * succeeded.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_REST_H
#define CALLSIGN_COMMAND_RUN_JOB_REST_H

#include <stdint.h>

#include "command/descendants.h"

struct job_ending;
struct options;

enum job_rest_cut {
    JOB_REST_NOT_CUT,
    JOB_REST_REQUESTED, /* by a signal, or by the cluster */
    JOB_REST_FAULT,     /* the lease is ending, or the reaper was killed */
    JOB_REST_EXPIRED,
};

/* Begins as zero. */
struct job_rest {
    const struct options *o;
    bool is_waiting;
    bool is_announced;
    bool is_empty;   /* the last step has found no process */
    bool is_leaving; /* the wait is over, and the reaper must leave the processes running */
    bool is_noted;   /* the reason names them */
    enum job_rest_cut cut;
    uint64_t begin_ms;
    uint64_t limit_ms;
    uint64_t daemons_end_ms;        /* 0 while other processes are left */
    struct descendants_survey seen; /* the last survey that has found a process */
};

/* Call it at the start of this program, whose parent may exit later. */
void job_rest_prepare(void);

void job_rest_begin(struct job_rest *r, const struct options *o, bool has_succeeded);

/* Looks at the processes. Returns after how many milliseconds to call this again, or 0 if they must
 * be stopped now. It may set `is_leaving`, and then never returns 0. */
uint64_t job_rest_step(struct job_rest *r, const struct descendants_guard *guard);

/* Lets the next step end the wait. Returns false if there is no wait. */
bool job_rest_interrupt(struct job_rest *r, enum job_rest_cut cut);

/* Ends the wait. Records and reports what has to be stopped. */
void job_rest_end(struct job_rest *r, struct job_ending *ending);

/* Names the present processes in a reason that is reported before it is known whether they stay. */
void job_rest_note_early(struct job_rest *r, struct job_ending *ending);

/* Ends the wait, after the reaper has left the processes. Records and reports them. */
void job_rest_leave(struct job_rest *r, struct job_ending *ending);

bool job_rest_has_only_daemons(const struct job_rest *r);
bool job_rest_is_unfinished(const struct job_rest *r);

#endif
