#include "client/c/lock/locker.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/cluster_switch.h"
#include "client/c/mirror/mirror.h"

/* Condition variables do not count the time in which the machine is suspended, but deadlines do. So
 * the lease clock and the wall clock are read at this interval. */
enum { CLOCK_POLL_INTERVAL_MS = 500 };

struct callsign_lock {
    struct ticket ticket;
    struct locker *locker;
    /* NULL after it was called, or if locker_take() waits for the grant itself. */
    callsign_grant_cb on_grant;
    callsign_lock_cb on_lost; /* NULL: it was called, or there is none */
    void *data;
    _Atomic(uint64_t) token; /* the fencing token, or 0 until the work begins */
    pthread_cond_t *waiter;  /* wakes the call that takes the lock; NULL: it has returned */
    struct list news;        /* link in locker.news */
    struct list former;      /* link in locker.former */
    char name[];
};

static struct callsign_lock *lock_of(struct ticket *t)
{
    return LIST_ENTRY(t, struct callsign_lock, ticket);
}

static void enter_locker(struct locker *l)
{
    (void)pthread_mutex_lock(&l->mutex);
}

static void leave_locker(struct locker *l)
{
    locker_wake(l);
    (void)pthread_mutex_unlock(&l->mutex);
}

/* Leaves the locker, and frees it if this was its last user. */
static void drop_locker(struct locker *l)
{
    const bool is_last = --l->users == 0;

    leave_locker(l);
    if (!is_last) {
        return;
    }
    tickets_fini(&l->tickets);
    for (unsigned i = 0; i < LOCKER_THREADS_N; i++) {
        (void)pthread_cond_destroy(&l->wakes[i]);
    }
    (void)pthread_cond_destroy(&l->progress);
    (void)pthread_mutex_destroy(&l->mutex);
    cancel_fini(&l->cancel);
    free(l);
}

/* Returns what the wall clock has gained on the lease clock since the last call. The lease clock is
 * read twice, so that an interruption of this thread is no gain. */
static int64_t measure_jump_ms(struct locker *l)
{
    const int64_t before_ms = (int64_t)clock_now_ms();
    const int64_t wall_ms = (int64_t)clock_wall_ms();
    const int64_t after_ms = (int64_t)clock_now_ms();
    const int64_t jump_ms = wall_ms - after_ms - l->wall_lead_ms;

    l->wall_lead_ms = wall_ms - before_ms;
    return jump_ms;
}

/* The lease clock of a paused virtual machine may stand still. Only its wall clock is set later. */
static void notice_jump(struct locker *l)
{
    const int64_t jump_ms = measure_jump_ms(l);

    if (jump_ms >= TICKETS_JUMP_MIN_MS) {
        tickets_note_jump(&l->tickets, (uint64_t)jump_ms, clock_now_ms());
        locker_wake(l);
    }
}

