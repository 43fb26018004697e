/*
 * The threads of a locker that make requests. Each holds the mutex, except during a request.
 *
 * The sender has one request at a time. So a release follows its acquire, and no acquire is
 * answered during a list. What is queued during a request goes into the next one.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/lock/locker.h"

enum {
    POLL_UNIT_MS = 1000, /* replicas wait for whole seconds */
    ALTERNATING_TTL_MIN_MS = 4 * POLL_UNIT_MS,
    /* The longest poll while a ticket waits. Only an overdue poll reveals a frozen replica. */
    WAITER_POLL_MS = 2 * POLL_UNIT_MS,
    MOMENTS_PER_TTL = 40, /* a heartbeat and a poll wait for each other for a moment */
    MOMENT_MAX_MS = 250,
};

/* The context of on_report() for one request. */
struct lock_request {
    struct locker *locker;
    uint64_t leases;      /* tickets.leases when the request was sent */
    uint64_t deadline_ms; /* the deadline that a list proves; 0: it proves none */
    size_t reports;
};

/* The backoff state of one kind of request. */
struct lock_retry {
    size_t failures;
    uint64_t at_ms;
};

struct lock_sender {
    struct locker *locker;
    struct lock_retry list, send;
    size_t singles; /* items to send one by one, after their batch was refused */
};

static void note_attempt(struct lock_retry *r, bool has_succeeded)
{
    if (has_succeeded) {
        *r = (struct lock_retry){.failures = 0};
    } else {
        r->at_ms = clock_now_ms() + transport_pause_ms(r->failures++);
    }
}

/* Whether the same request may succeed later. */
static bool is_retryable(const struct locker *l, const struct callsign_answer *a)
{
    if (strcmp(a->code, "unauthorized") == 0) {
        return transport_follows_token(l->c.transport);
    }
    return a->result != CALLSIGN_INVALID && a->result != CALLSIGN_FAILED;
}

/* Marks the lease as ended without waiting for the keeper's next heartbeat. */
static void note_lease_end(const struct lock_request *r)
{
    struct tickets *s = &r->locker->tickets;

    if (s->leases == r->leases) {
        tickets_lose_lease(s);
        s->needs_heartbeat = true;
    }
}

static void note_lock_answer(const struct lock_request *r, const struct callsign_answer *a)
{
    struct locker *l = r->locker;

    if (lock_call_lacks_lease(a)) {
        note_lease_end(r);
    }
    if (!l->is_closed && l->owner.on_answer != NULL) {
        l->owner.on_answer(l->owner.data, a);
    }
}

/* The first ticket makes the keeper send more heartbeats, and add host and pid to the node. */
static void note_first_ticket(struct locker *l)
{
    if (!l->is_used) {
        l->is_used = true;
        if (!l->is_closed) {
            l->owner.on_used(l->owner.data);
        }
    }
}

static void on_report(void *data, const struct lock_call_report *report)
{
    struct lock_request *r = data;
    struct locker *l = r->locker;

    (void)pthread_mutex_lock(&l->mutex);
    if (r->reports++ == 0) {
        note_lock_answer(r, &(struct callsign_answer){.result = CALLSIGN_DONE});
    }
    if (report->is_drained) {
        note_lock_answer(
            r, &(struct callsign_answer){.result = CALLSIGN_DONE, .code = LOCK_CALL_DRAINED});
    }
    if (report->refusal == NULL) {
        note_first_ticket(l);
    }
    if (report->refusal != NULL && lock_call_lacks_lease(report->refusal)) {
        note_lease_end(r);
    } else if (r->deadline_ms != 0 && r->leases == l->tickets.leases) {
        tickets_prove(&l->tickets, report, r->deadline_ms, clock_now_ms());
    } else {
        tickets_learn(&l->tickets, report, clock_now_ms());
    }
    locker_wake(l);
    (void)pthread_mutex_unlock(&l->mutex);
}

/* Returns a handle whose timeout is at most a third of the TTL, which leaves time for a proof. */
static struct callsign hurried_handle(const struct locker *l)
{
    struct callsign c = l->c;

    if (c.timeout_ms > l->tickets.ttl_ms / 3) {
        c.timeout_ms = l->tickets.ttl_ms / 3;
    }
    return c;
}

/* --- Lists ------------------------------------------------------------------------------- */

