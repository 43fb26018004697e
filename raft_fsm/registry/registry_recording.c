/*
 * A holder in a record follows its ticket:
 *
 *   (none) -> holds    registry_recording_note_grant, or adopt_holder for a lock that is held
 *   holds  -> stops    registry_recording_note_loss, registry_recording_note_lingering,
 *                      registry_recording_note_stop
 *   holds, stops -> ended    end_holder
 *   holds, stops -> (none)   registry_recording_note_drop, for a skipped turn
 *
 * A command touches only REGISTRY_LOCKS_STEP tickets of a session. So the session keeps the cause,
 * and its other holders get that when they end.
 */
#include "raft_fsm/registry/registry_recording.h"

#include <string.h>
#include <sys/param.h>

#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/folding.h"
#include "raft_fsm/locks/ticket_key.h"
#include "raft_fsm/locks/turns.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_singletons.h"

/* --- The present command --------------------------------------------------------------- */

void registry_recording_begin(struct registry *r, const struct command *c)
{
    r->recording.command = c;
    r->recording.time_ms = c->context.time_ms;
    if (r->recording.time_ms == 0) {
        r->recording.time_ms = MAX(r->log_time_ms, 1);
    }
    r->singletons.birth = r->revision;
    singletons_expire(&r->singletons, r->log_time_ms);
}

static const struct command_context *present_context(const struct registry *r)
{
    static const struct command_context none;
    const struct command *c = r->recording.command;

    return (c->flags & COMMAND_AUTHORED) != 0 ? &c->context : &none;
}

/* A replica logs no time of work before FEATURE_REPORTS, and a record must not have one then. */
static struct singleton_report present_report(const struct registry *r)
{
    struct singleton_report report = present_context(r)->report;

    if (!registry_has(r, FEATURE_REPORTS)) {
        report.has_worked = false;
    }
    return report;
}

struct singleton_text registry_recording_token(const struct registry *r)
{
    const struct command_context *context = present_context(r);

    if (context->is_address) {
        return (struct singleton_text){.len = 0};
    }
    return (struct singleton_text){context->name, context->name_len};
}

/* --- Holders ------------------------------------------------------------------------- */

static bool has_held(const struct lock *l)
{
    return lock_has_entry(l) || l->stage == LOCK_LOST;
}

static struct singleton *find_record_of(const struct registry *r, const struct lock *l)
{
    const struct record_key name = ticket_key_name(&l->record);

    return singletons_find(&r->singletons, &name);
}

static struct singleton_holder last_holder(const struct singleton *s)
{
    return singletons_holder(s, s->head.count - 1);
}

/* Returns the record in which the ticket is the holder without an end, or NULL. */
static struct singleton *find_held(const struct registry *r, const struct lock *l,
                                   struct singleton_holder *ret_holder)
{
    struct singleton_holder h;
    struct singleton *s;

    if (!has_held(l)) {
        return NULL;
    }
    s = find_record_of(r, l);
    if (s == NULL || !singletons_is_held(s)) {
        return NULL;
    }
    h = last_holder(s);
    if (h.token != l->token) {
        return NULL;
    }
    *ret_holder = h;
    return s;
}

/* Without FEATURE_REPORTS, updates the times of success and failure. Only the newest holder may set
 * them back. */
static void count_unordered_result(struct singleton_head *head, const struct singleton_holder *h,
                                   bool is_newest)
{
    if (h->report.outcome == SINGLETON_SUCCEEDED &&
        (is_newest || h->end_ms > head->last_success_ms)) {
        head->last_success_ms = h->end_ms;
    }
    if (singleton_ended_badly(h) && (is_newest || h->end_ms > head->last_failure_ms)) {
        head->last_failure_ms = h->end_ms;
    }
}

static bool has_result(const struct singleton_holder *h)
{
    const bool is_over = h->end_ms != 0 || h->work.finished_ms != 0;

    return is_over && (h->report.outcome == SINGLETON_SUCCEEDED || singleton_ended_badly(h));
}

static bool has_result_after(const struct singleton *s, unsigned index)
{
    for (unsigned i = index + 1; i < s->head.count; i++) {
        const struct singleton_holder later = singletons_holder(s, i);

        if (has_result(&later)) {
            return true;
        }
    }
    return false;
}

