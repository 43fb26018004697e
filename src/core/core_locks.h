/*
 * core_locks.h - requests that read locks or wait for them, and the leader's timers of locks.
 *
 * The state machine grants locks by itself (raft_fsm/registry/registry_locks.h). The core only
 * tells it what it cannot know: that time has passed, and whether the client of a node is
 * connected.
 *
 * Invariants
 *   1. In each term, the leader lets a lingering session last its whole ttl before it ends it. If
 *      it has ended the lease early in this term, that counts from the last heartbeat (leases.c).
 *   2. A request waits only after the read gate, and as long as this replica is up to date.
 *   3. A request that waits causes no log entry while its client stays connected, except for the
 *      first poll of a move's successor.
 *
 * Threads: the core thread. Memory: 16 KiB; requests are kept by waiter.link.
 */
#ifndef CALLSIGN_CORE_LOCKS_H
#define CALLSIGN_CORE_LOCKS_H

#include <stdint.h>

#include "base/err.h"
#include "base/list.h"

struct core;
struct leases;
struct registry;
struct service_lock_metrics;
struct service_locks;
struct service_request;

enum { CORE_LOCKS_BUCKET_BITS = 10 };

struct core_locks {
    struct list waiting[1 << CORE_LOCKS_BUCKET_BITS]; /* requests, by the hash of their node */
    uint64_t seen_news;                               /* registry_locks_news() at the last check */
    uint64_t seen_sweeps;                             /* registry_locks_sweeps() at the last scan */
    uint64_t next_scan_ms;
};

void core_locks_init(struct core_locks *k);

/* Handles SERVICE_LOCKS and SERVICE_LOCKS_WAIT once the state of this replica is new enough. */
void core_locks_read(struct core *c, struct service_request *r);

/* Ends the wait of a request in CORE_LOCK_WAITING if its time is over, its client has gone, its
 * node has a new ticket, or this replica cannot continue. Call it regularly. */
void core_locks_check_wait(struct core *c, struct service_request *r);

/* Continues a request in state CORE_LOCK_TELLING after its proposal has finished. */
void core_locks_told(struct core *c, struct service_request *r, enum err err);

/* For `on_renewed` of the core's leases: a renewal is a sign of life of a move's successor. */
void core_locks_note_renewal(struct leases *l, uint64_t node_id, uint64_t revision);

/* Completes the requests whose tickets have changed. On the leader, also ends the lock sessions
 * and roll calls that are due. */
void core_locks_turn(struct core *c);

/* Allocates and returns the page of tickets for the request (core_locks_page.c). */
struct service_locks *core_locks_page(const struct registry *registry,
                                      const struct service_request *r);

/* Fills in the result of a SERVICE_LOCK_METRICS (core_lock_metrics.c). */
void core_lock_metrics(const struct registry *registry, struct service_lock_metrics *lock_metrics);

#endif