static void list_tickets(struct lock_sender *sender)
{
    struct locker *l = sender->locker;
    struct callsign c = hurried_handle(l);
    struct lock_call_page page = {.node_id = l->node_id, .incarnation = l->tickets.incarnation};
    struct lock_request r = {.locker = l, .leases = l->tickets.leases};
    const uint64_t histories = l->tickets.histories;
    const bool lists_changes = tickets_may_list_changes(&l->tickets);
    struct callsign_answer a;

    if (lists_changes) {
        page.has_after = true;
        page.after = l->tickets.cursor;
        r.deadline_ms = tickets_begin_changes(&l->tickets);
    } else {
        r.deadline_ms = tickets_begin_list(&l->tickets);
    }
    (void)pthread_mutex_unlock(&l->mutex);
    while (lock_call_list(&c, &page, on_report, &r, &a) == CALLSIGN_DONE && page.more) {
    }
    (void)pthread_mutex_lock(&l->mutex);
    note_lock_answer(&r, &a);
    note_attempt(&sender->list, a.result == CALLSIGN_DONE);
    if (r.leases != l->tickets.leases) {
        return;
    }
    if (a.result != CALLSIGN_DONE) {
        l->tickets.needs_list = true;
        return;
    }
    if (!lists_changes) {
        tickets_end_list(&l->tickets);
    } else if (page.has_tally && histories == l->tickets.histories) {
        tickets_end_changes(&l->tickets, &page.tally, r.deadline_ms, clock_now_ms());
    } else {
        tickets_end_changes(&l->tickets, NULL, r.deadline_ms, clock_now_ms());
    }
    tickets_advance(&l->tickets, page.after, histories);
}

struct lock_sweep {
    const struct tickets *tickets;
    struct lock_call_batch batch;
};

static void note_leftover(void *data, const struct lock_call_report *report)
{
    struct lock_sweep *sweep = data;
    const struct lock_call_item item = {
        .env_id = report->env_id, .name = report->name, .process_id = report->process_id};
    const bool fits = sweep->batch.releases_count < LOCK_CALL_ITEMS_MAX;

    if (fits && tickets_is_own(sweep->tickets, report->process_id)) {
        lock_call_add_release(&sweep->batch, &item);
    }
}

bool locker_sweep(struct locker *l, struct callsign *c, uint64_t incarnation)
{
    struct lock_call_page page = {.node_id = l->node_id, .incarnation = incarnation};
    struct lock_sweep sweep = {.tickets = &l->tickets};
    struct callsign_answer a;
    bool has_released = false;

    lock_call_init(&sweep.batch, l->node_id, incarnation);
    while (lock_call_list(c, &page, note_leftover, &sweep, &a) == CALLSIGN_DONE && page.more) {
    }
    if (sweep.batch.releases_count > 0) {
        has_released = lock_call_send(c, &sweep.batch, NULL, NULL, &a) == CALLSIGN_DONE;
    }
    lock_call_fini(&sweep.batch);
    return has_released;
}

/* --- Acquires and releases ----------------------------------------------------------------- */

static struct tickets_release *release_at(struct list *link)
{
    return LIST_ENTRY(link, struct tickets_release, link);
}

/* A request is for one incarnation, so the releases of an earlier one go first. */
static void fill_batch(struct locker *l, struct lock_call_batch *b, size_t most)
{
    struct tickets *s = &l->tickets;
    uint64_t incarnation = s->incarnation;

    if (!list_empty(&s->releases)) {
        incarnation = release_at(s->releases.next)->item.incarnation;
    }
    lock_call_init(b, l->node_id, incarnation);
    while (b->releases_count < most && !list_empty(&s->releases)) {
        struct tickets_release *release = release_at(s->releases.next);

        if (release->item.incarnation != incarnation) {
            return;
        }
        list_remove(&release->link);
        list_push_back(&l->releasing, &release->link);
        lock_call_add_release(b, &release->item);
    }
    while (incarnation == s->incarnation && b->releases_count + b->acquires_count < most) {
        const struct ticket *t = tickets_take_acquire(s);

        if (t == NULL) {
            break;
        }
        lock_call_add_acquire(b, &t->item);
    }
}

