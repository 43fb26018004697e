/*
 * checker.h - the process that runs the health checks of `callsign run`.
 *
 *     callsign run --orders--> checker --fork--> check --> its descendants
 *                  <--results--        <--output--
 *
 * Invariants
 *   1. Each checker_begin() gets one result. At most one check runs at a time.
 *   2. All processes of a check are killed before its result, and also if `callsign run` dies.
 *   3. Only the checker reads the output and waits for the check, so neither delays `callsign run`.
 *
 * Threads: one. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_CHECKER_H
#define CALLSIGN_COMMAND_RUN_CHECKER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "command/run/health_url.h"

struct options_health;

#define CHECKER_NAME "run-checker"

enum { CHECKER_WHY_BYTES = 256 };

struct checker {
    pid_t pid; /* 0 if it was not started, or is finished */
    int fd;    /* a socket to the process `pid`, or -1 after its end */
};

struct checker_result {
    enum health_outcome outcome;
    char why[CHECKER_WHY_BYTES]; /* how it failed, and its last line; may have any byte */
    char how[CHECKER_WHY_BYTES]; /* the same without anything from its output or its URL */
};

/* Forks the checker, which closes its copy of `foreign_fd`. The calling process must have only one
 * thread. On failure, returns false and sets errno. */
bool checker_start(struct checker *c, const struct options_health *o, int foreign_fd);

/* Begins a check, which gets the fencing token in CALLSIGN_REVISION. */
void checker_begin(const struct checker *c, uint64_t token);
/* Ends the check early. Its result is then meaningless. */
void checker_cancel(const struct checker *c);
/* Takes the result, and never waits. Returns false if there is none. Then c->fd is -1 if the
 * checker has ended. */
bool checker_receive(struct checker *c, struct checker_result *ret_result);

/* Ends the checker, and waits for it. Call it after reaper_finish(): if the checker was killed,
 * this kills all descendants of the calling process. */
void checker_finish(struct checker *c);

#endif