/* Updates the times of success and failure. Alerts compare them, so that of the last result is the
 * higher one, even if the clock has stepped back. */
static void count_result(struct singleton_head *head, const struct singleton_holder *h,
                         bool is_last)
{
    uint64_t *own_ms = &head->last_failure_ms;
    uint64_t *other_ms = &head->last_success_ms;
    uint64_t time_ms = h->end_ms;

    if (!has_result(h)) {
        return;
    }
    if (h->work.finished_ms != 0) {
        time_ms = h->work.finished_ms;
    }
    if (h->report.outcome == SINGLETON_SUCCEEDED) {
        own_ms = &head->last_success_ms;
        other_ms = &head->last_failure_ms;
    }
    if (is_last) {
        *own_ms = time_ms;
        *other_ms = MIN(*other_ms, time_ms - 1);
    } else if (*own_ms < *other_ms) {
        time_ms = MIN(time_ms, *other_ms - 1);
        *own_ms = MAX(*own_ms, time_ms);
    }
}

static bool has_missed_turn(const struct registry *r, const struct singleton *s, unsigned index,
                            const struct singleton_holder *h)
{
    return registry_has(r, FEATURE_MISSED_TURNS) && turns_is_missed(s, index, h);
}

static struct singleton *store_holder(struct registry *r, struct singleton *s, unsigned index,
                                      const struct singleton_holder *h)
{
    s = singletons_edit(&r->singletons, s);
    if (h->is_declared) {
        s->head.is_declared = true;
    }
    if (registry_has(r, FEATURE_REPORTS)) {
        if (!has_missed_turn(r, s, index, h)) {
            count_result(&s->head, h, !has_result_after(s, index));
        }
    } else if (h->end_ms != 0) {
        count_unordered_result(&s->head, h, index + 1 == s->head.count);
    }
    singletons_set(&r->singletons, s, index, h);
    registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS);
    return s;
}

static void end_holder(struct registry *r, struct singleton *s, struct singleton_holder *h)
{
    const bool is_failure =
        singleton_ended_badly(h) && !has_missed_turn(r, s, s->head.count - 1, h);

    h->end_ms = r->recording.time_ms;
    s = store_holder(r, s, s->head.count - 1, h);
    s->head.used_ms = r->log_time_ms;
    if (is_failure && registry_has(r, FEATURE_REPORTS)) {
        folding_apply(&r->singletons, s);
    }
}

static bool was_asked_to_stop(const struct singleton_holder *h)
{
    return h->loss.cause == SINGLETON_MOVED || h->loss.cause == SINGLETON_PAUSED;
}

/* The first cause stays. */
static void add_loss(struct singleton_holder *h, const struct singleton_loss *loss,
                     struct singleton_text by)
{
    if (h->loss.cause == SINGLETON_NO_CAUSE) {
        h->loss = *loss;
        h->by = by;
        return;
    }
    if (h->loss.last_alive_ms == 0) {
        h->loss.last_alive_ms = loss->last_alive_ms;
    }
    if (was_asked_to_stop(h) && h->loss.revision == 0) {
        h->loss.revision = loss->revision;
    }
}

/* For a session that an earlier command has closed. If that was before FEATURE_SINGLETONS, the
 * session has no cause, and this assumes the usual one of a session that lingers. */
static void add_session_loss(struct singleton_holder *h, const struct lock_session *session)
{
    struct singleton_loss loss = session->terms.loss;

    if (loss.cause == SINGLETON_NO_CAUSE) {
        loss.cause = SINGLETON_NEW_INCARNATION;
    }
    add_loss(h, &loss, (struct singleton_text){.len = 0});
}

/* --- Beginning ----------------------------------------------------------------------- */

/* `lease` may be NULL. */
static struct singleton_place place_of(const struct node_lease *lease)
{
    struct node_info node = {.node_id = 0};

    if (lease != NULL) {
        const struct nodes_terms terms = nodes_terms_of(lease);

        node.address = terms.address;
        node.address_len = terms.address_len;
        node.attributes = terms.attributes;
        node.attributes_len = terms.attributes_len;
    }
    return registry_singletons_place(&node);
}

