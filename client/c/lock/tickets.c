/*
 * The life of one ticket, with a TTL of 12 s. The times of heartbeats are those at which they were
 * sent. The last one before the acquire was at 0 s, so the lease lasts until at least 12 s.
 *
 *     time    event                                     state     deadline_ms   stop_ms
 *     1 s     tickets_take_acquire()                    SENT      12 s          10.8 s
 *             tickets_learn(): the name is taken        WAITING
 *     2 s     tickets_renew(): 1 waiting                          14 s          12.8 s
 *     3 s     tickets_learn(): granted with token 19    GRANTED
 *             tickets_begin()                           HELD
 *     4 s     tickets_renew(): 1 held, tokens 19                  16 s          14.8 s
 *             the client is cut off
 *     14.8 s  tickets_tick()                            LOST
 *
 * The program now has 1.2 s to stop its work, and tickets_remove() then queues the release. A proof
 * that arrives after 14.8 s does not make the ticket HELD again.
 *
 * The grant does not move the deadline, because the client cannot know how long that response was
 * delayed. The work may begin at 3 s because at least half of the TTL is left. If the grant had
 * arrived at 9 s, with no heartbeat since 2 s, the ticket would have stayed GRANTED until the next
 * proof.
 *
 * The heartbeat at 4 s is a proof because its tally equals the client's own (matches_tally()). With
 * any other tally, the deadline stays at 14 s and `needs_list` is set. The caller then lists the
 * node's tickets. If the list shows this one as held with token 19, the deadline becomes 16 s. If a
 * list of all tickets lacks it, it is LOST immediately.
 *
 * "One heartbeat" in docs/internals/architecture.md explains why the lease outlasts the deadline.
 */
#include "client/c/lock/tickets.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/call.h"

enum {
    BUCKETS_MIN = 16,
    CLAIM_PAUSE_MS = 250,    /* pause before retrying the acquire of a claimed name */
    TOKENS_BITS = 53,        /* width of the sum of tokens in a heartbeat */
    RECENT_RELEASES_N = 256, /* a report is compared with this many releases */
    DOUBTS_MAX = 3,
};

static struct ticket *ticket_at(struct list *link)
{
    return LIST_ENTRY(link, struct ticket, link);
}

static bool is_final(const struct ticket *t)
{
    return t->state == TICKET_LOST || t->state == TICKET_REFUSED;
}

/* Whether the cluster has confirmed the ticket, and still has it as far as is known. */
static bool is_confirmed(enum ticket_state state)
{
    return state == TICKET_WAITING || state == TICKET_GRANTED || state == TICKET_HELD;
}

bool tickets_may_exist(const struct ticket *t)
{
    return t->state != TICKET_UNSENT && t->state != TICKET_REFUSED;
}

bool tickets_is_exclusive(const struct ticket *t)
{
    return t->state == TICKET_HELD || t->is_awaited;
}

bool tickets_is_own(const struct tickets *s, uint64_t process_id)
{
    return process_id > s->base_id && process_id <= s->last_id;
}

static void tick_at(struct tickets *s, uint64_t at_ms)
{
    if (at_ms < s->due_ms) {
        s->due_ms = at_ms;
    }
}

/* --- The index -------------------------------------------------------------------------- */

/* Process ids are consecutive, so they need no hash function. */
static struct ticket **slot_of(const struct tickets *s, uint64_t process_id)
{
    struct ticket **at = &s->buckets[process_id % s->buckets_count];

    while (*at != NULL && (*at)->item.process_id != process_id) {
        at = &(*at)->next;
    }
    return at;
}

static struct ticket *find_ticket(const struct tickets *s, uint64_t process_id)
{
    if (s->buckets == NULL) {
        return NULL;
    }
    return *slot_of(s, process_id);
}

static void index_ticket(struct tickets *s, struct ticket *t)
{
    t->next = NULL;
    *slot_of(s, t->item.process_id) = t;
}

static void unindex_ticket(struct tickets *s, struct ticket *t)
{
    *slot_of(s, t->item.process_id) = t->next;
    list_remove(&t->queue);
}

static bool grow_index(struct tickets *s)
{
    const size_t count = MAX(2 * s->buckets_count, BUCKETS_MIN);
    struct ticket **buckets = calloc(count, sizeof(struct ticket *));

    if (buckets == NULL) {
        return false;
    }
    free(s->buckets);
    s->buckets = buckets;
    s->buckets_count = count;
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        if (ticket_at(at)->state != TICKET_REFUSED) {
            index_ticket(s, ticket_at(at));
        }
    }
    return true;
}

