/*
 * Finds the holder of named locks, and counts their standbys, for monitoring.
 *
 * Sessions of gateways hold a name as a plain entry. Such an
 * entry counts only under a lease, because nothing else shows that its process still lives.
 */
#include "core/appraisal.h"
#include "core/core_locks.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/registry/registry_singletons.h"
#include "raft_fsm/registry/registry_steering.h"
#include "service.h"

#define EXACT_IN_DOUBLE ((UINT64_C(1) << 53) - 1) /* Prometheus has no integers */
#define ODD_MULTIPLIER  UINT64_C(0x9e3779b97f4a7c15)

struct ticket_tally {
    struct appraisal_facts facts;
    uint64_t token; /* of the ticket that holds the lock or must stop, or 0 */
    unsigned standbys;
};

static bool count_ticket(void *data, const struct lock_info *i)
{
    struct ticket_tally *tally = data;

    appraisal_note_ticket(&tally->facts, i);
    if (i->state == LOCK_STATE_HELD || i->state == LOCK_STATE_LOST) {
        tally->token = i->entry.owner.revision;
    } else if (i->state == LOCK_STATE_WAITING && !i->is_away && !i->is_drained) {
        tally->standbys++;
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

static void find_holder(const struct registry *registry, const struct ticket_tally *tally,
                        const struct owner *owner, struct service_lock_count *count)
{
    struct node_info node;

    if (tally->facts.is_held) {
        count->is_held = true;
        count->holder = tally->token;
        return;
    }
    if (!tally->facts.has_entry || !registry_nodes_find(registry, owner->node_id, &node)) {
        return;
    }
    if (node.state != REGISTRY_NODE_UP) {
        return;
    }
    count->is_held = true;
    /* A holder that stops for a move or a pause still has the entry of its grant. */
    if (owner->revision == tally->token) {
        count->holder = tally->token;
        return;
    }
    count->is_plain = true;
    count->holder = identify_owner(owner, &node);
}

static uint64_t find_last_move(const struct singleton *s)
{
    for (unsigned i = registry_singletons_head(s)->count; i > 0; i--) {
        const struct singleton_holder h = registry_singletons_holder(s, i - 1);

        if (h.end_ms != 0 && h.loss.cause == SINGLETON_MOVED) {
            return h.token;
        }
    }
    return 0;
}

static void count_lock(const struct registry *registry, struct service_lock_count *count)
{
    const struct entry *name = &count->name;
    const struct singleton *s = registry_singletons_find(registry, name);
    struct ticket_tally tally = {.facts.record = s};
    struct owner owner = {.node_id = 0};

    tally.facts.is_paused = registry_steering_find_pause(registry, name) != NULL;
    tally.facts.has_entry =
        registry_find(registry, name->env_id, name->name, name->name_len, &owner);
    registry_locks_walk_name(registry, name, count_ticket, &tally);

    count->condition = appraisal_condition(&tally.facts);
    count->standbys = tally.standbys;
    find_holder(registry, &tally, &owner, count);
    if (s != NULL) {
        count->has_record = true;
        count->moved = find_last_move(s);
        count->last_success_ms = registry_singletons_head(s)->last_success_ms;
        count->last_failure_ms = registry_singletons_head(s)->last_failure_ms;
    }
}

void core_lock_metrics(const struct registry *registry, struct service_lock_metrics *lock_metrics)
{
    for (unsigned i = 0; i < lock_metrics->count; i++) {
        count_lock(registry, &lock_metrics->at[i]);
    }
}