static bool is_declared(const struct registry *r, uint64_t node_id)
{
    return place_of(nodes_find_running_lease(&r->nodes, node_id)).is_declared;
}

static bool has_role(const struct lock *l)
{
    return l->traits.role != SINGLETON_NO_KIND;
}

/* Whether the ticket makes its name a singleton even without a waiter. */
static bool declares_singleton(const struct registry *r, const struct lock *l)
{
    return has_role(l) || is_declared(r, l->record.node_id);
}

/* Keeps what the holder has and the place lacks. */
static void add_place(struct singleton_holder *h, const struct singleton_place *place)
{
    if (place->host.len > 0) {
        h->host = place->host;
    }
    if (place->pid.len > 0) {
        h->pid = place->pid;
    }
    if (place->is_declared) {
        h->is_declared = true;
    }
}

/* Describes the next holder of `s`. A migration that borrows the lock of a service has no kind, and
 * leaves the singleton a service. A holder from before the record has already sent its report. */
static struct singleton_work begin_work(const struct singleton *s, const struct lock *l,
                                        const struct singleton_place *place, bool held_before)
{
    const bool is_checked = l->traits.is_checked || place->is_checked;
    struct singleton_work work = {.kind = l->traits.role, .is_checked = is_checked && !held_before};

    if (work.kind == SINGLETON_NO_KIND) {
        work.kind = place->kind;
    }
    if (work.kind == SINGLETON_NO_KIND) {
        work.kind = singletons_kind(s);
    }
    return work;
}

/* `nodes` has the lease of the ticket. */
static void push_holder(struct registry *r, struct singleton *s, const struct lock *l,
                        const struct nodes *nodes, bool held_before)
{
    const struct record_key name = ticket_key_name(&l->record);
    const struct node_lease *lease = nodes_find_running_lease(nodes, l->record.node_id);
    struct singleton_holder h = {.node_id = l->record.node_id,
                                 .process_id = l->record.process_id,
                                 .token = l->token,
                                 .incarnation = l->session->terms.incarnation,
                                 .client = l->session->terms.client,
                                 .start_ms = r->recording.time_ms,
                                 .held_before = held_before};
    struct singleton_place place = {.kind = SINGLETON_NO_KIND};

    if (l->stage == LOCK_LOST) {
        h.loss.cause = SINGLETON_REMOVED; /* the ticket does not say how or when */
    } else if (l->stage == LOCK_STOPS) {
        h.loss.cause = pauses_find(&r->pauses, &name) != NULL ? SINGLETON_PAUSED : SINGLETON_MOVED;
    }
    if (!lock_is_live(l)) {
        add_session_loss(&h, l->session);
    } else if (lease != NULL) {
        place = place_of(lease);
        add_place(&h, &place);
        h.client = nodes_client_of(lease);
    }
    if (registry_has(r, FEATURE_REPORTS)) {
        h.work = begin_work(s, l, &place, held_before);
    }
    s = singletons_edit(&r->singletons, s);
    if (h.is_declared || has_role(l)) {
        s->head.is_declared = true;
    }
    singletons_push(&r->singletons, s, &h);
}

static struct singleton *begin_record(struct registry *r, struct record_key name)
{
    const struct singleton_head head = {.env_id = name.env_id,
                                        .name = name.name,
                                        .name_len = name.name_len,
                                        .since_ms = r->recording.time_ms,
                                        .used_ms = r->log_time_ms};

    return singletons_add(&r->singletons, &head);
}

static struct lock_span find_holders(const struct registry *r, const struct record_key *name)
{
    const struct lock_index *index = locks_find_index(r->locks, name);

    if (index == NULL) {
        return (struct lock_span){.count = 0};
    }
    return locks_find_holders(index);
}

/* Returns the record of the name. If there is none, it begins with the present holder. */
static struct singleton *adopt_holder(struct registry *r, struct record_key name)
{
    struct singleton *s = singletons_find(&r->singletons, &name);
    struct lock_span holders;

