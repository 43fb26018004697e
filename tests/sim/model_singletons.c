#include "model_singletons.h"

#include <string.h>
#include <sys/param.h>

#include "model.h"
#include "model_reports.h"
#include "world.h"

enum { UNREPORTED_MAX = 16 }; /* the newest holders of a node, to which a deletion adds a report */

uint64_t model_singletons_hash(const char *text, size_t len)
{
    return len > 0 ? history_hash(text, len) : 0;
}

struct model_report model_singletons_report(const struct singleton_report *r)
{
    return (struct model_report){r->outcome,     r->has_duration,
                                 r->duration_ms, model_singletons_hash(r->reason.at, r->reason.len),
                                 r->has_worked,  r->worked_ms};
}

bool model_singletons_is_given(const struct model_report *r)
{
    return r->outcome != SINGLETON_NO_OUTCOME || r->has_duration || r->reason != 0;
}

static bool has_held(const struct model_lock *t)
{
    return !t->plain && t->state != MODEL_LOCK_WAITING;
}

static const struct model_node *node_of(const struct history *h, const struct model_lock *t)
{
    return model_nodes_find(&h->nodes, t->owner.node_id);
}

/* Returns the holder that stands for the ticket, or NULL. */
static struct model_holder *holder_of(const struct history *h, const struct model_lock *t)
{
    struct model_singleton *s = &h->names[t->name].singleton;

    if (!has_held(t) || s->count == 0 || s->holders[s->count - 1].end_ms != 0) {
        return NULL;
    }
    if (s->holders[s->count - 1].token != t->owner.revision) {
        return NULL; /* the ticket has passed its lock on */
    }
    return &s->holders[s->count - 1];
}

/* Any change of a holder counts the result of its hold again, which shows if it was forgotten. */
static void recount_hold(struct history *h, const struct model_lock *t)
{
    const struct model_holder *m = holder_of(h, t);

    if (m != NULL && m->finished_ms != 0) {
        model_reports_note_result(h, &h->names[t->name].singleton, m);
    }
}

/* --- Beginning ------------------------------------------------------------------- */

static void copy_place(struct model_holder *m, const struct model_node *n)
{
    m->is_declared |= n->leads;
    if (n->host != 0) {
        m->host = n->host;
    }
    if (n->pid != 0) {
        m->pid = n->pid;
    }
}

static void blame(struct model_holder *m, struct model_loss loss)
{
    if (m->loss.cause == SINGLETON_NO_CAUSE) {
        m->loss = loss;
    } else if (loss.last_alive_ms != 0) {
        m->loss.last_alive_ms = loss.last_alive_ms;
    }
}

static void describe_work(struct history *h, const struct model_lock *t, struct model_holder *m)
{
    const struct model_singleton *s = &h->names[t->name].singleton;

    if (!t->expiring) {
        m->kind = node_of(h, t)->kind;
        m->is_checked = node_of(h, t)->is_checked && !m->held_before;
    }
    if (t->traits.role != SINGLETON_NO_KIND) {
        m->kind = t->traits.role;
        h->world->seen[SEEN_TICKET_ROLE]++;
    }
    m->is_checked |= t->traits.is_checked && !m->held_before;
    if (m->kind == SINGLETON_NO_KIND && s->count > 0) {
        m->kind = s->holders[s->count - 1].kind;
        h->world->seen[SEEN_KIND_INHERITED] += m->kind != SINGLETON_NO_KIND;
    }
    h->world->seen[SEEN_HOLDER_CHECKED] += m->is_checked;
}

static void append_holder(struct history *h, const struct model_lock *t, bool held_before)
{
    struct model_singleton *s = &h->names[t->name].singleton;
    struct model_holder m = {.node_id = t->owner.node_id,
                             .process_id = t->owner.process_id,
                             .token = t->owner.revision,
                             .incarnation = t->incarnation,
                             .client = t->client,
                             .start_ms = h->singletons.time_ms,
                             .held_before = held_before};

    if (t->state == MODEL_LOCK_LOST) {
        m.loss.cause = SINGLETON_REMOVED;
    }
    if (t->expiring) {
        blame(&m, t->lease_loss);
    } else {
        copy_place(&m, node_of(h, t));
    }
    if (h->singletons.has_reports) {
        describe_work(h, t, &m);
    }
    if (s->count == MODEL_HOLDERS_MAX) {
        h->world->seen[SEEN_SINGLETON_OMITTED]++;
        s->count--;
        s->omitted += 1 + s->holders[0].folded;
        memmove(s->holders, s->holders + 1, s->count * sizeof m);
    }
    s->holders[s->count++] = m;
}

