/*
 * cli_job.h - supervises the command of `callsign run` while the lock is held.
 *
 *   state      shown by          ends when                                 next
 *   working    none of these     the command exits, and leaves processes   waiting
 *                                there is a `stop_cause`                   stopping
 *                                this program gets SIGTERM                 asked
 *   asked      `got_stop`        the command exits, or a `stop_cause`      stopping
 *   waiting    `rest`            the wait is over, or is interrupted       stopping
 *   stopping   `grace_end_ms`    the grace period is over                  killing
 *   killing    `kill_cause`
 *
 * Each state ends when no process is left. Entering `asked` or `stopping` sends the stop signal,
 * once. A stop is never taken back. `asked` has no limit, because the supervisor has its own.
 * `waiting` is for the processes that the command has left (job_rest.h). A job that leaves them
 * running ends with that state.
 *
 * In any state, all get SIGKILL a tenth of the lease before a successor can begin: the
 * rest is for the kernel to end them. The name is released when the last one has ended. They are
 * children of the reaper (reaper.h), which kills them if this program cannot. If one cannot be
 * killed and this program is process 1, it exits, so that the kernel ends the whole container.
 *
 * With --hold, this program then keeps the name for the rest of that time, unless it has got a
 * signal that asks it to end.
 *
 * With --restart, a command that was ended because of the lease or its health is started again with
 * the next grant. Each start is a new job, with a new node.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_CLI_JOB_H
#define CALLSIGN_COMMAND_RUN_CLI_JOB_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "client/c/lock/errand.h"
#include "command/run/job_ending.h"
#include "command/run/job_rest.h"
#include "command/run/job_terminal.h"
#include "command/run/reaper.h"

struct callsign_leadership;
struct job_health;
struct options;

/* Why this program has ended the command. The first cause stays. */
enum cli_job_stop_cause {
    CLI_JOB_NO_CAUSE,
    CLI_JOB_LOST,      /* only a third of the lease is left, or the name is lost */
    CLI_JOB_UNHEALTHY, /* see job_health.h */
    CLI_JOB_OVERRUN,   /* --max-time */
};

/* The caller sets the first four members, and clears the others. */
struct cli_job {
    const struct options *o;
    struct job_health *health; /* borrowed */
    struct reaper reaper;
    uint32_t ttl_ms;        /* the shortest TTL that the lease has had */
    pid_t pid;              /* the command's process id, or 0 if it was not started */
    int status;             /* the command's status from waitpid() */
    bool has_ended;         /* the command has exited; descendants may be left */
    bool has_rest;          /* it has left some */
    uint64_t deadline_ms;   /* the last one that the reaper was given */
    uint64_t grace_end_ms;  /* when the remaining descendants are killed, or 0 */
    bool is_planned;        /* that grace period follows a request, and not a fault */
    uint64_t taken_token;   /* the fencing token, if an order of the cluster has ended the job */
    bool has_terminated;    /* the stop signal was sent */
    const char *kill_cause; /* why SIGKILL was ordered, or NULL */
    bool is_group_over;     /* the command's group is empty, or this program has killed it */
    bool got_stop;          /* this program has got SIGTERM or the stop signal */
    bool is_interrupted;    /* this program has got a signal that asks it to end */
    bool is_last; /* it has got such a signal other than SIGHUP, which often means reload */
    enum cli_job_stop_cause stop_cause;
    struct job_terminal terminal;
    struct job_ending ending;
    struct job_rest rest;
    struct errand removal;
    struct errand report; /* of the outcome, before the release */
};

/* The callsign_work_cb for the job in `data`. Returns when the last state and --hold are
 * over. If the command is not started, `pid` stays 0, and the caller must finish the reaper. */
void cli_job_work(void *data, const struct callsign_leadership *l);

/* Makes `j` the next job, and returns whether there is one. Signals then act as they did during the
 * first wait. */
bool cli_job_prepare_restart(struct cli_job *j);

/* The exit status of this program after that job. */
int cli_job_exit_status(const struct cli_job *j);

#endif