    if (s != NULL) {
        return s;
    }
    s = begin_record(r, name);
    holders = find_holders(r, &name);
    for (unsigned i = 0; i < holders.count; i++) {
        if (has_held(holders.at[i]) && lock_blocks(holders.at[i])) {
            push_holder(r, s, holders.at[i], &r->nodes, true);
            break;
        }
    }
    return s;
}

/* A name can be granted before the tickets of an ended session are removed. */
static void end_unswept(struct registry *r, struct singleton *s, const struct lock *granted)
{
    const struct lock_span holders = locks_find_holders(granted->index);
    struct singleton_holder h = last_holder(s);

    for (unsigned i = 0; i < holders.count; i++) {
        if (has_held(holders.at[i]) && holders.at[i]->token == h.token) {
            add_session_loss(&h, holders.at[i]->session);
        }
    }
    /* The holder has no ticket if a backup was loaded as a snapshot. */
    if (h.loss.cause == SINGLETON_NO_CAUSE) {
        h.loss.cause = SINGLETON_RESTORE;
    }
    end_holder(r, s, &h);
}

/* The last holder of `s` has waited for its grant, and may be dead or frozen. If it follows a move,
 * the operator needs to know that. If it follows the success of a job, that decides whether its
 * expiry is a failure. Other grants are too frequent for a further command. */
static void await_successor(struct registry *r, struct singleton *s, bool was_chosen)
{
    const unsigned last = s->head.count - 1;
    struct singleton_holder h = last_holder(s);
    const bool follows_move = last > 0 && singletons_cause(s, last - 1) == SINGLETON_MOVED;
    const bool follows_success =
        registry_has(r, FEATURE_MISSED_TURNS) && turns_follows_success(s, last, &h);

    if (h.work.is_checked) {
        return;
    }
    if (was_chosen || follows_move || follows_success) {
        h.work.is_awaited = true;
        singletons_set(&r->singletons, s, last, &h);
    }
}

void registry_recording_note_grant(struct registry *r, const struct lock *l, bool has_waited,
                                   bool was_chosen)
{
    struct singleton *s;

    if (!registry_has(r, FEATURE_SINGLETONS)) {
        return;
    }
    s = find_record_of(r, l);
    if (s == NULL) {
        if (!has_waited && !declares_singleton(r, l)) {
            return;
        }
        s = begin_record(r, ticket_key_name(&l->record));
    } else if (singletons_is_held(s)) {
        if (last_holder(s).token == l->token) {
            return; /* registry_recording_note_pass() has recorded it */
        }
        s = singletons_edit(&r->singletons, s);
        end_unswept(r, s, l);
    }
    s = singletons_edit(&r->singletons, s);
    push_holder(r, s, l, &r->nodes, false);
    if (has_waited && registry_has(r, FEATURE_HANDOVERS)) {
        await_successor(r, s, was_chosen);
    }
}

void registry_recording_note_waiter(struct registry *r, const struct lock *l)
{
    if (registry_has(r, FEATURE_SINGLETONS)) {
        adopt_holder(r, ticket_key_name(&l->record));
    }
}

void registry_recording_note_lease(struct registry *r, const struct lock_session *session)
{
    const struct list *at = session->tickets.next;
    struct singleton_place place;

    if (!registry_has(r, FEATURE_SINGLETONS)) {
        return;
    }
    place = place_of(nodes_find_lease(&r->nodes, session->terms.node_id));
    for (unsigned i = 0; i < MIN(session->count, REGISTRY_LOCKS_STEP); i++, at = at->next) {
        const struct lock *l = LIST_ENTRY(at, struct lock, record.link);
        struct singleton_holder h;
        struct singleton *s = find_held(r, l, &h);

        if (s != NULL) {
            add_place(&h, &place);
            store_holder(r, s, s->head.count - 1, &h);
        } else if (place.is_declared && has_held(l)) {
            adopt_holder(r, ticket_key_name(&l->record));
        }
    }
}

static bool on_ticket_adopted(void *data, const struct record *record)
{
    struct registry *r = data;
    const struct lock *l = locks_of_record(record);

    if (!lock_is_live(l) || lock_is_plain(l)) {
        return true;
    }
    if (lock_is_waiter(l) || declares_singleton(r, l)) {
        adopt_holder(r, ticket_key_name(&l->record));
    }
    return true;
}

