#include "model.h"

#include <string.h>
#include <sys/param.h>

#include "base/mem.h"
#include "history.h"
#include "model_tree.h"
#include "model_values.h"
#include "raft_fsm/feature.h"
#include "world.h"

static struct history_name *name_row(struct history *h, const struct command *c)
{
    struct history_name *n;

    for (size_t i = 0; i < h->names_count; i++) {
        n = &h->names[i];
        if (n->env_id == c->env_id && n->len == c->name_len &&
            memcmp(n->name, c->name, n->len) == 0) {
            return n;
        }
    }
    if (h->names_count == h->names_capacity) {
        h->names_capacity = 2 * h->names_capacity + 16;
        h->names = mem_resize(h->names, h->names_capacity, sizeof *h->names);
    }
    n = &h->names[h->names_count++];
    *n = (struct history_name){
        .env_id = c->env_id, .name = mem_copy(c->name, c->name_len), .len = c->name_len};
    return n;
}

size_t model_name(struct history *h, const struct command *c)
{
    const struct history_name *n = name_row(h, c);

    return (size_t)(n - h->names);
}

struct command model_name_command(const struct history *h, size_t name)
{
    const struct history_name *n = &h->names[name];

    return (struct command){.env_id = n->env_id, .name = n->name, .name_len = n->len};
}

/* Returns the current state of a name. */
static struct history_change now_of(const struct history_name *n)
{
    return n->count > 0 ? n->changes[n->count - 1] : (struct history_change){0};
}

struct history_change model_now(const struct history *h, size_t name)
{
    return now_of(&h->names[name]);
}

void model_change(struct history *h, size_t name, struct history_change next)
{
    struct history_name *n = &h->names[name];

    if (n->count == n->capacity) {
        n->capacity = 2 * n->capacity + 8;
        n->changes = mem_resize(n->changes, n->capacity, sizeof *n->changes);
    }
    n->changes[n->count++] = next;
}

static void change(struct history *h, struct history_name *n, bool held, struct owner owner)
{
    model_change(h, (size_t)(n - h->names), (struct history_change){h->revision, held, owner});
}

/* Binary search, because the changes are ordered by revision. */
struct history_change model_state_at(struct history *h, const struct command *c, uint64_t revision)
{
    const struct history_name *n = name_row(h, c);
    size_t low = 0, high = n->count;

    while (low < high) {
        size_t middle = (low + high) / 2;

        if (n->changes[middle].revision <= revision) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low == 0 ? (struct history_change){0} : n->changes[low - 1];
}

/* Whether a put with IF_ABSENT has to wait for the former holder of a lock. */
static bool awaits_former(struct history *h, const struct command *c,
                          const struct history_change *now)
{
    const bool is_own = now->owner.node_id == c->node_id && now->owner.process_id == c->process_id;

    if (c->op != COMMAND_PUT || (c->flags & COMMAND_IF_ABSENT) == 0 || (now->held && !is_own)) {
        return false;
    }
    return now->revision <= h->revision && model_locks_await_former(h, c);
}

/* Whether a put would give a paused name a new owner. */
static bool breaks_pause(struct history *h, const struct command *c,
                         const struct history_change *now)
{
    const bool is_own = now->owner.node_id == c->node_id && now->owner.process_id == c->process_id;

    if (c->op != COMMAND_PUT || (now->held && (is_own || (c->flags & COMMAND_IF_ABSENT) != 0))) {
        return false;
    }
    return model_steering_is_paused(h, c);
}

static enum err refusal(struct history *h, const struct command *c,
                        const struct history_change *now)
{
    const unsigned held = COMMAND_IF_REVISION | COMMAND_IF_OWNER;
    const enum err err = model_nodes_judge(&h->nodes, c);

    if (err != ERR_OK) {
        return err;
    }
    if (c->op == COMMAND_PUT && model_nodes_down(&h->nodes, c->node_id)) {
        return ERR_NODE_DOWN;
    }
    if (c->op == COMMAND_GET && !now->held && (c->flags & held) != 0) {
        return ERR_PROCESS_NOT_FOUND;
    }
    if (c->op == COMMAND_REMOVE && !now->held) {
        return ERR_PROCESS_NOT_FOUND;
    }
    if (breaks_pause(h, c, now)) {
        h->world->seen[SEEN_PAUSED_PUT]++;
        return ERR_PUT_PAUSED;
    }
    if (model_steering_is_evaded(h, c) || awaits_former(h, c, now)) {
        h->world->seen[SEEN_LOCK_GUARDED]++;
        return ERR_NAME_LOCKED;
    }
    if ((c->flags & COMMAND_IF_ABSENT) != 0 && now->held) {
        return ERR_NAME_TAKEN;
    }
    /* A name that this batch has already changed has no claim any more. */
    if (c->op == COMMAND_PUT && (c->flags & COMMAND_IF_ABSENT) != 0 &&
        now->revision <= h->revision && model_claims_claimed(&h->claims, c)) {
        return ERR_NAME_CLAIMED;
    }
    if ((c->flags & COMMAND_IF_REVISION) != 0 &&
        (!now->held || now->owner.revision != c->if_revision)) {
        return ERR_PRECONDITION_FAILED;
    }
    if ((c->flags & COMMAND_IF_OWNER) != 0 &&
        (now->owner.node_id != c->node_id || now->owner.process_id != c->process_id)) {
        return ERR_NOT_OWNER;
    }
    return ERR_OK;
}

/* Applies a single put, remove or get. */
static struct verdict apply_one(struct history *h, const struct command *c)
{
    struct history_name *n = name_row(h, c);
    struct history_change now = {0};
    struct verdict v = {0};

