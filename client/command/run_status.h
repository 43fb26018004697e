/*
 * run_status.h - the line that `systemctl status` shows for `callsign run`.
 *
 * Invariants
 *   1. Without a service manager, there is no thread and no request.
 *   2. Only STATUS= is sent, and only if it changes. Readiness and the watchdog belong to the job.
 *
 * Threads: one of this module follows the holder with a long poll, and one gets the failures of the
 * candidate. Memory: static.
 */
#ifndef CALLSIGN_CLIENT_RUN_STATUS_H
#define CALLSIGN_CLIENT_RUN_STATUS_H

struct callsign;
struct command_state;

enum run_status_phase { RUN_STATUS_WAITS, RUN_STATUS_HOLDS, RUN_STATUS_STOPS };

/* Begins to report. Redirects the failure reports of the handle `candidate`, which must not be used
 * after run_status_stop(). Without memory or threads, the line has fewer details. */
void run_status_start(const struct command_state *r, struct callsign *candidate);
void run_status_stop(void);

/* Any thread may call it at any time. It does not wait for the service manager. */
void run_status_set(enum run_status_phase phase);

#endif
