/*
 * cli_notify.h - what `callsign run` tells the service manager, above all the line that
 * `systemctl status` shows. A waiter also logs the pause of its name.
 *
 * Invariants
 *   1. Without a service manager and a log (job_ending.h), there is no thread and no request.
 *   2. The line is sent only if it changes. Readiness belongs to the job.
 *
 * Threads: one of this module follows the holder with a long poll, and one gets the failures of the
 * candidate. Memory: static.
 */
#ifndef CALLSIGN_COMMAND_RUN_CLI_NOTIFY_H
#define CALLSIGN_COMMAND_RUN_CLI_NOTIFY_H

#include <stdint.h>

struct callsign;
struct cli_state;

enum cli_notify_phase {
    CLI_NOTIFY_WAITS,
    CLI_NOTIFY_HOLDS,
    CLI_NOTIFY_STOPS,
    CLI_NOTIFY_RESTS, /* between an unhealthy job and the next wait */
};

enum { CLI_NOTIFY_DETAIL_BYTES = 320 };

/* Connects to the service manager until the process ends. Call it first. Returns the period of its
 * watchdog in milliseconds, or 0 if there is none for this process. */
uint64_t cli_notify_init(void);

/* Begins to report. Redirects the failure reports of the handle `candidate`, which must not be used
 * after cli_notify_stop(). Without memory or threads, the line has fewer details. */
void cli_notify_start(const struct cli_state *r, struct callsign *candidate);
void cli_notify_stop(void);

/* Any thread may call the following functions at any time. None waits for the service manager. */

void cli_notify_set(enum cli_notify_phase phase);
/* Says on standard error that a drain keeps this host from the lock, unless that was said since the
 * last grant. `phrase` is as in struct run_pause. */
void cli_notify_drain(const char *name, const char *phrase);
/* Adds a failure of the command's health to the line, in each phase. "" removes it. */
void cli_notify_explain(const char *failure);
/* Adds the command's own status to the line of a healthy holder. "" removes it. */
void cli_notify_quote(const char *status);
/* Passes on one short line of the command, such as READY=1. */
void cli_notify_pass(const char *assignment);
/* Pings the watchdog if that is due. */
void cli_notify_ping(void);

#endif