    if (n->count > 0) {
        now = n->changes[n->count - 1];
    }
    v.has_owner = now.held;
    if (now.held) {
        v.owner = now.owner;
    }
    v.err = refusal(h, c, &now);
    if (v.err == ERR_OK && c->op == COMMAND_REMOVE) {
        h->revision++;
        v.changed = true;
        change(h, n, false, (struct owner){0});
    } else if (v.err == ERR_OK && c->op == COMMAND_PUT &&
               !(now.held && now.owner.node_id == c->node_id &&
                 now.owner.process_id == c->process_id)) {
        h->revision++;
        v.changed = true;
        v.created = !now.held;
        v.has_owner = true;
        v.owner = (struct owner){c->node_id, c->process_id, h->revision};
        change(h, n, true, v.owner);
    }
    v.revision = h->revision;
    return v;
}

/* Removes all changes after `revision`. */
static void take_back(struct history *h, uint64_t revision)
{
    for (size_t i = 0; i < h->names_count; i++) {
        struct history_name *n = &h->names[i];

        while (n->count > 0 && n->changes[n->count - 1].revision > revision) {
            n->count--;
        }
    }
}

static struct verdict refuse_for_quota(struct history *h, unsigned at, size_t name)
{
    const struct history_change now = model_now(h, name);

    h->world->seen[SEEN_VALUES_FULL]++;
    return (struct verdict){.err = ERR_BATCH_REFUSED,
                            .refused_at = at,
                            .refused_by = ERR_VALUES_FULL,
                            .has_owner = now.held,
                            .owner.revision = now.owner.revision};
}

/* Sets *ret_name, unless the operation is on a prefix, which never exceeds the quota. */
static struct verdict apply_operation(struct history *h, const struct command *op, size_t *ret_name)
{
    if (command_is_of_prefix(op->op)) {
        return model_tree_apply(h, op);
    }
    *ret_name = model_name(h, op);
    if (command_needs_values(op->op)) {
        return model_values_apply(h, op);
    }
    return apply_one(h, op);
}

/* How a batch uses the quota of values. */
struct batch_use {
    uint64_t limit; /* the quota, or what the values took before if that is more */
    uint64_t bytes;
    unsigned fitting; /* the most operations after which the values are within the limit */
    size_t names[COMMAND_OPS_MAX];
    bool grows[COMMAND_OPS_MAX];
};

static struct batch_use begin_use(const struct history *h, const struct command *c)
{
    const uint64_t bytes = c->op == COMMAND_VALUES ? model_values_bytes(h) : 0;

    return (struct batch_use){.limit = MAX(bytes, MODEL_VALUES_QUOTA), .bytes = bytes};
}

static void note_use(const struct history *h, const struct command *c, unsigned at,
                     struct batch_use *use)
{
    const uint64_t bytes = c->op == COMMAND_VALUES ? model_values_bytes(h) : 0;

    use->grows[at] = bytes > use->bytes;
    use->bytes = bytes;
    if (bytes <= use->limit) {
        use->fitting = at + 1;
    }
}

static bool is_in_reserve(struct history *h, const struct batch_use *use, uint64_t before)
{
    for (unsigned i = 0; i < COMMAND_OPS_MAX; i++) {
        if (use->grows[i] && !model_values_in_reserve(h, use->names[i], before)) {
            return false;
        }
    }
    return h->has_reserves;
}

/* Applies the operations in order, all at the same revision. If one is refused, the changes of
 * those before it are undone. */
static struct verdict apply_batch(struct history *h, const struct command *c)
{
    struct verdict v = {.results = verdict_results_new(c->ops.count)};
    struct batch_use use = begin_use(h, c);
    size_t at = 0;
    uint64_t before = h->revision;
    unsigned done = 0;

