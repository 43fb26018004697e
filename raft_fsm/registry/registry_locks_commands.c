/*
 * COMMAND_LOCKS: acquires and releases, each with its own result.
 *
 *   1. The operations are carried out in order. An acquire only adds a ticket. Entries that are
 *      released or passed on change at one revision.
 *   2. The touched names are granted, at the next one.
 *   3. Each acquire gets the state of its ticket. A try that would have to wait loses its ticket.
 *
 * The result of an acquire:
 *
 *   OK         with an owner: held; otherwise: waiting
 *   NOT_OWNER  lost; the owner has the token
 *   others     refused; NAME_TAKEN has the present owner
 *
 * The result of a release is OK or PROCESS_NOT_FOUND.
 */
#include "raft_fsm/registry/registry_locks_internal.h"

#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_drains.h"
#include "raft_fsm/registry/registry_hosts.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_steering.h"
#include "raft_fsm/reserve.h"
#include "raft_fsm/state/history.h"

/* The state while one COMMAND_LOCKS is applied. */
struct locking {
    struct registry *registry;
    const struct command *command;
    uint64_t incarnation;        /* required incarnation of the nodes; 0 accepts any */
    struct ticket_traits traits; /* of all acquires */
    bool changes;                /* an entry was changed in step 1 */
    bool releases;
    bool has_noted_host; /* once is enough, because a request has one node */
    unsigned index;      /* index of the current operation */
};

static struct record_key name_of(const struct command *op)
{
    return (struct record_key){op->env_id, op->name, op->name_len};
}

static struct lock *find_own(const struct registry *r, const struct command *op)
{
    const struct entry ticket = {
        op->env_id, op->name, op->name_len, {op->node_id, op->process_id, 0}};

    return registry_locks_find_own(r, &ticket);
}

/* --- Releases --------------------------------------------------------------------- */

/* A restarted node may use the same process ids, and cannot know whether the work of its previous
 * incarnation has stopped. So a request must name that incarnation to release one of its
 * tickets. */
static bool is_of_incarnation(const struct lock *l, uint64_t incarnation)
{
    if (incarnation == 0 && lock_is_live(l)) {
        return true;
    }
    return l->session->terms.incarnation == incarnation;
}

static struct lock *find_released(const struct locking *k, const struct command *op)
{
    const struct record_key name = name_of(op);
    const struct lock_span owned =
        locks_find_owned(k->registry->locks, &name, op->node_id, op->process_id);

    for (unsigned i = 0; i < owned.count; i++) {
        struct lock *l = owned.at[i];
        const bool has_token =
            (op->flags & COMMAND_IF_REVISION) == 0 || l->token == op->if_revision;
        const bool counts = lock_is_live(l) || lock_blocks(l);

        if (has_token && counts && !lock_is_plain(l) && is_of_incarnation(l, k->incarnation)) {
            return l;
        }
    }
    return NULL;
}

static void remove_entry(struct locking *k, const struct command *op)
{
    struct registry *r = k->registry;
    struct registry_change change;

    registry_change_init(r, op, &change);
    if (change.held != NULL) { /* only a forged snapshot has a holder without an entry */
        registry_change_entry(r, &change, r->revision + 1);
        registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS);
        k->changes = true;
    }
}

/* Releases all matching tickets. A node without incarnations can have the same ticket in several
 * sessions. */
static enum err release(struct locking *k, const struct command *op)
{
    enum err err = ERR_PROCESS_NOT_FOUND;

    for (struct lock *l = find_released(k, op); l != NULL; l = find_released(k, op)) {
        if (lock_has_entry(l) && lock_is_live(l)) {
            remove_entry(k, op);
        }
        registry_locks_drop(k->registry, l);
        k->releases = true;
        err = ERR_OK;
    }
    registry_recording_report_release(k->registry, op);
    return err;
}

/* --- Acquires ---------------------------------------------------------------------- */

static enum err judge_node(const struct locking *k, uint64_t node_id)
{
    const enum err err = registry_nodes_judge(k->registry, node_id, k->incarnation);
    const struct node_lease *lease = nodes_find_lease(&k->registry->nodes, node_id);

    if (err != ERR_OK) {
        return err;
    }
    if (lease == NULL) {
        return ERR_NODE_NOT_FOUND;
    }
    return lease->up ? ERR_OK : ERR_NODE_DOWN;
}

/* `bytes_max` is 0 if the replica has no quota of its own. */
static bool has_space(const struct registry *r, uint64_t env_id, uint64_t bytes_max)
{
    struct reserve_use use = {.quota = REGISTRY_ENTRIES_BYTES_MAX,
                              .total = registry_entries_bytes(r)};

    if (bytes_max != 0 && bytes_max < use.quota) {
        use.quota = bytes_max;
    }
    if (use.total < use.quota) {
        return true;
    }
    use.own = shares_of(&r->locks->shares, env_id).count * COMMAND_NAME_MAX;
    return registry_has(r, FEATURE_RESERVES) && reserve_takes_lock(&use);
}

