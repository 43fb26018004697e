/*
 * command_name.h - the names that can be registered.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_NAME_H
#define CALLSIGN_RAFT_FSM_COMMAND_NAME_H

#include <stdbool.h>
#include <stddef.h>

enum { COMMAND_NAME_MAX = 1024 }; /* bytes */

/* Whether the name has 1 to COMMAND_NAME_MAX bytes of well-formed UTF-8 without NUL. */
bool command_name_valid(const char *name, size_t len);

#endif
