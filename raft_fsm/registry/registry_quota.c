#include "raft_fsm/registry/registry_quota.h"

#include <string.h>

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_environments.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/reserve.h"

/* Judges a put or a claim. A claim needs quota for the name, like the put that follows it. */
static void judge_name(const struct registry *r, const struct command *c, uint64_t bytes_max,
                       struct verdict *v)
{
    const struct command put = {.op = COMMAND_PUT,
                                .flags = c->op == COMMAND_PUT ? c->flags : 0,
                                .env_id = c->env_id,
                                .name = c->name,
                                .name_len = c->name_len,
                                .node_id = c->node_id,
                                .if_revision = c->if_revision};
    struct registry_change change;
    const struct owner *held = NULL;
    struct owner owner;

    registry_change_init(r, &put, &change);
    if (change.held != NULL) {
        owner = registry_owner_of(change.held);
        held = &owner;
    }
    v->err = registry_judge_with_limit(r, &put, held, bytes_max);
}

static bool is_full(const struct verdict *v)
{
    return v->err == ERR_REGISTRY_FULL ||
           (v->err == ERR_BATCH_REFUSED && v->refused_by == ERR_REGISTRY_FULL);
}

/* Whether the idempotency key was used before, so that the result is already decided. */
static bool is_decided(const struct registry *r, const struct command *c)
{
    const struct keys_use use = registry_key_use(r, c);
    struct verdict v = {.err = ERR_OK};
    bool decided = registry_key_decides(r, &use, &v);

    verdict_clear(&v);
    return decided;
}

static bool is_name_in_reserve(const struct registry *r, const struct command *c, uint64_t quota)
{
    const struct reserve_use use = {
        .quota = quota,
        .total = registry_entries_bytes(r),
        .own = registry_environments_bytes(r, c->env_id),
    };

    return registry_has(r, FEATURE_RESERVES) && reserve_takes_name(&use);
}

/* Whether the reserve takes each name that the command registers or claims. */
static bool is_in_reserve(const struct registry *r, const struct command *c, uint64_t quota)
{
    struct command op;
    size_t at = 0;

    if (!command_is_batch(c->op)) {
        return is_name_in_reserve(r, c, quota);
    }
    while (at < c->ops.len) {
        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_PUT && !is_name_in_reserve(r, &op, quota)) {
            return false;
        }
    }
    return true;
}

bool registry_quota_refuses(struct registry *r, const struct command *c, uint64_t bytes_max,
                            struct verdict *ret_verdict)
{
    const bool may_register =
        c->op == COMMAND_PUT || c->op == COMMAND_CLAIM || command_is_batch(c->op);
    struct verdict v = {.err = ERR_OK};

    CHECK(bytes_max <= REGISTRY_ENTRIES_BYTES_MAX);
    if (registry_entries_bytes(r) < bytes_max || !may_register || is_in_reserve(r, c, bytes_max)) {
        return false;
    }
    if ((c->flags & COMMAND_KEYED) != 0 && is_decided(r, c)) {
        return false;
    }
    if (command_is_batch(c->op)) {
        registry_judge_batch(r, c, bytes_max, &v);
    } else {
        judge_name(r, c, bytes_max, &v);
    }
    if (!is_full(&v)) {
        verdict_clear(&v);
        return false;
    }
    v.revision = r->revision;
    *ret_verdict = v;
    return true;
}

/* --- Conditions on each registration --------------------------------------------- */

/* Judges a put or a claim. */
typedef enum err (*judge_cb)(const struct registry *r, const struct command *c, uint64_t limit);