/* Checks claims and quotas for a name that is not registered. */
static enum err judge_free_name(const struct locking *k, const struct record_key *name)
{
    const struct registry *r = k->registry;
    const struct command_limits *limits = &k->command->limits;

    if (claims_claimed(&r->claims, name)) {
        return ERR_NAME_CLAIMED;
    }
    if (!has_space(r, name->env_id, limits->bytes_max)) {
        return ERR_REGISTRY_FULL;
    }
    if (command_limits_crowd(limits, k->index)) {
        return ERR_TOO_MANY_NAMES;
    }
    return ERR_OK;
}

/* Clients of other nodes cause the tickets of plain entries, and must not use up the limit. */
static bool is_node_full(const struct registry *r, uint64_t node_id)
{
    const struct lock_session *s = locks_find_live(r->locks, node_id);
    uint32_t count;

    if (s == NULL) {
        return false;
    }
    count = s->count;
    if (registry_has(r, FEATURE_OWN_TICKETS)) {
        count -= s->counts[LOCK_PLAIN] + s->counts[LOCK_PLAIN_LOST];
    }
    return count >= LOCKS_NODE_MAX;
}

static enum err judge_ticket(const struct locking *k, const struct command *op,
                             const struct lock_queue *q)
{
    const struct registry *r = k->registry;
    const struct record_key name = name_of(op);
    struct owner owner = {0};
    const bool is_taken = registry_find(r, name.env_id, name.name, name.name_len, &owner);
    const bool is_own = owner.node_id == op->node_id && owner.process_id == op->process_id;

    if (is_taken && !is_own && (op->flags & COMMAND_IF_ABSENT) != 0) {
        return ERR_NAME_TAKEN;
    }
    if (q->count >= LOCKS_QUEUE_MAX || !locks_fit(r->locks, &name) ||
        is_node_full(r, op->node_id)) {
        return ERR_TOO_MANY_LOCKS;
    }
    if (is_taken) {
        return ERR_OK;
    }
    return judge_free_name(k, &name);
}

static struct lock *add_ticket(struct registry *r, const struct command *op,
                               struct ticket_traits traits)
{
    const struct lock_terms terms = {
        .name = name_of(op), .process_id = op->process_id, .stage = LOCK_WAITS, .traits = traits};

    return locks_add(r->locks, registry_locks_open_session(r, op->node_id), &terms, r->revision);
}

/* A ticket can be older than the feature level. It keeps the traits that it has. */
static void complete_traits(struct locking *k, struct lock *waiter)
{
    struct ticket_traits traits = waiter->traits;

    if (traits.role == SINGLETON_NO_KIND) {
        traits.role = k->traits.role;
    }
    traits.is_checked |= k->traits.is_checked;
    if (ticket_traits_pack(traits) != ticket_traits_pack(waiter->traits)) {
        locks_set_traits(k->registry->locks, waiter, traits, k->registry->revision);
    }
}

/* Whether `op` replaces `holder`. A token that this command has granted cannot be replaced, because
 * the next grant would get the same token. */
static bool replaces(const struct registry *r, const struct command *op, const struct lock *holder)
{
    if ((op->flags & COMMAND_IF_REVISION) == 0 || holder == NULL || holder->stage != LOCK_HOLDS) {
        return false;
    }
    return holder->record.node_id == op->node_id && holder->token == op->if_revision &&
           holder->token <= r->revision;
}

/* Passes the lock from `holder` to the process of `op`. `own` is the waiting ticket of that
 * process, or NULL. The holder keeps its role, and a pass neither begins nor ends its start. */
static void pass_on(struct locking *k, const struct command *op, struct lock *holder,
                    struct lock *own)
{
    struct registry *r = k->registry;
    struct ticket_traits traits = {.role = holder->traits.role};

    if (traits.role == SINGLETON_NO_KIND) {
        traits.role = k->traits.role;
    }
    if (own == NULL) {
        own = add_ticket(r, op, traits);
    } else if (ticket_traits_pack(traits) != ticket_traits_pack(own->traits)) {
        own = locks_set_traits(r->locks, own, traits, r->revision);
    }
    registry_recording_note_pass(r, holder, own);
    registry_locks_drop(r, holder);
    registry_locks_grant(r, own);
    k->changes = true;
}

