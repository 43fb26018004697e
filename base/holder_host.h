/*
 * holder_host.h - the name of this machine, as holders and replicas report it. A drain finds both
 * by that name, so they must find it in the same way.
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

/* The same, but the name is empty if CALLSIGN_HOLDER_HOST is set and not valid, as in the image.
 * With the host name of its container, a replica would seem to be on none of the drained hosts. */
void holder_host_find_for_replica(char *ret_host, size_t size);

#endif
