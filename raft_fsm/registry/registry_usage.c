#include "raft_fsm/registry/registry_usage.h"

#include <stdio.h>

#include "raft_fsm/registry/registry_environments.h"
#include "raft_fsm/registry/registry_internal.h"

enum { POOLS = 4 };

static void list_clients(const struct shares *clients, struct registry_usage *u)
{
    struct share largest[REGISTRY_USAGE_MAX];

    u->clients_count = shares_list_largest(clients, REGISTRY_USAGE_MAX, largest);
    u->is_truncated |= u->clients_count < clients->count;
    for (unsigned i = 0; i < u->clients_count; i++) {
        struct registry_client_usage *c = &u->clients[i];

        (void)snprintf(c->name, sizeof c->name, "%s", (const char *)largest[i].first);
        c->leases = largest[i].count;
    }
}

static void add_environment(const struct registry *r, uint64_t env_id, struct registry_usage *u)
{
    for (unsigned i = 0; i < u->environments_count; i++) {
        if (u->environments[i].env_id == env_id) {
            return;
        }
    }
    if (u->environments_count == REGISTRY_USAGE_MAX) {
        u->is_truncated = true;
        return;
    }
    u->environments[u->environments_count++] = (struct registry_environment_usage){
        .env_id = env_id,
        .names = registry_environments_names(r, env_id),
        .names_bytes = registry_environments_bytes(r, env_id),
        .values = shares_of(&r->values.environments, env_id).count,
        .values_bytes = shares_of(&r->values.environments_bytes, env_id).count,
        .tickets = shares_of(&r->locks->shares, env_id).count,
        .claims = shares_of(&r->claims.shares, env_id).count,
    };
}

static void list_environments(const struct registry *r, struct registry_usage *u)
{
    const struct shares *pools[POOLS] = {&r->environments_bytes, &r->values.environments_bytes,
                                         &r->locks->shares, &r->claims.shares};
    struct share largest[POOLS][REGISTRY_USAGE_MAX];
    unsigned counts[POOLS];

    for (unsigned i = 0; i < POOLS; i++) {
        counts[i] = shares_list_largest(pools[i], REGISTRY_USAGE_MAX, largest[i]);
        u->is_truncated |= counts[i] < pools[i]->count;
    }
    for (unsigned rank = 0; rank < REGISTRY_USAGE_MAX; rank++) {
        for (unsigned i = 0; i < POOLS; i++) {
            if (rank < counts[i]) {
                add_environment(r, largest[i][rank].user, u);
            }
        }
    }
}

void registry_usage_fill(struct registry *r, struct registry_usage *ret_usage)
{
    *ret_usage = (struct registry_usage){
        .leases_max = NODES_LEASES_MAX,
        .tickets_max = LOCKS_MAX,
        .claims_max = CLAIMS_MAX,
        .tickets = r->locks->weight,
    };
    registry_environments_settle(r);
    list_clients(&r->nodes.clients, ret_usage);
    list_environments(r, ret_usage);
}
