/*
 * registry_tenant.h - keeps a token that is bound to environments from the locks of other ones.
 *
 * All tickets of a node share its lease, its proof, its limit of tickets and its mark of
 * disconnection. So such a token must not act for a node that has tickets in other environments.
 * The replica that takes a request decides this after the read gate, at every feature level.
 *
 * Threads: as registry.h. Memory: none. A call takes time linear in the tickets of the node.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_TENANT_H
#define CALLSIGN_RAFT_FSM_REGISTRY_TENANT_H

#include <stdbool.h>
#include <stdint.h>

#include "command_claim.h"

struct registry;

/* What a request requires of the tickets of its node. */
enum tenant_rule {
    TENANT_UNBOUND, /* nothing */
    TENANT_SHARES,  /* there are none, or some are in the token's environments */
    TENANT_OWNS,    /* none is in another environment */
    TENANT_JOINS,   /* there are some, and none is in another environment */
};

struct tenant {
    enum tenant_rule rule;
    uint64_t node_id;
    unsigned envs_count;
    uint64_t envs[COMMAND_BINDING_ENVS_MAX];
};

/* Whether the tickets of t->node_id fulfil t->rule, including those of its earlier leases. */
bool registry_tenant_permits(const struct registry *r, const struct tenant *t);

#endif
