#include "model_locks.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "model.h"
#include "model_reports.h"
#include "world.h"

/* --- The list --------------------------------------------------------------------- */

void model_locks_fini(struct model_locks *k)
{
    free(k->rows);
}

static bool blocks(const struct model_lock *t)
{
    return t->state != MODEL_LOCK_WAITING;
}

static bool waits(const struct model_lock *t)
{
    return t->state == MODEL_LOCK_WAITING && !t->expiring;
}

static bool is_queued(const struct model_lock *t)
{
    return waits(t) && !t->withheld;
}

static bool is_in_line(const struct model_lock *t)
{
    return is_queued(t) && !t->passed;
}

static bool is_next(const struct model_lock *t)
{
    return is_queued(t) && !t->away;
}

static bool is_chosen(const struct model_lock *t)
{
    return waits(t) && t->chosen;
}

static bool holds(const struct model_lock *t)
{
    return t->state == MODEL_LOCK_HELD && !t->expiring;
}

static bool is_former(const struct model_lock *t)
{
    return blocks(t) && !holds(t);
}

static bool is_plain_timer(const struct model_lock *t)
{
    return t->plain && t->state == MODEL_LOCK_LOST && t->expiring;
}

static struct model_lock *first(const struct history *h, size_t name,
                                bool (*is)(const struct model_lock *t))
{
    for (size_t i = 0; i < h->locks.count; i++) {
        if (h->locks.rows[i].name == name && is(&h->locks.rows[i])) {
            return &h->locks.rows[i];
        }
    }
    return NULL;
}

struct model_lock *model_locks_find_holder(const struct history *h, size_t name)
{
    struct model_lock *t = first(h, name, holds);

    return t != NULL && !t->plain ? t : NULL;
}

struct model_lock *model_locks_find_chosen(const struct history *h, size_t name)
{
    return first(h, name, is_chosen);
}

static bool is_of(const struct model_lock *t, size_t name, const struct command *op)
{
    return t->name == name && !t->plain && t->owner.node_id == op->node_id &&
           t->owner.process_id == op->process_id;
}

static struct model_lock *find_own(const struct history *h, size_t name, const struct command *op)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        if (is_of(&h->locks.rows[i], name, op) && !h->locks.rows[i].expiring) {
            return &h->locks.rows[i];
        }
    }
    return NULL;
}

static struct model_lock *add(struct history *h, struct model_lock t)
{
    struct model_locks *k = &h->locks;

    if (k->count == k->capacity) {
        k->capacity = 2 * k->capacity + 16;
        k->rows = mem_resize(k->rows, k->capacity, sizeof *k->rows);
    }
    h->names[t.name].queue_changed = true;
    h->names[t.name].had_tickets = true;
    k->rows[k->count] = t;
    return &k->rows[k->count++];
}

static void drop(struct history *h, struct model_lock *t)
{
    struct model_locks *k = &h->locks;

    h->world->seen[SEEN_CHOICE_GONE] += t->chosen;
    model_singletons_ended(h, t);
    h->names[t->name].queue_changed = true;
    k->count--;
    memmove(t, t + 1, (size_t)(k->rows + k->count - t) * sizeof *t);
}

bool model_locks_await_former(struct history *h, const struct command *c)
{
    const size_t name = model_name(h, c);
    const bool is_reserved = !model_now(h, name).held && first(h, name, is_next) != NULL;

    return is_reserved || first(h, name, is_former) != NULL;
}

bool model_locks_wanted(struct history *h, const struct command *c)
{
    const size_t name = model_name(h, c);

    return first(h, name, blocks) != NULL || first(h, name, is_queued) != NULL;
}

/* --- Timers ----------------------------------------------------------------------- */

static void start_timer(struct history *h, struct model_lock *t, uint32_t ttl_ms)
{
    t->expiring = true;
    t->timer = 0;
    t->since_us = h->world->now_us;
    t->ttl_ms = ttl_ms;
}

void model_locks_end_node(struct history *h, uint64_t node_id, uint32_t linger_ms,
                          uint64_t since_us)
{
    struct model_locks *k = &h->locks;
    bool lingers = false;

    for (size_t i = 0; i < k->count && linger_ms > 0; i++) {
        const struct model_lock *t = &k->rows[i];

        lingers |= t->owner.node_id == node_id && !t->expiring && blocks(t);
    }
    h->world->seen[SEEN_LOCK_LINGERED] += lingers;
    k->leases_ended++;
    for (size_t i = k->count; i > 0; i--) {
        struct model_lock *t = &k->rows[i - 1];

        if (t->owner.node_id != node_id || t->expiring) {
            continue;
        }
        model_singletons_lease_ended(h, t);
        if (lingers) {
            start_timer(h, t, linger_ms);
            t->since_us = since_us;
            t->lease = k->leases_ended;
        } else {
            drop(h, t);
        }
    }
}

