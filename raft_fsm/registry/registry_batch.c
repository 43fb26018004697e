/*
 * Several operations as one command: each is judged as if those before it had been carried out;
 * then all are carried out, or none.
 *
 *   plan       judges the operations in order. Each step records the state of its name after the
 *              operation, for later operations on the same name.
 *   carry_out  carries out the operations that change something, all at one revision.
 *
 * Without a condition on the entry, a remove or get of a free name has the result "not found". Any
 * other refusal of an operation refuses the whole batch (docs/decisions/0060-batch.md).
 *
 * A value is planned like a name whose owner has only a revision. An operation on a prefix that
 * follows changes of values searches a draft of the table, which has those changes. So its work
 * depends only on the values that it covers.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/reserve.h"
#include "raft_fsm/state/history.h"
#include "raft_fsm/values/values_range.h"

enum {
    SET_BYTES_MIN = 18, /* an encoded COMMAND_SET with its length */
    DRAFT_VISITS = 256, /* making a draft takes about as long as visiting this many values */
};

struct step {
    struct command op;
    struct registry_change change; /* `held` as it was before the batch */
    bool changes;
    /* The state of the name after this operation. */
    bool held;
    bool ours; /* the batch has changed the name */
    struct owner owner;
    uint64_t cost;             /* of a value: values_cost() */
    int64_t growth;            /* by how much the step changes the cost of all values */
    struct values_range range; /* of an operation on a prefix */
};

struct plan {
    struct registry *registry;
    uint64_t incarnation;  /* required incarnation of the operations' nodes; 0 accepts any */
    uint64_t bytes_max;    /* the registry is full once its entries take this much */
    uint64_t values_bytes; /* the cost of all values after the steps so far */
    uint64_t values_bytes_max;
    unsigned exceeding; /* the step since which is_over_values_quota() holds */
    struct step *steps;
    unsigned count;
    bool changes;
    bool skips_values;    /* only the operations on names are judged */
    unsigned covered;     /* values that the operations on prefixes have covered so far */
    struct values *draft; /* owned; NULL until it is needed */
    unsigned drafted;     /* the number of steps whose changes the draft has */
};

/* Returns the owner that the step has recorded for its name, or NULL if the name is free. */
static const struct owner *owner_of(const struct step *s)
{
    return s->held ? &s->owner : NULL;
}

static bool same_name(const struct step *a, const struct step *b)
{
    if (command_is_of_value(a->op.op) != command_is_of_value(b->op.op)) {
        return false;
    }
    return a->change.hash == b->change.hash && a->op.env_id == b->op.env_id &&
           a->op.name_len == b->op.name_len && memcmp(a->op.name, b->op.name, a->op.name_len) == 0;
}

static bool stores(const struct command *op)
{
    return op->op == COMMAND_PUT || op->op == COMMAND_SET;
}

/* Finds the state of the name before the batch. */
static void look_up(const struct registry *r, struct step *s)
{
    const struct record_key key = {s->op.env_id, s->op.name, s->op.name_len};
    struct value value;

    if (!command_is_of_value(s->op.op)) {
        registry_change_init(r, &s->op, &s->change);
        s->held = s->change.held != NULL;
        if (s->held) {
            s->owner = registry_owner_of(s->change.held);
        }
    } else if (values_find(&r->values, &key, &value)) {
        s->held = true;
        s->owner.revision = value.revision;
        s->cost = values_cost(value.key_len, value.size);
    }
}

/* Finds the state of the name before step `at`. */
static void begin_step(const struct plan *p, unsigned at)
{
    struct step *s = &p->steps[at];
    const struct record_key key = {s->op.env_id, s->op.name, s->op.name_len};

    look_up(p->registry, s);
    for (unsigned i = at; i > 0; i--) {
        const struct step *before = &p->steps[i - 1];

        if (command_is_of_value(s->op.op) && values_range_removes(&before->range, &key)) {
            s->held = false;
            s->ours = true;
            s->cost = 0;
            return;
        }
        if (!command_is_of_prefix(before->op.op) && same_name(before, s)) {
            s->held = before->held;
            s->ours = before->ours;
            s->owner = before->owner;
            s->cost = before->cost;
            return;
        }
    }
}

static uint64_t cost_after(const struct command *op)
{
    if (op->op != COMMAND_SET) {
        return 0;
    }
    return values_cost(op->name_len, op->value.size);
}

