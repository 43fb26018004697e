/*
 * Finds the holder of named locks, and counts their standbys, for monitoring.
 *
 * Sessions of gateways, and clients before release 0.4.0, hold a name as a plain entry. Such an
 * entry counts only under a lease, because nothing else shows that its process still lives.
 */
#include "core/core_locks.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/registry/registry_singletons.h"
#include "raft_fsm/registry/registry_steering.h"
#include "service.h"

#define EXACT_IN_DOUBLE ((UINT64_C(1) << 53) - 1) /* Prometheus has no integers */
#define ODD_MULTIPLIER  UINT64_C(0x9e3779b97f4a7c15)

static bool count_ticket(void *data, const struct lock_info *i)
{
    struct service_lock_count *count = data;

    if (i->state != LOCK_STATE_WAITING) {
        count->is_paused = false; /* not before the holder has stopped */
    }
    if (i->state == LOCK_STATE_HELD) {
        count->is_held = true;
        count->holder = i->entry.owner.revision;
    } else if (i->state == LOCK_STATE_WAITING && !i->is_away) {
        count->standbys++;
    }
    return true;
}

/* The entry's revision would not do: it also changes when the same process registers again. */
static uint64_t identify_owner(const struct owner *owner, const struct node_info *node)
{
    uint64_t hash = owner->node_id;

    hash = hash * ODD_MULTIPLIER + owner->process_id;
    hash = hash * ODD_MULTIPLIER + node->incarnation;
    return hash & EXACT_IN_DOUBLE;
}

static void count_lock(const struct registry *registry, struct service_lock_count *count)
{
    const struct entry *name = &count->name;
    struct node_info node;
    struct owner owner;

    count->is_paused = registry_steering_find_pause(registry, name) != NULL;
    registry_locks_walk_name(registry, name, count_ticket, count);
    if (count->is_held) {
        return;
    }
    if (!registry_find(registry, name->env_id, name->name, name->name_len, &owner)) {
        return;
    }
    if (!registry_nodes_find(registry, owner.node_id, &node) || node.state != REGISTRY_NODE_UP) {
        return;
    }
    count->is_held = true;
    count->is_plain = true;
    count->holder = identify_owner(&owner, &node);
}

static void find_last_ends(const struct registry *registry, struct service_lock_count *count)
{
    const struct singleton *s = registry_singletons_find(registry, &count->name);

    if (s != NULL) {
        count->last_success_ms = registry_singletons_head(s)->last_success_ms;
        count->last_failure_ms = registry_singletons_head(s)->last_failure_ms;
    }
}

void core_lock_metrics(const struct registry *registry, struct service_lock_metrics *lock_metrics)
{
    lock_metrics->is_recorded = registry_has(registry, FEATURE_SINGLETONS);
    for (unsigned i = 0; i < lock_metrics->count; i++) {
        count_lock(registry, &lock_metrics->at[i]);
        find_last_ends(registry, &lock_metrics->at[i]);
    }
}
