/*
 * The queue of a name: which tickets block it, which one gets it, and what happens to the holder
 * when another command changes the entry.
 */
#include "raft_fsm/registry/registry_locks_internal.h"

#include <string.h>

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/ticket_key.h"
#include "raft_fsm/registry/registry_drains.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/state/history.h"

enum { NS_PER_MS = 1000000 };

/* A "legacy leader" is a client of release 0.3.0 that has won an election. Its node has this
 * attribute, and its lease ends when its work has stopped. */
static const char lead_attribute[] = "callsign.lead";

/* --- Queues ---------------------------------------------------------------------- */

static bool has_own_tickets(const struct lock_session *s)
{
    return s->count > s->counts[LOCK_PLAIN] + s->counts[LOCK_PLAIN_LOST];
}

static void note_former(struct lock_queue *q, struct lock *l)
{
    q->formers++;
    if (l->stage != LOCK_PLAIN_LOST) {
        return;
    }
    if (!lock_is_live(l)) {
        q->timer = l;
    } else if (has_own_tickets(l->session)) {
        q->stray = l;
    }
}

struct lock_queue registry_locks_queue(const struct registry *r, const struct record_key *name)
{
    struct lock_index *index = locks_find_index(r->locks, name);
    struct lock_queue q = {.count = 0};
    struct lock_span holders;

    if (index == NULL) {
        return q;
    }
    q.count = locks_count_tickets(index);
    q.waiter = locks_first_waiter(index);
    holders = locks_find_holders(index);
    for (unsigned i = 0; i < holders.count; i++) {
        struct lock *l = holders.at[i];

        if (lock_is_live(l) && (lock_has_entry(l) || l->stage == LOCK_PLAIN)) {
            q.holder = l;
        } else if (lock_blocks(l)) {
            note_former(&q, l);
        }
    }
    return q;
}

bool registry_locks_await_former(const struct registry *r, const struct record_key *name)
{
    const struct lock_queue q = registry_locks_queue(r, name);
    struct owner owner;

    if (q.formers > 0) {
        return true;
    }
    if (q.waiter == NULL || q.waiter->stage != LOCK_WAITS || !registry_has(r, FEATURE_ROLL_CALLS)) {
        return false;
    }
    return !registry_find(r, name->env_id, name->name, name->name_len, &owner);
}

bool registry_locks_want(const struct registry *r, const struct record_key *name)
{
    const struct lock_queue q = registry_locks_queue(r, name);

    return q.holder != NULL || q.formers > 0 || q.waiter != NULL;
}

struct lock *registry_locks_find_own(const struct registry *r, const struct entry *ticket)
{
    const struct record_key name = {ticket->env_id, ticket->name, ticket->name_len};
    const struct lock_span owned =
        locks_find_owned(r->locks, &name, ticket->owner.node_id, ticket->owner.process_id);

    for (unsigned i = 0; i < owned.count; i++) {
        if (lock_is_live(owned.at[i]) && !lock_is_plain(owned.at[i])) {
            return owned.at[i];
        }
    }
    return NULL;
}

/* --- Changes of tickets -------------------------------------------------------------- */

/* Notes that the name may be granted at the end of the command. `since_ms` is the log time from
 * which the name has had no working holder. */
static void add_due(struct registry *r, const struct record_key *name, uint64_t since_ms)
{
    struct buf *due = &r->locking.due;

    buf_put_u64(due, since_ms);
    buf_put_u64(due, name->env_id);
    buf_put_u16(due, (uint16_t)name->name_len);
    buf_put(due, name->name, name->name_len);
    CHECK(!due->overflow);
}

void registry_locks_touch(struct registry *r, const struct record_key *name)
{
    add_due(r, name, r->log_time_ms);
}

struct lock *registry_locks_set_stage(struct registry *r, struct lock *l, enum lock_stage stage)
{
    const struct lock_terms terms = {.token = l->token, .stage = stage};

    return locks_change(r->locks, l, &terms, r->revision);
}

static uint64_t vacant_since_ms(const struct registry *r, const struct lock *l)
{
    if (l->lost_ms != 0) {
        return l->lost_ms;
    }
    if (l->session->ended_ms != 0 && !lock_is_waiter(l)) {
        return l->session->ended_ms;
    }
    return r->log_time_ms;
}

static void remove_ticket(struct registry *r, struct lock *l)
{
    struct lock_session *s = l->session;

    locks_remove(r->locks, l, r->revision);
    registry_locks_tidy_session(r, s);
}

