/*
 * registry_environments.h - the environments of a registry, and how many names each has.
 *
 * The numbers are not part of the replicated state: each replica counts what it has applied.
 *
 * Threads: as registry.h. Memory: about 200 bytes for each environment.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_ENVIRONMENTS_H
#define CALLSIGN_RAFT_FSM_REGISTRY_ENVIRONMENTS_H

#include <stdbool.h>
#include <stdint.h>

struct record_key;
struct registry;

enum { REGISTRY_ENVIRONMENTS_PAGE = 1000 };

struct registry_environment {
    uint64_t env_id;
    uint64_t names;
    uint64_t values;
};

struct registry_environments {
    bool more;
    uint64_t next;     /* with `more`: where the next page begins */
    uint64_t unleased; /* names of nodes that never had a lease, in all environments */
    unsigned count;
    struct registry_environment at[REGISTRY_ENVIRONMENTS_PAGE];
};

/* Lists the environments that have names or values, in rising order, starting at `from`. `limit` is
 * 1 to REGISTRY_ENVIRONMENTS_PAGE. A page may be shorter or empty even if it is not the last one.
 * Names of a dead node may be counted until their memory is freed, if they are more than 10,000.
 * Takes a millisecond at most. */
void registry_environments_list(const struct registry *r, uint64_t from, unsigned limit,
                                struct registry_environments *ret);

/* How many names the environment has. May be too low while memory of dead nodes is freed. */
uint64_t registry_environments_names(const struct registry *r, uint64_t env_id);

/* Its part of registry_entries_bytes(). May be too high while memory of dead nodes is freed. */
uint64_t registry_environments_bytes(const struct registry *r, uint64_t env_id);

/* The registry calls this when it adds a record (`change` is 1) or removes one (-1). */
void registry_environments_count(struct registry *r, const struct record_key *key, int change);

/* Brings the shares of the registry up to date with those calls. */
void registry_environments_settle(struct registry *r);

#endif
