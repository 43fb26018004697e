/*
 * mirror_probe.h - asks the cluster how fresh a mirror is.
 *
 * The request lists one name, with after=: a replica answers 304 if none of the names has changed
 * since that revision.
 *
 * Threads: any number. Memory: a channel of the handle.
 */
#ifndef CALLSIGN_CLIENT_MIRROR_MIRROR_PROBE_H
#define CALLSIGN_CLIENT_MIRROR_MIRROR_PROBE_H

#include <stdbool.h>

struct callsign;
struct callsign_watch;
struct mirror_probe;

/* Sends the probe and sets its response. `watch` is that of the mirror. Returns false if
 * there is no response. */
bool mirror_probe_ask(struct callsign *c, const struct callsign_watch *watch,
                      struct mirror_probe *p);

#endif