void registry_recording_adopt_all(struct registry *r)
{
    registry_tree_walk(r->locks->tree.root, NULL, on_ticket_adopted, r);
}

static bool on_ticket_loaded(void *data, const struct record *record)
{
    struct registry *r = data;
    const struct lock *l = locks_of_record(record);
    const struct record_key name = ticket_key_name(record);
    struct lock_span holders;

    if (lock_is_plain(l) || find_record_of(r, l) != NULL) {
        return true;
    }
    if (!lock_is_waiter(l) && !declares_singleton(r, l)) {
        return true;
    }
    holders = find_holders(r, &name);
    for (unsigned i = 0; i < holders.count; i++) {
        if (has_held(holders.at[i]) && lock_blocks(holders.at[i])) {
            singletons_add_unrecorded(&r->singletons, &name, holders.at[i]->token);
        }
    }
    return true;
}

void registry_recording_find_unrecorded(struct registry *r)
{
    if (registry_has(r, FEATURE_SINGLETONS)) {
        registry_tree_walk(r->locks->tree.root, NULL, on_ticket_loaded, r);
    }
}

struct kept_tickets {
    struct registry *registry;
    const struct nodes *nodes; /* the leases before the restore */
};

static bool on_ticket_kept(void *data, const struct record *record)
{
    const struct kept_tickets *kept = data;
    struct registry *r = kept->registry;
    const struct lock *l = locks_of_record(record);
    struct singleton *s;

    if (!has_held(l) || !lock_blocks(l)) {
        return true;
    }
    s = find_record_of(r, l);
    if (s == NULL || singletons_is_held(s)) {
        return true;
    }
    /* Tokens in a record must rise, but the backup may be of another cluster. */
    if (s->head.count > 0 && last_holder(s).token >= l->token) {
        singletons_remove(&r->singletons, s);
        s = begin_record(r, ticket_key_name(&l->record));
    }
    push_holder(r, s, l, kept->nodes, true);
    return true;
}

void registry_recording_note_restore(struct registry *r, const struct registry *old)
{
    struct kept_tickets kept = {r, &old->nodes};

    registry_tree_walk(r->locks->tree.root, NULL, on_ticket_kept, &kept);
    registry_recording_find_unrecorded(r);
}

/* --- Moves and pauses ---------------------------------------------------------------- */

struct singleton_place registry_recording_place(const struct registry *r, uint64_t node_id)
{
    return place_of(nodes_find_running_lease(&r->nodes, node_id));
}

struct singleton_text registry_recording_host(const struct registry *r, const struct lock *l)
{
    return registry_recording_place(r, l->record.node_id).host;
}

struct singleton_operation registry_recording_operation(const struct registry *r)
{
    const struct command_steering *steering = &r->recording.command->steering;

    return (struct singleton_operation){.action = steering->action,
                                        .time_ms = r->recording.time_ms,
                                        .by = registry_recording_token(r),
                                        .text = steering->text};
}

void registry_recording_note_operation(struct registry *r, const struct record_key *name,
                                       const struct singleton_operation *op)
{
    struct singleton *s = adopt_holder(r, *name);
    struct singleton_operations ops = singletons_operations(s);

    if (ops.count == SINGLETON_OPERATIONS_MAX) {
        ops.count--;
        memmove(ops.at, ops.at + 1, ops.count * sizeof ops.at[0]);
    }
    ops.at[ops.count++] = *op;
    s = singletons_edit(&r->singletons, s);
    singletons_set_operations(&r->singletons, s, &ops);
    s->head.used_ms = r->log_time_ms;
}

void registry_recording_note_stop(struct registry *r, const struct lock *l,
                                  const struct singleton_operation *op)
{
    struct singleton_holder h;
    struct singleton *s = find_held(r, l, &h);

    if (s == NULL) {
        return;
    }
    h.by = op->by;
    h.loss.cause = SINGLETON_MOVED;
    if (op->action == SINGLETON_PAUSE) {
        h.loss.cause = SINGLETON_PAUSED;
        h.pause_reason = op->text;
    }
    store_holder(r, s, s->head.count - 1, &h);
}

/* --- Ending -------------------------------------------------------------------------- */