/* False: the name already has a record, or the cluster keeps none. */
static bool open_record(struct history *h, size_t name)
{
    struct model_singleton *s = &h->names[name].singleton;

    if (!h->singletons.enabled || s->exists) {
        return false;
    }
    *s = (struct model_singleton){.exists = true, .since_ms = h->singletons.time_ms};
    return true;
}

void model_singletons_adopt(struct history *h, size_t name)
{
    if (!open_record(h, name)) {
        return;
    }
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];

        if (t->name == name && has_held(t)) {
            h->world->seen[SEEN_SINGLETON_ADOPTED]++;
            append_holder(h, t, true);
        }
    }
}

void model_singletons_enable(struct history *h)
{
    if (h->singletons.enabled) {
        return;
    }
    h->singletons.enabled = true;
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];

        if (t->state == MODEL_LOCK_WAITING && !t->expiring) {
            model_singletons_adopt(h, t->name);
        }
    }
}

static void await_after_move(struct history *h, const struct model_lock *t, bool was_chosen)
{
    struct model_singleton *s = &h->names[t->name].singleton;
    struct model_holder *m = &s->holders[s->count - 1];
    const bool follows_move =
        s->count > 1 && s->holders[s->count - 2].loss.cause == SINGLETON_MOVED;

    if (h->singletons.has_reports && t->has_waited && !m->is_checked) {
        m->is_awaited = was_chosen || follows_move || model_reports_follows_success(h, s, m);
        h->world->seen[SEEN_SUCCESSOR_AWAITED] += m->is_awaited;
    }
}

void model_singletons_granted(struct history *h, const struct model_lock *t, bool was_chosen)
{
    const bool has_role = t->traits.role != SINGLETON_NO_KIND;
    const bool qualifies = t->has_waited || has_role || node_of(h, t)->leads;

    if (holder_of(h, t) != NULL) {
        return; /* the lock has passed within its node */
    }
    if (qualifies && open_record(h, t->name)) {
        h->world->seen[SEEN_SINGLETON_DECLARED] += !t->has_waited;
    }
    if (h->names[t->name].singleton.exists) {
        append_holder(h, t, false);
        await_after_move(h, t, was_chosen);
    } else {
        h->world->seen[SEEN_SINGLETON_NONE] += h->singletons.enabled;
    }
}

/* --- Ending ---------------------------------------------------------------------- */

void model_singletons_lost(struct history *h, const struct model_lock *t,
                           enum singleton_cause cause)
{
    const enum command_op op = h->singletons.command->op;
    struct model_holder *m = holder_of(h, t);

    if (op == COMMAND_RAISE || op == COMMAND_RESTORE_COMMIT) {
        cause = SINGLETON_RESTORE;
    }
    if (m != NULL) {
        blame(m, (struct model_loss){.cause = cause, .by = h->singletons.author});
        recount_hold(h, t);
    }
}

void model_singletons_stopped(struct history *h, const struct model_lock *t,
                              const struct model_operation *op)
{
    if (op->action == SINGLETON_MOVE) {
        model_singletons_lost(h, t, SINGLETON_MOVED);
        return;
    }
    model_singletons_lost(h, t, SINGLETON_PAUSED);
    holder_of(h, t)->pause_reason = op->text;
}

static enum singleton_cause cause_of_lease(const struct history *h, const struct model_lock *t)
{
    const struct command *c = h->singletons.command;
    const bool is_own = (c->flags & COMMAND_INCARNATION) != 0 && node_of(h, t)->leads;

    /* Nothing remembers the cause below the feature level, so a later record has to guess. */
    if (c->op == COMMAND_NODE_UP || !h->singletons.enabled) {
        return SINGLETON_NEW_INCARNATION;
    }
    if (c->op == COMMAND_RESTORE_COMMIT) {
        return SINGLETON_RESTORE;
    }
    if ((c->flags & COMMAND_IF_REVISION) != 0) {
        return SINGLETON_LEASE_EXPIRED;
    }
    if (is_own || model_singletons_is_given(&h->singletons.report)) {
        return SINGLETON_RELEASED;
    }
    return SINGLETON_NODE_DELETED;
}

