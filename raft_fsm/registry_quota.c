#include "registry_quota.h"

#include <string.h>

#include "base/check.h"
#include "command.h"
#include "registry_environments.h"
#include "registry_internal.h"

/* A claim needs room for the name, like the put that follows it. */
static void judge_name(const struct registry *r, const struct command *c, struct verdict *v)
{
    const struct command put = {.op = COMMAND_PUT,
                                .flags = c->op == COMMAND_PUT ? c->flags : 0,
                                .env_id = c->env_id,
                                .name = c->name,
                                .name_len = c->name_len,
                                .node_id = c->node_id,
                                .if_revision = c->if_revision};
    struct registry_change change;
    struct owner owner;

    registry_change_init(r, &put, &change);
    if (change.held != NULL) {
        owner = registry_owner_of(change.held);
    }
    v->err = registry_judge(r, &put, change.held != NULL ? &owner : NULL);
}

static bool is_full(const struct verdict *v)
{
    return v->err == ERR_REGISTRY_FULL ||
           (v->err == ERR_BATCH_REFUSED && v->refused_by == ERR_REGISTRY_FULL);
}

/* Whether the verdict on an earlier command with the same key counts. */
static bool is_decided(const struct registry *r, const struct command *c)
{
    const struct keys_use use = {c, command_fingerprint(c), r->log_time_ms};
    struct verdict v = {.err = ERR_OK};
    bool decided = registry_key_decides(r, &use, &v);

    verdict_clear(&v);
    return decided;
}

bool registry_quota_refuses(struct registry *r, const struct command *c, uint64_t bytes_max,
                            struct verdict *ret_verdict)
{
    const uint64_t reserved = REGISTRY_ENTRIES_BYTES_MAX - bytes_max;
    struct verdict v = {.err = ERR_OK};

    CHECK(bytes_max <= REGISTRY_ENTRIES_BYTES_MAX);
    if (registry_entries_bytes(r) < bytes_max ||
        (c->op != COMMAND_PUT && c->op != COMMAND_CLAIM && c->op != COMMAND_BATCH) ||
        ((c->flags & COMMAND_KEYED) != 0 && is_decided(r, c))) {
        return false;
    }
    r->nodes.names_bytes += reserved; /* counts as used while the command is judged */
    if (c->op == COMMAND_BATCH) {
        registry_judge_batch(r, c, &v);
    } else {
        judge_name(r, c, &v);
    }
    r->nodes.names_bytes -= reserved;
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
    struct verdict v = {.err = ERR_OK, .revision = r->revision};
    struct command op;
    size_t at = 0;

    if (c->op == COMMAND_PUT || c->op == COMMAND_CLAIM) {
        v.err = judge(r, c, limit);
    }
    for (unsigned i = 0; c->op == COMMAND_BATCH && i < c->ops.count && v.err == ERR_OK; i++) {
        command_ops_next(&c->ops, &at, &op);
        v.refused_at = i;
        v.refused_by = op.op == COMMAND_PUT ? judge(r, &op, limit) : ERR_OK;
        v.err = v.refused_by != ERR_OK ? ERR_BATCH_REFUSED : ERR_OK;
    }
    if (v.err == ERR_OK || ((c->flags & COMMAND_KEYED) != 0 && is_decided(r, c))) {
        return false;
    }
    *ret_verdict = v;
    return true;
}

static enum err judge_lease(const struct registry *r, const struct command *c, uint64_t limit)
{
    const struct node *node = nodes_find(&r->nodes, c->node_id);

    (void)limit;
    return node != NULL && node->lease != NULL && node->lease->up ? ERR_OK : ERR_NODE_DOWN;
}

bool registry_quota_lacks_lease(const struct registry *r, const struct command *c,
                                struct verdict *ret_verdict)
{
    return refuses(r, c, judge_lease, 0, ret_verdict);
}

static enum err judge_count(const struct registry *r, const struct command *c, uint64_t limit)
{
    struct owner ignored;

    return registry_environments_names(r, c->env_id) < limit ||
                   registry_find(r, c->env_id, c->name, c->name_len, &ignored)
               ? ERR_OK
               : ERR_TOO_MANY_NAMES;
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
