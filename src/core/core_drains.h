/*
 * core_drains.h - reads the drains, and as the leader ends them and wakes their waiters.
 *
 * Invariants
 *   1. A drain that was set in the leader's term lasts its ttl_ms on the leader's monotonic clock.
 *      No wall clock affects that.
 *   2. A new leader reads the remaining time from the time of the cluster, once. A later step of
 *      that time cannot end the drain sooner, and no time can keep it longer than another ttl_ms.
 *
 * Threads: the core thread. Memory: the results belong to the caller.
 */
#ifndef CALLSIGN_CORE_DRAINS_H
#define CALLSIGN_CORE_DRAINS_H

#include <stdint.h>

#include "raft_fsm/commands/command_singleton.h"

struct core;
struct registry;
struct service_drains;

/* A new one is all zero. */
struct core_drains {
    uint64_t term; /* of the last scan as the leader */
    uint64_t next_scan_ms;
    uint64_t wake_again_ms; /* when a lost wake is proposed again; 0: none is under way */
    uint64_t wake_version;  /* registry_locks_version() when it was proposed */
};

/* Allocates a copy of the first `limit` drains of the host, or of all hosts if it is empty. */
struct service_drains *core_drains_copy(const struct registry *registry, struct singleton_text host,
                                        unsigned limit);

/* Allocates a copy of the drain with the latest end of each of the first `limit` hosts. */
struct service_drains *core_drains_copy_latest(const struct registry *registry, unsigned limit);

/* Once per iteration. */
void core_drains_turn(struct core *c);

#endif
