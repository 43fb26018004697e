/*
 * catalog_expiry.h - removes the entries of dead gateways from the catalog when their time is over.
 *
 * Each live entry has a copy that outlasts its gateway. The first run that finds a copy without its
 * live entry writes the time into it. A later run removes it after 72 hours, or after its
 * DeregisterCriticalServiceAfter. It goes earlier if the quota is nearly full.
 *
 * Invariant: only copies are changed, so no clock can remove a live instance.
 *
 * Threads: any. Memory: that of the task, for the keys of the catalog and the dead entries.
 */
#ifndef CALLSIGN_CONSUL_CATALOG_EXPIRY_H
#define CALLSIGN_CONSUL_CATALOG_EXPIRY_H

#include <stdbool.h>

struct task;

/* Returns whether dead entries may remain. */
bool catalog_expiry_run(struct task *t);

#endif