/* A value may always keep its size or shrink, even after the quota was lowered. */
static bool exceeds_values_quota(const struct plan *p, const struct step *s)
{
    const uint64_t cost = cost_after(&s->op);

    return cost > s->cost && p->values_bytes - s->cost + cost > p->values_bytes_max;
}

/* Whether the steps so far together make the values grow, and leave them above their quota. */
static bool is_over_values_quota(const struct plan *p)
{
    return p->values_bytes > MAX(p->values_bytes_max, p->registry->values.bytes);
}

/* Records the state of the name after the step. */
static void end_step(struct plan *p, struct step *s)
{
    if (s->changes) {
        s->ours = true;
        s->held = stores(&s->op);
        s->owner = (struct owner){s->op.node_id, s->op.process_id, p->registry->revision + 1};
        p->values_bytes -= s->cost;
        s->cost = cost_after(&s->op);
        p->values_bytes += s->cost;
    }
}

/* Checks the conditions of a step as if the earlier steps had been applied. A name that they
 * changed has no claim: only free names have claims, and a put ends them. */
static enum err judge_step(const struct plan *p, const struct step *s)
{
    const bool has_node = s->op.op == COMMAND_PUT || (s->op.flags & COMMAND_IF_OWNER) != 0;
    enum err err = ERR_OK;

    if (has_node) {
        err = registry_nodes_judge(p->registry, s->op.node_id, p->incarnation);
    }
    if (err == ERR_OK) {
        err = registry_judge_with_limit(p->registry, &s->op, owner_of(s), p->bytes_max);
    }
    if (err == ERR_OK && exceeds_values_quota(p, s) &&
        !registry_has(p->registry, FEATURE_NET_QUOTA)) {
        return ERR_VALUES_FULL;
    }
    if ((err == ERR_NAME_CLAIMED || err == ERR_NAME_LOCKED) && s->ours) {
        return s->held ? ERR_NAME_TAKEN : ERR_OK;
    }
    return err;
}

/* Whether the error is only the result of this operation, so that the batch continues. */
static bool is_result(const struct command *op, enum err refusal)
{
    return (refusal == ERR_PROCESS_NOT_FOUND || refusal == ERR_VALUE_NOT_FOUND) &&
           (op->flags & (COMMAND_IF_REVISION | COMMAND_IF_OWNER)) == 0;
}

static void refuse_batch(const struct step *s, unsigned at, enum err why, struct verdict *v)
{
    v->err = ERR_BATCH_REFUSED;
    v->refused_at = at;
    v->refused_by = why;
    v->has_owner = s->held && !s->ours;
    if (v->has_owner) {
        v->owner = s->owner;
    }
}

static struct value value_of_op(const struct command *op, uint64_t revision)
{
    struct value value = {
        .env_id = op->env_id, .key = op->name, .key_len = op->name_len, .revision = revision};

    if (op->op == COMMAND_SET) {
        value.bytes = op->value.bytes;
        value.size = op->value.size;
    }
    return value;
}

/* Carries out a step on values, in the table or in its draft. */
static void change_values(struct values *t, const struct step *s, uint64_t revision)
{
    const struct record_key key = {s->op.env_id, s->op.name, s->op.name_len};
    const struct value value = value_of_op(&s->op, revision);

    if (s->op.op == COMMAND_SET) {
        values_set(t, &value);
    } else if (s->op.op == COMMAND_UNSET) {
        values_unset(t, &key, revision);
    } else {
        values_range_unset(&s->range, t, revision);
    }
}

/* Returns the values as they are before step `at`. */
static const struct values *draft_values(struct plan *p, unsigned at)
{
    const struct registry *r = p->registry;

    for (; p->drafted < at; p->drafted++) {
        const struct step *s = &p->steps[p->drafted];

        if (!s->changes || !command_is_of_value(s->op.op)) {
            continue;
        }
        if (p->draft == NULL) {
            p->draft = values_draft_new(&r->values, r->revision);
        }
        change_values(p->draft, s, r->revision + 1);
    }
    if (p->draft == NULL) {
        return &r->values;
    }
    return p->draft;
}

static enum err judge_prefix(const struct plan *p, const struct step *s)
{
    const struct command_range *wanted = &s->op.range;

