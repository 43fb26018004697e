/*
 * The thread that checks where the given endpoints lead. Each of its passes is one of these:
 *
 *     check_cache   once, if the first request of a command fails or is slow (cache_check.h)
 *     check_given   resolves the given names, and makes a survey if one is due
 *
 * It starts when it is first needed: with IP addresses, only after a response of another cluster.
 */
#include <sys/param.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/net/jitter.h"
#include "client/c/net/members/cache_check.h"
#include "client/c/net/members/fanout.h"
#include "client/c/net/transport_state.h"

enum {
    CALM_MS = 15000,  /* between passes while the own cluster responds */
    URGENT_MS = 2000, /* between surveys while it does not */
    JITTER_PARTS = 5,
    AWAIT_POLL_MS = 2,
    AWAIT_POLL_MAX_MS = 50,
};

static uint64_t jitter_pause_ms(uint64_t ms)
{
    return ms - jitter_below(ms / JITTER_PARTS);
}

/* --- The thread: these functions need the lock, and release it while they wait ------------ */

static void plan_resolving(struct transport *t)
{
    const struct learning *l = &t->set->learning;
    uint64_t at_ms = UINT64_MAX;

    if (l->own.cluster[0] != '\0' && learning_has_names(l) && !t->is_bound) {
        at_ms = clock_now_ms() + jitter_pause_ms(CALM_MS);
    }
    atomic_store(&t->surveyor.resolve_ms, at_ms);
}

static void check_cache(struct transport *t)
{
    struct endpoints *set = endpoints_retain(t->set);
    enum cache_check_result result;

    (void)pthread_mutex_unlock(&t->lock);
    result = cache_check_run(t->cached, set, &t->config, &t->surveyor.cancel);
    endpoints_release(set);
    (void)pthread_mutex_lock(&t->lock);
    if (atomic_load(&t->is_cache_undecided) && result != CACHE_CHECK_REFUSED) {
        if (result == CACHE_CHECK_ALL_DOWN) {
            atomic_store(&t->down_ms, clock_now_ms());
        }
        transport_replace_endpoints(t, t->cached);
        transport_tell_listeners(&t->requests);
    }
    atomic_store(&t->is_cache_undecided, false);
}

/* A name that no request has used had no address when the list arrived. */
static void match_names(struct transport *t)
{
    struct learning learning = t->set->learning;

    if (learning_match_names(&learning)) {
        transport_replace_endpoints(t, &learning);
    }
}

static void check_given(struct transport *t)
{
    struct transport_surveyor *s = &t->surveyor;
    struct endpoints *set = endpoints_retain(t->set);
    const uint64_t begun_ms = clock_now_ms();
    bool is_due = s->is_due;

    s->is_due = false;
    (void)pthread_mutex_unlock(&t->lock);
    fanout_resolve(&set->learning, &s->cancel);
    is_due |= learning_has_unfamiliar(&set->learning);
    if (is_due) {
        transport_survey(t, set);
    }
    endpoints_release(set);
    (void)pthread_mutex_lock(&t->lock);
    match_names(t);
    if (is_due) {
        const bool own_responds = atomic_load(&t->heard_ms) >= begun_ms;

        s->is_due |= atomic_load(&t->is_disputed);
        s->urgent_ms = clock_now_ms() + jitter_pause_ms(URGENT_MS);
        s->survey_ms = s->urgent_ms;
        if (own_responds) {
            s->survey_ms = clock_now_ms() + jitter_pause_ms(CALM_MS);
        }
    }
    plan_resolving(t);
}

static uint64_t next_pass_ms(const struct transport *t)
{
    if (atomic_load(&t->is_cache_undecided)) {
        return t->surveyor.cache_check_ms;
    }
    if (t->surveyor.is_due && t->set->learning.own.cluster[0] != '\0') {
        return t->surveyor.survey_ms;
    }
    return atomic_load(&t->surveyor.resolve_ms);
}

static void *run_surveyor(void *data)
{
    struct transport *t = data;
    struct transport_surveyor *s = &t->surveyor;

    (void)pthread_mutex_lock(&t->lock);
    while (!cancel_is_set(&s->cancel)) {
        const uint64_t due_ms = next_pass_ms(t);

        if (clock_now_ms() < due_ms) {
            (void)transport_wait(&s->wake, &t->lock, due_ms);
            continue;
        }
        if (atomic_load(&t->is_cache_undecided)) {
            check_cache(t);
        } else {
            check_given(t);
        }
        atomic_fetch_add(&s->passes, 1);
    }
    (void)pthread_mutex_unlock(&t->lock);
    return NULL;
}