struct singleton_loss registry_recording_loss_by(const struct registry *r, const struct command *op,
                                                 uint64_t revision)
{
    struct singleton_loss loss = {.cause = SINGLETON_REMOVED, .revision = revision};

    if (r->recording.command->op == COMMAND_RAISE) {
        loss.cause = SINGLETON_RESTORE;
    } else if (op->op == COMMAND_PUT) {
        loss.cause = SINGLETON_REPLACED;
    } else if (present_context(r)->removes_environment) {
        loss.cause = SINGLETON_ENVIRONMENT_REMOVED;
    }
    return loss;
}

void registry_recording_note_loss(struct registry *r, const struct lock *l,
                                  const struct singleton_loss *loss)
{
    struct singleton_holder h;
    struct singleton *s = find_held(r, l, &h);

    if (s != NULL) {
        add_loss(&h, loss, registry_recording_token(r));
        store_holder(r, s, s->head.count - 1, &h);
    }
}

/* Whether it is known that the holder itself deletes its node. */
static bool deletes_itself(const struct registry *r, const struct command *c)
{
    if (singleton_report_any(&present_context(r)->report)) {
        return true;
    }
    return (c->flags & COMMAND_INCARNATION) != 0 && is_declared(r, c->node_id);
}

static struct singleton_loss loss_of_lease(const struct registry *r)
{
    const struct command *c = r->recording.command;
    const uint32_t silence_ms = present_context(r)->silence_ms;
    struct singleton_loss loss = {.cause = SINGLETON_NODE_DELETED, .revision = r->revision + 1};

    if (c->op == COMMAND_RESTORE_COMMIT) {
        loss.cause = SINGLETON_RESTORE;
        loss.revision = r->revision;
    } else if (c->op == COMMAND_NODE_UP) {
        loss.cause = SINGLETON_NEW_INCARNATION;
    } else if ((c->flags & (COMMAND_IF_REVISION | COMMAND_EARLY)) != 0) {
        loss.cause = SINGLETON_LEASE_EXPIRED;
        if (silence_ms != 0 && silence_ms < r->recording.time_ms) {
            loss.last_alive_ms = r->recording.time_ms - silence_ms;
        }
    } else if (deletes_itself(r, c)) {
        loss.cause = SINGLETON_RELEASED;
    }
    return loss;
}

void registry_recording_note_close(struct registry *r, struct lock_session *session)
{
    struct lock_session_terms terms = session->terms;

    if (!registry_has(r, FEATURE_SINGLETONS)) {
        return;
    }
    terms.loss = loss_of_lease(r);
    locks_set_session(r->locks, session, &terms);
}

void registry_recording_note_lingering(struct registry *r, const struct lock_session *session)
{
    const struct list *at = session->tickets.next;

    for (unsigned i = 0; i < MIN(session->count, REGISTRY_LOCKS_STEP); i++, at = at->next) {
        registry_recording_note_loss(r, LIST_ENTRY(at, struct lock, record.link),
                                     &session->terms.loss);
    }
}

void registry_recording_note_drop(struct registry *r, const struct lock *l)
{
    const struct singleton_loss loss = {.cause = SINGLETON_RELEASED, .revision = r->revision + 1};
    struct singleton_holder h;
    struct singleton *s = find_held(r, l, &h);

    if (s == NULL) {
        if (r->singletons.unrecorded_count > 0 && has_held(l)) {
            const struct record_key name = ticket_key_name(&l->record);

            singletons_remove_unrecorded(&r->singletons, &name, l->token);
        }
        return;
    }
    if (lock_is_live(l)) {
        add_loss(&h, &loss, registry_recording_token(r));
    } else if (l->session->terms.loss.revision > r->revision) {
        add_loss(&h, &l->session->terms.loss,
                 registry_recording_token(r)); /* this command has closed it */
    } else {
        add_session_loss(&h, l->session);
    }
    if (!singleton_report_any(&h.report)) {
        h.report = present_report(r);
    }
    /* Such rows would hide the last result, and could push it out of the record. */
    if (registry_has(r, FEATURE_SKIPPED_TURNS) && s->head.count > 1 && turns_is_skipped(&h)) {
        singletons_pop(&r->singletons, singletons_edit(&r->singletons, s));
        registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS);
        return;
    }
    end_holder(r, s, &h);
}