    for (; done < c->ops.count && v.err == ERR_OK; done++) {
        struct command op;
        struct verdict one;

        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_PUT || (op.flags & COMMAND_IF_OWNER) != 0) {
            op.flags |= c->flags & COMMAND_INCARNATION;
            op.incarnation = c->incarnation;
        }
        if (command_is_of_value(op.op)) {
            op.env_id = model_values_shadow(op.env_id);
        }
        h->revision = before;
        one = apply_operation(h, &op, &use.names[done]);
        if ((one.err == ERR_PROCESS_NOT_FOUND || one.err == ERR_VALUE_NOT_FOUND) &&
            (op.flags & (COMMAND_IF_REVISION | COMMAND_IF_OWNER)) == 0) {
            v.results->at[done].err = one.err;
            one.err = ERR_OK;
        }
        if (op.op == COMMAND_GET && !one.has_owner) {
            v.results->at[done].err = ERR_PROCESS_NOT_FOUND;
        }
        v.results->at[done].created = one.created;
        v.results->at[done].has_owner = one.has_owner;
        v.results->at[done].owner = one.owner;
        v.results->at[done].removed = (uint32_t)one.removed;
        v.changed = v.changed || one.changed;
        note_use(h, c, done, &use);
        if (one.err != ERR_OK) {
            v = (struct verdict){.err = ERR_BATCH_REFUSED,
                                 .refused_at = done,
                                 .refused_by = one.err,
                                 .has_owner = one.has_owner && one.owner.revision <= before,
                                 .results = v.results};
            v.owner = v.has_owner ? one.owner : (struct owner){0};
        }
    }
    h->revision = before + v.changed;
    if (v.err != ERR_OK) {
        verdict_drop_results(&v);
        take_back(h, before);
    } else if (use.fitting < done && !is_in_reserve(h, &use, before)) {
        verdict_drop_results(&v);
        take_back(h, before);
        h->revision = before;
        v = refuse_for_quota(h, use.fitting, use.names[use.fitting]);
    }
    v.revision = h->revision;
    return v;
}

/* Ends the claims on all names that the batch registered. */
static void end_claims(struct history *h, const struct command *c, const struct verdict *v)
{
    size_t at = 0;

    for (unsigned i = 0; v->results != NULL && i < v->results->count; i++) {
        struct command op;

        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_PUT && v->results->at[i].created) {
            model_claims_end_all(&h->claims, &op);
        }
    }
}

static struct verdict apply_claim(struct history *h, const struct command *c)
{
    const struct history_change now = model_state_at(h, c, h->revision);
    struct verdict v = {.has_owner = now.held, .revision = h->revision};

    if (now.held) {
        v.owner = now.owner;
        return v;
    }
    if (model_nodes_down(&h->nodes, c->node_id)) {
        v.err = ERR_NODE_DOWN;
        return v;
    }
    if (model_locks_wanted(h, c) || model_steering_is_paused(h, c)) {
        h->world->seen[SEEN_LOCK_GUARDED]++;
        v.err = ERR_CLAIM_LOCKED;
        return v;
    }
    if (model_claims_claimed(&h->claims, c)) {
        v.err = ERR_CLAIM_HELD;
        if (!c->claim.wait) {
            return v;
        }
    }
    v.created = v.err == ERR_OK;
    v.claim = (struct verdict_claim){model_claims_add(&h->claims, c), c->claim.nonce};
    return v;
}

/* Applies a command that ends a claim, or a ticket that waits for one. */
static struct verdict apply_end(struct history *h, const struct command *c)
{
    struct model_ticket *t = model_claims_find(&h->claims, c);
    struct verdict v = {.err = ERR_CLAIM_NOT_FOUND, .revision = h->revision};
    struct command put = {.op = COMMAND_PUT, .process_id = c->process_id};
    bool holds;

