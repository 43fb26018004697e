/*
 * forward.h - sends the writes that clients give to a follower to the leader (relay.h).
 *
 * The leader proposes each command of a frame, and answers the frame when all have an outcome. A
 * replica that does not lead refuses all of them without applying any, so a write is never
 * forwarded twice.
 *
 * Invariants
 *   1. A command that was sent and has no response when its link is lost is
 *      ERR_OUTCOME_UNKNOWN; one that was never sent goes back to the caller's queue.
 *   2. The leader takes each frame of a sender's life once: ids rise, and a frame whose id is not
 *      above the last one is dropped. If there is no room to note the sender, its frames are
 *      refused with ERR_OVERLOADED and not applied.
 *
 * Threads: the core thread. Memory: as relay.h.
 */
#ifndef CALLSIGN_FORWARD_H
#define CALLSIGN_FORWARD_H

#include <stdbool.h>
#include <stdint.h>

#include "consensus/proposal.h"
#include "consensus/relay.h"

enum { FORWARD_SENDERS_MAX = 64 }; /* many more than there are members at a time */

struct members;

/* The last frame that arrived from a sender. */
struct forward_sender {
    uint64_t from; /* 0: the record is free */
    uint64_t life; /* random number that the sender chose when it started */
    uint64_t last_id;
};

struct forward_stats {
    uint64_t duplicates, outcomes_unknown;
};

struct forward {
    struct relay relay;
    struct consensus *consensus; /* same as relay.consensus, but not const, for proposals */
    const struct members *members;
    unsigned confirms; /* confirm commands in the frame that is being written or read */
    struct forward_sender senders[FORWARD_SENDERS_MAX];
    struct forward_stats stats;
};

void forward_init(struct forward *f, struct consensus *consensus, const struct members *members,
                  const struct net *net);
void forward_fini(struct forward *f);

/* Queues the proposal for the leader. Calls `done` later, unless the proposal is taken back. */
void forward_submit(struct forward *f, struct proposal *p);
/* Withdraws a proposal. Returns true if it definitely had no effect, like consensus_take_back. */
bool forward_take_back(struct forward *f, struct proposal *p);
/* Moves proposals that were never sent to `ret_queue`, linked by `link`. */
void forward_take_queue(struct forward *f, struct list *ret_queue);

#endif
