/*
 * cli_job.h - supervises the command of `callsign run` while the lock is held.
 *
 * Each stop that this program begins is the stop signal, the grace period, and SIGKILL. Its causes
 * are a lease of which only a third is left, a lost name, an unhealthy command (job_health.h),
 * --max-time, and the exit of a command that leaves descendants. A stop is never taken back.
 *
 * After a success, that stop waits for the rest of the command's pipelines (job_rest.h), or with
 * --let-finish for all descendants. Any other cause of a stop ends this wait.
 *
 * Independently of that, all get SIGKILL a tenth of the lease before a successor can begin: the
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
 * If the terminal stops the command, this program stops as well. So the shell notices it, and
 * others get the name if the shell does not continue both before the end of the lease.
 *
 * The terminal belongs to one process group. In a pipeline, as in "callsign run NAME -- COMMAND |
 * less", another program may need it, so the command gets it only when it tries to use it.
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
#include "command/run/reaper.h"

struct callsign_leadership;
struct job_health;
struct options;

/* The caller sets the first four members, and clears the others. */
struct cli_job {
    const struct options *o;
    struct job_health *health; /* borrowed */
    struct reaper reaper;
    uint32_t ttl_ms;        /* the shortest TTL that the lease has had */
    pid_t pid;              /* the command's process id, or 0 if it was not started */
    int status;             /* the command's status from waitpid() */
    bool has_ended;         /* the command has exited; descendants may be left */
    uint64_t deadline_ms;   /* the last one that the reaper was given */
    uint64_t wait_end_ms;   /* when the wait after a success ends, or 0 outside of that wait */
    uint64_t grace_end_ms;  /* when the remaining descendants are killed, or 0 */
    uint64_t taken_token;   /* the fencing token, if an order of the cluster has ended the job */
    bool has_terminated;    /* the stop signal was sent */
    const char *kill_cause; /* why SIGKILL was ordered, or NULL */
    bool is_group_over;     /* the command's group is empty, or this program has killed it */
    bool got_stop;          /* this program has got SIGTERM or the stop signal */
    bool is_interrupted;    /* this program has got a signal that asks it to end */
    bool is_last;      /* it has got such a signal other than SIGHUP, which often means reload */
    bool is_lost;      /* the command was ended because of the lease or the name */
    bool is_unhealthy; /* or because of its health */
    bool is_overrun;   /* or because of --max-time */
    int terminal;      /* a descriptor of /dev/tty, or -1 without a terminal */
    bool wants_terminal;
    bool has_terminal;
    bool continues; /* this program was resumed, and has to resume the command */
    struct job_ending ending;
    struct job_rest rest;
    struct errand removal;
    struct errand report; /* of the outcome, before the release */
};

/* The callsign_work_cb for the job in `data`. Returns when no descendant is left and --hold is
 * over. If the command is not started, `pid` stays 0, and the caller must finish the reaper. */
void cli_job_work(void *data, const struct callsign_leadership *l);

/* Makes `j` the next job, and returns whether there is one. Signals then act as they did during the
 * first wait. */
bool cli_job_prepare_restart(struct cli_job *j);

#endif