/* --- The record ------------------------------------------------------------------------- */

static struct tickets_release *queued_release_at(struct list *link)
{
    return LIST_ENTRY(link, struct tickets_release, link);
}

/* Returns NULL if neither a ticket nor a recent release has the id. An older release is then
 * queued twice, which can only make a tally differ. */
static struct ticket_record *find_record(struct tickets *s, uint64_t process_id)
{
    struct ticket *t = find_ticket(s, process_id);
    struct list *at = s->releases.prev;

    if (t != NULL) {
        return &t->record;
    }
    for (unsigned i = 0; i < RECENT_RELEASES_N && at != &s->releases; i++) {
        if (queued_release_at(at)->item.process_id == process_id) {
            return &queued_release_at(at)->record;
        }
        at = at->prev;
    }
    return NULL;
}

static struct ticket_sighting sighting_of(const struct lock_call_report *r)
{
    switch (r->state) {
    case LOCK_CALL_WAITING:
        return (struct ticket_sighting){.stage = TICKET_SEEN_WAITING};
    case LOCK_CALL_HELD:
        return (struct ticket_sighting){.stage = TICKET_SEEN_HELD, .token = r->token};
    case LOCK_CALL_LOST:
        return (struct ticket_sighting){.stage = TICKET_SEEN_LOST};
    case LOCK_CALL_REFUSED:
    case LOCK_CALL_OTHER:
        break;
    }
    return (struct ticket_sighting){.stage = TICKET_UNSEEN};
}

static void count_sighting(struct lease_tally *tally, struct ticket_sighting seen)
{
    switch (seen.stage) {
    case TICKET_UNSEEN:
        break;
    case TICKET_SEEN_WAITING:
        tally->waiting++;
        break;
    case TICKET_SEEN_HELD:
        tally->held++;
        tally->tokens += seen.token;
        break;
    case TICKET_SEEN_LOST:
        tally->lost++;
        break;
    }
}

static void forget_cursor(struct tickets *s)
{
    s->has_cursor = false;
    s->histories++;
}

void tickets_advance(struct tickets *s, uint64_t cursor, uint64_t histories)
{
    if (histories == s->histories) {
        s->has_cursor = true;
        s->cursor = cursor;
    }
}

/* --- Transitions ------------------------------------------------------------------------ */

static struct tickets_release *queue_release(struct tickets *s, const struct lock_call_item *item)
{
    const size_t bytes = strlen(item->name) + 1;
    struct tickets_release *r = malloc(sizeof(*r) + bytes);

    if (r == NULL) {
        s->needs_all = true;
        return NULL;
    }
    memcpy(r->name, item->name, bytes);
    r->item = *item;
    r->item.name = r->name;
    r->item.is_try = false;
    r->record = (struct ticket_record){.latest.stage = TICKET_UNSEEN};
    r->waiter = NULL;
    list_push_back(&s->releases, &r->link);
    return r;
}

/* Retires the ticket's process id, and queues a release if the cluster may know that id. */
static struct tickets_release *withdraw(struct tickets *s, struct ticket *t)
{
    struct tickets_release *release = NULL;

    unindex_ticket(s, t);
    if (tickets_may_exist(t)) {
        release = queue_release(s, &t->item);
    }
    if (release != NULL) {
        release->record = t->record;
    }
    t->record = (struct ticket_record){.latest.stage = TICKET_UNSEEN};
    return release;
}

static void queue_acquire(struct tickets *s, struct ticket *t, struct list *queue)
{
    t->item.process_id = ++s->last_id;
    t->state = t->listed = TICKET_UNSENT;
    t->token = 0;
    t->may_have_arrived = false;
    index_ticket(s, t);
    list_push_back(queue, &t->queue);
}

static void refuse_ticket(struct tickets *s, struct ticket *t, const struct callsign_answer *why)
{
    (void)withdraw(s, t);
    t->state = TICKET_REFUSED;
    t->refusal = malloc(sizeof(*why));
    if (t->refusal != NULL) {
        *t->refusal = *why;
    }
    s->on_news(s->data, t);
}

/* Handles a ticket that can no longer be relied on. A HELD ticket becomes LOST. Any other is
 * acquired again, or refused if `is_single` is set. */
