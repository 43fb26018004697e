/*
 * core_claims.h - requests that wait for a claim, and claims that expire.
 *
 * The queue for a claim is replicated. A request for a claim that is taken leaves a ticket in the
 * state (raft_fsm/locks/claims.h), and every replica sees there when the ticket is offered the
 * claim. So a request keeps its place when the leader changes, and needs no messages between
 * replicas. If the client is still connected, its replica takes the claim by a command and then
 * answers. When the waiting time is over, the replica withdraws the ticket by a command. The
 * command result says whether the ticket had got the claim before.
 *
 * The leader opens an offer to all waiting tickets if no replica takes it. It ends expired claims,
 * and tickets that were not withdrawn in time, by commands that name the ticket. It measures the
 * time with its own clock, from when it saw the ticket first in its own term: after a change of
 * leader every ticket has its full time again. While the leader lacks a majority, this time stands
 * still like that of leases (leases.h).
 *
 * Threads: the core thread. Memory: requests belong to the callers; 128 bytes for each command that
 * ends a ticket, until it is applied.
 */
#ifndef CALLSIGN_CORE_CLAIMS_H
#define CALLSIGN_CORE_CLAIMS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"
#include "base/list.h"

struct core;
struct service_request;

enum {
    CORE_CLAIM_WAIT_MAX_MS = 30000,
};

struct core_claims {
    struct list waiting; /* requests that wait for a claim, linked by waiter.link */
    uint64_t seen_changes;
    /* The registry_nodes_version() at which this leader found no ticket of a dead node, or
     * UINT64_MAX. */
    uint64_t seen_nodes;
    uint64_t next_scan_ms;
    struct clock_pause pause;
    uint64_t seen_stalled_ms; /* `stalled_ms` of the leases at the last scan */
    uint64_t expired;         /* number of ticket expiries proposed */
    uint64_t last_by;         /* last number used to take a claim; starts at a random value */
    bool look_again; /* the next scan makes all waiting requests check their tickets again */
};

/* `life` is a random number that differs for each process start. */
void core_claims_init(struct core_claims *k, uint64_t life);

/* Lets a request wait if it was refused a claim and got a ticket. Returns true in that case, and
 * the request is completed later. */
bool core_claims_wait(struct core *c, struct service_request *r);

/* Continues a request in state CORE_CLAIM_CATCHING_UP after it has passed the read gate. */
void core_claims_caught_up(struct core *c, struct service_request *r);

/* Continues a request after the withdrawal of its ticket. r->verdict has the command result. */
void core_claims_withdrawn(struct core *c, struct service_request *r);

/* Continues a request after its attempt to take the claim. r->verdict has the command result. */
void core_claims_taken(struct core *c, struct service_request *r);

/* Schedules another attempt to take the claim, after a refusal or an unknown outcome. */
void core_claims_retry(struct core *c, struct service_request *r);

/* Whether the wait must end because this replica is stopping or out of date. The client then
 * gets an unknown outcome and retries on another replica, where it keeps its place in the
 * queue. */
bool core_claims_must_leave(const struct core *c, const struct service_request *r);

/* Answers requests whose tickets changed, withdraws tickets of requests that waited long enough,
 * and as leader ends expired claims. Once per iteration. */
void core_claims_turn(struct core *c);

#endif
