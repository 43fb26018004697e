/*
 * Leaders: a node with one lock (candidate.h, locker.h). Removing the node releases the lock.
 *
 * Local mode has no locks, and does without them (lockless.h).
 */
#include "client/c/lock/lead.h"

#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/lock/candidate.h"
#include "client/c/lock/errand.h"
#include "client/c/lock/locker.h"
#include "client/c/lock/lockless.h"

enum { RESERVED_N = 2 };

/* The report that the work has started. */
struct lead_start {
    struct errand errand;
    atomic_bool is_busy; /* a thread of the work is using `errand` */
};

uint64_t callsign_lead_left_ms(const struct callsign_leadership *l)
{
    uint64_t left_ms;

    if (l->lock != NULL) {
        left_ms = locker_left_ms(l->lock);
    } else {
        left_ms = callsign_keeper_left_ms(l->keeper);
    }
    if (atomic_load(&l->stage) == CANDIDATE_LOST) {
        return 0;
    }
    return left_ms;
}

uint64_t lead_exclusive_ms(const struct callsign_leadership *l)
{
    if (l->lock == NULL) {
        return callsign_lead_left_ms(l);
    }
    return locker_exclusive_ms(l->lock);
}

enum callsign_loss callsign_lead_loss(const struct callsign_leadership *l)
{
    enum callsign_loss loss;

    if (l->lock != NULL) {
        return locker_loss(l->lock);
    }
    if (callsign_lead_left_ms(l) > 0) {
        return CALLSIGN_LOSS_NONE;
    }
    loss = atomic_load(&l->loss);
    if (loss != CALLSIGN_LOSS_NONE) {
        return loss;
    }
    /* The keeper has not reported it yet. */
    if (atomic_load(&l->keeper->end_ms) == 0) {
        return CALLSIGN_LOSS_LEASE_ENDED;
    }
    return CALLSIGN_LOSS_NO_PROOF;
}

uint64_t callsign_lead_token(const struct callsign_leadership *l)
{
    return atomic_load(&l->token);
}

void callsign_lead_report_start(const struct callsign_leadership *l)
{
    struct lead_start *start = l->start;

    if (start == NULL || call_is_inherited(&l->candidate->c)) {
        return;
    }
    if (atomic_exchange(&start->is_busy, true)) {
        return;
    }
    errand_report(&start->errand, l, NULL);
    atomic_store(&start->is_busy, false);
}

void callsign_lead_fail(const struct callsign_leadership *l, const char *reason)
{
    struct channel_ending *ending = &l->candidate->own_ending;

    if (strcmp(ending->outcome, "failed") == 0) {
        return;
    }
    ending->outcome = "failed";
    for (size_t i = 0; reason != NULL && i < CHANNEL_REASON_MAX && reason[i] != '\0'; i++) {
        ending->reason[i] = reason[i];
        if (reason[i] < ' ' || reason[i] > '~') {
            ending->reason[i] = '?';
        }
    }
}

/* Completes the ending of work that has just returned: "Outcomes" in docs/internals/clients.md. */
static void finish_ending(const struct callsign_leadership *l, uint64_t began_ms)
{
    struct candidate *k = l->candidate;
    uint64_t ended_ms = clock_now_ms();
    const enum callsign_loss loss = locker_loss(l->lock);

    if (loss == CALLSIGN_LOSS_LEASE_ENDED || loss == CALLSIGN_LOSS_NO_PROOF) {
        /* The process may have been suspended since its last proof. */
        const uint64_t deadline_ms = locker_deadline_ms(l->lock);
        const uint64_t proven_ms = deadline_ms - MIN(deadline_ms, k->lead.ttl_ms);

        ended_ms = MIN(ended_ms, proven_ms);
        callsign_lead_fail(l, "lease not renewed");
    }
    k->own_ending.duration_ms = MAX(ended_ms, began_ms) - began_ms;
}

static void on_lock_lost(void *data, struct callsign_lock *lock)
{
    candidate_lose(data, locker_loss(lock));
}

/* Called with the mutex of the locker. The thread of the candidate does not use what
 * candidate_note() changes until the keeper is stopped. */
static void on_lock_answer(void *data, const struct callsign_answer *a)
{
    struct callsign_leadership *l = data;
    struct candidate *k = l->candidate;

    if (callsign_lead_token(l) != 0 || call_is_unsupported(a)) {
        return;
    }
    candidate_note(k, a);
    if (strcmp(a->code, LOCK_CALL_DRAINED) == 0) {
        k->was_drained = true;
        if (k->on_drained != NULL) {
            k->on_drained(k->data);
        }
    }
}

