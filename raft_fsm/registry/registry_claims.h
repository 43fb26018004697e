/*
 * registry_claims.h - commands about claims, and the claims of a registry (claims.h).
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_CLAIMS_H
#define CALLSIGN_RAFT_FSM_REGISTRY_CLAIMS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/locks/claims.h"

struct command;
struct registry;
struct verdict;

/* Applies any command about claims; sets all of the verdict except its revision. */
void registry_claims_apply(struct registry *r, const struct command *c, struct verdict *v);

/* Number of tickets. */
uint64_t registry_claims(const struct registry *r);
/* The highest number of a ticket so far. */
uint64_t registry_claims_made(const struct registry *r);
/* Rises when a ticket is added or removed, or another one may hold a claim. */
uint64_t registry_claims_changes(const struct registry *r);
/* Looks up a ticket. Returns false if there is no such ticket. The name is valid until the next
 * command. */
bool registry_claims_find(const struct registry *r, uint64_t id, uint64_t nonce,
                          struct claim_info *ret_info);
void registry_claims_walk_clocks(struct registry *r, claims_clock_cb visit, void *data);

#endif