void registry_recording_note_pass(struct registry *r, const struct lock *l, const struct lock *next)
{
    const struct singleton_loss loss = {.cause = SINGLETON_REPLACED, .revision = r->revision + 1};
    const struct record_key name = ticket_key_name(&l->record);
    struct singleton_holder h;
    struct singleton *s;

    if (has_role(next)) {
        adopt_holder(r, name);
    }
    s = find_held(r, l, &h);
    if (s == NULL) {
        if (singletons_remove_unrecorded(&r->singletons, &name, l->token)) {
            singletons_add_unrecorded(&r->singletons, &name, r->revision + 1);
        }
        return;
    }
    if (!registry_has(r, FEATURE_REPORTS)) {
        add_loss(&h, &loss, registry_recording_token(r));
        end_holder(r, s, &h);
        return;
    }
    if (has_role(next)) {
        h.work.kind = next->traits.role;
        s = singletons_edit(&r->singletons, s);
        s->head.is_declared = true;
    }
    h.process_id = next->record.process_id;
    h.token = r->revision + 1;
    if (h.work.passes < UINT32_MAX) {
        h.work.passes++;
    }
    store_holder(r, s, s->head.count - 1, &h);
}

void registry_recording_end_restored(const struct registry *r, struct singleton_item *item,
                                     uint64_t revision)
{
    const struct singleton_loss loss = {.cause = SINGLETON_RESTORE, .revision = revision};
    struct singleton_holder *h;

    if (item->head.count == 0) {
        return;
    }
    h = &item->holders[item->head.count - 1];
    if (h->end_ms == 0) {
        add_loss(h, &loss, (struct singleton_text){.len = 0});
        h->end_ms = r->recording.time_ms;
        if (registry_has(r, FEATURE_REPORTS)) {
            count_result(&item->head, h, true);
        } else {
            count_unordered_result(&item->head, h, true);
        }
        item->head.used_ms = r->log_time_ms;
    }
}

/* --- Reports of the present holder ------------------------------------------------------ */

static bool is_from_client(const struct command_context *context, const struct singleton_holder *h)
{
    return h->client == shares_user_of(context->name, context->name_len);
}

/* Each of the two reports counts once, so a retry changes nothing. */
void registry_recording_report_work(struct registry *r, const struct command *c, struct verdict *v)
{
    const struct record_key name = {c->env_id, c->name, c->name_len};
    const struct command_context *context = present_context(r);
    struct singleton *s = singletons_find(&r->singletons, &name);
    struct singleton_holder h;

    if (!registry_has(r, FEATURE_REPORTS) || s == NULL || !singletons_is_held(s)) {
        return;
    }
    h = last_holder(s);
    if (h.token != c->if_revision || h.node_id != c->node_id || singleton_report_any(&h.report)) {
        return;
    }
    if (context->own_leases && !is_from_client(context, &h)) {
        return;
    }
    if (context->report.outcome != SINGLETON_NO_OUTCOME) {
        h.report = context->report;
        h.work.finished_ms = r->recording.time_ms;
    } else if (h.work.begun_ms == 0) {
        h.work.begun_ms = r->recording.time_ms;
    } else {
        return;
    }
    store_holder(r, s, s->head.count - 1, &h);
    v->removed = 1;
}

void registry_recording_note_heard(struct registry *r, const struct command *c)
{
    for (unsigned i = 0; i < SINGLETONS_UNREPORTED_MAX; i++) {
        struct singleton *s = singletons_find_awaited(&r->singletons, c->node_id);
        struct singleton_holder h;

        if (s == NULL) {
            return;
        }
        h = last_holder(s);
        if (h.token > c->heard_revision) {
            return;
        }
        h.work.begun_ms = r->recording.time_ms;
        store_holder(r, s, s->head.count - 1, &h);
    }
}

/* --- Reports that come after the loss --------------------------------------------------- */

