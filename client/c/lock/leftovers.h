/*
 * leftovers.h - removes the nodes of callsign_lead(), also after an outage.
 *
 * A new leader of the cluster renews all leases. So a node that could not be removed during an
 * outage would make all candidates wait for another TTL.
 *
 * Invariant: a node stays recorded until a replica has decided about its removal.
 *
 * Threads: any, and one of its own from the first failure on. Memory: 1 KiB for each recorded node.
 * No nodes are added to the cluster during an outage, so that is one for each concurrent call.
 */
#ifndef CALLSIGN_CLIENT_LEFTOVERS_H
#define CALLSIGN_CLIENT_LEFTOVERS_H

#include <stdbool.h>

#include "client/c/net/attempt.h"
#include "client/callsign.h"

struct leftovers;

/* A node whose work has stopped. */
struct leftover {
    struct callsign_entry entry; /* without `had_lock`, only node_id is used */
    bool had_lock;
    struct channel_ending ending;
};

/* The thread uses a copy of the handle. Returns NULL if out of memory. */
struct leftovers *leftovers_new(const struct callsign *c);
/* Cancels the removals: the remaining leases are left to expire. NULL-safe. */
void leftovers_free(struct leftovers *s);

/* Sends one release of the node's lock, with its ending, and keeps the node. */
void leftovers_release_ticket(const struct callsign *c, const struct leftover *node);
/* Removes the node with `c`. If `a` is not a decision, the thread continues to try. */
void leftovers_remove(struct leftovers *s, struct callsign *c, const struct leftover *node,
                      struct callsign_answer *a);
/* Removes the recorded nodes with `c`. Returns false at the first failure. */
bool leftovers_flush(struct leftovers *s, struct callsign *c);

#endif