    if (s->range.covered > COMMAND_RANGE_MAX || p->covered > COMMAND_RANGES_MAX) {
        return ERR_PREFIX_TOO_LARGE;
    }
    if (s->op.op == COMMAND_UNSET_PREFIX) {
        return ERR_OK;
    }
    if (s->range.covered != wanted->count || s->range.max_revision > wanted->max_revision) {
        return ERR_PRECONDITION_FAILED;
    }
    return ERR_OK;
}

/* Like plan_step(), for an operation on a prefix. */
static bool plan_prefix(struct plan *p, unsigned at, struct verdict_result *result,
                        struct verdict *v)
{
    struct step *s = &p->steps[at];
    enum err err;

    if (p->changes && p->registry->revision == UINT64_MAX) {
        v->err = ERR_REVISION_EXHAUSTED; /* a draft needs the next revision */
        return false;
    }
    values_range_init(&s->range, draft_values(p, at), &s->op);
    p->covered += s->range.covered;
    err = judge_prefix(p, s);
    if (err != ERR_OK) {
        refuse_batch(s, at, err, v);
        return false;
    }
    s->changes = s->range.removals_count > 0;
    p->changes |= s->changes;
    p->values_bytes -= s->range.removals_cost;
    result->removed = s->range.removals_count;
    return true;
}

/* Judges step `at` and writes its result; false when it refuses the batch. */
static bool plan_step(struct plan *p, unsigned at, struct verdict_result *result, struct verdict *v)
{
    struct step *s = &p->steps[at];
    enum err err;

    if (p->skips_values && command_is_of_value(s->op.op)) {
        return true;
    }
    if (command_is_of_prefix(s->op.op)) {
        return plan_prefix(p, at, result, v);
    }
    begin_step(p, at);
    err = judge_step(p, s);
    if (err != ERR_OK && !is_result(&s->op, err)) {
        refuse_batch(s, at, err, v);
        return false;
    }
    s->changes = err == ERR_OK && registry_changes(&s->op, owner_of(s));
    p->changes |= s->changes;
    if (!is_over_values_quota(p)) {
        p->exceeding = at;
    }
    result->err = err;
    result->created = s->changes && stores(&s->op) && !s->held;
    /* A remove or get reports the owner before the step, and a put the owner after it. */
    if (!stores(&s->op)) {
        result->has_owner = s->held;
        if (s->held) {
            result->owner = s->owner;
        }
    }
    end_step(p, s);
    if (stores(&s->op)) {
        result->has_owner = true;
        result->owner = s->owner;
    }
    return true;
}

/* By how much the whole batch changes the cost of the values in an environment. */
static int64_t sum_growth(const struct plan *p, uint64_t env_id)
{
    int64_t sum = 0;

    for (unsigned i = 0; i < p->count; i++) {
        if (p->steps[i].op.env_id == env_id) {
            sum += p->steps[i].growth;
        }
    }
    return sum;
}

/* The cost of the values in an environment after the batch. */
static uint64_t sum_bytes(const struct plan *p, uint64_t env_id)
{
    const uint64_t before = shares_of(&p->registry->values.environments_bytes, env_id).count;

    return before + (uint64_t)sum_growth(p, env_id);
}

/* Whether the reserve takes each value that grows. */
static bool is_in_reserve(const struct plan *p)
{
    struct reserve_use after = {.quota = p->values_bytes_max, .total = p->values_bytes};

    for (unsigned i = 0; i < p->count; i++) {
        struct step before = {.op = p->steps[i].op};

        if (p->steps[i].growth <= 0) {
            continue;
        }
        look_up(p->registry, &before);
        after.own = sum_bytes(p, before.op.env_id);
        if (!reserve_takes_value(&after, before.held)) {
            return false;
        }
    }
    return registry_has(p->registry, FEATURE_RESERVES);
}

static bool exceeds_binding(const struct plan *p, const struct step *s, uint64_t bytes_max)
{
    if (bytes_max == 0 || s->growth <= 0) {
        return false;
    }
    return sum_growth(p, s->op.env_id) > 0 && sum_bytes(p, s->op.env_id) > bytes_max;
}

/* Finds a step for whose value there is no space. Returns false if all values fit. */
static bool find_excess(const struct plan *p, const struct command *c, unsigned *ret_at)
{
    for (unsigned i = 0; command_has_bound_author(c) && i < p->count; i++) {
        if (exceeds_binding(p, &p->steps[i], c->context.values_bytes_max)) {
            *ret_at = i;
            return true;
        }
    }
    *ret_at = p->exceeding;
    return is_over_values_quota(p) && !is_in_reserve(p);
}

