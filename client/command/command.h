/*
 * command.h - runs the commands of callsign.
 *
 * Threads: one, and those of the library. Memory: a few answers.
 */
#ifndef CALLSIGN_CLIENT_COMMAND_H
#define CALLSIGN_CLIENT_COMMAND_H

#include <sys/wait.h>

#include "client/callsign.h"
#include "client/command/options.h"
#include "client/command/print.h"

/* The exit statuses of a shell. For a command that a signal has ended, it adds the signal. */
enum { SHELL_NOT_EXECUTABLE = 126, SHELL_NOT_FOUND = 127, SHELL_SIGNALED = 128 };

/* The exit status that a shell reports for a status of waitpid(2). */
static inline int command_shell_status(int status)
{
    return WIFSIGNALED(status) ? SHELL_SIGNALED + WTERMSIG(status) : WEXITSTATUS(status);
}

/* Runs the command, prints its result and returns the exit status. `config` is that of the handle.
 */
enum callsign_result command_run(struct callsign *c, const struct callsign_config *config,
                                 const struct options *o, enum print_form form);

#endif
