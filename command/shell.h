/*
 * shell.h - the exit statuses that a shell reports for a command.
 */
#ifndef CALLSIGN_COMMAND_SHELL_H
#define CALLSIGN_COMMAND_SHELL_H

#include <signal.h>
#include <stdbool.h>
#include <sys/wait.h>

/* For a command that a signal has ended, a shell adds the signal to SHELL_SIGNALED. */
enum { SHELL_NOT_EXECUTABLE = 126, SHELL_NOT_FOUND = 127, SHELL_SIGNALED = 128 };

/* Converts a status of waitpid(2) to the exit status that a shell reports. */
static inline int shell_status(int status)
{
    if (WIFSIGNALED(status)) {
        return SHELL_SIGNALED + WTERMSIG(status);
    }
    return WEXITSTATUS(status);
}

/* Whether a program that ends by this signal has crashed. */
static inline bool shell_is_crash(int number)
{
    return number == SIGSEGV || number == SIGABRT || number == SIGBUS || number == SIGFPE ||
           number == SIGILL || number == SIGTRAP || number == SIGSYS;
}

#endif