static void lose_ticket(struct tickets *s, struct ticket *t, enum callsign_loss loss)
{
    if (t->state == TICKET_HELD) {
        t->state = TICKET_LOST;
        t->loss = loss;
        s->on_news(s->data, t);
    } else if (t->is_single) {
        struct callsign_answer why = {.has_entry = false};

        (void)call_finish(&why, CALLSIGN_UNAVAILABLE, "node_down",
                          "the name or the lease was lost before the work began");
        refuse_ticket(s, t, &why);
    } else {
        (void)withdraw(s, t);
        queue_acquire(s, t, &s->acquires);
    }
}

/* Whether the heartbeat behind a deadline was sent before the last jump of the wall clock. */
static bool precedes_jump(const struct tickets *s, uint64_t deadline_ms)
{
    return s->jumped_ms != 0 && deadline_ms < s->jumped_ms + s->ttl_ms;
}

static bool has_half_left(const struct tickets *s, const struct ticket *t, uint64_t now_ms)
{
    return t->deadline_ms >= now_ms + s->ttl_ms / 2 && !precedes_jump(s, t->deadline_ms);
}

static void begin_quiet(struct tickets *s, uint64_t now_ms)
{
    s->past.quiet_ms = now_ms + s->asked_ttl_ms;
    forget_cursor(s);
}

/* Marks the ticket as GRANTED. Also checks the fencing token, which can reveal a rebuilt cluster
 * before the next heartbeat does. */
static void grant_ticket(struct tickets *s, struct ticket *t, uint64_t token, uint64_t now_ms)
{
    const bool has_jumped = token > s->past.revision && lease_is_break(s->past.revision, token);

    if (token <= t->revision || has_jumped) {
        begin_quiet(s, now_ms);
    }
    list_remove(&t->queue);
    t->state = TICKET_GRANTED;
    t->token = token;
    s->needs_heartbeat |= !has_half_left(s, t, now_ms);
    s->on_news(s->data, t);
}

static void expire_ticket(struct tickets *s, struct ticket *t, uint64_t now_ms)
{
    if (now_ms < t->stop_ms) {
        return;
    }
    t->is_awaited = false;
    if (t->state == TICKET_HELD) {
        lose_ticket(s, t, CALLSIGN_LOSS_NO_PROOF);
    }
}

/* No deadline is after the end of the lease, which may have been shortened since the proof. */
static void set_deadline(struct tickets *s, struct ticket *t, uint64_t deadline_ms)
{
    t->deadline_ms = MIN(deadline_ms, s->lease_end_ms);
    t->stop_ms = t->deadline_ms - MIN(s->ttl_ms / LEASE_STOP_AT, t->deadline_ms);
    if (t->state == TICKET_HELD) {
        tick_at(s, t->stop_ms);
    }
}

/* A shorter lease does not return the time that a jump of the wall clock has taken. */
static void shorten_deadline(struct tickets *s, struct ticket *t)
{
    const uint64_t stop_ms = t->stop_ms;

    set_deadline(s, t, s->lease_end_ms);
    t->stop_ms = MIN(t->stop_ms, stop_ms);
}

static void extend_deadline(struct tickets *s, struct ticket *t, uint64_t deadline_ms,
                            uint64_t now_ms)
{
    expire_ticket(s, t, now_ms); /* the proof may be too late */
    if (deadline_ms >= t->deadline_ms && !precedes_jump(s, deadline_ms)) {
        set_deadline(s, t, deadline_ms);
    }
    if (t->state == TICKET_GRANTED) {
        s->on_news(s->data, t);
    }
}

/* --- For the owners of tickets ------------------------------------------------------------ */

void tickets_init(struct tickets *s, uint32_t ttl_ms, tickets_news_cb on_news, void *data)
{
    /* Ids start in the lower half of their range, so that counting up cannot leave it. */
    *s = (struct tickets){.asked_ttl_ms = ttl_ms,
                          .ttl_ms = ttl_ms,
                          .on_news = on_news,
                          .data = data,
                          .base_id = lease_random_id() / 2,
                          .due_ms = UINT64_MAX};
    s->last_id = s->base_id;
    list_init(&s->all);
    list_init(&s->acquires);
    list_init(&s->paused);
    list_init(&s->waiters);
    list_init(&s->releases);
}

void tickets_fini(struct tickets *s)
{
    struct list *at = s->releases.next;

    while (at != &s->releases) {
        struct tickets_release *r = LIST_ENTRY(at, struct tickets_release, link);

        at = at->next;
        free(r);
    }
    free(s->buckets);
}