/* Waits for the lock. Returns false if this node cannot lead, and writes the reason to `a`. */
static bool take_lock(struct callsign_leadership *l, struct callsign_answer *a)
{
    struct candidate *k = l->candidate;
    const struct callsign_locking locking = {
        .env_id = k->lead.env_id, .name = k->lead.name, .on_lost = on_lock_lost, .data = l};
    struct locker_options options = {.locking = &locking, .is_single = true, .cancel = k->c.cancel};

    locker_keep_quiet(l->keeper->locker, k->past.quiet_ms);
    locker_delay_poll(l->keeper->locker, k->poll_delay_ms);
    for (size_t failures = 0;; failures++) {
        const uint64_t now_ms = clock_now_ms();
        const bool is_first = k->c.until_ms == 0;

        options.first_ms = 0;
        if (is_first) {
            options.first_ms = now_ms + k->c.timeout_ms;
        }
        options.is_try = is_first && (k->lead.wait_ms == 1 || now_ms >= k->until_ms);
        options.until_ms = options.is_try ? options.first_ms : k->until_ms;
        memset(a, 0, sizeof(*a));
        if (locker_take(l->keeper->locker, &options, &l->lock, a) == CALLSIGN_DONE) {
            l->process_id = a->entry.process_id;
            atomic_store(&l->token, locker_token(l->lock));
            return true;
        }
        if (strcmp(a->code, "too_many_locks") != 0 ||
            !candidate_pause(k, transport_pause_ms(failures))) {
            return false;
        }
    }
}

/* Adds the entry to the refusal of a candidate that has waited in the queue. */
static void find_holder(struct candidate *k, struct callsign_answer *a)
{
    const struct callsign_get get = {.env_id = k->lead.env_id, .name = k->lead.name};
    struct callsign c = call_detach(&k->c, k->c.cancel);
    struct callsign_answer holder;

    c.until_ms = clock_now_ms() + CANDIDATE_WITHDRAW_MS;
    if (callsign_get(&c, &get, &holder) == CALLSIGN_DONE) {
        a->has_entry = true;
        a->entry = holder.entry;
    } else if (holder.result == CALLSIGN_NOT_FOUND && k->was_drained) {
        (void)call_finish(a, CALLSIGN_REFUSED, "name_taken",
                          "a drain of this host has kept it from the name");
    } else if (holder.result == CALLSIGN_NOT_FOUND) {
        (void)call_finish(a, CALLSIGN_REFUSED, "name_taken",
                          "the last holder may still be working");
    }
}

static bool try_with_lock(struct candidate *k, void *data, struct callsign_answer *a)
{
    const struct keeper_owner owner = {.on_lock_answer = on_lock_answer};
    struct lead_start start = {.is_busy = false};
    struct callsign_leadership l;

    (void)data;
    if (!candidate_take_node(k, &owner, &l, a)) {
        return false;
    }
    if (k->lead.reports_start) {
        l.start = &start;
    }
    if (take_lock(&l, a)) {
        const uint64_t began_ms = clock_now_ms();

        candidate_work(&l, a);
        if (a->result == CALLSIGN_DONE) {
            finish_ending(&l, began_ms);
        }
    }
    if (!call_is_inherited(&k->c)) { /* `work` may have returned in a child */
        errand_fini(&start.errand);
        k->past = locker_past(l.keeper->locker);
    }
    candidate_release(&l, a);
    if (!a->has_entry && strcmp(a->code, "name_taken") == 0) {
        find_holder(k, a);
    }
    return callsign_lead_token(&l) != 0;
}

enum callsign_result lead_run(struct callsign *c, const struct callsign_lead *lead,
                              struct lead_task *task, struct callsign_answer *ret_answer)
{
    struct candidate k = {
        .c = *c,
        .lead = *lead,
        .work = task->work,
        .data = task->data,
        .ending = task->ending,
        .on_drained = task->on_drained,
        .poll_delay_ms = task->poll_delay_ms,
        .parent = task->parent.text,
        .own_ending = {.outcome = "stopped", .has_duration = true},
        .past = task->past,
        .until_ms = UINT64_MAX,
    };

    if (lead->wait_ms != 0) {
        k.until_ms = clock_now_ms() + lead->wait_ms;
    }
    if (!call_check(c, ret_answer, lead->reserved, RESERVED_N) ||
        !call_check_name(ret_answer, lead->name) ||
        !call_check_timeout(ret_answer, lead->timeout_ms)) {
        return ret_answer->result;
    }
    if (lead->reports_start > 1) {
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "reports_start must be 0 or 1");
    }
    if (lead->role > CALLSIGN_ROLE_JOB) {
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "role must be 0, CALLSIGN_ROLE_SERVICE or CALLSIGN_ROLE_JOB");
    }
    if (lead->timeout_ms != 0) {
        k.c.timeout_ms = lead->timeout_ms;
    }
    trouble_init(&k.trouble, c->troubles, CALLSIGN_TROUBLE_LEAD, "the candidate for '%.80s'",
                 lead->name);
    if (c->local != NULL) {
        lockless_lead(&k, ret_answer);
    } else {
        candidate_repeat(&k, try_with_lock, NULL, ret_answer);
    }
    task->past = k.past;
    task->unanswered_node_id = k.unanswered_node_id;
    if (ret_answer->result != CALLSIGN_DONE && ret_answer->result != CALLSIGN_UNKNOWN &&
        cancel_is_set(c->cancel)) {
        ret_answer->has_entry = false;
        return call_finish_cancelled(ret_answer);
    }
    if (ret_answer->result != CALLSIGN_DONE) {
        text_add_cause(ret_answer->message, sizeof(ret_answer->message), k.cause);
    }
    return ret_answer->result;
}

enum callsign_result callsign_lead(struct callsign *c, const struct callsign_lead *lead,
                                   callsign_work_cb work, void *data,
                                   struct callsign_answer *ret_answer)
{
    struct lead_task task = {.work = work, .data = data, .parent = lead_parent_read()};

    return lead_run(c, lead, &task, ret_answer);
}
