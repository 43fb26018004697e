/* Deletes all keys with a prefix: atomically if possible, and otherwise in steps. */
#include "consul/keys/keys.h"
#include "consul/keys/txn.h"
#include "consul/store/plan.h"
#include "consul/task/task.h"

/* A step that removes fewer values has reached the end of the tree, or has skipped too many keys
 * that consist of several values. */
enum { STEP_VALUES_MIN = CALLSIGN_PREFIX_MAX / 10 };

static struct txn delete_atomically(struct task *t, const char *prefix)
{
    struct txn txn = {.ops = task_alloc(t, sizeof(*txn.ops)), .count = 1, .is_optional = true};
    const struct task_block *mark = t->blocks;

    txn.ops[0] = (struct txn_op){.verb = TXN_DELETE_TREE, .key = prefix};
    (void)txn_run(t, &txn);
    task_rewind(t, mark);
    task_extend(t);
    return txn;
}

/* Deletes keys that are one value each, without reading them. */
static void delete_plain_keys(struct task *t, const char *prefix)
{
    uint64_t removed = STEP_VALUES_MIN;

    while (removed >= STEP_VALUES_MIN) {
        struct plan_batch plan = {.task = t};
        struct callsign_range *range = plan_prefix(&plan, CALLSIGN_OP_UNSET_PREFIX, prefix);

        range->keep_linked = PAIR_NOTE;
        range->limit = CALLSIGN_PREFIX_MAX;
        (void)plan_send(&plan);
        task_extend(t);
        removed = plan.removed;
    }
}

/* Deletes as many of the pairs as fit in one batch, and returns their number. */
static size_t delete_some(struct task *t, const struct pair *pairs, size_t count)
{
    const struct task_block *mark = t->blocks;
    struct txn txn = {.ops = task_alloc(t, TXN_OPS_MAX * sizeof(*txn.ops))};
    size_t batch_ops = 0;

    while (txn.count < count) {
        const struct pair *p = &pairs[txn.count];

        batch_ops += 2 + p->parts; /* two for the value and its metadata */
        if (pair_is_held(p)) {
            batch_ops += 3; /* its name, and those of the session */
        }
        if (batch_ops > PLAN_OPS_SAFE) {
            break;
        }
        txn.ops[txn.count++] = (struct txn_op){.verb = TXN_DELETE, .key = p->key};
    }
    (void)txn_run(t, &txn);
    task_rewind(t, mark);
    return txn.count;
}

static void delete_key_by_key(struct task *t, const char *prefix)
{
    struct pair_list list;
    size_t done = 0;

    if (!keys_read(t, prefix, KEYS_OUTLINE, &list)) {
        return;
    }
    while (done < list.count && !t->failed) {
        task_extend(t);
        done += delete_some(t, list.items + done, list.count - done);
    }
}

bool txn_delete_tree(struct task *t, const char *prefix)
{
    struct txn txn = delete_atomically(t, prefix);

    if (txn.has_large_tree) {
        delete_plain_keys(t, prefix);
        txn = delete_atomically(t, prefix);
    }
    if (txn.abandoned) {
        delete_key_by_key(t, prefix);
    }
    return !t->failed;
}