static void finish_releases(struct list *releases, const struct callsign_answer *a)
{
    struct list *at = releases->next;

    while (at != releases) {
        struct tickets_release *release = release_at(at);
        struct locker_waiter *w = release->waiter;

        at = at->next;
        if (w != NULL) {
            *w->answer = *a;
            w->release = NULL;
            (void)pthread_cond_signal(&w->wake);
        }
        free(release);
    }
    list_init(releases);
}

static void repeat_batch(struct locker *l, const struct lock_call_batch *b,
                         const struct callsign_answer *a)
{
    list_splice_back(&l->releasing, &l->tickets.releases);
    list_splice_back(&l->tickets.releases, &l->releasing);
    for (size_t i = b->acquires_count; i > 0; i--) {
        tickets_repeat(&l->tickets, b->process_ids[i - 1], a->result == CALLSIGN_UNKNOWN);
    }
}

static void refuse_batch(struct locker *l, const struct lock_call_batch *b,
                         const struct callsign_answer *a)
{
    l->tickets.needs_all |= b->releases_count > 0; /* their tickets remain */
    finish_releases(&l->releasing, a);
    for (size_t i = 0; i < b->acquires_count; i++) {
        const struct lock_call_report report = {
            .state = LOCK_CALL_REFUSED, .process_id = b->process_ids[i], .refusal = a};

        tickets_learn(&l->tickets, &report, clock_now_ms());
    }
}

/* Returns false if the request has to be repeated after a pause. */
static bool settle_batch(struct lock_sender *sender, const struct lock_call_batch *b,
                         const struct callsign_answer *a)
{
    struct locker *l = sender->locker;
    const size_t items = b->releases_count + b->acquires_count;

    if (a->result == CALLSIGN_DONE) {
        finish_releases(&l->releasing, a);
        return true;
    }
    if (is_retryable(l, a) && !call_is_unsupported(a)) {
        repeat_batch(l, b, a);
        return false;
    }
    /* One name that the token may not use must not fail the others. */
    if (items > 1 && a->result == CALLSIGN_INVALID) {
        repeat_batch(l, b, a);
        sender->singles = items;
        return true;
    }
    refuse_batch(l, b, a);
    return true;
}

static void send_batch(struct lock_sender *sender)
{
    struct locker *l = sender->locker;
    struct lock_request r = {.locker = l, .leases = l->tickets.leases};
    struct lock_call_batch b;
    struct callsign_answer a;
    struct callsign c;
    bool is_settled;

    if (sender->singles > 0) {
        fill_batch(l, &b, 1);
        sender->singles--;
    } else {
        fill_batch(l, &b, LOCK_CALL_ITEMS_MAX);
    }
    if (l->tickets.count > b.acquires_count) {
        c = hurried_handle(l);
    } else {
        c = l->c;
    }
    (void)pthread_mutex_unlock(&l->mutex);
    (void)lock_call_send(&c, &b, on_report, &r, &a);
    (void)pthread_mutex_lock(&l->mutex);
    note_lock_answer(&r, &a);
    if (a.result == CALLSIGN_DONE && !l->needs_poll) {
        l->needs_poll = true;
        if (l->poll_delay_ms != 0 && list_empty(&l->tickets.waiters)) {
            l->first_poll_ms = clock_now_ms() + l->poll_delay_ms;
        }
        (void)pthread_cond_signal(&l->wakes[LOCKER_LISTENER]);
    }
    is_settled = settle_batch(sender, &b, &a);
    note_attempt(&sender->send, is_settled && r.leases == l->tickets.leases);
    if (is_settled) {
        (void)call_finish(&l->failure, CALLSIGN_DONE, "", "");
    } else {
        l->failure = a;
    }
    lock_call_fini(&b);
    (void)pthread_cond_broadcast(&l->progress);
}

/* These two functions return when the next list or batch is due, or UINT64_MAX for never. */
static uint64_t list_due_ms(const struct lock_sender *sender)
{
    if (!sender->locker->tickets.needs_list) {
        return UINT64_MAX;
    }
    return sender->list.at_ms;
}

static uint64_t send_due_ms(const struct lock_sender *sender)
{
    const struct tickets *s = &sender->locker->tickets;
    const bool has_acquires = s->lease_end_ms != 0 && !list_empty(&s->acquires);

    if (!has_acquires && list_empty(&s->releases)) {
        return UINT64_MAX;
    }
    return sender->send.at_ms;
}

