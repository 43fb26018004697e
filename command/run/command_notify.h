/*
 * command_notify.h - the line that `systemctl status` shows for `callsign run`.
 *
 * Invariants
 *   1. Without a service manager, there is no thread and no request.
 *   2. Only STATUS= is sent, and only if it changes. Readiness and the watchdog belong to the job.
 *
 * Threads: one of this module follows the holder with a long poll, and one gets the failures of the
 * candidate. Memory: static.
 */
#ifndef CALLSIGN_CLIENT_COMMAND_NOTIFY_H
#define CALLSIGN_CLIENT_COMMAND_NOTIFY_H

struct callsign;
struct command_state;

enum command_notify_phase { COMMAND_NOTIFY_WAITS, COMMAND_NOTIFY_HOLDS, COMMAND_NOTIFY_STOPS };

/* Begins to report. Redirects the failure reports of the handle `candidate`, which must not be used
 * after command_notify_stop(). Without memory or threads, the line has fewer details. */
void command_notify_start(const struct command_state *r, struct callsign *candidate);
void command_notify_stop(void);

/* Any thread may call it at any time. It does not wait for the service manager. */
void command_notify_set(enum command_notify_phase phase);

#endif
