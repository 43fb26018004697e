#include "consul/store/plan.h"

#include <string.h>

#include "base/check.h"
#include "consul/store/pair.h"
#include "consul/store/store.h"
#include "consul/task/fields.h"
#include "consul/task/task.h"

enum { PROCESS_ID = 1, VALUES_BYTES_MAX = 2 * CALLSIGN_VALUE_MAX };

struct callsign_op *plan_add(struct plan_batch *p, enum callsign_op_kind kind, const char *key)
{
    p->ops = task_grow(p->task, p->ops, p->count, sizeof(*p->ops));
    p->ops[p->count] =
        (struct callsign_op){.kind = kind, .env_id = p->task->store->env_id, .name = key};
    return &p->ops[p->count++];
}

struct callsign_op *plan_check(struct plan_batch *p, const char *key, uint64_t revision)
{
    struct callsign_op *op = plan_add(p, CALLSIGN_OP_CHECK, key);

    op->if_absent = revision == 0;
    op->has_if_revision = revision != 0;
    op->if_revision = revision;
    return op;
}

void plan_write(struct callsign_op *op, const char *bytes, size_t size)
{
    if (bytes != NULL) {
        op->kind = CALLSIGN_OP_SET;
        op->value = bytes;
        op->value_size = size;
    } else if (!op->if_absent) {
        op->kind = CALLSIGN_OP_UNSET;
    }
}

void plan_write_string(struct callsign_op *op, const char *string)
{
    plan_write(op, string, string != NULL ? strlen(string) : 0);
}

void plan_name(struct plan_batch *p, enum callsign_op_kind kind, const char *name, uint64_t node_id)
{
    struct callsign_op *op = plan_add(p, kind, name);

    op->node_id = node_id;
    op->process_id = PROCESS_ID;
    op->if_absent = kind == CALLSIGN_OP_PUT;
    op->has_if_owner = kind != CALLSIGN_OP_PUT;
}

struct callsign_range *plan_prefix(struct plan_batch *p, enum callsign_op_kind kind,
                                   const char *prefix)
{
    struct callsign_range *range = task_alloc(p->task, sizeof(*range));

    if (prefix[0] == '\0') {
        range->from = PAIR_LOWEST;
    }
    plan_add(p, kind, prefix)->range = range;
    p->has_prefix = true;
    return range;
}

void plan_remove_parts(struct plan_batch *p, const struct pair *pair)
{
    for (size_t i = 0; i < pair->parts; i++) {
        (void)plan_add(p, CALLSIGN_OP_UNSET, pair_part_key(p->task, pair, i));
    }
}

static uint64_t sum_values(const struct plan_batch *p)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < p->count; i++) {
        bytes += p->ops[i].value_size;
    }
    return bytes;
}

bool plan_fits(const struct plan_batch *p)
{
    return p->count <= CALLSIGN_BATCH_MAX && sum_values(p) <= VALUES_BYTES_MAX;
}

bool plan_is_small(const struct plan_batch *p)
{
    return p->count <= PLAN_OPS_SAFE && sum_values(p) <= VALUES_BYTES_MAX / 4;
}

/* Tells a conflict from other refusals, such as a full quota. The message has the reason. */
static enum plan_result judge_refusal(struct plan_batch *p, const struct callsign_answer *answer)
{
    static const char conflicts[] = "precondition_failed value_exists value_not_found name_taken "
                                    "name_claimed process_not_found not_owner";
    struct task *t = p->task;
    const char *reason = task_copy(t, answer->message, strcspn(answer->message, ";"));

    if (fields_is_listed(conflicts, reason)) {
        return PLAN_CONFLICT;
    }
    if (p->can_shrink && strcmp(reason, "values_full") == 0) {
        p->obstacle = PLAN_FULL;
        return PLAN_CONFLICT;
    }
    if (p->has_prefix && strcmp(reason, "prefix_too_large") == 0) {
        p->obstacle = PLAN_TOO_LARGE;
        return PLAN_CONFLICT;
    }
    if (strcmp(reason, "node_down") == 0) {
        (void)task_fail(t, 500, "invalid session: its lease has ended");
    } else {
        (void)store_fail(t, answer);
    }
    return PLAN_FAILED;
}

enum plan_result plan_send(struct plan_batch *p)
{
    struct callsign_batch batch = {.ops = p->ops, .ops_count = p->count};
    struct task *t = p->task;
    struct callsign_answer answer;
    size_t refused = 0;

    CHECK(!t->is_stale);
    if (!plan_fits(p)) {
        (void)task_fail(t, 413,
                        "Transaction is too large: callsign takes up to 64 keys, fewer if they are "
                        "held or large, and 64 KiB of small values");
    }
    batch.timeout_ms = store_enter(t);
    if (batch.timeout_ms == 0) {
        return PLAN_FAILED;
    }
    (void)callsign_batch(t->store->client, &batch, NULL, &refused, &answer);
    (void)store_leave(t, NULL);
    if (answer.result == CALLSIGN_REFUSED) {
        p->refused = &p->ops[refused];
        return judge_refusal(p, &answer);
    }
    if (answer.result != CALLSIGN_DONE) {
        (void)store_fail(t, &answer);
        return PLAN_FAILED;
    }
    store_note_revision(t->store, answer.revision);
    p->revision = answer.revision;
    p->removed = answer.removed;
    return PLAN_APPLIED;
}

bool plan_first_revision(struct task *t)
{
    struct plan_batch p = {.task = t};

    plan_write(plan_add(&p, CALLSIGN_OP_SET, PAIR_HIDDEN), "", 0);
    (void)plan_add(&p, CALLSIGN_OP_UNSET, PAIR_HIDDEN);
    return plan_send(&p) != PLAN_FAILED;
}