static const struct model_lock *find_deleted(const struct history *h, const struct command *c)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];
        const bool is_meant =
            (c->flags & COMMAND_INCARNATION) == 0 || t->incarnation == c->incarnation;

        if (t->owner.node_id == c->node_id && t->expiring && !is_plain_timer(t) && is_meant) {
            return t;
        }
    }
    return NULL;
}

static void delete_lease(struct history *h, uint64_t lease)
{
    for (size_t i = h->locks.count; i > 0; i--) {
        struct model_lock *t = &h->locks.rows[i - 1];

        if (t->lease != lease) {
            continue;
        }
        if (blocks(t) && !t->plain) {
            holders_find(h->world, t->owner.process_id)->deleted = true;
        }
        drop(h, t);
    }
}

bool model_locks_end_formers(struct history *h, const struct command *c)
{
    const size_t before = h->locks.count;

    for (const struct model_lock *t = find_deleted(h, c); t != NULL; t = find_deleted(h, c)) {
        delete_lease(h, t->lease);
    }
    return h->locks.count < before;
}

static void end_timer(struct history *h, const struct command *c)
{
    struct world *w = h->world;

    for (size_t i = h->locks.count; i > 0; i--) {
        struct model_lock *t = &h->locks.rows[i - 1];

        if (!t->expiring || t->timer != c->session || t->owner.node_id != c->node_id) {
            continue;
        }
        if (w->now_us < t->since_us + model_nodes_sure_us(w, t->ttl_ms)) {
            world_fail(w,
                       "a timer of %" PRIu32 " ms for node %" PRIu64 " ends after %" PRIu64 " us",
                       t->ttl_ms, c->node_id, w->now_us - t->since_us);
        }
        w->seen[SEEN_LOCK_TIMER]++;
        drop(h, t);
    }
}

/* --- After each command ------------------------------------------------------------- */

/* The owner of a plain entry sends no release. A name has one timer for all such owners. */
static void take_from_plain(struct history *h, struct model_lock *t)
{
    const struct model_node *n = model_nodes_find(&h->nodes, t->owner.node_id);
    struct model_lock timer = *t;
    struct model_lock *earlier = NULL;

    if (n == NULL || !n->up) {
        drop(h, t);
        return;
    }
    h->world->seen[SEEN_LOCK_PLAIN_LOST]++;
    if (n->leads) {
        return;
    }
    drop(h, t);
    start_timer(h, &timer, n->longest_ms);
    for (size_t i = 0; i < h->locks.count; i++) {
        if (h->locks.rows[i].name == timer.name && is_plain_timer(&h->locks.rows[i])) {
            earlier = &h->locks.rows[i];
        }
    }
    if (earlier != NULL) {
        timer.ttl_ms = earlier->ttl_ms > timer.ttl_ms ? earlier->ttl_ms : timer.ttl_ms;
        drop(h, earlier);
    }
    add(h, timer);
}

/* The change that follows the grant decides, also if a batch has made several. */
static enum singleton_cause find_cause(const struct history_name *n, uint64_t token)
{
    size_t i = n->count - 1;

    while (n->changes[i - 1].revision > token) {
        i--;
    }
    return n->changes[i].held ? SINGLETON_REPLACED : SINGLETON_REMOVED;
}

static void notice_loss(struct history *h, size_t name)
{
    const struct history_change now = model_now(h, name);
    struct model_lock *t = first(h, name, holds);

    if (t == NULL || (now.held && now.owner.revision == t->owner.revision)) {
        return;
    }
    t->state = MODEL_LOCK_LOST;
    if (t->plain) {
        take_from_plain(h, t);
    } else {
        model_singletons_lost(h, t, find_cause(&h->names[name], t->owner.revision));
        h->world->seen[SEEN_LOCK_LOST]++;
        h->world->seen[SEEN_STOPPING_FENCED] += t->stops;
    }
}

/* A plain entry has a ticket while others wait. That of a released leader keeps it. */
static void follow_entry(struct history *h, size_t name, struct owner owner)
{
    const struct model_node *n = model_nodes_find(&h->nodes, owner.node_id);
    const bool leads = n != NULL && n->leads;
    const bool has_waiters = first(h, name, is_queued) != NULL;
    struct model_lock *t = first(h, name, holds);

    if (t == NULL && has_waiters) {
        add(h, (struct model_lock){.name = name,
                                   .owner = owner,
                                   .incarnation = n != NULL && n->up ? n->incarnation : 0,
                                   .state = MODEL_LOCK_HELD,
                                   .plain = true});
    } else if (t != NULL && t->plain && !has_waiters && !leads && h->names[name].queue_changed) {
        drop(h, t);
    }
}