/* Carries out step 1 of an acquire. Sets result->created if a ticket was added. */
static void acquire(struct locking *k, const struct command *op, struct verdict_result *result)
{
    struct registry *r = k->registry;
    const struct record_key name = name_of(op);
    struct lock_queue q;
    struct lock *own;

    result->err = judge_node(k, op->node_id);
    if (result->err != ERR_OK) {
        return;
    }
    if (!k->has_noted_host) {
        registry_hosts_note_acquire(r, op->node_id, k->traits.role);
        k->has_noted_host = true;
    }
    if (k->incarnation != 0) {
        registry_locks_forget_ttl(r, op->node_id);
    }
    q = registry_locks_queue(r, &name);
    own = find_own(r, op);
    if (replaces(r, op, q.holder) && (own == NULL || lock_is_waiter(own))) {
        pass_on(k, op, q.holder, own);
        return;
    }
    if (own != NULL) {
        if (lock_is_waiter(own)) {
            complete_traits(k, own);
        }
        return;
    }
    result->err = judge_ticket(k, op, &q);
    if (result->err == ERR_OK) {
        add_ticket(r, op, k->traits);
        registry_locks_touch(r, &name);
        result->created = true;
    }
}

static void refuse_try(const struct registry *r, const struct command *op,
                       struct verdict_result *result)
{
    result->has_owner = registry_find(r, op->env_id, op->name, op->name_len, &result->owner);
    result->err = result->has_owner ? ERR_NAME_TAKEN : ERR_NAME_CLAIMED;
}

static void finish_acquire(struct registry *r, const struct command *op,
                           struct verdict_result *result)
{
    const bool is_new_try = result->created && (op->flags & COMMAND_IF_ABSENT) != 0;
    struct lock *own;

    result->created = false;
    if (result->err == ERR_NAME_TAKEN) {
        refuse_try(r, op, result);
    }
    if (result->err != ERR_OK) {
        return;
    }
    own = find_own(r, op);
    if (own == NULL) { /* another operation of the command has removed the ticket */
        refuse_try(r, op, result);
    } else if (!lock_is_waiter(own)) {
        result->err = own->stage == LOCK_HOLDS ? ERR_OK : ERR_NOT_OWNER;
        result->has_owner = true;
        result->owner = (struct owner){op->node_id, op->process_id, own->token};
    } else if (is_new_try) {
        result->is_drained = registry_drains_deny(r, own);
        registry_locks_drop(r, own);
        refuse_try(r, op, result);
    } else {
        result->is_drained = registry_drains_deny(r, own);
        registry_recording_note_waiter(r, own);
    }
}

/* --- The command -------------------------------------------------------------------- */

static void carry_out(struct locking *k, struct verdict_results *results)
{
    bool is_back = false;
    struct command op;
    size_t at = 0;

    for (unsigned i = 0; i < results->count; i++) {
        struct verdict_result *result = &results->at[i];

        k->index = i;
        command_ops_next(&k->command->ops, &at, &op);
        if (op.op == COMMAND_REMOVE) {
            result->err = release(k, &op);
            continue;
        }
        acquire(k, &op, result);
        if (result->err == ERR_OK && !is_back) {
            registry_locks_come_back(k->registry, op.node_id);
            is_back = true;
        }
    }
}

static void apply_items(struct registry *r, const struct command *c, struct verdict *v)
{
    struct locking k = {.registry = r, .command = c};
    const uint64_t before = r->revision;
    struct command op;
    size_t at = 0;

    if (r->revision >= UINT64_MAX - 1) {
        v->err = ERR_REVISION_EXHAUSTED;
        return;
    }
    if ((c->flags & COMMAND_INCARNATION) != 0) {
        k.incarnation = c->incarnation;
    }
    if ((c->flags & COMMAND_AUTHORED) != 0 && registry_has(r, FEATURE_TICKET_TRAITS)) {
        k.traits = c->context.traits;
    }
    v->results = verdict_results_new(c->ops.count);
    r->locking.answered = r->locks->version;
    carry_out(&k, v->results);
    if (k.changes) {
        r->revision++;
    }
    if (k.releases && r->history != NULL) {
        history_forget_cause(r->history);
    }
    registry_locks_grant_touched(r);
    for (unsigned i = 0; i < c->ops.count; i++) {
        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_PUT) {
            finish_acquire(r, &op, &v->results->at[i]);
        }
    }
    v->changed = r->revision != before;
}

void registry_locks_apply(struct registry *r, const struct command *c, struct verdict *v)
{
    if (!registry_has(r, FEATURE_LOCKS)) {
        v->err = ERR_PRECONDITION_FAILED;
    } else if (c->op == COMMAND_LOCKS) {
        apply_items(r, c, v);
    } else if (c->op == COMMAND_LOCKS_STEER) {
        registry_steering_apply(r, c, v);
    } else if (c->op == COMMAND_LOCKS_REPORT) {
        registry_recording_report_work(r, c, v);
    } else if (c->op == COMMAND_LOCKS_HEARD) {
        registry_recording_note_heard(r, c);
    } else if (c->op == COMMAND_LOCKS_FORGET) {
        if (c->name_len == 0 && !registry_has(r, FEATURE_HANDOVERS)) {
            registry_steering_resume_some(r, c->env_id, v);
        }
        registry_recording_forget(r, c, v);
    } else {
        registry_locks_apply_to_session(r, c);
    }
}