    if (t == NULL) {
        return v;
    }
    put.env_id = t->env_id;
    put.name = t->name;
    put.name_len = t->len;
    put.node_id = t->node_id;
    holds = t->stage == MODEL_HOLDS;
    if (c->op == COMMAND_CLAIM_ABORT) {
        v.err = ERR_OK;
        model_claims_end(&h->claims, t);
    } else if (c->op == COMMAND_CLAIM_WITHDRAW && holds) {
        v.err = ERR_OK;
        v.created = true;
        v.claim = (struct verdict_claim){c->claim.id, c->claim.nonce};
    } else if (c->op == COMMAND_CLAIM_WITHDRAW) {
        v.err = ERR_CLAIM_HELD;
        model_claims_end(&h->claims, t);
    } else if (holds) {
        v = apply_one(h, &put);
        v.name = verdict_name_new(put.env_id, put.name, put.name_len);
        if (v.err == ERR_OK) {
            model_claims_end_all(&h->claims, &put);
        }
    }
    return v;
}

/* Applies a command that takes a claim for a waiting ticket, or opens it to all tickets. */
static struct verdict apply_offer(struct history *h, const struct command *c)
{
    struct model_ticket *t = model_claims_find(&h->claims, c);
    struct verdict v = {.err = ERR_CLAIM_NOT_FOUND, .revision = h->revision};

    if (t == NULL) {
        return v;
    }
    if (c->op == COMMAND_CLAIM_TAKE) {
        v.created = model_claims_take(&h->claims, t, c->claim.by);
        v.claim = (struct verdict_claim){c->claim.id, c->claim.nonce};
        v.err = v.created ? ERR_OK : ERR_CLAIM_HELD;
        h->world->seen[SEEN_CLAIM_TAKEN] += v.created;
    } else {
        v.err = model_claims_open(&h->claims, t, c->claim.by) ? ERR_OK : ERR_CLAIM_HELD;
        h->world->seen[SEEN_CLAIM_OPEN] += v.err == ERR_OK && c->claim.by == 0;
    }
    return v;
}

/* `c` has ended the lease `was`. Its holders may have time left, unless the node was deleted or the
 * longest ttl has passed. */
static void end_locks(struct history *h, const struct command *c, const struct model_node *was)
{
    const bool expires = (c->flags & COMMAND_IF_REVISION) != 0;
    const bool is_early = c->op == COMMAND_NODE_UP || (c->flags & COMMAND_EARLY) != 0;
    const bool lingers = is_early || (expires && was->longest_ms > was->ttl_ms);
    const bool has_rival = (c->flags & COMMAND_EARLY) != 0;
    const uint64_t since_us = has_rival ? was->renewed_us : h->world->now_us;

    if (!expires && !is_early) {
        holders_deleted(h->world, c->node_id, was->began_us);
    }
    model_locks_end_node(h, c->node_id, was->up && lingers ? was->longest_ms : 0, since_us);
}

/* Applies a change of a node to up or down. If it goes down, its names and claims are removed. */
static struct verdict apply_node(struct history *h, const struct command *c)
{
    const struct model_node was = *model_nodes_find(&h->nodes, c->node_id);
    struct verdict v;
    uint64_t held = 0;

    for (size_t i = 0; i < h->names_count; i++) {
        const struct history_change now = now_of(&h->names[i]);

        held += now.held && now.owner.node_id == c->node_id;
    }
    v = model_nodes_apply(&h->nodes, c, held, &h->revision);
    for (size_t i = 0; i < h->names_count && v.removed > 0; i++) {
        const struct history_change now = now_of(&h->names[i]);

        if (now.held && now.owner.node_id == c->node_id) {
            change(h, &h->names[i], false, (struct owner){0});
        }
    }
    if (v.changed && (c->op != COMMAND_NODE_UP || model_nodes_begins(c))) {
        h->world->seen[SEEN_CLAIM_GONE] += model_claims_end_node(&h->claims, c->node_id);
        end_locks(h, c, &was);
    }
    return v;
}

static struct verdict apply_any(struct history *h, const struct command *c)
{
    struct verdict v = {.revision = h->revision};