bool tickets_add(struct tickets *s, struct ticket *t)
{
    if (s->count == s->buckets_count && !grow_index(s)) {
        return false;
    }
    s->count++;
    list_push_back(&s->all, &t->link);
    queue_acquire(s, t, &s->acquires);
    return true;
}

struct tickets_release *tickets_remove(struct tickets *s, struct ticket *t)
{
    s->count--;
    list_remove(&t->link);
    if (t->state != TICKET_REFUSED) {
        return withdraw(s, t);
    }
    free(t->refusal);
    t->refusal = NULL;
    return NULL;
}

bool tickets_begin(struct tickets *s, struct ticket *t, uint64_t now_ms)
{
    if (t->state != TICKET_GRANTED) {
        return false;
    }
    if (now_ms < s->past.quiet_ms) {
        tick_at(s, s->past.quiet_ms);
        return false;
    }
    if (!has_half_left(s, t, now_ms)) {
        return false;
    }
    t->state = TICKET_HELD;
    tick_at(s, t->stop_ms);
    return true;
}

void tickets_tick(struct tickets *s, uint64_t now_ms)
{
    s->due_ms = UINT64_MAX;
    if (now_ms >= s->resume_ms) {
        list_splice_back(&s->acquires, &s->paused);
    } else {
        tick_at(s, s->resume_ms);
    }
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        struct ticket *t = ticket_at(at);

        expire_ticket(s, t, now_ms);
        if (t->state == TICKET_GRANTED) {
            s->on_news(s->data, t);
        } else if (t->state == TICKET_HELD) {
            tick_at(s, t->stop_ms);
        }
    }
}

/* The deadlines stay: a program that stops early by them would not wait for the proof. */
void tickets_note_jump(struct tickets *s, uint64_t jump_ms, uint64_t now_ms)
{
    const uint64_t earliest_ms = now_ms + TICKETS_JUMP_GRACE_MS;

    s->jumped_ms = now_ms;
    s->needs_heartbeat = true;
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        struct ticket *t = ticket_at(at);

        if (tickets_is_exclusive(t) && t->stop_ms > earliest_ms) {
            t->stop_ms -= MIN(jump_ms, t->stop_ms - earliest_ms);
            tick_at(s, t->stop_ms);
        }
    }
}

void tickets_refuse_all(struct tickets *s, const struct callsign_answer *why)
{
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        struct ticket *t = ticket_at(at);

        if (t->state != TICKET_HELD && !is_final(t)) {
            refuse_ticket(s, t, why);
        }
    }
}

void tickets_lose_all(struct tickets *s)
{
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        if (ticket_at(at)->state == TICKET_HELD) {
            lose_ticket(s, ticket_at(at), CALLSIGN_LOSS_STOPPED);
        }
    }
}

/* --- Acquires and news -------------------------------------------------------------------- */

struct ticket *tickets_take_acquire(struct tickets *s)
{
    struct ticket *t;

    if (s->lease_end_ms == 0 || list_empty(&s->acquires)) {
        return NULL;
    }
    t = LIST_ENTRY(list_pop_front(&s->acquires), struct ticket, queue);
    if (t->state == TICKET_UNSENT) {
        t->state = TICKET_SENT;
        t->item.incarnation = s->incarnation;
        set_deadline(s, t, s->lease_end_ms);
        t->revision = s->past.revision;
    }
    return t;
}

void tickets_repeat(struct tickets *s, uint64_t process_id, bool may_have_arrived)
{
    struct ticket *t = find_ticket(s, process_id);

    if (t == NULL || t->state != TICKET_SENT) {
        return;
    }
    t->may_have_arrived |= may_have_arrived;
    if (!t->may_have_arrived) {
        t->state = TICKET_UNSENT;
    }
    list_push_front(&s->acquires, &t->queue);
}

static void take_refusal(struct tickets *s, struct ticket *t, const struct callsign_answer *why,
                         uint64_t now_ms)
{
    if (t->state != TICKET_SENT) {
        return; /* a long poll has shown that an earlier attempt created the ticket */
    }
    if (!t->may_have_arrived) {
        t->state = TICKET_UNSENT; /* no release is needed */
    }
    if (t->item.is_try || strcmp(why->code, "name_claimed") != 0) {
        refuse_ticket(s, t, why);
        return;
    }
    if (list_empty(&s->paused)) {
        s->resume_ms = now_ms + CLAIM_PAUSE_MS;
        tick_at(s, s->resume_ms);
    }
    (void)withdraw(s, t);
    queue_acquire(s, t, &s->paused);
}

