/*
 * COMMAND_RAISE: continues after a loss of data with revisions above those of the lost writes.
 *
 * Any name may have had a later owner with a higher fencing token. So, as in a restore, each held
 * lock is lost, and all other names and all values get the new revision. This takes linear time,
 * in which the cluster serves no requests anyway.
 */
#include <stdlib.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"

/* The records of all names. The tree must not change during a walk, so they are collected first. */
struct raise_records {
    const struct registry *registry;
    const struct record **at;
    uint64_t count;
};

static bool on_record(void *data, const struct record *record)
{
    struct raise_records *all = data;

    if (!nodes_gone(&all->registry->nodes, record)) {
        CHECK(all->count < all->registry->count);
        all->at[all->count++] = record;
    }
    return true;
}

static void renew_entry(struct registry *r, const struct record *record, uint64_t revision)
{
    const struct record_key name = record_key(record);
    const struct lock *holder = registry_locks_queue(r, &name).holder;
    struct command c = {.op = COMMAND_PUT,
                        .env_id = name.env_id,
                        .name = name.name,
                        .name_len = name.name_len,
                        .node_id = record->node_id,
                        .process_id = record->process_id};
    struct registry_change change;

    if (holder != NULL && lock_has_entry(holder)) {
        c.op = COMMAND_REMOVE;
    }
    registry_change_init(r, &c, &change);
    registry_carry_out(r, &change, revision);
}

static void renew_entries(struct registry *r, uint64_t revision)
{
    struct raise_records all = {.registry = r};

    if (r->count == 0) {
        return;
    }
    all.at = mem_zalloc(r->count, sizeof(const struct record *));
    registry_tree_walk(r->tree.root, NULL, on_record, &all);
    for (uint64_t i = 0; i < all.count; i++) {
        renew_entry(r, all.at[i], revision);
    }
    free(all.at);
}

bool registry_raise(struct registry *r, const struct command *c, uint64_t now_ms,
                    struct verdict *ret_verdict)
{
    const uint64_t highest = MAX(c->origin.revision, r->revision);

    CHECK(c->op == COMMAND_RAISE);
    registry_begin(r, c, now_ms);
    *ret_verdict = (struct verdict){.revision = r->revision};
    if (!registry_has(r, FEATURE_RAISES) || !log_end_is_after(c->origin.end, r->origin.raised)) {
        return false;
    }
    r->origin.raised = c->origin.end;
    if (highest > INT64_MAX - RESTORE_REVISIONS) {
        ret_verdict->err = ERR_REVISION_EXHAUSTED;
        return false;
    }
    registry_set_history(r, NULL);
    renew_entries(r, highest + RESTORE_REVISIONS);
    if (registry_has(r, FEATURE_RAISED_VALUES)) {
        values_renew(&r->values, highest + RESTORE_REVISIONS);
    }
    r->revision = highest + RESTORE_REVISIONS;
    *ret_verdict = (struct verdict){.changed = true, .revision = r->revision};
    return true;
}
