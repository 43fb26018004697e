/*
 * Orders the guarded changes of one holder (docs/decisions/0122-ordered-changes.md).
 *
 * The ticket of a held lock keeps the highest sequence number of the commands that it has guarded.
 * A command with a lower number may have been given up, so it must not be applied.
 */
#include "raft_fsm/registry/registry_sequence.h"

#include <sys/param.h>

#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"

struct lock *registry_sequence_find_lock(const struct registry *r, const struct command *guard)
{
    const struct record_key name = {guard->env_id, guard->name, guard->name_len};
    struct lock *holder = registry_locks_queue(r, &name).holder;

    if (holder == NULL || !lock_has_entry(holder) || holder->token != guard->if_revision) {
        return NULL;
    }
    if ((guard->flags & COMMAND_IF_OWNER) != 0 && holder->record.node_id != guard->node_id) {
        return NULL;
    }
    return holder;
}

uint64_t registry_sequence_least(const struct registry *r, const struct command *op)
{
    const struct lock *l;

    if (op->op != COMMAND_GUARD) {
        return 0;
    }
    l = registry_sequence_find_lock(r, op);
    if (l == NULL) {
        return 0;
    }
    return l->sequence;
}

uint64_t registry_sequence_advance(struct registry *r, const struct command *c)
{
    uint64_t higher = 0;
    struct command op;
    size_t at = 0;

    if (!command_is_ordered(c)) {
        return 0;
    }
    while (at < c->ops.len) {
        struct lock *l = NULL;

        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_GUARD) {
            l = registry_sequence_find_lock(r, &op);
        }
        if (l == NULL) {
            continue;
        }
        if (l->sequence < c->sequence) {
            locks_set_sequence(r->locks, l, c->sequence, r->revision);
        } else if (l->sequence > c->sequence) {
            higher = MAX(higher, l->sequence);
        }
    }
    return higher;
}