    if (command_locks(c->op)) {
        return model_locks_apply(h, c);
    }
    if (command_family_of(c->op) == COMMAND_FAMILY_DRAIN) {
        return model_drains_apply(h, c);
    }
    v.err = !command_is_batch(c->op) ? model_nodes_judge(&h->nodes, c) : ERR_OK;
    if (v.err != ERR_OK) {
        return v;
    }
    switch (c->op) {
    case COMMAND_BATCH:
    case COMMAND_VALUES:
        v = apply_batch(h, c);
        end_claims(h, c, &v);
        return v;
    case COMMAND_NODE_UP:
    case COMMAND_NODE_DOWN:
    case COMMAND_RUNTIME_REMOVE:
        return apply_node(h, c);
    case COMMAND_AUTHORITY_SET:
    case COMMAND_RUNTIME_JOIN:
        return model_nodes_join(&h->nodes, c, &h->revision);
    case COMMAND_VAULT_SET:
        v.err = model_vault_apply(&h->vault, c);
        h->world->seen[SEEN_VAULT] += v.err == ERR_OK;
        return v;
    case COMMAND_CLAIM:
        return apply_claim(h, c);
    case COMMAND_CLAIM_CONFIRM:
    case COMMAND_CLAIM_ABORT:
    case COMMAND_CLAIM_WITHDRAW:
        return apply_end(h, c);
    case COMMAND_CLAIM_TAKE:
    case COMMAND_CLAIM_OPEN:
        return apply_offer(h, c);
    default:
        v = apply_one(h, c);
        if (c->op == COMMAND_PUT && v.created) {
            model_claims_end_all(&h->claims, c);
        }
        return v;
    }
}

/* A client deletes a node. If that revokes a lease without an incarnation, former holders stay. */
static struct verdict apply_deletion(struct history *h, const struct command *c)
{
    const struct model_node *n = model_nodes_find(&h->nodes, c->node_id);
    const bool spares = n->up && n->incarnation == 0 && (c->flags & COMMAND_INCARNATION) == 0;
    struct verdict v = apply_any(h, c);

    if (!spares && model_locks_end_formers(h, c)) {
        v.err = ERR_OK;
    }
    model_singletons_report_deletion(h, c);
    return v;
}

/* Replaces the whole state by the backup. */
static void replace_all(struct history *h)
{
    const struct model_restore *r = &h->restore;

    h->revision = r->revision;
    model_steering_restore(h);
    for (size_t i = 0; i < h->names_count; i++) {
        if (now_of(&h->names[i]).held) {
            change(h, &h->names[i], false, (struct owner){0});
        }
    }
    for (size_t i = 0; i < r->count; i++) {
        const struct model_restored *row = &r->rows[i];
        const struct command c = {.env_id = row->env_id, .name = row->name, .name_len = row->len};

        if (row->node_id < MODEL_NODES_MAX &&
            model_nodes_outlived(&h->nodes, row->node_id, &r->leases[row->node_id])) {
            continue;
        }
        if (model_steering_is_paused(h, &c)) {
            h->world->seen[SEEN_PAUSED_NOT_RESTORED]++;
            continue;
        }
        change(h, name_row(h, &c), true,
               (struct owner){row->node_id, row->process_id, r->revision});
        model_claims_end_all(&h->claims, &c);
    }
    model_singletons_restore(h);
    if (!r->keyed) {
        model_keys_forget(&h->keys);
        model_claims_clear(&h->claims);
    }
    for (uint64_t id = 0; id < MODEL_NODES_MAX; id++) {
        if (model_nodes_outlived(&h->nodes, id, &r->leases[id])) {
            (void)model_claims_end_node(&h->claims, id);
        }
        if (!model_nodes_continues(&h->nodes, id, &r->leases[id])) {
            model_locks_end_node(h, id, h->nodes.rows[id].up ? h->nodes.rows[id].longest_ms : 0,
                                 h->world->now_us);
        }
    }
    model_nodes_restore(&h->nodes, r->leases, r->revision);
}

static struct verdict apply_restore(struct history *h, const struct command *c)
{
    struct model_present now = {
        .revision = h->revision, .now_ms = h->keys.now_ms, .wall_ms = h->singletons.time_ms};
    struct verdict v = {0};

    for (size_t i = 0; i < h->names_count; i++) {
        now.names += now_of(&h->names[i]).held;
    }
    v.err = model_restore_apply(&h->restore, c, &now);
    v.changed = v.err == ERR_OK && c->op == COMMAND_RESTORE_COMMIT;
    if (v.changed) {
        h->world->seen[SEEN_LOCK_RESTORED] += h->locks.count > 0;
        h->world->seen[SEEN_DRAIN_KEPT] += h->drains.count > 0;
        replace_all(h);
    }
    v.revision = h->revision;
    if (v.changed || model_restore_refuses(&h->restore, c, v.err)) {
        model_keys_add(&h->keys, c, &v);
    }
    return v;
}

