/*
 * core_yield.h - delays guarded changes that would overtake a starving one again (overtaken.h).
 *
 * Each replica sees all refusals in the log, and delays the requests of its own clients. The leader
 * could not do it for all: a forwarded write would delay the unrelated ones in its frame.
 *
 * Invariants
 *   1. A change yields once, before it is proposed, so it can be withdrawn without effect.
 *   2. It yields for CORE_YIELD_MS_MAX at most, and for at most half of its remaining time.
 *
 * Threads: the core thread. Memory: the requests are the callers'.
 */
#ifndef CALLSIGN_CORE_YIELD_H
#define CALLSIGN_CORE_YIELD_H

#include <stdint.h>

#include "base/list.h"
#include "core/overtaken.h"

struct core;
struct service_request;

enum { CORE_YIELD_MS_MAX = 1000 };

struct core_yield {
    struct overtaken overtaken;
    struct list waiting; /* service_request.proposal.link, in the order of arrival */
    uint64_t next_scan_ms;
};

/* Call it after consensus_init(). */
void core_yield_init(struct core *c);

/* Proposes a write, immediately unless it must yield. */
void core_yield_propose(struct core *c, struct service_request *r);

/* Proposes the writes that need not yield any longer. Call it once per loop iteration. */
void core_yield_turn(struct core *c);

#endif
