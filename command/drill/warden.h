/*
 * warden.h - a child process that starts one instance of a command, and signals all its processes.
 *
 * The warden is a subreaper, so the instance includes processes in other groups and sessions.
 *
 * Invariants
 *   1. The warden kills the instance and exits when its owner ends, however that ends.
 *   2. The output of the instance is a terminal, so programs do not buffer their lines.
 *
 * Threads: one. Memory: none.
 */
#ifndef CALLSIGN_COMMAND_DRILL_WARDEN_H
#define CALLSIGN_COMMAND_DRILL_WARDEN_H

#include <stdbool.h>

struct warden {
    int socket;
    int output;         /* standard output and error of the instance; it does not block */
    bool runs;          /* the first process of the instance has not exited */
    int status;         /* otherwise its exit status, as a shell reports it */
    bool has_processes; /* the first process or any other is left */
};

/* Each function returns false on failure, and sets errno. EPIPE means that the warden has ended. */

/* Forks the warden. The calling process must have only one thread. */
bool warden_init(struct warden *w, char **command, unsigned number);

/* Starts the command. Its only variables CALLSIGN_* are ENDPOINTS, SANDBOX and INSTANCE. */
bool warden_start(struct warden *w, const char *endpoints, const char *dir);

/* Sends SIGTERM to the first process, or another signal to all. SIGKILL waits for their end. */
bool warden_signal(struct warden *w, int number);

/* Sends SIGKILL to the first process only, and does not wait for its end. */
bool warden_kill_first(struct warden *w);

/* Sends SIGSTOP to all processes but the first. */
bool warden_freeze_others(struct warden *w);

/* Updates `runs`, `status` and `has_processes`. */
bool warden_poll(struct warden *w);

#endif