/* `op` is a release within the present command, or that command if it deletes a node. */
static bool is_meant(const struct registry *r, const struct command *op,
                     const struct singleton_holder *h)
{
    const struct command *c = r->recording.command;

    if ((c->flags & COMMAND_INCARNATION) != 0 && c->incarnation != h->incarnation) {
        return false;
    }
    if ((op->flags & COMMAND_IF_REVISION) != 0 && op->if_revision != h->token) {
        return false;
    }
    if (op->op == COMMAND_REMOVE && op->process_id != h->process_id) {
        return false;
    }
    return op->node_id == h->node_id;
}

/* A deletion names no environment, so nothing else keeps a token from the records of others. */
static bool may_report(const struct registry *r, const struct singleton_holder *h)
{
    const struct command_context *context = present_context(r);
    const bool is_deletion = r->recording.command->op == COMMAND_NODE_DOWN;

    if (h->loss.cause == SINGLETON_NO_CAUSE || h->loss.cause == SINGLETON_RELEASED ||
        singleton_report_any(&h->report)) {
        return false;
    }
    if (context->own_leases || (is_deletion && registry_recording_token(r).len > 0)) {
        return is_from_client(context, h);
    }
    return true;
}

/* Only the newest holder that is meant can get the report, so a retry changes nothing. */
static void report_late(struct registry *r, struct singleton *s, const struct command *op)
{
    for (unsigned i = s->head.count; i > 0; i--) {
        struct singleton_holder h = singletons_holder(s, i - 1);

        if (!is_meant(r, op, &h)) {
            continue;
        }
        if (may_report(r, &h)) {
            h.report = present_report(r);
            store_holder(r, s, i - 1, &h);
        }
        return;
    }
}

void registry_recording_report_release(struct registry *r, const struct command *op)
{
    const struct record_key name = {op->env_id, op->name, op->name_len};
    struct singleton *s;

    if (!singleton_report_any(&present_context(r)->report)) {
        return;
    }
    s = singletons_find(&r->singletons, &name);
    if (s != NULL) {
        report_late(r, s, op);
    }
}

void registry_recording_report_deletion(struct registry *r)
{
    const struct command *c = r->recording.command;
    struct singleton *records[SINGLETONS_UNREPORTED_MAX];
    unsigned count;

    if (!singleton_report_any(&present_context(r)->report)) {
        return;
    }
    count = singletons_find_unreported(&r->singletons, c->node_id, records);
    for (unsigned i = 0; i < count; i++) {
        report_late(r, records[i], c);
    }
}

/* --- Invariants ---------------------------------------------------------------------- */

static bool is_holder_of(const struct singleton_holder *h, const struct lock *l)
{
    const bool has_cause = h->loss.cause != SINGLETON_NO_CAUSE;

    if (lock_is_live(l) && has_cause == (l->stage == LOCK_HOLDS)) {
        return false;
    }
    return h->node_id == l->record.node_id && h->process_id == l->record.process_id;
}

static bool matches_tickets(const struct registry *r, const struct singleton *s)
{
    const struct record_key name = record_key(&s->record);
    const struct lock_span holders = find_holders(r, &name);
    bool has_ticket = false;

    for (unsigned i = 0; i < holders.count; i++) {
        const struct lock *l = holders.at[i];
        struct singleton_holder h;

        if (find_held(r, l, &h) != NULL) {
            has_ticket = is_holder_of(&h, l);
        } else if (has_held(l) && lock_blocks(l)) {
            return false;
        }
    }
    return has_ticket == singletons_is_held(s);
}

struct tickets_match {
    const struct registry *registry;
    bool holds;
};

static bool on_record_matched(void *data, const struct record *record)
{
    struct tickets_match *m = data;

    m->holds = matches_tickets(m->registry, singletons_of_record(record));
    return m->holds;
}

bool registry_recording_matches_locks(const struct registry *r)
{
    struct tickets_match m = {r, true};

    if (!registry_has(r, FEATURE_SINGLETONS)) {
        return r->singletons.count == 0;
    }
    if (!registry_has(r, FEATURE_REPORTS) && singletons_need_reports(&r->singletons)) {
        return false;
    }
    if (r->locks->version == 0) {
        return true; /* this is a backup, which has no tickets */
    }
    registry_tree_walk(r->singletons.tree.root, NULL, on_record_matched, &m);
    return m.holds;
}