/* Also queues the release of a ticket that is not wanted. */
static void record_report(struct tickets *s, const struct lock_call_report *r)
{
    const struct ticket_sighting seen = sighting_of(r);
    struct ticket_record *record = find_record(s, r->process_id);

    if (record == NULL && r->name != NULL && r->state != LOCK_CALL_OTHER) {
        const struct lock_call_item item = {.env_id = r->env_id,
                                            .name = r->name,
                                            .process_id = r->process_id,
                                            .incarnation = r->incarnation};

        (void)queue_release(s, &item);
        record = find_record(s, r->process_id);
    }
    if (record == NULL) {
        s->needs_all |= r->state != LOCK_CALL_REFUSED;
    } else if (seen.stage >= record->latest.stage) {
        record->latest = seen;
    }
}

/* Responses arrive in any order, so a report never takes a ticket back to an earlier state. */
void tickets_learn(struct tickets *s, const struct lock_call_report *r, uint64_t now_ms)
{
    struct ticket *t = find_ticket(s, r->process_id);

    if (!tickets_is_own(s, r->process_id)) {
        s->has_foreign = s->lists_foreign = true;
        return;
    }
    record_report(s, r);
    if (t == NULL || t->state == TICKET_UNSENT || is_final(t)) {
        return;
    }
    if (!t->was_answered) {
        t->was_answered = true;
        s->on_news(s->data, t);
    }
    switch (r->state) {
    case LOCK_CALL_WAITING:
        if (t->state == TICKET_SENT) {
            list_remove(&t->queue);
            list_push_back(&s->waiters, &t->queue);
            t->state = TICKET_WAITING;
        }
        break;
    case LOCK_CALL_HELD:
        if (t->token == 0) {
            grant_ticket(s, t, r->token, now_ms);
        } else if (t->token != r->token) {
            lose_ticket(s, t, CALLSIGN_LOSS_REMOVED);
        }
        break;
    case LOCK_CALL_REFUSED:
        take_refusal(s, t, r->refusal, now_ms);
        break;
    case LOCK_CALL_LOST:
        t->is_awaited = t->state == TICKET_HELD;
        lose_ticket(s, t, CALLSIGN_LOSS_REMOVED);
        break;
    case LOCK_CALL_OTHER:
        lose_ticket(s, t, CALLSIGN_LOSS_REMOVED);
        break;
    }
}

/* --- Proof -------------------------------------------------------------------------------- */

static bool is_same_tally(const struct lease_tally *own, const struct lease_tally *tally)
{
    const uint64_t tokens = own->tokens & ((UINT64_C(1) << TOKENS_BITS) - 1);

    return tally->lost == own->lost && tally->held == own->held && tally->waiting == own->waiting &&
           tally->tokens == tokens;
}

static bool matches_tally(struct tickets *s, const struct lease_tally *tally)
{
    struct lease_tally own = {.held = 0};

    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        const struct ticket *t = ticket_at(at);

        if (t->state == TICKET_WAITING) {
            own.waiting++;
        } else if (t->is_awaited) {
            return false; /* only a list proves it, or shows that it is gone */
        } else if (is_confirmed(t->state)) {
            own.held++;
            own.tokens += t->token;
        }
    }
    return is_same_tally(&own, tally);
}

void tickets_renew(struct tickets *s, const struct lease_beat *beat, uint64_t now_ms)
{
    if (beat->revision != 0) {
        if (lease_is_break(s->past.revision, beat->revision)) {
            begin_quiet(s, now_ms);
        }
        s->past.revision = beat->revision;
    }
    s->incarnation = beat->incarnation;
    s->ttl_ms = beat->ttl_ms;
    s->lease_end_ms = beat->sent_ms + s->ttl_ms;
    /* In a tally, a ticket of another program could stand in for a missing one. */
    s->needs_list = s->has_foreign || !matches_tally(s, &beat->tally);
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        struct ticket *t = ticket_at(at);

        if (t->deadline_ms > s->lease_end_ms) {
            shorten_deadline(s, t);
        }
        if (!s->needs_list && is_confirmed(t->state)) {
            extend_deadline(s, t, s->lease_end_ms, now_ms);
        }
    }
}