/* Removes the names of locks, and gives all others a new revision. */
static void apply_raise(struct history *h, const struct command *c)
{
    h->revision = MAX(h->revision, c->origin.revision) + RESTORE_REVISIONS;
    for (size_t i = 0; i < h->names_count; i++) {
        struct history_change now = now_of(&h->names[i]);

        now.owner.revision = h->revision;
        if (model_locks_find_holder(h, i) != NULL) {
            change(h, &h->names[i], false, (struct owner){0});
        } else if (now.held) {
            change(h, &h->names[i], true, now.owner);
        }
    }
    model_restore_pass(&h->restore, UINT64_MAX);
    model_locks_settle(h);
}

void model_originate(struct history *h, const struct command *c)
{
    if (c->op == COMMAND_RAISE) {
        apply_raise(h, c);
    }
    h->may_serve |= c->op == COMMAND_LEVEL && c->origin.level >= FEATURE_LEVEL_OLDEST;
    h->restore.keyed |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_KEYED_RESTORES);
    h->keys.scoped |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_KEY_SCOPES);
    h->nodes.control |= c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_CONTROL);
    h->nodes.incarnations |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_INCARNATIONS);
    h->nodes.long_leases |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_LONG_LEASES);
    h->nodes.clients |= c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_CLIENTS);
    h->has_reserves |= c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_RESERVES);
    h->vault.enabled |= c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_VAULT);
    h->singletons.has_reports |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_REPORTS);
    h->singletons.has_missed_turns |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_MISSED_TURNS);
    h->singletons.has_traits |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_TICKET_TRAITS);
    h->drains.enabled |= c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_DRAINS);
    h->drains.are_safe |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_SAFE_DRAINS);
    h->claims.offers |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_CLAIM_OFFERS);
    if (c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_LOCKS) &&
        !h->locks.enabled) {
        h->locks.enabled = true;
        model_nodes_forget_ttls(&h->nodes);
    }
    if (c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_SINGLETONS)) {
        model_singletons_enable(h);
    }
    if (c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_KNOWN_HOSTS)) {
        model_hosts_enable(h);
    }
    h->singletons.has_nesting |=
        c->op == COMMAND_LEVEL && c->origin.level >= feature_level(FEATURE_NESTED_LOCKS);
}

/* Returns the number of a later batch of the same holder that has arrived before `c`, or 0. The
 * clients put the guard first. */
static uint64_t find_overtaker(struct history *h, const struct command *c)
{
    const struct model_lock *holder;
    struct history_name *row;
    struct command guard;
    size_t at = 0, name;

    if (!command_is_ordered(c)) {
        return 0;
    }
    command_ops_next(&c->ops, &at, &guard);
    name = model_name(h, &guard);
    holder = model_locks_find_holder(h, name);
    if (holder == NULL || holder->owner.revision != guard.if_revision) {
        return 0;
    }
    h->world->seen[SEEN_STOPPING_WRITES] += holder->stops;
    row = &h->names[name];
    if (row->guard_token == guard.if_revision && row->guard_sequence > c->sequence) {
        return row->guard_sequence;
    }
    row->guard_token = guard.if_revision;
    row->guard_sequence = c->sequence;
    return 0;
}

struct verdict model_apply(struct history *h, const struct command *c)
{
    const bool is_superseded = model_writers_supersede(&h->writers, c, h->keys.now_ms);
    const uint64_t overtaker = find_overtaker(h, c);
    struct verdict v;

    if (model_spare_covers(c)) {
        return model_spare_apply(h, c);
    }
    h->claims.now_us = h->world->now_us;
    if (model_keys_decide(&h->keys, c, &v)) {
        v.revision = v.replayed ? v.revision : h->revision;
        h->world->seen[v.replayed ? SEEN_REPLAYED : SEEN_MISMATCH]++;
        return v;
    }
    if (is_superseded) {
        h->world->seen[SEEN_WRITE_SUPERSEDED]++;
        return (struct verdict){.err = ERR_WRITE_SUPERSEDED, .revision = h->revision};
    }
    if (overtaker != 0) {
        h->world->seen[SEEN_VALUE_OVERTAKEN]++;
        return (struct verdict){
            .err = ERR_SEQUENCE_TOO_LOW, .sequence = overtaker, .revision = h->revision};
    }
    if (command_restores(c->op)) {
        v = apply_restore(h, c);
    } else {
        const bool deletes = c->op == COMMAND_NODE_DOWN && (c->flags & COMMAND_IF_REVISION) == 0;

        v = deletes ? apply_deletion(h, c) : apply_any(h, c);
        model_keys_add(&h->keys, c, &v);
    }
    model_locks_settle(h);
    return v;
}
