/*
 * helper.h - a child process that takes orders from a socket, and ends when that is closed: the
 * reaper (reaper.h) or the checker (checker.h) of `callsign run`, or a warden of a drill.
 *
 * Threads: one. Memory: none.
 */
#ifndef CALLSIGN_COMMAND_RUN_HELPER_H
#define CALLSIGN_COMMAND_RUN_HELPER_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Like fork(), and gives each side a socket to the other. The helper has all signals blocked, and
 * `ret_mask` has those that were blocked before. The calling process must have only one thread. It
 * becomes a subreaper, so that it finds the descendants of a helper that was killed. */
pid_t helper_fork(int *ret_fd, sigset_t *ret_mask);

/* Takes the next message; with `waits`, waits for it. Returns false if there is none. If the other
 * side has ended, closes *fd and sets it to -1. */
bool helper_receive(int *fd, bool waits, void *ret_message, size_t size);

/* In the helper: sets a variable for its children. On failure, returns false and sets errno. */
bool helper_export(const char *name, uint64_t value);

/* Releases standard input and output, so that the other programs of a pipeline do not wait for
 * this process. On failure, returns false and sets errno. */
bool helper_leave_pipeline(void);

/* Continues the helper if it was stopped. */
void helper_continue(pid_t pid);

/* Closes *fd, and waits for the end of the helper. Returns false if it was killed. */
bool helper_finish(pid_t pid, int *fd);

#endif