static bool plan(struct plan *p, const struct command *c, struct verdict *v)
{
    size_t offset = 0;
    unsigned excess;

    for (unsigned i = 0; i < p->count; i++) {
        const uint64_t bytes_before = p->values_bytes;

        command_ops_next(&c->ops, &offset, &p->steps[i].op);
        p->steps[i].op.flags |= c->flags & COMMAND_BOUND;
        if (!plan_step(p, i, &v->results->at[i], v)) {
            return false;
        }
        p->steps[i].growth = (int64_t)p->values_bytes - (int64_t)bytes_before;
    }
    if (find_excess(p, c, &excess)) {
        struct step before = {.op = p->steps[excess].op};

        look_up(p->registry, &before);
        refuse_batch(&before, excess, ERR_VALUES_FULL, v);
        return false;
    }
    if (p->changes && p->registry->revision == UINT64_MAX) {
        v->err = ERR_REVISION_EXHAUSTED;
        return false;
    }
    return true;
}

static void add_values_to_history(struct history *h, const struct step *s, uint64_t revision)
{
    struct value value = value_of_op(&s->op, revision);

    if (s->op.op == COMMAND_SET) {
        history_change_value(h, HISTORY_SET, &value);
    } else if (s->op.op == COMMAND_UNSET) {
        history_change_value(h, HISTORY_UNSET, &value);
    }
    for (unsigned i = 0; i < s->range.removals_count; i++) {
        value.key = s->range.removals[i]->name;
        value.key_len = s->range.removals[i]->name_len;
        history_change_value(h, HISTORY_UNSET, &value);
    }
}

static void carry_out(struct plan *p)
{
    struct registry *r = p->registry;

    for (unsigned i = 0; i < p->count; i++) {
        struct step *s = &p->steps[i];

        if (!s->changes) {
            continue;
        }
        if (command_is_of_value(s->op.op)) {
            if (r->history != NULL) {
                add_values_to_history(r->history, s, r->revision + 1);
            }
            change_values(&r->values, s, r->revision + 1);
        } else {
            /* An earlier operation may have made or moved the record. */
            registry_change_init(r, &s->op, &s->change);
            registry_carry_out(r, &s->change, r->revision + 1);
        }
        registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS + s->range.removals_count);
    }
    if (p->changes) {
        r->revision++;
    }
}

static void run(struct registry *r, const struct command *c, uint64_t bytes_max, bool carries_out,
                struct verdict *v)
{
    struct plan p = {.registry = r,
                     .bytes_max = bytes_max,
                     .values_bytes = r->values.bytes,
                     .values_bytes_max = VALUES_BYTES_MAX,
                     .count = c->ops.count};

    if (c->op == COMMAND_VALUES && c->limits.bytes_max != 0) {
        p.values_bytes_max = MIN(p.values_bytes_max, c->limits.bytes_max);
    }
    if ((c->flags & COMMAND_INCARNATION) != 0) {
        p.incarnation = c->incarnation;
    }
    p.skips_values = !carries_out && command_has_prefixes(c);
    CHECK(p.count >= 1 && p.count <= COMMAND_GUARDED_OPS_MAX);
    p.steps = mem_zalloc(p.count, sizeof p.steps[0]);
    v->results = verdict_results_new(p.count);
    if (!plan(&p, c, v)) {
        verdict_drop_results(v);
    } else if (carries_out) {
        carry_out(&p);
        v->changed = p.changes;
    }
    for (unsigned i = 0; i < p.count; i++) {
        values_range_fini(&p.steps[i].range);
    }
    values_draft_free(p.draft);
    free(p.steps);
}

void registry_apply_batch(struct registry *r, const struct command *c, struct verdict *v)
{
    run(r, c, registry_add_reserve(r, REGISTRY_ENTRIES_BYTES_MAX), true, v);
}

void registry_judge_batch(struct registry *r, const struct command *c, uint64_t bytes_max,
                          struct verdict *v)
{
    run(r, c, bytes_max, false, v);
}

unsigned registry_estimate_prefixes(const struct registry *r, const struct command *c,
                                    size_t pending_bytes)
{
    const size_t added = MIN(pending_bytes / SET_BYTES_MIN, COMMAND_RANGE_MAX);

    if (!command_has_prefixes(c)) {
        return 0;
    }
    return DRAFT_VISITS + values_range_estimate(&r->values, c, (unsigned)added);
}