void model_singletons_lease_ended(struct history *h, struct model_lock *t)
{
    const uint32_t silence_ms = h->singletons.command->context.silence_ms;
    struct model_loss loss = {.cause = cause_of_lease(h, t)};
    struct model_holder *m = holder_of(h, t);

    if (silence_ms != 0) {
        loss.last_alive_ms = h->singletons.time_ms - silence_ms;
    }
    t->lease_loss = loss;
    if (m != NULL) {
        loss.by = h->singletons.author;
        blame(m, loss);
        recount_hold(h, t);
    }
}

static void note_result(struct history *h, struct model_singleton *s, const struct model_holder *m)
{
    const bool is_last = m == &s->holders[s->count - 1];
    const bool has_vanished =
        m->loss.cause == SINGLETON_LEASE_EXPIRED || m->loss.cause == SINGLETON_NEW_INCARNATION;

    if (h->singletons.has_reports) {
        model_reports_note_result(h, s, m);
        return;
    }
    if (m->end_ms == 0) {
        return;
    }
    if (m->report.outcome == SINGLETON_SUCCEEDED) {
        s->last_success_ms = is_last ? m->end_ms : MAX(m->end_ms, s->last_success_ms);
    }
    if (m->report.outcome == SINGLETON_FAILED || has_vanished || m->loss.last_alive_ms != 0) {
        s->last_failure_ms = is_last ? m->end_ms : MAX(m->end_ms, s->last_failure_ms);
    }
}

static void close_holder(struct history *h, const struct model_lock *t, enum singleton_cause cause)
{
    struct model_holder *m = holder_of(h, t);
    uint64_t *seen = h->world->seen;

    if (m == NULL) {
        return;
    }
    model_singletons_lost(h, t, cause);
    m->end_ms = h->singletons.time_ms;
    note_result(h, &h->names[t->name].singleton, m);
    seen[SEEN_HOLDER_RELEASED] += m->loss.cause == SINGLETON_RELEASED;
    seen[SEEN_HOLDER_DELETED] += m->loss.cause == SINGLETON_NODE_DELETED;
    seen[SEEN_HOLDER_EXPIRED] += m->loss.cause == SINGLETON_LEASE_EXPIRED;
    seen[SEEN_HOLDER_RESTARTED] += m->loss.cause == SINGLETON_NEW_INCARNATION;
    seen[SEEN_HOLDER_REMOVED] += m->loss.cause == SINGLETON_REMOVED;
    seen[SEEN_HOLDER_REPLACED] += m->loss.cause == SINGLETON_REPLACED;
    seen[SEEN_HOLDER_RESTORED] += m->loss.cause == SINGLETON_RESTORE;
    seen[SEEN_HOLDER_LAST_ALIVE] += m->loss.last_alive_ms != 0;
    seen[SEEN_HOLDER_REPORTED] += model_singletons_is_given(&m->report);
    seen[SEEN_HOLDER_WORKED] += m->report.has_worked;
    seen[SEEN_HOLD_EXPIRED] += m->finished_ms != 0 && m->loss.cause == SINGLETON_LEASE_EXPIRED;
    if (h->singletons.has_reports) {
        model_reports_fold(h, &h->names[t->name].singleton);
    }
}

void model_singletons_passed(struct history *h, const struct model_lock *t, uint64_t process_id,
                             enum singleton_kind role)
{
    struct model_holder *m;

    if (role != SINGLETON_NO_KIND) {
        model_singletons_adopt(h, t->name);
    }
    m = holder_of(h, t);
    if (!h->singletons.has_reports) {
        close_holder(h, t, SINGLETON_REPLACED);
    } else if (m != NULL) {
        h->world->seen[SEEN_HOLDER_PASSED]++;
        recount_hold(h, t);
        if (role != SINGLETON_NO_KIND) {
            m->kind = role;
        }
        m->passes++;
        m->process_id = process_id;
        m->token = h->revision + 1;
    }
}

