/*
 * registry_usage.h - the clients and environments that use most of the replicated state.
 *
 * Threads: as registry.h. The time of a call does not depend on the number of users.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_USAGE_H
#define CALLSIGN_RAFT_FSM_REGISTRY_USAGE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command.h"

struct registry;

enum { REGISTRY_USAGE_MAX = 100 };

struct registry_client_usage {
    char name[COMMAND_AUTHOR_MAX + 1]; /* empty for leases whose client is unknown */
    uint64_t leases;
};

struct registry_environment_usage {
    uint64_t env_id;
    uint64_t names, names_bytes;
    uint64_t values, values_bytes;
    uint64_t tickets; /* by weight (locks.h) */
    uint64_t claims;
};

struct registry_usage {
    uint64_t leases_max, tickets_max, claims_max;
    uint64_t tickets;
    bool is_truncated; /* smaller users are left out */
    unsigned clients_count;
    struct registry_client_usage clients[REGISTRY_USAGE_MAX];
    /* The largest user of each limit comes first, then the second of each, and so on. */
    unsigned environments_count;
    struct registry_environment_usage environments[REGISTRY_USAGE_MAX];
};

void registry_usage_fill(struct registry *r, struct registry_usage *ret_usage);

#endif
