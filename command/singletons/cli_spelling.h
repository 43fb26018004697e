/*
 * cli_spelling.h - recognizes another spelling of a host's name, which the cluster takes for
 * another host.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_SPELLING_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_SPELLING_H

#include <stdbool.h>

/* Whether two names differ at most in their case, or by a domain that only one of them has. */
bool cli_spelling_is_similar(const char *a, const char *b);

#endif
