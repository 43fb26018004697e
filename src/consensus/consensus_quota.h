/*
 * consensus_quota.h - the leader refuses names that its options exclude (registry_quota.h).
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_CONSENSUS_QUOTA_H
#define CALLSIGN_CONSENSUS_QUOTA_H

#include <stdbool.h>

struct consensus;

/* Whether this replica may check proposals for a required lease, or against a full quota. A new
 * leader must first apply the entries of earlier terms. */
bool consensus_quota_settled(const struct consensus *c);

/* Refuses the queued proposals that the options exclude, with a command result like that of the
 * state machine. Those whose key must keep the refusal stay queued with it.
 * Call it before the next entry is filled, while none is in flight. */
void consensus_quota_refuse(struct consensus *c);

/* Whether the options currently exclude a proposal of the next entry. If so, that entry must
 * wait until no entry is in flight. The proposal cannot be refused earlier, because an attempt
 * with the same idempotency key may be in flight and succeed. */
bool consensus_quota_would_refuse(const struct consensus *c);

#endif