void registry_locks_drop(struct registry *r, struct lock *l)
{
    const struct record_key name = ticket_key_name(&l->record);

    add_due(r, &name, vacant_since_ms(r, l));
    registry_recording_note_drop(r, l);
    remove_ticket(r, l);
}

/* --- Entries that are taken away ------------------------------------------------------- */

static bool is_legacy_leader(const struct registry *r, uint64_t node_id)
{
    const struct node_lease *lease = nodes_find_lease(&r->nodes, node_id);
    struct nodes_terms terms;

    if (lease == NULL) {
        return false;
    }
    terms = nodes_terms_of(lease);
    return command_node_has_attribute(terms.attributes, terms.attributes_len, lead_attribute);
}

/* Moves the ticket to a new lingering session, which blocks the name for ttl_ms. This timer
 * replaces `earlier` and lasts at least as long, so a name never has more than one. */
static void start_timer(struct registry *r, struct lock *plain, struct lock *earlier)
{
    struct lock_session_terms session = {.node_id = plain->record.node_id,
                                         .ttl_ms = plain->session->terms.ttl_ms,
                                         .state = LOCK_SESSION_LINGERS};
    struct lock_terms terms = locks_terms_of(plain);
    struct lock *timer;

    if (earlier != NULL) {
        if (earlier->session->terms.ttl_ms > session.ttl_ms) {
            session.ttl_ms = earlier->session->terms.ttl_ms;
        }
        remove_ticket(r, earlier);
    }
    terms.stage = LOCK_PLAIN_LOST;
    timer = locks_add(r->locks, locks_add_session(r->locks, &session), &terms, r->revision);
    timer->lost_ms = r->log_time_ms;
    remove_ticket(r, plain);
}

/* Handles the loss of a plain entry, whose holder never sends a release. If the holder leads an
 * election, it stops working within one ttl_ms. */
static void take_from_plain(struct registry *r, const struct record_key *name,
                            const struct lock_queue *q)
{
    struct lock *l = q->holder;
    const bool has_room = q->count < LOCKS_QUEUE_MAX && locks_fit(r->locks, name);

    if (l->session->terms.ttl_ms == 0) {
        remove_ticket(r, l);
    } else if (has_room && is_legacy_leader(r, l->record.node_id)) {
        l = registry_locks_set_stage(r, l, LOCK_PLAIN_LOST);
        l->lost_ms = r->log_time_ms;
    } else {
        start_timer(r, l, q->timer);
    }
}

void registry_locks_note_change(struct registry *r, const struct record_key *name,
                                const struct singleton_loss *loss)
{
    const struct lock_queue q = registry_locks_queue(r, name);
    struct lock *lost;

    if (q.count == 0) {
        return;
    }
    registry_locks_touch(r, name);
    if (q.holder == NULL) {
        return;
    }
    if (q.holder->stage == LOCK_PLAIN) {
        take_from_plain(r, name, &q);
        return;
    }
    lost = registry_locks_set_stage(r, q.holder, LOCK_LOST);
    lost->lost_ms = r->log_time_ms;
    registry_locks_tell(r, lost);
    registry_recording_note_loss(r, lost, loss);
    r->locking.stats.lost++;
}

/* --- Grants ----------------------------------------------------------------------------- */

void registry_locks_grant(struct registry *r, struct lock *l)
{
    const struct lock_terms terms = {.token = r->revision + 1, .stage = LOCK_HOLDS};
    const bool was_chosen = l->is_chosen;
    const struct lock *held = locks_change(r->locks, l, &terms, r->revision);
    const struct record_key name = ticket_key_name(&held->record);
    const struct command put = {.op = COMMAND_PUT,
                                .env_id = name.env_id,
                                .name = name.name,
                                .name_len = name.name_len,
                                .node_id = held->record.node_id,
                                .process_id = held->record.process_id};
    const bool has_waited = held->number <= r->locking.answered;
    struct registry_change change;

    registry_change_init(r, &put, &change);
    registry_change_entry(r, &change, terms.token);
    registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS);
    registry_heap_sweep(r->kept, REGISTRY_SWEEP_OBJECTS);
    registry_recording_note_grant(r, held, has_waited, was_chosen);
    if (has_waited) {
        registry_locks_tell(r, held);
    }
    r->locking.stats.granted++;
}

/* Keeps a ticket for a plain entry while other tickets wait for the name. The entry of a legacy
 * leader keeps its ticket after that, because a candidate that has seen this leader may return. */
