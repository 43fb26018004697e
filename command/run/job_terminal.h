/*
 * job_terminal.h - shares the terminal between `callsign run` and its command.
 *
 * If the terminal stops the command, this program stops as well. So the shell notices it, and
 * others get the name if the shell does not continue both before the end of the lease.
 *
 * The terminal belongs to one process group. In a pipeline, as in "callsign run NAME -- COMMAND |
 * less", another program may need it, so the command gets it only when it tries to use it.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_TERMINAL_H
#define CALLSIGN_COMMAND_RUN_JOB_TERMINAL_H

#include <stdbool.h>
#include <sys/types.h>

struct job_terminal {
    int fd;      /* of /dev/tty, or -1 without a terminal */
    pid_t group; /* that of the command */
    bool is_wanted;
    bool is_lent;
    bool continues; /* this program has got SIGCONT, and must call job_terminal_resume() */
};

/* The command waits for the first job_terminal_resume(). */
void job_terminal_init(struct job_terminal *t, pid_t group);
void job_terminal_fini(struct job_terminal *t);

/* Takes the terminal back from the command. */
void job_terminal_take(struct job_terminal *t);

/* The command was stopped by this signal. Returns whether this program has to stop too. The caller
 * then takes its pending signals, and calls job_terminal_suspend(). */
bool job_terminal_on_stop(struct job_terminal *t, int number);
void job_terminal_suspend(struct job_terminal *t, int number);

/* The shell has continued this program. With `may_work`, the command continues too. */
void job_terminal_resume(struct job_terminal *t, bool may_work);

#endif