static void copy_refusal(const struct ticket *t, struct callsign_answer *a)
{
    if (t->refusal != NULL) {
        *a = *t->refusal;
    } else {
        (void)call_finish(a, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
}

static void describe_grant(const struct callsign_lock *lock, struct callsign_answer *a)
{
    const struct ticket *t = &lock->ticket;

    (void)call_finish(a, CALLSIGN_DONE, "", "");
    a->created = a->has_entry = a->has_revision = true;
    a->revision = t->token;
    a->entry = (struct callsign_entry){.node_id = lock->locker->node_id,
                                       .process_id = t->item.process_id,
                                       .env_id = t->item.env_id,
                                       .revision = t->token};
    memcpy(a->entry.name, lock->name, strlen(lock->name) + 1);
    mirror_raise(transport_seen(lock->locker->c.transport), t->token);
}

/* Whether the lock is granted or refused; then `a` says which. */
static bool decide_lock(struct callsign_lock *lock, struct callsign_answer *a)
{
    notice_jump(lock->locker);
    if (tickets_begin(&lock->locker->tickets, &lock->ticket, clock_now_ms())) {
        atomic_store(&lock->token, lock->ticket.token);
        describe_grant(lock, a);
        return true;
    }
    if (lock->ticket.state == TICKET_REFUSED) {
        copy_refusal(&lock->ticket, a);
        return true;
    }
    return false;
}

/* --- The notifier ------------------------------------------------------------------------ */

static void on_ticket_news(void *data, struct ticket *t)
{
    struct locker *l = data;
    struct callsign_lock *lock = lock_of(t);

    if (lock->waiter != NULL) {
        (void)pthread_cond_signal(lock->waiter);
    } else if (!list_linked(&lock->news)) {
        list_push_back(&l->news, &lock->news);
    }
}

/* Runs the pending callback of the lock without the mutex. The callback may release the lock. */
static void notify_program(struct locker *l, struct callsign_lock *lock)
{
    const callsign_grant_cb on_grant = lock->on_grant;
    const callsign_lock_cb on_lost = lock->on_lost;
    struct callsign_answer a = {.has_entry = false};
    void *data = lock->data;

    l->calling = lock;
    if (on_grant != NULL && decide_lock(lock, &a)) {
        lock->on_grant = NULL;
        leave_locker(l);
        on_grant(data, lock, &a);
        enter_locker(l);
    } else if (on_lost != NULL && lock->ticket.state == TICKET_LOST) {
        lock->on_lost = NULL;
        leave_locker(l);
        on_lost(data, lock);
        enter_locker(l);
    }
    l->calling = NULL;
    (void)pthread_cond_broadcast(&l->progress);
}

static void *run_notifier(void *data)
{
    struct locker *l = data;

    enter_locker(l);
    while (!l->is_closed || !list_empty(&l->news)) {
        const uint64_t now_ms = clock_now_ms();
        const uint64_t due_ms = l->tickets.due_ms;

        if (now_ms >= due_ms) {
            tickets_tick(&l->tickets, now_ms);
            locker_wake(l);
        } else if (!list_empty(&l->news)) {
            notify_program(l, LIST_ENTRY(list_pop_front(&l->news), struct callsign_lock, news));
        } else {
            l->notifier_ms = UINT64_MAX;
            if (due_ms != UINT64_MAX) {
                l->notifier_ms = MIN(due_ms, now_ms + CLOCK_POLL_INTERVAL_MS);
            }
            (void)transport_wait(&l->wakes[LOCKER_NOTIFIER], &l->mutex, l->notifier_ms);
            notice_jump(l);
        }
    }
    leave_locker(l);
    return NULL;
}

void locker_wake(struct locker *l)
{
    struct tickets *s = &l->tickets;

    if (!list_empty(&l->news) || s->due_ms < l->notifier_ms) {
        (void)pthread_cond_signal(&l->wakes[LOCKER_NOTIFIER]);
    }
    if (s->needs_list || !list_empty(&s->acquires) || !list_empty(&s->releases)) {
        (void)pthread_cond_signal(&l->wakes[LOCKER_SENDER]);
    }
    if (s->needs_heartbeat && !l->is_closed) {
        l->owner.hurry(l->owner.data);
    }
    s->needs_heartbeat = false;
}

/* --- For the keeper ---------------------------------------------------------------------- */

struct locker *locker_new(const struct callsign *c, const struct callsign_node *node,
                          const struct locker_owner *owner)
{
    struct locker *l = calloc(1, sizeof(*l));

    if (l == NULL) {
        return NULL;
    }
    cancel_init(&l->cancel, NULL);
    l->c = call_detach(c, &l->cancel);
    l->owner = *owner;
    l->node_id = node->node_id;
    l->users = 1;
    (void)measure_jump_ms(l);
    (void)pthread_mutex_init(&l->mutex, NULL);
    for (unsigned i = 0; i < LOCKER_THREADS_N; i++) {
        thread_cond_init(&l->wakes[i]);
    }
    thread_cond_init(&l->progress);
    tickets_init(&l->tickets, node->ttl_ms, on_ticket_news, l);
    list_init(&l->news);
    list_init(&l->former);
    list_init(&l->releasing);
    return l;
}

void locker_renew(struct locker *l, const struct lease_beat *beat)
{
    enter_locker(l);
    if (beat->switches == cluster_switch_count(&l->c)) {
        tickets_renew(&l->tickets, beat, clock_now_ms());
    }
    l->renewals++;
    (void)pthread_cond_signal(&l->wakes[LOCKER_LISTENER]);
    leave_locker(l);
}

void locker_lose(struct locker *l, const struct callsign_answer *end)
{
    enter_locker(l);
    if (end != NULL) {
        l->end = *end;
        tickets_refuse_all(&l->tickets, end);
    }
    tickets_lose_lease(&l->tickets);
    leave_locker(l);
}

static void on_locker_switch(void *data)
{
    struct locker *l = data;
    const struct list *all = &l->tickets.all;

    enter_locker(l);
    tickets_note_move(&l->tickets, clock_now_ms());
    for (struct list *at = all->next; at != all; at = at->next) {
        struct callsign_lock *lock = lock_of(LIST_ENTRY(at, struct ticket, link));

        if (lock->ticket.state == TICKET_LOST && !list_linked(&lock->former)) {
            list_push_back(&l->former, &lock->former);
        }
    }
    leave_locker(l);
}

static bool has_former_grant(void *data, const struct switch_listener_grant *grant)
{
    struct locker *l = data;
    bool is_found = false;

    enter_locker(l);
    for (struct list *at = l->former.next; at != &l->former && !is_found; at = at->next) {
        const struct ticket *t = &LIST_ENTRY(at, struct callsign_lock, former)->ticket;

        is_found = t->token == grant->token && t->item.env_id == grant->env_id &&
                   strcmp(t->item.name, grant->name) == 0;
    }
    leave_locker(l);
    return is_found;
}

struct switch_listener locker_switch_listener(struct locker *l)
{
    return (struct switch_listener){
        .on_switch = on_locker_switch, .has_former_grant = has_former_grant, .data = l};
}

struct tickets_past locker_past(struct locker *l)
{
    struct tickets_past past;

    enter_locker(l);
    past = l->tickets.past;
    leave_locker(l);
    return past;
}

bool locker_has_foreign(struct locker *l)
{
    bool has_foreign;

    enter_locker(l);
    has_foreign = l->tickets.has_foreign;
    leave_locker(l);
    return has_foreign;
}

void locker_keep_quiet(struct locker *l, uint64_t until_ms)
{
    enter_locker(l);
    if (until_ms > l->tickets.past.quiet_ms) {
        l->tickets.past.quiet_ms = until_ms;
    }
    leave_locker(l);
}

void locker_delay_poll(struct locker *l, uint32_t delay_ms)
{
    enter_locker(l);
    l->poll_delay_ms = delay_ms;
    leave_locker(l);
}

void locker_replace_delayed_poll(struct locker *l)
{
    enter_locker(l);
    if (clock_now_ms() < l->first_poll_ms) {
        l->tickets.needs_list = true;
        locker_wake(l);
    }
    while (clock_now_ms() < l->first_poll_ms && (l->tickets.needs_list || l->is_listing)) {
        (void)transport_wait(&l->progress, &l->mutex, l->first_poll_ms);
    }
    leave_locker(l);
}

static bool has_ticket(struct locker *l, enum ticket_state state)
{
    const struct list *all = &l->tickets.all;

    for (struct list *at = all->next; at != all; at = at->next) {
        if (LIST_ENTRY(at, struct ticket, link)->state == state) {
            return true;
        }
    }
    return false;
}

bool locker_minds_foreign(struct locker *l)
{
    bool minds = false;

    enter_locker(l);
    if (l->tickets.has_foreign) {
        minds = !list_empty(&l->tickets.waiters) || !has_ticket(l, TICKET_HELD);
    }
    leave_locker(l);
    return minds;
}

bool locker_close(struct locker *l)
{
    bool has_notifier, has_work;

    enter_locker(l);
    (void)call_finish(&l->end, CALLSIGN_UNAVAILABLE, "cancelled", "the keeper was stopped");
    tickets_refuse_all(&l->tickets, &l->end);
    tickets_lose_all(&l->tickets);
    l->is_closed = true;
    has_notifier = l->threads_count > LOCKER_NOTIFIER;
    (void)pthread_cond_signal(&l->wakes[LOCKER_NOTIFIER]);
    leave_locker(l);
    if (has_notifier) {
        (void)pthread_join(l->threads[LOCKER_NOTIFIER], NULL);
    }
    enter_locker(l);
    has_work = has_ticket(l, TICKET_LOST);
    leave_locker(l);
    return has_work;
}

void locker_flush(struct locker *l)
{
    enter_locker(l);
    while (l->failure.result == CALLSIGN_DONE &&
           !(list_empty(&l->tickets.releases) && list_empty(&l->releasing))) {
        (void)pthread_cond_wait(&l->progress, &l->mutex);
    }
    leave_locker(l);
}

void locker_stop(struct locker *l)
{
    enter_locker(l);
    l->is_stopped = true;
    (void)pthread_cond_signal(&l->wakes[LOCKER_SENDER]);
    (void)pthread_cond_signal(&l->wakes[LOCKER_LISTENER]);
    leave_locker(l);
    cancel_set(&l->cancel);
    for (unsigned i = 0; i < l->threads_count && i != LOCKER_NOTIFIER; i++) {
        (void)pthread_join(l->threads[i], NULL);
    }
}

void locker_free(struct locker *l)
{
    if (l != NULL) {
        enter_locker(l);
        drop_locker(l);
    }
}

/* --- Taking a lock ----------------------------------------------------------------------- */

static bool start_threads(struct locker *l)
{
    static void *(*const functions[LOCKER_THREADS_N])(void *data) = {
        [LOCKER_SENDER] = locker_run_sender,
        [LOCKER_LISTENER] = locker_run_listener,
        [LOCKER_NOTIFIER] = run_notifier,
    };

    for (; l->threads_count < LOCKER_THREADS_N; l->threads_count++) {
        const unsigned i = l->threads_count;

        if (thread_create(&l->threads[i], NULL, functions[i], l) != 0) {
            return false;
        }
    }
    return true;
}

/* Creates a lock and queues its acquire. Returns NULL after an error, which it writes to `a`. */
static struct callsign_lock *add_lock(struct locker *l, const struct locker_options *options,
                                      struct callsign_answer *a)
{
    const struct callsign_locking *locking = options->locking;
    const size_t bytes = strlen(locking->name) + 1;
    struct callsign_lock *lock;

    if (l->end.result != CALLSIGN_DONE) {
        *a = l->end;
        return NULL;
    }
    if (!start_threads(l)) {
        (void)call_finish(a, CALLSIGN_FAILED, "no_memory", "a thread cannot be started");
        return NULL;
    }
    lock = calloc(1, sizeof(*lock) + bytes);
    if (lock == NULL) {
        (void)call_finish(a, CALLSIGN_FAILED, "no_memory", "out of memory");
        return NULL;
    }
    memcpy(lock->name, locking->name, bytes);
    lock->ticket.item = (struct lock_call_item){
        .env_id = locking->env_id, .name = lock->name, .is_try = options->is_try};
    lock->ticket.is_single = options->is_single;
    lock->locker = l;
    lock->on_grant = options->on_grant;
    lock->on_lost = locking->on_lost;
    lock->data = locking->data;
    list_init(&lock->news);
    list_init(&lock->former);
    if (!tickets_add(&l->tickets, &lock->ticket)) {
        free(lock);
        (void)call_finish(a, CALLSIGN_FAILED, "no_memory", "out of memory");
        return NULL;
    }
    l->users++;
    return lock;
}

/* Frees the lock, and returns its queued release. The caller must decrement `users`. */
static struct tickets_release *remove_lock(struct locker *l, struct callsign_lock *lock)
{
    struct tickets_release *release = tickets_remove(&l->tickets, &lock->ticket);

    list_remove(&lock->news);
    list_remove(&lock->former);
    free(lock);
    return release;
}

/* Says why a wait has ended without a decision. */
static void explain_wait(const struct callsign_lock *lock, bool is_cancelled,
                         struct callsign_answer *a)
{
    const struct locker *l = lock->locker;
    const struct ticket *t = &lock->ticket;

    if (is_cancelled) {
        (void)call_finish_cancelled(a);
        return;
    }
    if (t->state == TICKET_GRANTED && clock_now_ms() >= l->tickets.past.quiet_ms) {
        (void)call_finish(a, CALLSIGN_UNAVAILABLE, "unreachable",
                          "the grant was not confirmed in time");
    } else if (t->state == TICKET_GRANTED && t->item.is_try) {
        (void)call_finish(a, CALLSIGN_UNAVAILABLE, "not_caught_up",
                          "the cluster was restored, and may not know a holder that still works");
    } else if (t->state == TICKET_GRANTED) {
        (void)call_finish(a, CALLSIGN_REFUSED, "name_taken",
                          "the last holder may still be working");
    } else if (t->state == TICKET_WAITING) {
        (void)call_finish(a, CALLSIGN_REFUSED, "name_taken", "the name is registered already");
    } else if (t->state == TICKET_SENT) {
        (void)call_finish(a, CALLSIGN_UNKNOWN, "outcome_unknown",
                          "the request for the lock was not answered");
    } else if (l->tickets.lease_end_ms == 0) {
        (void)call_finish(a, CALLSIGN_UNAVAILABLE, "node_down", "the node has no lease");
    } else if (t->was_answered && l->failure.result == CALLSIGN_DONE) {
        (void)call_finish(a, CALLSIGN_REFUSED, "name_claimed", "another client claims the name");
    } else {
        (void)call_finish(a, CALLSIGN_UNAVAILABLE, "unreachable", "the lock was not requested");
    }
    text_add_cause(a->message, sizeof(a->message), l->failure.message);
}

struct lock_wait {
    struct locker *locker;
    pthread_cond_t wake;
};

static void wake_lock_wait(void *data)
{
    struct lock_wait *w = data;

    enter_locker(w->locker);
    (void)pthread_cond_signal(&w->wake);
    leave_locker(w->locker);
}

static void await_decision(struct callsign_lock *lock, const struct locker_options *options,
                           struct callsign_answer *a)
{
    struct locker *l = lock->locker;

    while (!cancel_is_set(options->cancel)) {
        const uint64_t now_ms = clock_now_ms();
        const bool is_late = now_ms >= options->until_ms;

        if (decide_lock(lock, a)) {
            return;
        }
        if (is_late && (lock->ticket.was_answered || now_ms >= options->first_ms)) {
            break;
        }
        locker_wake(l);
        (void)transport_wait(lock->waiter, &l->mutex,
                             is_late ? options->first_ms : options->until_ms);
    }
    explain_wait(lock, cancel_is_set(options->cancel), a);
}

enum callsign_result locker_take(struct locker *l, const struct locker_options *options,
                                 struct callsign_lock **ret_lock, struct callsign_answer *a)
{
    struct lock_wait wait = {.locker = l};
    struct cancel_waiter waiter;
    struct callsign_lock *lock;

    thread_cond_init(&wait.wake);
    cancel_enter(options->cancel, &waiter, wake_lock_wait, &wait);
    enter_locker(l);
    l->users++;
    lock = add_lock(l, options, a);
    if (lock != NULL && options->on_grant == NULL) {
        lock->waiter = &wait.wake;
        await_decision(lock, options, a);
        lock->waiter = NULL;
    }
    if (lock != NULL && a->result == CALLSIGN_DONE) {
        *ret_lock = lock;
    } else if (lock != NULL) {
        (void)remove_lock(l, lock);
        l->users--;
    }
    leave_locker(l);
    cancel_leave(&waiter);
    (void)pthread_cond_destroy(&wait.wake);
    locker_free(l);
    return a->result;
}

/* --- A lock ------------------------------------------------------------------------------- */

static bool is_ticket_held(const struct ticket *t)
{
    return t->state == TICKET_HELD;
}

/* Returns the time until the deadline, or 0 unless the ticket `counts`. */
static uint64_t time_left_ms(const struct callsign_lock *lock,
                             bool (*counts)(const struct ticket *t))
{
    struct locker *l = lock->locker;
    const struct ticket *t = &lock->ticket;
    uint64_t now_ms, left_ms = 0;

    if (call_is_inherited(&l->c)) {
        return 0;
    }
    /* The clock is read with the mutex, so that no proof extends a deadline that was seen to have
     * passed. */
    enter_locker(l);
    notice_jump(l); /* the notifier may be in a callback */
    now_ms = clock_now_ms();
    if (counts(t) && now_ms < t->stop_ms) {
        left_ms = t->deadline_ms - now_ms;
    }
    (void)pthread_mutex_unlock(&l->mutex);
    return left_ms;
}

uint64_t locker_left_ms(const struct callsign_lock *lock)
{
    return time_left_ms(lock, is_ticket_held);
}

uint64_t locker_exclusive_ms(const struct callsign_lock *lock)
{
    return time_left_ms(lock, tickets_is_exclusive);
}

uint64_t locker_deadline_ms(const struct callsign_lock *lock)
{
    uint64_t deadline_ms;

    if (call_is_inherited(&lock->locker->c)) {
        return 0;
    }
    enter_locker(lock->locker);
    deadline_ms = lock->ticket.deadline_ms;
    leave_locker(lock->locker);
    return deadline_ms;
}

enum callsign_loss locker_loss(const struct callsign_lock *lock)
{
    struct locker *l = lock->locker;
    enum callsign_loss loss;
    uint64_t now_ms;

    if (call_is_inherited(&l->c)) {
        return CALLSIGN_LOSS_STOPPED;
    }
    enter_locker(l);
    now_ms = clock_now_ms();
    if (now_ms >= l->tickets.due_ms) {
        tickets_tick(&l->tickets, now_ms); /* the notifier may be in a callback */
    }
    loss = lock->ticket.loss;
    leave_locker(l);
    return loss;
}

uint64_t locker_token(const struct callsign_lock *lock)
{
    return atomic_load(&lock->token);
}

static bool is_notifier(const struct locker *l)
{
    return pthread_equal(pthread_self(), l->threads[LOCKER_NOTIFIER]) != 0;
}

static void await_release(struct locker *l, struct tickets_release *release,
                          struct callsign_answer *a)
{
    const uint64_t until_ms = clock_now_ms() + l->c.timeout_ms;
    struct locker_waiter w = {.release = release, .answer = a};

    thread_cond_init(&w.wake);
    release->waiter = &w;
    locker_wake(l);
    while (w.release != NULL && clock_now_ms() < until_ms) {
        (void)transport_wait(&w.wake, &l->mutex, until_ms);
    }
    if (w.release != NULL) {
        w.release->waiter = NULL;
        (void)call_finish(a, CALLSIGN_UNKNOWN, "outcome_unknown",
                          "the release was not answered yet");
        text_add_cause(a->message, sizeof(a->message), l->failure.message);
    }
    (void)pthread_cond_destroy(&w.wake);
}

enum callsign_result locker_release(struct callsign_lock *lock, struct callsign_answer *a)
{
    struct locker *l = lock->locker;
    struct callsign_answer unwanted;
    struct callsign_answer *answer = a != NULL ? a : &unwanted;
    struct tickets_release *release;
    bool may_exist;

    memset(answer, 0, sizeof(*answer));
    if (call_is_inherited(&l->c)) {
        (void)call_check(&l->c, answer, NULL, 0);
        return answer->result;
    }
    enter_locker(l);
    while (l->calling == lock && !is_notifier(l)) {
        (void)pthread_cond_wait(&l->progress, &l->mutex);
    }
    may_exist = tickets_may_exist(&lock->ticket);
    if (l->calling == lock) {
        l->calling = NULL; /* another lock may get its address */
    }
    release = remove_lock(l, lock);
    if (may_exist && l->is_stopped) {
        (void)call_finish(answer, CALLSIGN_UNAVAILABLE, "cancelled",
                          "the keeper was stopped: the lock ends with the lease");
    } else if (may_exist && release == NULL) {
        (void)call_finish(answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    } else if (may_exist && a != NULL) {
        await_release(l, release, a);
    }
    drop_locker(l);
    return answer->result;
}