static void follow_entry(struct registry *r, const struct record_key *name,
                         const struct owner *owner, const struct lock_queue *q)
{
    const struct lock_terms terms = {.name = *name,
                                     .process_id = owner->process_id,
                                     .token = owner->revision,
                                     .stage = LOCK_PLAIN};

    if (q->holder == NULL) {
        if (q->waiter != NULL) {
            struct lock_session *s = registry_locks_open_session(r, owner->node_id);

            locks_add(r->locks, s, &terms, r->revision);
        }
    } else if (q->holder->stage == LOCK_PLAIN && q->waiter == NULL &&
               !is_legacy_leader(r, owner->node_id)) {
        remove_ticket(r, q->holder);
    }
}

/* A process that has registered the name would wait for itself. It gets the lock instead. */
static struct lock *choose_owner(struct registry *r, const struct entry *e,
                                 const struct lock_queue *q)
{
    struct lock *own;

    if (q->formers > 0 || (q->holder != NULL && lock_has_entry(q->holder))) {
        return NULL;
    }
    own = registry_locks_find_own(r, e);
    if (own != NULL && q->holder != NULL) {
        remove_ticket(r, q->holder);
    }
    if (own != NULL && q->waiter != NULL && q->waiter != own && q->waiter->is_chosen) {
        registry_locks_set_stage(r, q->waiter, LOCK_WAITS); /* the choice ends with this grant */
    }
    return own;
}

/* Passes over the waiters that are drained or have disconnected, beginning with the first one. */
static struct lock *choose_waiter(struct registry *r, struct lock *l)
{
    struct lock_index *index = l->index;

    for (; l != NULL && l->stage == LOCK_WAITS; l = locks_first_waiter(index)) {
        if (lock_session_reserves(l->session)) {
            return NULL; /* the end of the roll call touches the name again */
        }
        if (registry_drains_withhold(r, l)) {
            registry_locks_set_stage(r, l, LOCK_WITHHELD);
        } else if (l->session->terms.presence == LOCK_CLIENT_AWAY) {
            registry_locks_set_stage(r, l, LOCK_PASSED);
        } else {
            return l;
        }
    }
    return NULL;
}

/* Returns the ticket that gets the name now, or NULL. */
static struct lock *choose_next(struct registry *r, const struct record_key *name)
{
    struct entry e = {.env_id = name->env_id, .name = name->name, .name_len = name->name_len};
    struct lock_queue q = registry_locks_queue(r, name);
    struct lock *own;

    /* A legacy leader never requests locks. A node that does may keep its lease forever while it
     * waits for the name, so a timer has to end its lost plain ticket. */
    while (q.stray != NULL) {
        start_timer(r, q.stray, q.timer);
        q = registry_locks_queue(r, name);
    }
    if (r->revision == UINT64_MAX || pauses_find(&r->pauses, name) != NULL) {
        return NULL;
    }
    if (!registry_find(r, e.env_id, e.name, e.name_len, &e.owner)) {
        if (q.formers > 0 || q.waiter == NULL) {
            return NULL;
        }
        return choose_waiter(r, q.waiter);
    }
    own = choose_owner(r, &e, &q);
    if (own == NULL) {
        follow_entry(r, name, &e.owner, &q);
    }
    return own;
}

static void count_handover(struct registry *r, const struct lock *next, uint64_t since_ms)
{
    if (next->number <= r->locking.answered) {
        histogram_add(&r->locking.stats.handover, (r->log_time_ms - since_ms) * NS_PER_MS);
    }
}

void registry_locks_grant_touched(struct registry *r)
{
    struct buf *due = &r->locking.due;
    bool has_granted = false;
    struct cursor in;

    if (due->len == 0) {
        return;
    }
    if (r->history != NULL) {
        history_set_mark(r->history, registry_marks_current(r));
        history_commit(r->history, r->revision);
    }
    cursor_init(&in, due->data, due->len);
    while (cursor_left(&in) > 0) {
        const uint64_t since_ms = cursor_u64(&in);
        struct record_key name = {.env_id = cursor_u64(&in)};
        struct lock *next;

        name.name_len = cursor_u16(&in);
        name.name = (const char *)cursor_bytes(&in, name.name_len);
        next = choose_next(r, &name);
        if (next != NULL) {
            count_handover(r, next, since_ms);
            registry_locks_grant(r, next);
            has_granted = true;
        }
    }
    buf_reset(due);
    if (has_granted) {
        r->revision++;
    }
}

void registry_locks_settle(struct registry *r)
{
    if (r->locking.due.len > 0 && r->history != NULL) {
        history_forget_cause(r->history);
    }
    r->locking.answered = UINT64_MAX;
    registry_locks_grant_touched(r);
    singletons_settle(&r->singletons);
}