/* Registers the name for `t` at `revision`. */
static void grant(struct history *h, struct model_lock *t, uint64_t revision)
{
    const struct command name = model_name_command(h, t->name);
    struct model_lock *chosen = first(h, t->name, is_chosen);

    if (chosen != NULL) {
        h->world->seen[SEEN_CHOICE_GRANTED] += t == chosen;
        h->world->seen[SEEN_CHOICE_AHEAD] += t == chosen && t != first(h, t->name, is_next);
        chosen->chosen = false;
    }
    h->world->seen[SEEN_RESUMED_GRANTED] += h->singletons.command->op == COMMAND_LOCKS_STEER;
    t->state = MODEL_LOCK_HELD;
    t->away = false;
    t->withheld = false;
    t->owner.revision = revision;
    model_change(h, t->name, (struct history_change){revision, true, t->owner});
    model_claims_end_all(&h->claims, &name);
    model_singletons_granted(h, t, t == chosen);
    holders_granted(h->world, t->name, &t->owner);
}

/* The ticket of the process that has the name as a plain entry, if it need not wait; or NULL. */
static struct model_lock *take_over(struct history *h, size_t name, struct owner owner)
{
    const struct command own = {.node_id = owner.node_id, .process_id = owner.process_id};
    struct model_lock *t = find_own(h, name, &own);
    struct model_lock *plain = first(h, name, holds);

    if (t == NULL || !waits(t) || first(h, name, is_former) != NULL) {
        return NULL;
    }
    if (plain != NULL) {
        drop(h, plain);
    }
    h->world->seen[SEEN_LOCK_OWN_ENTRY]++;
    return find_own(h, name, &own);
}

/* Returns the waiter whose turn it is, or NULL. A choice ends if its waiter is passed over. */
static struct model_lock *take_turn(struct history *h, size_t name)
{
    struct model_lock *t = first(h, name, is_chosen);

    if (t == NULL) {
        t = first(h, name, is_in_line);
    }
    for (; t != NULL && !t->missed; t = first(h, name, is_in_line)) {
        t->withheld = model_drains_withhold(h, t);
        t->passed = t->away && !t->withheld;
        if (is_in_line(t)) {
            break;
        }
        h->world->seen[t->withheld ? SEEN_WITHHELD : SEEN_LOCK_PASSED_OVER]++;
        h->world->seen[SEEN_CHOICE_PASSED] += t->chosen;
        t->chosen = false;
    }
    return t;
}

/* Whether a drain keeps the waiter from a free lock. */
static bool is_denied(struct history *h, const struct model_lock *t)
{
    if (model_now(h, t->name).held || first(h, t->name, blocks) != NULL) {
        return false;
    }
    return !h->names[t->name].pause.exists && model_drains_withhold(h, t);
}

/* True: the name was granted, at the next revision. */
static bool settle_name(struct history *h, size_t name)
{
    const struct history_change now = model_now(h, name);
    struct model_lock *next = NULL;

    notice_loss(h, name);
    if (h->names[name].pause.exists) {
        return false;
    }
    if (now.held) {
        next = take_over(h, name, now.owner);
    } else if (first(h, name, blocks) == NULL) {
        next = take_turn(h, name);
    }
    if (next != NULL && next->missed && !now.held) {
        return false;
    }
    if (next != NULL) {
        grant(h, next, h->revision + 1);
    } else if (now.held) {
        follow_entry(h, name, now.owner);
    }
    return next != NULL;
}

void model_locks_settle(struct history *h)
{
    bool granted = false;

    for (size_t name = 0; name < h->names_count && h->locks.count > 0; name++) {
        if (h->names[name].had_tickets) {
            granted |= settle_name(h, name);
            h->names[name].queue_changed = false;
        }
    }
    h->revision += granted;
}

/* --- Acquire and release -------------------------------------------------------------- */

static void note_presence(struct history *h, uint64_t node_id, enum command_op op)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        struct model_lock *t = &h->locks.rows[i];

        if (t->owner.node_id != node_id || !waits(t)) {
            continue;
        }
        if (op == COMMAND_LOCKS_BACK) {
            t->away = false;
            t->passed = false;
        } else if (op == COMMAND_LOCKS_SKIP) {
            t->away |= t->missed;
        }
        t->missed = op == COMMAND_LOCKS_AWAY && !t->away;
    }
}

