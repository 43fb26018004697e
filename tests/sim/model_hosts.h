/*
 * model_hosts.h - checks the list of known hosts (docs/api/drains.md). No run fills their table,
 * or lasts until one expires.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_HOSTS_H
#define CALLSIGN_TESTS_SIM_MODEL_HOSTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct history;
struct registry;

enum { MODEL_HOSTS_MAX = 64 };

/* The model_singletons_hash() of some hosts. */
struct model_host_set {
    uint64_t at[MODEL_HOSTS_MAX];
    size_t count;
};

struct model_hosts {
    bool enabled;                   /* the cluster has FEATURE_KNOWN_HOSTS */
    struct model_host_set asked;    /* must be listed */
    struct model_host_set recorded; /* may be listed: they were in a record before that level */
};

/* The log raises the level to that of FEATURE_KNOWN_HOSTS or higher. */
void model_hosts_enable(struct history *h);

/* The present command asks for a lock for this node, whose lease runs. */
void model_hosts_note_acquire(struct history *h, uint64_t node_id);

void model_hosts_compare(struct history *h, const struct registry *r);

#endif
