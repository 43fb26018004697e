/*
 * signal_name.h - the names of signals, for --stop-signal and for the reason of a job's end.
 *
 * Threads: any. Memory: none.
 */
#ifndef CALLSIGN_COMMAND_RUN_SIGNAL_NAME_H
#define CALLSIGN_COMMAND_RUN_SIGNAL_NAME_H

/* Returns a name such as "SIGTERM", or NULL if the signal has no common one. */
const char *signal_name_of(int number);

/* Accepts "SIGQUIT", "quit", "3" and "RTMIN+3". Returns the number, or 0 for any other text. */
int signal_name_parse(const char *text);

#endif