/* A replica responds to the poll when a ticket begins to wait. If it does not, it may be frozen, so
 * this ends the poll. Returns when to call it again, or UINT64_MAX for never. */
static uint64_t limit_long_poll(struct locker *l)
{
    const uint64_t now_ms = clock_now_ms();

    if (l->long_poll == NULL || list_empty(&l->tickets.waiters)) {
        return UINT64_MAX;
    }
    if (now_ms >= l->long_poll_end_ms) {
        cancel_set(l->long_poll);
        return UINT64_MAX;
    }
    l->long_poll_end_ms = MIN(l->long_poll_end_ms, now_ms + WAITER_POLL_MS);
    return l->long_poll_end_ms;
}

void *locker_run_sender(void *data)
{
    struct locker *l = data;
    struct lock_sender sender = {.locker = l};
    struct callsign_answer stopped = {.has_entry = false};

    (void)pthread_mutex_lock(&l->mutex);
    while (!l->is_stopped) {
        uint64_t due_ms;

        if (clock_now_ms() >= list_due_ms(&sender)) {
            l->is_listing = true;
            list_tickets(&sender);
            l->is_listing = false;
            (void)pthread_cond_broadcast(&l->progress);
            locker_wake(l);
        }
        if (clock_now_ms() >= send_due_ms(&sender)) {
            send_batch(&sender);
            locker_wake(l);
        }
        due_ms = limit_long_poll(l);
        due_ms = MIN(due_ms, list_due_ms(&sender));
        due_ms = MIN(due_ms, send_due_ms(&sender));
        if (!l->is_stopped && due_ms != 0) {
            (void)transport_wait(&l->wakes[LOCKER_SENDER], &l->mutex, due_ms);
        }
    }
    (void)call_finish(&stopped, CALLSIGN_UNKNOWN, "outcome_unknown",
                      "the keeper was stopped before the release was answered");
    finish_releases(&l->tickets.releases, &stopped);
    (void)pthread_mutex_unlock(&l->mutex);
    return NULL;
}

/* --- The long poll ------------------------------------------------------------------------- */

struct lock_listener {
    struct locker *locker;
    struct lock_call_page page;
    uint64_t histories; /* a copy from the tickets; a change resets `page` */
    struct lock_retry retry;
    bool has_failed;
};

/* A sixth of the TTL in whole seconds. From ALTERNATING_TTL_MIN_MS, that is at most a quarter. */
static uint32_t poll_period_ms(uint32_t ttl_ms)
{
    const uint32_t units = (ttl_ms / LOCKER_HEARTBEATS_N + POLL_UNIT_MS / 2) / POLL_UNIT_MS;

    return MAX(units, 1) * POLL_UNIT_MS;
}

static uint32_t moment_ms(uint32_t ttl_ms)
{
    return MIN(ttl_ms / MOMENTS_PER_TTL, MOMENT_MAX_MS);
}

uint32_t locker_interval_ms(uint32_t ttl_ms)
{
    if (ttl_ms < ALTERNATING_TTL_MIN_MS) {
        return ttl_ms / LOCKER_HEARTBEATS_N;
    }
    return poll_period_ms(ttl_ms) + moment_ms(ttl_ms);
}

/* With foreign tickets, the keeper chooses the times (keeper_end_crashed_run()). */
static bool alternates(const struct locker *l)
{
    return l->needs_poll && l->tickets.ttl_ms >= ALTERNATING_TTL_MIN_MS && !l->tickets.has_foreign;
}

bool locker_alternates(struct locker *l)
{
    bool result;

    (void)pthread_mutex_lock(&l->mutex);
    result = alternates(l);
    (void)pthread_mutex_unlock(&l->mutex);
    return result;
}

/* After a failure the first poll does not wait, so that the recovery is reported immediately. */
static uint32_t poll_wait_ms(const struct lock_listener *listener)
{
    const uint32_t period_ms = poll_period_ms(listener->locker->tickets.ttl_ms);

    if (listener->has_failed || listener->page.more) {
        return 0;
    }
    if (!list_empty(&listener->locker->tickets.waiters)) {
        return MIN(period_ms, WAITER_POLL_MS);
    }
    return MIN(period_ms, CALLSIGN_WAIT_MAX_MS);
}