/* Whether `judge` refuses a registration in `c`; then *ret_verdict is about the first of them. */
static bool refuses(const struct registry *r, const struct command *c, judge_cb judge,
                    uint64_t limit, struct verdict *ret_verdict)
{
    struct verdict v = {.err = ERR_OK, .refused_by = ERR_OK, .revision = r->revision};
    struct command op;
    size_t at = 0;

    if (c->op == COMMAND_PUT || c->op == COMMAND_CLAIM) {
        v.err = judge(r, c, limit);
    }
    for (unsigned i = 0; command_is_batch(c->op) && i < c->ops.count && v.err == ERR_OK; i++) {
        command_ops_next(&c->ops, &at, &op);
        v.refused_at = i;
        if (op.op == COMMAND_PUT) {
            v.refused_by = judge(r, &op, limit);
        }
        if (v.refused_by != ERR_OK) {
            v.err = ERR_BATCH_REFUSED;
        }
    }
    if (v.err == ERR_OK || ((c->flags & COMMAND_KEYED) != 0 && is_decided(r, c))) {
        return false;
    }
    *ret_verdict = v;
    return true;
}

static enum err judge_lease(const struct registry *r, const struct command *c, uint64_t limit)
{
    (void)limit;
    if (nodes_find_running_lease(&r->nodes, c->node_id) == NULL) {
        return ERR_NODE_DOWN;
    }
    return ERR_OK;
}

bool registry_quota_lacks_lease(const struct registry *r, const struct command *c,
                                struct verdict *ret_verdict)
{
    return refuses(r, c, judge_lease, 0, ret_verdict);
}

static enum err judge_count(const struct registry *r, const struct command *c, uint64_t limit)
{
    struct owner ignored;

    if (registry_environments_names(r, c->env_id) < limit) {
        return ERR_OK;
    }
    if (registry_find(r, c->env_id, c->name, c->name_len, &ignored)) {
        return ERR_OK;
    }
    return ERR_TOO_MANY_NAMES;
}

bool registry_quota_exceeds(const struct registry *r, const struct command *c, uint64_t names_max,
                            struct verdict *ret_verdict)
{
    return refuses(r, c, judge_count, names_max, ret_verdict);
}

bool registry_quota_mark_crowded(const struct registry *r, struct command *c, uint64_t names_max)
{
    bool is_crowded = false;
    struct command op;
    size_t at = 0;

    memset(c->limits.crowded, 0, sizeof c->limits.crowded);
    for (unsigned i = 0; i < c->ops.count; i++) {
        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_PUT && registry_environments_names(r, op.env_id) >= names_max) {
            c->limits.crowded[i / 8] |= (uint8_t)(1 << i % 8);
            is_crowded = true;
        }
    }
    return is_crowded;
}

/* --- Refusals that a key keeps --------------------------------------------------- */

static const enum err refusal_errors[] = {
    [COMMAND_NOT_REFUSED] = ERR_OK,
    [COMMAND_REFUSED_FULL] = ERR_REGISTRY_FULL,
    [COMMAND_REFUSED_UNLEASED] = ERR_NODE_DOWN,
    [COMMAND_REFUSED_CROWDED] = ERR_TOO_MANY_NAMES,
};

bool registry_quota_must_log(const struct registry *r, const struct command *c)
{
    return (c->flags & COMMAND_KEYED) != 0 && registry_has(r, FEATURE_KEPT_REFUSALS);
}

struct command_refusal registry_quota_make_refusal(const struct verdict *v)
{
    const enum err err = v->err == ERR_BATCH_REFUSED ? v->refused_by : v->err;
    struct command_refusal refusal = {.at = (uint8_t)v->refused_at};

    while (refusal_errors[refusal.reason] != err) {
        refusal.reason++;
        CHECK(refusal.reason < sizeof refusal_errors / sizeof refusal_errors[0]);
    }
    return refusal;
}

void registry_quota_apply_refusal(const struct command *c, struct verdict *v)
{
    const enum err err = refusal_errors[c->context.refusal.reason];

    if (command_is_batch(c->op)) {
        v->err = ERR_BATCH_REFUSED;
        v->refused_by = err;
        v->refused_at = c->context.refusal.at;
    } else {
        v->err = err;
    }
}
