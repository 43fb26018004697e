/*
 * registry_quota.h - refuses names that the state machine would register.
 *
 * The state machine has one fixed limit (registry.h), because each replica has to give the
 * same verdict. An operator may set a lower one, for machines with less memory, require leases, or
 * limit the names of a token. So that the log does not depend on options, replicas ask here before
 * a command is logged, and refuse it themselves. A command whose idempotency key was used before is
 * never refused here: it gets the first verdict. A command with a new key is logged together with
 * its refusal, so that a late copy of the request cannot succeed.
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_QUOTA_H
#define CALLSIGN_RAFT_FSM_REGISTRY_QUOTA_H

#include <stdbool.h>
#include <stdint.h>

struct command;
struct command_refusal;
struct registry;
struct verdict;

/* Whether the state machine would refuse `c` as REGISTRY_FULL if bytes_max were its limit; then
 * *ret_verdict is its verdict. No command may be pending for `r`: an earlier one with the same
 * key could still succeed. Returns false for names that the reserve takes (reserve.h). */
bool registry_quota_refuses(struct registry *r, const struct command *c, uint64_t bytes_max,
                            struct verdict *ret_verdict);

/* Whether `c` registers or claims a name for a node without a lease; then *ret_verdict is
 * NODE_DOWN. No command may be pending, as for registry_quota_refuses(). */
bool registry_quota_lacks_lease(const struct registry *r, const struct command *c,
                                struct verdict *ret_verdict);

/* Whether `c` registers or claims a new name in an environment that has `names_max` names or more;
 * then *ret_verdict is TOO_MANY_NAMES. The operations of a batch are not added up. */
bool registry_quota_exceeds(const struct registry *r, const struct command *c, uint64_t names_max,
                            struct verdict *ret_verdict);

/* Applies the limit of registry_quota_exceeds() to each operation of a COMMAND_LOCKS, by setting
 * its bit in c->limits.crowded. The other operations are still carried out. Returns false if no bit
 * is set. */
bool registry_quota_mark_crowded(const struct registry *r, struct command *c, uint64_t names_max);

/* Whether a refusal of `c` must be logged, instead of being the response. */
bool registry_quota_must_log(const struct registry *r, const struct command *c);

/* Converts a verdict of the functions above for the log. */
struct command_refusal registry_quota_make_refusal(const struct verdict *v);

/* Sets the verdict of a command that was logged with a refusal, except for its revision. */
void registry_quota_apply_refusal(const struct command *c, struct verdict *v);

#endif