/* After a poll without news: lends the connection to the heartbeat that would be due during the
 * next poll. If the poll was overdue, the keeper has sent that one already. */
static void yield_to_heartbeat(struct locker *l, uint64_t sent_ms, uint32_t wait_ms)
{
    const uint32_t ttl_ms = l->tickets.ttl_ms;
    const uint64_t now_ms = clock_now_ms();
    const uint64_t until_ms = now_ms + moment_ms(ttl_ms);
    const uint64_t renewals = l->renewals;
    const bool was_overdue = now_ms >= sent_ms + wait_ms + moment_ms(ttl_ms);
    const bool is_due =
        now_ms + wait_ms + ttl_ms > l->tickets.lease_end_ms + poll_period_ms(ttl_ms);

    if (!alternates(l) || was_overdue || !is_due) {
        return;
    }
    l->tickets.needs_heartbeat = true;
    locker_wake(l);
    while (!l->is_stopped && l->renewals == renewals && clock_now_ms() < until_ms) {
        (void)transport_wait(&l->wakes[LOCKER_LISTENER], &l->mutex, until_ms);
    }
}

static void send_poll(struct lock_request *r, struct lock_call_page *page,
                      struct callsign_answer *a)
{
    struct locker *l = r->locker;
    struct callsign c = hurried_handle(l);
    struct cancel cancel;

    cancel_init(&cancel, &l->cancel);
    c.cancel = &cancel;
    c.session.ttl_ms = l->tickets.ttl_ms;
    c.session.has_waiter = !list_empty(&l->tickets.waiters);
    if (page->wait_ms > WAITER_POLL_MS) {
        l->long_poll = &cancel;
        l->long_poll_end_ms = UINT64_MAX;
    }
    (void)pthread_mutex_unlock(&l->mutex);
    (void)lock_call_list(&c, page, on_report, r, a);
    (void)pthread_mutex_lock(&l->mutex);
    l->long_poll = NULL;
    cancel_fini(&cancel);
}

static void poll_tickets(struct lock_listener *listener)
{
    struct locker *l = listener->locker;
    struct lock_call_page *page = &listener->page;
    struct lock_request r = {.locker = l, .leases = l->tickets.leases};
    const uint64_t sent_ms = clock_now_ms();
    struct callsign_answer a;
    bool is_early;

    if (listener->histories != l->tickets.histories) {
        listener->histories = l->tickets.histories;
        page->has_after = page->more = false;
    }
    page->incarnation = l->tickets.incarnation;
    page->wait_ms = poll_wait_ms(listener);
    send_poll(&r, page, &a);
    note_lock_answer(&r, &a);
    if (!is_retryable(l, &a)) {
        tickets_refuse_all(&l->tickets, &a);
    }
    listener->has_failed = a.result != CALLSIGN_DONE;
    if (!listener->has_failed) {
        tickets_advance(&l->tickets, page->after, listener->histories);
    }
    /* A server that keeps answering early without news must not cause a busy loop. */
    is_early = r.reports == 0 && clock_now_ms() - sent_ms < page->wait_ms / 2;
    note_attempt(&listener->retry, !listener->has_failed && !is_early);
    if (!listener->has_failed && listener->retry.failures == 1) {
        listener->retry.at_ms = 0;
    }
    if (!listener->has_failed && !is_early && r.reports == 0 && page->wait_ms != 0) {
        yield_to_heartbeat(l, sent_ms, page->wait_ms);
    }
}

void *locker_run_listener(void *data)
{
    struct locker *l = data;
    struct lock_listener listener = {.locker = l, .page = {.node_id = l->node_id}};

    (void)pthread_mutex_lock(&l->mutex);
    while (!l->is_stopped) {
        const bool is_needed = l->needs_poll && l->tickets.lease_end_ms != 0;
        const uint64_t due_ms =
            is_needed ? MAX(listener.retry.at_ms, l->first_poll_ms) : UINT64_MAX;

        if (clock_now_ms() >= due_ms) {
            poll_tickets(&listener);
            locker_wake(l);
        } else {
            (void)transport_wait(&l->wakes[LOCKER_LISTENER], &l->mutex, due_ms);
        }
    }
    (void)pthread_mutex_unlock(&l->mutex);
    return NULL;
}