void model_singletons_ended(struct history *h, const struct model_lock *t)
{
    struct model_holder *m = holder_of(h, t);

    if (m != NULL && !model_singletons_is_given(&m->report)) {
        m->report = h->singletons.report;
    }
    close_holder(h, t, SINGLETON_RELEASED);
}

/* --- Late reports ------------------------------------------------------------------ */

/* Returns the newest holder that the release or deletion `op` can mean, or NULL. */
static struct model_holder *find_meant(const struct history *h, size_t name,
                                       const struct command *op)
{
    const struct command *c = h->singletons.command;
    struct model_singleton *s = &h->names[name].singleton;

    for (unsigned i = s->count; i > 0; i--) {
        struct model_holder *m = &s->holders[i - 1];
        const bool has_lease =
            (c->flags & COMMAND_INCARNATION) == 0 || c->incarnation == m->incarnation;
        const bool has_token =
            (op->flags & COMMAND_IF_REVISION) == 0 || op->if_revision == m->token;
        const bool has_process = op->op == COMMAND_NODE_DOWN || op->process_id == m->process_id;

        if (m->node_id == op->node_id && has_lease && has_token && has_process) {
            return m;
        }
    }
    return NULL;
}

void model_singletons_report_late(struct history *h, size_t name, const struct command *op)
{
    const struct model_singletons *k = &h->singletons;
    struct model_holder *m = find_meant(h, name, op);

    if (m == NULL || !model_singletons_is_given(&k->report) ||
        model_singletons_is_given(&m->report)) {
        return;
    }
    if (m->loss.cause == SINGLETON_NO_CAUSE || m->loss.cause == SINGLETON_RELEASED) {
        return;
    }
    if (op->op == COMMAND_NODE_DOWN && k->author != 0 && k->author != m->client) {
        return;
    }
    h->world->seen[SEEN_HOLDER_REPORTED_LATE]++;
    h->world->seen[SEEN_HOLDER_DELETED_LATE] += op->op == COMMAND_NODE_DOWN;
    m->report = k->report;
    note_result(h, &h->names[name].singleton, m);
}

static bool is_unreported(const struct model_holder *m, uint64_t node_id)
{
    const enum singleton_cause cause = m->loss.cause;
    const bool has_lost_lease = cause == SINGLETON_NODE_DELETED ||
                                cause == SINGLETON_LEASE_EXPIRED ||
                                cause == SINGLETON_NEW_INCARNATION;

    return m->node_id == node_id && m->is_declared && has_lost_lease &&
           !model_singletons_is_given(&m->report);
}

struct unreported_holder {
    uint64_t token;
    const struct history_name *name;
};

/* The newest comes first. Holders with the same token are in the order of their names. */
static bool precedes(struct unreported_holder a, struct unreported_holder b)
{
    int order;

    if (a.token != b.token) {
        return a.token > b.token;
    }
    if (a.name->env_id != b.name->env_id) {
        return a.name->env_id < b.name->env_id;
    }
    order = memcmp(a.name->name, b.name->name, MIN(a.name->len, b.name->len));
    return order != 0 ? order < 0 : a.name->len < b.name->len;
}

/* Inserts into a sorted array, whose unused places have token 0. The last holder drops out. */
static void keep_newest(struct unreported_holder *newest, struct unreported_holder next)
{
    for (unsigned i = 0; i < UNREPORTED_MAX && next.token != 0; i++) {
        const struct unreported_holder present = newest[i];

        if (precedes(next, present)) {
            newest[i] = next;
            next = present;
        }
    }
}

void model_singletons_report_deletion(struct history *h, const struct command *c)
{
    struct unreported_holder newest[UNREPORTED_MAX] = {{0}};

    for (size_t name = 0; name < h->names_count; name++) {
        const struct model_singleton *s = &h->names[name].singleton;

        for (unsigned i = 0; i < s->count; i++) {
            if (is_unreported(&s->holders[i], c->node_id)) {
                keep_newest(newest,
                            (struct unreported_holder){s->holders[i].token, &h->names[name]});
            }
        }
    }
    for (unsigned i = 0; i < UNREPORTED_MAX && newest[i].token != 0; i++) {
        model_singletons_report_late(h, (size_t)(newest[i].name - h->names), c);
    }
}

