/*
 * holder_host.h - the name of this machine, as holders and replicas report it. A drain finds both
 * by that name, so they must follow one rule.
 *
 * Threads: any, while no thread changes the environment.
 */
#ifndef CALLSIGN_BASE_HOLDER_HOST_H
#define CALLSIGN_BASE_HOLDER_HOST_H

#include <stdbool.h>
#include <stddef.h>

enum { HOLDER_HOST_MAX = 128 }; /* bytes; the replicas treat a longer host as unknown */

/* Whether CALLSIGN_HOLDER_HOST replaces the system's host name if it has this value. */
bool holder_host_valid(const char *text);

/* Writes the name and a NUL. It is empty if the system has none in UTF-8. `size` must be greater
 * than HOLDER_HOST_MAX. */
void holder_host_find(char *ret_host, size_t size);

#endif
