/*
 * leases.h - heartbeats of nodes, and the end of leases without heartbeats.
 *
 * Which nodes have a lease is replicated (raft_fsm/state/nodes.h). How long a lease still lasts is
 * known only to the leader, which measures it with its own monotonic clock. Heartbeats are sent to
 * the leader as frames and are not written to the log. When a lease has expired, the leader
 * proposes a command that ends it, with the revision of that lease as a condition.
 *
 * Invariants
 *   1. A replica answers a heartbeat with ERR_OK only if it was confirmed as leader after the
 *      heartbeat had arrived, its state has the lease, and it has not proposed the end of the
 *      lease.
 *   2. In each term a leader first grants a lease its full time before it proposes the end. The
 *      proposal is never forwarded to another replica or kept for another term.
 *   3. Time in which this replica did not run, and so received no heartbeats, is added to every
 *      lease.
 *   4. The leases stand still from LEASES_UNCONFIRMED_MS after this replica was last confirmed as
 *      leader until it is confirmed again, because no heartbeat can succeed meanwhile.
 *   5. A heartbeat that waits here for its confirmation already delays the end of its lease, even
 *      if its request times out.
 *
 * leases.c explains why no lease ends early.
 *
 * Threads: the core thread. Memory: requests as relay.h; clocks are part of the leases.
 */
#ifndef CALLSIGN_LEASES_H
#define CALLSIGN_LEASES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/list.h"
#include "consensus/relay.h"
#include "service.h"

struct consensus;
struct net;
struct readgate;

enum {
    LEASES_SCAN_MS = 25,    /* shortest time between two scans for expired leases */
    LEASES_RIVAL_MS = 6000, /* longer than the 5 s between heartbeats of a lunatic node */
    /* Twice READGATE_CONFIRM_MS, so that a leader with a majority does not reach it. */
    LEASES_UNCONFIRMED_MS = 500,
    /* After the leases have stood still for this long, none expires for as long again: followers
     * and clients need some time to deliver their heartbeats. */
    LEASES_OUTAGE_MS = 1000,
};

struct leases_stats {
    uint64_t renewed, not_found, expired, asked, deaf;
};

struct leases {
    struct consensus *consensus;
    struct readgate *readgate;
    struct relay relay; /* requests on their way to the leader */
    uint64_t (*now_ms)(void *data);
    void *clock; /* argument for now_ms() */
    /* Called on the leader, unless it is NULL: a heartbeat or a PUT has shown that the node was
     * alive at `revision`. */
    void (*on_renewed)(struct leases *l, uint64_t node_id, uint64_t revision);
    unsigned pause_ms; /* a gap this long between two iterations is a pause */
    struct clock_pause pause;

    /* Only the leader uses the next group of fields. */
    uint64_t term;         /* the term in which this replica leads, or 0 if it does not lead */
    uint64_t seen_version; /* version of the leases in the state at the last scan */
    uint64_t next_end_ms;  /* earliest end of the leases seen at the last scan */
    uint64_t confirmed_ms; /* the last leases_note_majority(), plus the pauses since then */
    uint64_t stalled_ms;   /* the sum of the times in which the leases stood still (invariant 4) */
    uint64_t resume_ms;    /* no lease expires before this time */
    uint64_t scanned_ms;
    uint64_t scanned_revision; /* at the last scan, or at the start of the term */
    struct list ending;        /* lease expiries that were proposed and have no result yet */
    struct list waiting;       /* requests that wait for the next confirmation */
    struct list confirming;    /* requests that wait for the current confirmation */
    struct list held;          /* requests about a lease whose end is proposed */
    struct readgate_waiter waiter;
    uint64_t rivals; /* counts nodes that still ran after another started with their address */
    uint64_t rival;  /* id of the last such node */
    struct leases_stats stats;
};

void leases_init(struct leases *l, struct consensus *consensus, struct readgate *readgate,
                 const struct net *net);
/* Call it after all requests of this replica were answered or taken back. */
void leases_fini(struct leases *l);

/* Call it when the read gate reports l->waiter as ready: this replica is confirmed as leader. */
void leases_confirmed(struct leases *l);

/* Proposes the expiry of leases, and sends and answers requests. Call it once per loop iteration,
 * before consensus_flush. */
void leases_turn(struct leases *l, uint64_t leader);

/* Call it when a majority has confirmed any round of the read gate. The leases continue from the
 * time at which they stopped (invariant 4). */
void leases_note_majority(struct leases *l);

/* As leader: the latest deadline that may be treated as passed. That is the current time, unless
 * the leader lacks a majority or has just regained it. Later deadlines must be postponed by each
 * increase of l->stalled_ms. */
uint64_t leases_horizon_ms(const struct leases *l);

/* Calls `a->done` later, in leases_turn or when a frame arrives, unless the request is taken back.
 * While there is no leader, the request waits. */
void leases_submit(struct leases *l, struct lease_ask *a);
void leases_take_back(struct lease_ask *a);

/* Writes the remaining time of the node's lease to *ret_left_ms. Returns false if there is no
 * lease, or if this replica does not lead and so does not know the time. */
bool leases_left(struct leases *l, uint64_t node_id, uint64_t *ret_left_ms);

/* Whether this replica leads and measures the leases. */
bool leases_leads(const struct leases *l);

/* As leader: notes that another lunatic node has started with the address of `node_id`. The
 * lease of `node_id` then expires unless a heartbeat arrives within LEASES_RIVAL_MS. */
void leases_note_rival(struct leases *l, uint64_t node_id);

/* Requests in the frames between a replica and the leader (leases_ask.c). */
extern const struct relay_kind leases_asks;

/* Stops proposing, and refuses all open requests. */
void leases_close(struct leases *l);

#endif
