#include "consensus/consensus_quota.h"

#include "base/check.h"
#include "consensus/consensus.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_quota.h"

/* A restore may exceed the reserve by one log entry. The entry that filled the registry may have
 * done the same, and a backup of that registry must be restorable. */
static bool restore_exceeds(const struct consensus *c, const struct command *part)
{
    const uint64_t bytes_max = registry_add_reserve(c->fsm.registry, c->config.names_bytes_max);

    return part->op == COMMAND_RESTORE_PART &&
           restore_entries_bytes(&c->fsm.restore) >= bytes_max + COMMAND_BATCH_BYTES_MAX;
}

static bool is_below_quota(const struct consensus *c)
{
    return c->config.names_bytes_max == 0 ||
           (registry_entries_bytes(c->fsm.registry) < c->config.names_bytes_max &&
            restore_entries_bytes(&c->fsm.restore) < c->config.names_bytes_max);
}

static bool refuses(const struct consensus *c, const struct proposal *p, struct verdict *v)
{
    const struct command *command = p->command;

    if (p->refusal.reason != COMMAND_NOT_REFUSED || command_is_refused(command)) {
        return false; /* its refusal only has to be logged */
    }
    if (c->config.require_leases && registry_quota_lacks_lease(c->fsm.registry, command, v)) {
        return true;
    }
    if (is_below_quota(c)) {
        return false;
    }
    if (restore_exceeds(c, command)) {
        *v = (struct verdict){.err = ERR_REGISTRY_FULL,
                              .revision = registry_revision(c->fsm.registry)};
        return true;
    }
    return registry_quota_refuses(c->fsm.registry, command, c->config.names_bytes_max, v);
}

bool consensus_quota_settled(const struct consensus *c)
{
    return (!c->config.require_leases && is_below_quota(c)) || consensus_has_barrier(c);
}

static bool has_conditions(const struct consensus *c)
{
    return (!is_below_quota(c) || c->config.require_leases) && consensus_leads_for_sure(c);
}

bool consensus_quota_would_refuse(const struct consensus *c)
{
    const struct list *link = c->queue.next;
    struct verdict v;

    if (!has_conditions(c)) {
        return false;
    }
    for (unsigned n = 0; n < COMMAND_BATCH_COUNT_MAX && link != &c->queue; n++) {
        if (refuses(c, LIST_ENTRY(link, struct proposal, link), &v)) {
            verdict_clear(&v);
            return true;
        }
        link = link->next;
    }
    return false;
}

/* Returns true if the proposal is to be logged, possibly with a refusal. Otherwise completes it. */
static bool judge_proposal(struct consensus *c, struct proposal *p)
{
    const bool must_log = registry_quota_must_log(c->fsm.registry, p->command);
    struct verdict v;

    if (!refuses(c, p, &v)) {
        return true;
    }
    if (must_log) {
        p->refusal = registry_quota_make_refusal(&v);
    } else {
        c->queued--;
        p->done(p, ERR_OK, &v);
    }
    verdict_clear(&v);
    return must_log;
}

void consensus_quota_refuse(struct consensus *c)
{
    unsigned count = 0; /* accepted proposals; one entry holds at most COMMAND_BATCH_COUNT_MAX */
    struct list accepted;

    CHECK(c->pipeline.count == 0);
    if (!has_conditions(c)) {
        return;
    }
    /* `done` may change the queue, so each proposal is taken out of it before it is judged. */
    list_init(&accepted);
    while (count < COMMAND_BATCH_COUNT_MAX && !list_empty(&c->queue)) {
        struct list *link = list_pop_front(&c->queue);
        struct proposal *p = LIST_ENTRY(link, struct proposal, link);

        if (judge_proposal(c, p)) {
            list_push_back(&accepted, &p->link);
            count++;
        }
    }
    /* Accepted proposals return to the head of the queue, in their order. */
    list_splice_back(&accepted, &c->queue);
    list_splice_back(&c->queue, &accepted);
}
