/*
 * registry_nesting.h - decides which leases are part of a job (docs/api/drains.md).
 *
 * The attribute callsign.parent names the lock and the fencing token that the client has inherited.
 * A lease is "nested" if it does not say that it is a service, and that lock has an unfinished
 * holder with that token on the same host, which says that it is a job or is nested itself.
 *
 * Invariants
 *   1. That is derived from the present state, and never stored. So it ends with the job, and the
 *      record of the lock keeps its kind.
 *   2. No lease is nested without FEATURE_NESTED_LOCKS.
 *
 * Threads: as registry.h. Memory: none of its own.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_NESTING_H
#define CALLSIGN_RAFT_FSM_REGISTRY_NESTING_H

#include <stdbool.h>

struct entry;
struct registry;
struct singleton_place;

/* Both are part of the format. They bound the time of a decision. */
enum {
    REGISTRY_NESTING_DEPTH_MAX = 16,  /* locks between a lease and its job, including the job's */
    REGISTRY_NESTING_NAMES_MAX = 256, /* records that are compared with a name that was cut */
};

/* Whether the lease with this place is nested. */
bool registry_nesting_has_lease(const struct registry *r, const struct singleton_place *place);

/* Whether the lease of the lock's holder is nested, and its ticket does not say that it is a
 * service. name->owner is ignored. */
bool registry_nesting_has_holder(const struct registry *r, const struct entry *name);

#endif
