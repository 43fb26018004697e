/*
 * run_signals.h - receives the signals of `callsign run`. docs/run-reference.md has their effects.
 *
 *     waiting --run_signals_begin_job()--> queueing --run_signals_end_job()--> waiting
 *     waiting --a stop signal, or the hangup of the terminal--> withdrawing
 *
 * Invariants
 *   1. While waiting, signals for reloading are dropped, and never reach a later job.
 *   2. Withdrawing is final: no job begins, and the process ends within RUN_SIGNALS_WITHDRAW_MS.
 *   3. A signal that is ignored, as SIGHUP is with nohup, stays ignored, also by the command.
 *      The exception is that of --stop-signal: a shell starts its background jobs with SIGINT and
 *      SIGQUIT ignored, and such a command could only be killed.
 *
 * Threads: the main thread, and one of this module until the process ends. Memory: static.
 */
#ifndef CALLSIGN_COMMAND_RUN_RUN_SIGNALS_H
#define CALLSIGN_COMMAND_RUN_RUN_SIGNALS_H

#include <stdbool.h>

enum { RUN_SIGNALS_WITHDRAW_MS = 2000 };

/* Whether that signal can be the value of --stop-signal. */
bool run_signals_may_stop(int number);

/* Makes the signals for reloading harmless, and catches `stop_signal` unless that is 0. Call it
 * once, as early as possible. It opens no lasting descriptor and starts no thread. */
void run_signals_init(int stop_signal);
/* In a child, before it unblocks the signals: lets the stop signal end it, as after exec(). */
void run_signals_reset_stop(void);
/* Catches the other stop signals. Another thread calls `on_withdraw` when withdrawing begins. On
 * failure, returns false and sets errno. */
bool run_signals_start(void (*on_withdraw)(void));

bool run_signals_is_withdrawing(void);
/* Ends a withdrawing process as if it had not caught the signal. */
_Noreturn void run_signals_exit(void);

/* Queues all further signals. Returns false if the process is withdrawing. */
bool run_signals_begin_job(void);
/* Returns to waiting. Signals that are queued remain so. */
void run_signals_end_job(void);
/* Catches a signal again whose action the caller has changed. */
void run_signals_catch(int number);

/* Returns a descriptor that is readable if a signal is queued, or after run_signals_wake(). */
int run_signals_fd(void);
/* Any thread may call it. */
void run_signals_wake(void);
/* Returns the next queued signal, or 0 if there is none. */
int run_signals_take(void);

#endif
