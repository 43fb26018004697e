/*
 * consensus_quota.h - the leader refuses names that its options exclude (registry_quota.h).
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_CONSENSUS_QUOTA_H
#define CALLSIGN_CONSENSUS_QUOTA_H

#include <stdbool.h>

struct consensus;

/* Whether this replica can judge leases: a new leader first applies what was committed before. */
bool consensus_quota_settled(const struct consensus *c);

/* Called before the next entry is filled, while none is in flight. Ends the proposals that the
 * options exclude, with a verdict as the state machine has it. */
void consensus_quota_refuse(struct consensus *c);

/* Called instead while entries are in flight: whether the next entry must wait for their end,
 * because the options exclude one of its proposals at present. It cannot be refused yet, since an
 * earlier attempt with the same key may be in flight, and succeed. */
bool consensus_quota_would_refuse(const struct consensus *c);

#endif