/* One command. */
struct request {
    struct history *history;
    uint64_t incarnation;
    bool changes;                /* it has changed an entry, at the next revision */
    bool added[COMMAND_OPS_MAX]; /* the item has made a ticket */
};

static bool ends(const struct request *q, const struct command *op, const struct model_lock *t)
{
    const bool is_present = q->incarnation == 0 && !t->expiring;

    if ((op->flags & COMMAND_IF_REVISION) != 0 && t->owner.revision != op->if_revision) {
        return false;
    }
    return (waits(t) || blocks(t)) && (is_present || q->incarnation == t->incarnation);
}

static enum err release(struct request *q, const struct command *op)
{
    struct history *h = q->history;
    const size_t name = model_name(h, op);
    enum err err = ERR_PROCESS_NOT_FOUND;

    for (size_t i = h->locks.count; i > 0; i--) {
        struct model_lock *t = &h->locks.rows[i - 1];

        if (!is_of(t, name, op) || !ends(q, op, t)) {
            continue;
        }
        if (holds(t)) {
            model_change(h, name, (struct history_change){.revision = h->revision + 1});
            q->changes = true;
        }
        h->world->seen[SEEN_LOCK_RELEASED_LATE] += t->expiring;
        drop(h, t);
        err = ERR_OK;
    }
    model_singletons_report_late(h, name, op);
    return err;
}

static enum err judge_lease(const struct request *q, const struct command *op)
{
    const struct model_nodes *m = &q->history->nodes;
    const struct model_node *n = model_nodes_find(m, op->node_id);
    const struct command named = {
        .flags = COMMAND_INCARNATION, .incarnation = q->incarnation, .node_id = op->node_id};
    const enum err err = model_nodes_judge(m, &named);

    if (err != ERR_OK) {
        return err;
    }
    if (n == NULL || !n->leased) {
        return ERR_NODE_NOT_FOUND;
    }
    return n->up ? ERR_OK : ERR_NODE_DOWN;
}

/* Gives a waiter what it lacks of the traits of the present command. */
static void add_traits(const struct history *h, struct model_lock *t)
{
    const struct command *c = h->singletons.command;

    if (!h->singletons.has_traits || (c->flags & COMMAND_AUTHORED) == 0) {
        return;
    }
    if (t->traits.role == SINGLETON_NO_KIND) {
        t->traits.role = c->context.traits.role;
    }
    t->traits.is_checked |= c->context.traits.is_checked;
}

static struct model_lock *enqueue(struct history *h, size_t name, const struct command *op)
{
    const struct model_node *n = model_nodes_find(&h->nodes, op->node_id);

    return add(h, (struct model_lock){.name = name,
                                      .owner = {op->node_id, op->process_id, 0},
                                      .incarnation = n->incarnation,
                                      .client = n->client});
}

/* False: no other process of the node holds the lock with the token of `op`. */
static bool pass_on(struct request *q, size_t name, const struct command *op)
{
    struct history *h = q->history;
    struct model_lock *holder = model_locks_find_holder(h, name);
    struct model_lock *own = find_own(h, name, op);
    enum singleton_kind role;

    if ((op->flags & COMMAND_IF_REVISION) == 0 || holder == NULL || holder->stops) {
        return false;
    }
    if (holder->owner.node_id != op->node_id || holder->owner.revision != op->if_revision) {
        return false;
    }
    if (op->if_revision > h->revision || (own != NULL && !waits(own))) {
        return false;
    }
    add_traits(h, holder);
    role = holder->traits.role;
    model_singletons_passed(h, holder, op->process_id, role);
    drop(h, holder);
    own = find_own(h, name, op);
    if (own == NULL) {
        own = enqueue(h, name, op);
    }
    own->traits = (struct ticket_traits){.role = role};
    grant(h, own, h->revision + 1);
    h->world->seen[SEEN_LOCK_REPLACED]++;
    q->changes = true;
    return true;
}

static bool has_tickets(const struct history *h, uint64_t node_id)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        if (h->locks.rows[i].owner.node_id == node_id && !h->locks.rows[i].expiring) {
            return true;
        }
    }
    return false;
}

static enum err acquire(struct request *q, const struct command *op, bool *ret_added)
{
    struct history *h = q->history;
    const size_t name = model_name(h, op);
    const struct history_change now = model_now(h, name);
    const bool is_own = now.owner.node_id == op->node_id && now.owner.process_id == op->process_id;
    const enum err err = judge_lease(q, op);
    struct model_lock *own;