/* With the lock held. If the thread cannot be started, the next call tries again. */
static void wake_surveyor(struct transport *t)
{
    struct transport_surveyor *s = &t->surveyor;

    if (!s->has_thread && !cancel_is_set(&s->cancel)) {
        s->has_thread = thread_create(&s->thread, NULL, run_surveyor, t) == 0;
    }
    (void)pthread_cond_signal(&s->wake);
}

/* --- For the transport -------------------------------------------------------------------- */

void transport_init_surveyor(struct transport *t)
{
    cancel_init(&t->surveyor.cancel, NULL);
    thread_cond_init(&t->surveyor.wake);
    atomic_init(&t->surveyor.resolve_ms, UINT64_MAX);
    t->surveyor.cache_check_ms = UINT64_MAX;
}

void transport_fini_surveyor(struct transport *t)
{
    struct transport_surveyor *s = &t->surveyor;

    cancel_set(&s->cancel);
    (void)pthread_mutex_lock(&t->lock);
    t->is_bound = true; /* a scout may still report another cluster */
    (void)pthread_cond_signal(&s->wake);
    (void)pthread_mutex_unlock(&t->lock);
    if (s->has_thread) {
        (void)pthread_join(s->thread, NULL);
    }
    (void)pthread_cond_destroy(&s->wake);
    cancel_fini(&s->cancel);
}

void transport_watch_names(struct transport *t)
{
    bool has_names;

    if (atomic_load(&t->surveyor.resolve_ms) == UINT64_MAX) {
        plan_resolving(t);
    }
    has_names = atomic_load(&t->surveyor.resolve_ms) != UINT64_MAX;
    if (t->surveyor.has_thread || (has_names && !list_empty(&t->listeners))) {
        wake_surveyor(t);
    }
}

void transport_request_survey(struct transport *t, bool is_urgent)
{
    struct transport_surveyor *s = &t->surveyor;

    (void)pthread_mutex_lock(&t->lock);
    if (!t->is_bound) {
        s->is_due = true;
        if (is_urgent) {
            s->survey_ms = s->urgent_ms;
        }
        wake_surveyor(t);
    }
    (void)pthread_mutex_unlock(&t->lock);
}

void transport_plan_cache_check(struct transport *t, uint64_t at_ms)
{
    (void)pthread_mutex_lock(&t->lock);
    t->surveyor.cache_check_ms = MIN(t->surveyor.cache_check_ms, at_ms);
    wake_surveyor(t);
    (void)pthread_mutex_unlock(&t->lock);
}

/* Sleeps longer each time. Returns false if the wait is over. */
static bool pause_for_surveyor(struct cancel *cancel, uint64_t until_ms, uint64_t *pause_ms)
{
    const uint64_t now_ms = clock_now_ms();

    if (now_ms >= until_ms) {
        return false;
    }
    *pause_ms = MIN(*pause_ms + AWAIT_POLL_MS, AWAIT_POLL_MAX_MS);
    return cancel_sleep(cancel, MIN(*pause_ms, until_ms - now_ms));
}

void transport_await_cache_check(struct transport *t, struct cancel *cancel, uint64_t deadline_ms)
{
    uint64_t pause_ms = 0;

    if (atomic_load(&t->is_cache_undecided)) {
        transport_plan_cache_check(t, 0);
    }
    while (atomic_load(&t->is_cache_undecided) &&
           pause_for_surveyor(cancel, deadline_ms, &pause_ms)) {
    }
}

void transport_await_pass(struct transport *t, unsigned passes, struct cancel *cancel,
                          uint64_t deadline_ms)
{
    const uint64_t until_ms = clock_now_ms() / 2 + deadline_ms / 2;
    uint64_t pause_ms = 0;

    while (!t->is_bound && atomic_load(&t->surveyor.passes) == passes &&
           pause_for_surveyor(cancel, until_ms, &pause_ms)) {
    }
}

void transport_catch_up(struct transport *t, struct cancel *cancel, uint64_t deadline_ms)
{
    const unsigned passes = atomic_load(&t->surveyor.passes);
    const uint64_t resolve_ms = atomic_load(&t->surveyor.resolve_ms);

    if (resolve_ms == UINT64_MAX || clock_now_ms() < resolve_ms) {
        return;
    }
    (void)pthread_mutex_lock(&t->lock);
    wake_surveyor(t);
    (void)pthread_mutex_unlock(&t->lock);
    if (clock_now_ms() >= resolve_ms + CALM_MS) {
        transport_await_pass(t, passes, cancel, deadline_ms);
    }
}