static void forget_lease(struct tickets *s, enum callsign_loss loss)
{
    s->lease_end_ms = 0;
    s->leases++;
    forget_cursor(s);
    s->needs_list = false;
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        struct ticket *t = ticket_at(at);

        t->is_awaited = false;
        if (!is_final(t) && (t->state != TICKET_UNSENT || t->is_single)) {
            lose_ticket(s, t, loss);
        }
    }
}

void tickets_lose_lease(struct tickets *s)
{
    forget_lease(s, CALLSIGN_LOSS_LEASE_ENDED);
}

void tickets_note_move(struct tickets *s, uint64_t now_ms)
{
    forget_lease(s, CALLSIGN_LOSS_NO_PROOF);
    begin_quiet(s, now_ms);
    s->past.revision = 0;
    s->needs_heartbeat = true;
}

uint64_t tickets_begin_list(struct tickets *s)
{
    s->lists_foreign = false;
    s->needs_list = false;
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        ticket_at(at)->listed = ticket_at(at)->state;
        ticket_at(at)->record.counted.stage = TICKET_UNSEEN;
    }
    return s->lease_end_ms;
}

void tickets_prove(struct tickets *s, const struct lock_call_report *r, uint64_t deadline_ms,
                   uint64_t now_ms)
{
    struct ticket_record *record;
    struct ticket *t;

    tickets_learn(s, r, now_ms);
    record = find_record(s, r->process_id);
    if (record != NULL) {
        record->counted = sighting_of(r);
    }
    t = find_ticket(s, r->process_id);
    if (t != NULL && t->is_awaited && r->state == LOCK_CALL_LOST) {
        extend_deadline(s, t, deadline_ms, now_ms);
    }
    if (t == NULL || !is_confirmed(t->state)) {
        return;
    }
    if (r->state == LOCK_CALL_WAITING &&
        (t->listed == TICKET_GRANTED || t->listed == TICKET_HELD)) {
        lose_ticket(s, t, CALLSIGN_LOSS_REMOVED); /* the cluster has forgotten the grant */
        return;
    }
    t->listed = TICKET_UNSENT;
    extend_deadline(s, t, deadline_ms, now_ms);
}

void tickets_end_list(struct tickets *s)
{
    s->has_foreign = s->lists_foreign;
    s->needs_all = false;
    s->doubts = 0;
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        struct ticket *t = ticket_at(at);

        if (is_confirmed(t->listed) || t->listed == TICKET_LOST) {
            t->record.latest = t->record.counted;
            t->is_awaited &= t->record.counted.stage >= TICKET_SEEN_HELD;
        }
        if (is_confirmed(t->listed) && is_confirmed(t->state)) {
            lose_ticket(s, t, CALLSIGN_LOSS_REMOVED);
        }
    }
}

bool tickets_may_list_changes(const struct tickets *s)
{
    return s->has_cursor && !s->has_foreign && !s->needs_all;
}

uint64_t tickets_begin_changes(struct tickets *s)
{
    const uint64_t deadline_ms = tickets_begin_list(s);

    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        ticket_at(at)->record.counted = ticket_at(at)->record.latest;
    }
    for (struct list *at = s->releases.next; at != &s->releases; at = at->next) {
        queued_release_at(at)->record.counted = queued_release_at(at)->record.latest;
    }
    return deadline_ms;
}

static bool matches_record(struct tickets *s, const struct lease_tally *tally)
{
    struct lease_tally own = {.held = 0};

    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        count_sighting(&own, ticket_at(at)->record.counted);
    }
    for (struct list *at = s->releases.next; at != &s->releases; at = at->next) {
        count_sighting(&own, queued_release_at(at)->record.counted);
    }
    return is_same_tally(&own, tally);
}

void tickets_end_changes(struct tickets *s, const struct lease_tally *tally, uint64_t deadline_ms,
                         uint64_t now_ms)
{
    if (tally == NULL || !tickets_may_list_changes(s)) {
        s->needs_list = s->needs_all = true;
        return;
    }
    if (!matches_record(s, tally)) {
        /* The ticket of a queued release may be gone. The next batch settles that. */
        s->doubts++;
        s->needs_all = list_empty(&s->releases) || s->doubts > DOUBTS_MAX;
        s->needs_list = true;
        return;
    }
    s->doubts = 0;
    for (struct list *at = s->all.next; at != &s->all; at = at->next) {
        struct ticket *t = ticket_at(at);

        if (t->is_awaited || (is_confirmed(t->listed) && is_confirmed(t->state))) {
            extend_deadline(s, t, deadline_ms, now_ms);
        }
    }
}