    if (err != ERR_OK) {
        return err;
    }
    model_hosts_note_acquire(h, op->node_id);
    if (q->incarnation != 0 && !has_tickets(h, op->node_id)) {
        model_nodes_forget_inherited(&h->nodes, op->node_id);
    }
    if (!pass_on(q, name, op) && find_own(h, name, op) == NULL) {
        if (now.held && !is_own && (op->flags & COMMAND_IF_ABSENT) != 0) {
            return ERR_NAME_TAKEN;
        }
        if (!now.held && model_claims_claimed(&h->claims, op)) {
            h->world->seen[SEEN_LOCK_CLAIMED]++;
            return ERR_NAME_CLAIMED;
        }
        enqueue(h, name, op);
        *ret_added = true;
    }
    own = find_own(h, name, op);
    if (own != NULL && waits(own)) {
        add_traits(h, own);
    }
    note_presence(h, op->node_id, COMMAND_LOCKS_BACK);
    return ERR_OK;
}

static struct verdict_result refuse_try(struct history *h, const struct command *op)
{
    const struct history_change now = model_now(h, model_name(h, op));

    h->world->seen[SEEN_LOCK_TRY_REFUSED]++;
    return (struct verdict_result){.err = now.held ? ERR_NAME_TAKEN : ERR_NAME_CLAIMED,
                                   .has_owner = now.held,
                                   .owner = now.owner};
}

/* The result of an acquire that was not refused, after the grants. */
static struct verdict_result conclude(struct history *h, const struct command *op, bool added)
{
    struct model_lock *own = find_own(h, model_name(h, op), op);
    const bool is_drained = own != NULL && is_denied(h, own);
    struct verdict_result refusal;

    if (own != NULL && blocks(own)) {
        return (struct verdict_result){.err = holds(own) && !own->stops ? ERR_OK : ERR_NOT_OWNER,
                                       .has_owner = true,
                                       .owner = own->owner};
    }
    if (own != NULL && !(added && (op->flags & COMMAND_IF_ABSENT) != 0)) {
        own->has_waited = true;
        model_singletons_adopt(h, own->name);
        return (struct verdict_result){.err = ERR_OK, .is_drained = is_drained};
    }
    if (own != NULL) {
        drop(h, own);
    }
    refusal = refuse_try(h, op);
    refusal.is_drained = is_drained;
    return refusal;
}

static struct verdict apply_items(struct history *h, const struct command *c)
{
    struct verdict v = {.results = verdict_results_new(c->ops.count)};
    struct request q = {.history = h};
    const uint64_t before = h->revision;
    struct command op;
    size_t at = 0;

    if ((c->flags & COMMAND_INCARNATION) != 0) {
        q.incarnation = c->incarnation;
    }
    for (unsigned i = 0; i < c->ops.count; i++) {
        command_ops_next(&c->ops, &at, &op);
        v.results->at[i].err =
            op.op == COMMAND_PUT ? acquire(&q, &op, &q.added[i]) : release(&q, &op);
    }
    h->revision += q.changes;
    model_locks_settle(h);
    at = 0;
    for (unsigned i = 0; i < c->ops.count; i++) {
        const enum err err = v.results->at[i].err;

        command_ops_next(&c->ops, &at, &op);
        if (err == ERR_NAME_TAKEN) {
            v.results->at[i] = refuse_try(h, &op);
        } else if (op.op == COMMAND_PUT && err == ERR_OK) {
            v.results->at[i] = conclude(h, &op, q.added[i]);
        }
    }
    v.changed = h->revision != before;
    return v;
}

struct verdict model_locks_apply(struct history *h, const struct command *c)
{
    struct verdict v = {.err = ERR_OK};

    if (!h->locks.enabled) {
        v.err = ERR_PRECONDITION_FAILED;
    } else if (c->op == COMMAND_LOCKS) {
        v = apply_items(h, c);
    } else if (c->op == COMMAND_LOCKS_FORGET) {
        v.removed = model_singletons_forget(h, model_name(h, c));
    } else if (c->op == COMMAND_LOCKS_REPORT) {
        v.removed = model_reports_apply(h, c);
    } else if (c->op == COMMAND_LOCKS_HEARD) {
        model_singletons_heard(h, c);
    } else if (c->op == COMMAND_LOCKS_STEER) {
        v = model_steering_apply(h, c);
    } else if (c->op == COMMAND_LOCKS_END) {
        end_timer(h, c);
    } else {
        h->world->seen[SEEN_LOCK_AWAY] += c->op == COMMAND_LOCKS_AWAY;
        h->world->seen[SEEN_LOCK_BACK] += c->op == COMMAND_LOCKS_BACK;
        note_presence(h, c->node_id, c->op);
    }
    v.revision = h->revision;
    return v;
}