/* --- Commands -------------------------------------------------------------------- */

void model_singletons_heard(struct history *h, const struct command *c)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];
        struct model_holder *m = holder_of(h, t);

        if (m == NULL || m->node_id != c->node_id || m->token > c->heard_revision) {
            continue;
        }
        if (m->is_awaited && m->begun_ms == 0 && m->loss.cause == SINGLETON_NO_CAUSE) {
            h->world->seen[SEEN_SUCCESSOR_HEARD]++;
            m->begun_ms = h->singletons.time_ms;
            recount_hold(h, t);
        }
    }
}

void model_singletons_steered(struct history *h, size_t name, const struct model_operation *op)
{
    struct model_singleton *s = &h->names[name].singleton;

    model_singletons_adopt(h, name);
    if (s->operations_count == MODEL_OPERATIONS_MAX) {
        s->operations_count--;
        memmove(s->operations, s->operations + 1, s->operations_count * sizeof *op);
    }
    s->operations[s->operations_count++] = *op;
}

uint64_t model_singletons_forget(struct history *h, size_t name)
{
    struct model_singleton *s = &h->names[name].singleton;
    const bool is_held = s->count > 0 && s->holders[s->count - 1].end_ms == 0;
    struct model_singleton kept = {.exists = is_held};

    if (!s->exists || (is_held && s->count + s->omitted == 1 && s->operations_count == 0)) {
        return 0;
    }
    if (is_held) {
        kept.count = 1;
        kept.holders[0] = s->holders[s->count - 1];
        kept.since_ms = kept.holders[0].start_ms;
    }
    h->world->seen[SEEN_SINGLETON_FORGOTTEN]++;
    *s = kept;
    return 1;
}

void model_singletons_restore(struct history *h)
{
    const struct model_restored *row = &h->restore.singleton_name;
    const struct command c = {.env_id = row->env_id, .name = row->name, .name_len = row->len};
    size_t name;

    if (!h->restore.singleton.exists) {
        return;
    }
    name = model_name(h, &c);
    if (h->names[name].singleton.exists) {
        h->world->seen[SEEN_SINGLETON_KEPT]++;
        return;
    }
    h->world->seen[SEEN_SINGLETON_RESTORED]++;
    h->names[name].singleton = h->restore.singleton;
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];

        if (t->name != name || !has_held(t)) {
            continue;
        }
        h->world->seen[SEEN_SINGLETON_JOINED]++;
        if (t->owner.revision <= h->restore.singleton.holders[0].token) {
            h->names[name].singleton.exists = false;
            open_record(h, name);
        }
        append_holder(h, t, true);
    }
}

static bool needs_reports(const struct command *c)
{
    if (c->op == COMMAND_LOCKS_STEER) {
        return c->steering.is_exclusive;
    }
    return c->op == COMMAND_LOCKS_REPORT || c->op == COMMAND_LOCKS_HEARD ||
           c->context.report.has_worked;
}

void model_singletons_begin(struct history *h, const struct command *c)
{
    struct model_singletons *k = &h->singletons;

    k->command = c;
    k->revision = h->revision;
    k->author = model_singletons_hash(c->context.name, c->context.name_len);
    k->report = model_singletons_report(&c->context.report);
    if (c->context.time_ms != 0) {
        k->time_ms = c->context.time_ms;
    }
    if (!k->has_reports && needs_reports(c)) {
        world_fail(h->world, "the log has a report or handover before its feature level");
    }
    if (!k->enabled && (model_singletons_is_given(&k->report) || c->context.silence_ms != 0 ||
                        c->op == COMMAND_LOCKS_FORGET || c->op == COMMAND_LOCKS_STEER)) {
        world_fail(h->world, "the log has details of a singleton before their feature level");
    }
}

void model_singletons_settle(struct history *h)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];
        struct model_holder *m = holder_of(h, t);

        if (!has_held(t) || t->expiring) {
            continue;
        }
        if (node_of(h, t)->revision > h->singletons.revision) {
            recount_hold(h, t);
        }
        if (m != NULL) {
            copy_place(m, node_of(h, t));
        } else if (node_of(h, t)->leads) {
            model_singletons_adopt(h, t->name);
        }
    }
    h->singletons.command = NULL;
}
