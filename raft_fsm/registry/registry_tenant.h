/*
 * registry_tenant.h - keeps a token that is bound to environments from the locks of other ones.
 *
 * A node can have tickets in several environments. The summary that such a token gets covers only
 * its own ones, so no other tenant can change its proof. The replica that takes a request decides
 * this, at every feature level.
 *
 * A token with own-leases is also kept from the nodes of other clients. The state machine decides
 * that for commands, because another client may begin a lease at any time.
 *
 * Threads: as registry.h. Memory: none. A call may take time linear in the tickets of the node.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_TENANT_H
#define CALLSIGN_RAFT_FSM_REGISTRY_TENANT_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command_claim.h"
#include "raft_fsm/registry/registry_locks.h"

struct command;

struct tenant {
    unsigned envs_count; /* 0: all environments */
    uint64_t envs[COMMAND_BINDING_ENVS_MAX];
    bool is_guest; /* the request acquires for node_id, and the token has no right to that node */
    uint64_t node_id;
    uint64_t client; /* with own-leases: shares_user_of() the name of the token; otherwise 0 */
};

/* Returns false for a guest whose node has a ticket in another environment, even of an earlier
 * lease. */
bool registry_tenant_permits(const struct registry *r, const struct tenant *t);

/* Like registry_locks_proof(), but counts only tickets in the tenant's environments. */
struct lock_proof registry_tenant_proof(const struct registry *r, const struct tenant *t,
                                        uint64_t node_id);

/* Whether the tenant has own-leases, and the node a running lease that another client began. */
bool registry_tenant_is_foreign(const struct registry *r, const struct tenant *t, uint64_t node_id);

/* Whether the author has own-leases, and the command is about the lease or the locks of a node on
 * which another client depends. */
bool registry_tenant_intrudes(const struct registry *r, const struct command *c);

#endif
