/*
 * Mirrors: a watch keeps the copy up to date (mirror.h), and a second thread shows that it is
 * fresh.
 *
 *     watch    its events change the copy -> on_event
 *     prober   asks the cluster every refresh_ms if the mirror is used, and sooner if a lookup
 *              waits for it -> run
 *
 * A lookup uses the copy if that is fresh enough, and not older than what the handle has returned
 * before. Otherwise it asks the cluster. If only the second condition fails, the missing event is
 * usually on its way, so the lookup waits for it for a moment. Without that, each response of the
 * cluster would be newer than the copy, and would make the next lookups ask the cluster, too.
 *
 * If the cluster answers but the stream brings nothing, its replica may be separated from the
 * others. Then another watch begins.
 *
 * There are two locks, because a change of the copy may take long: its table is copied when it is
 * full. Lookups do not take the lock `changing`. A thread that needs both takes `changing` first.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/cluster_switch.h"
#include "client/c/mirror/mirror.h"
#include "client/c/mirror/mirror_probe.h"
#include "client/c/watch.h"

enum {
    RESERVED_N = 4,
    CATCH_UP_MS = 5, /* a lookup waits for an event this long */
    PAUSE_MIN_MS = 2,
    LATE_MS = 100,      /* lookups do not wait for a stream that is this late */
    LATE_MAX_MS = 3000, /* a stream that is this late is replaced */
};

struct callsign_mirror {
    struct callsign inner;       /* the handle for the threads of the mirror */
    struct callsign for_callers; /* a copy of `inner` that callsign_cancel() cancels */
    struct cancel ending;        /* cancels the requests of `inner` */
    struct mirror mirror;        /* changed with `changing` held */
    atomic_bool is_used;         /* there was a lookup since the last probe */
    struct switch_listener listener;
    bool has_moved; /* the watcher began in a former cluster; needs `changing` */

    struct callsign_watch watch;
    char *prefix; /* the copy that watch.prefix points to, or NULL */
    uint32_t refresh_ms;
    callsign_change_cb on_change;
    void *data;

    pthread_t prober;
    struct callsign_watcher *watcher; /* owned by the prober; NULL: it could not be started */
    struct trouble trouble;           /* shared by successive watchers */

    pthread_mutex_t changing; /* protects `mirror`; may be held for long */
    pthread_mutex_t lock;     /* protects all members below; never held for long */
    pthread_cond_t wake;      /* the prober has something to do */
    pthread_cond_t moved;     /* the copy has reached another revision, or is fresh */
    unsigned waiting;         /* threads that wait for `moved` */
    bool stopping;
    bool hurried;      /* a thread waits for the next probe */
    bool has_failed;   /* the last probe got no response */
    uint64_t sent_ms;  /* when the last probe was sent */
    uint64_t pause_ms; /* grows while probes do not show that the copy is fresh */
    uint64_t soon_ms;  /* the earliest time for the next probe */
    uint64_t late_ms;  /* since when the stream is late; 0: it is not */
};

static void tell_waiting(struct callsign_mirror *m)
{
    if (m->waiting > 0) {
        (void)pthread_cond_broadcast(&m->moved);
    }
}

static void hurry(struct callsign_mirror *m)
{
    if (!m->hurried) {
        m->hurried = true;
        (void)pthread_cond_signal(&m->wake);
    }
}

/* --- The watch ------------------------------------------------------------------------ */

static void on_mirror_switch(void *data)
{
    struct callsign_mirror *m = data;

    (void)pthread_mutex_lock(&m->changing);
    m->has_moved = true;
    mirror_drop(&m->mirror);
    (void)pthread_mutex_lock(&m->lock);
    hurry(m);
    (void)pthread_mutex_unlock(&m->lock);
    (void)pthread_mutex_unlock(&m->changing);
}

static bool on_event(void *data, const struct callsign_event *event)
{
    struct callsign_mirror *m = data;
    bool was_filling, continues;

    (void)pthread_mutex_lock(&m->changing);
    if (m->has_moved) {
        (void)pthread_mutex_unlock(&m->changing);
        return false;
    }
    was_filling = mirror_is_filling(&m->mirror);
    continues = mirror_on_event(&m->mirror, event);
    (void)pthread_mutex_lock(&m->lock);
    if (was_filling) {
        m->late_ms = 0;
    }
    if (event->kind == CALLSIGN_EVENT_SYNCED) {
        hurry(m);
    }
    tell_waiting(m);
    (void)pthread_mutex_unlock(&m->lock);
    (void)pthread_mutex_unlock(&m->changing);
    if (m->on_change != NULL) {
        m->on_change(m->data, event);
    }
    return continues;
}

/* Whether a new watch can continue after the revision that is shown. Otherwise it begins with all
 * names. */
static bool can_continue(const struct callsign_mirror *m)
{
    return mirror_store_is_shown(&m->mirror.store) && !mirror_is_filling(&m->mirror);
}

/* With `changing` held. */
static enum callsign_result start_watch(struct callsign_mirror *m)
{
    const struct watch_owner owner = {.on_event = on_event, .data = m, .trouble = &m->trouble};
    struct callsign_watch watch = m->watch;

    watch.has_after = can_continue(m);
    if (watch.has_after) {
        watch.after = mirror_store_revision(&m->mirror.store);
        watch.mark = m->mirror.mark;
    } else if (!mirror_begin(&m->mirror)) {
        return CALLSIGN_FAILED;
    }
    return watch_start(&m->inner, &watch, &owner, &m->watcher);
}

/* Replaces the watcher. Call it without a lock. If it fails, the next probe tries again. */
static void restart_watch(struct callsign_mirror *m)
{
    const struct callsign_event reset = {.kind = CALLSIGN_EVENT_RESET};
    bool continues;

    (void)callsign_watcher_stop(m->watcher);
    m->watcher = NULL;
    (void)pthread_mutex_lock(&m->changing);
    m->has_moved = false;
    continues = can_continue(m);
    (void)pthread_mutex_unlock(&m->changing);
    if (!continues) {
        (void)on_event(m, &reset);
    }
    (void)pthread_mutex_lock(&m->changing);
    (void)start_watch(m);
    (void)pthread_mutex_unlock(&m->changing);
}

/* --- The prober ------------------------------------------------------------------------- */

/* Waits until a probe is needed. Returns false if the mirror has to stop. */
static bool await_probe_due(struct callsign_mirror *m)
{
    while (!m->stopping) {
        const uint64_t now_ms = clock_now_ms();
        uint64_t due_ms = m->soon_ms;

        if (!m->hurried && mirror_store_fresh_ms(&m->mirror.store) + m->refresh_ms > due_ms) {
            due_ms = mirror_store_fresh_ms(&m->mirror.store) + m->refresh_ms;
        }
        if (now_ms >= due_ms) {
            if (m->hurried || atomic_exchange(&m->is_used, false)) {
                m->hurried = false;
                return true;
            }
            due_ms = now_ms + m->refresh_ms;
        }
        (void)transport_wait(&m->wake, &m->lock, due_ms);
    }
    return false;
}

/* Notes whether the stream is late, although the cluster answers. */
static void note_delay(struct callsign_mirror *m, const struct mirror_probe *p, bool is_answered)
{
    const uint64_t fresh_ms = mirror_store_fresh_ms(&m->mirror.store);

    if (!is_answered || fresh_ms >= p->sent_ms) {
        m->late_ms = 0;
    } else if (m->late_ms == 0 || fresh_ms >= m->late_ms) {
        m->late_ms = p->sent_ms;
    }
}

/* How long the stream has been late. */
static uint64_t delay_ms(const struct callsign_mirror *m)
{
    const uint64_t fresh_ms = mirror_store_fresh_ms(&m->mirror.store);

    if (m->late_ms == 0 || fresh_ms >= m->late_ms) {
        return 0;
    }
    return clock_now_ms() - m->late_ms;
}

/* Sets the pause before the next probe. Often only the event after a probe shows that the copy is
 * fresh. So the pause grows only if the copy has not caught up with the previous probe either. */
static void set_pause(struct callsign_mirror *m, const struct mirror_probe *p)
{
    const uint64_t fresh_ms = mirror_store_fresh_ms(&m->mirror.store);

    if (fresh_ms >= p->sent_ms) {
        m->pause_ms = 0;
    } else if (fresh_ms >= m->sent_ms) {
        m->pause_ms = PAUSE_MIN_MS;
    } else {
        m->pause_ms = m->pause_ms * 2 + PAUSE_MIN_MS;
    }
    if (m->pause_ms > m->refresh_ms) {
        m->pause_ms = m->refresh_ms;
    }
    m->sent_ms = p->sent_ms;
    m->soon_ms = clock_now_ms() + m->pause_ms;
}

/* Processes the result of a probe. Returns false if the watch must be restarted. */
static bool take_answer(struct callsign_mirror *m, const struct mirror_probe *p, bool is_answered)
{
    bool is_usable;

    (void)pthread_mutex_lock(&m->changing);
    is_usable = !m->has_moved;
    if (is_usable && is_answered) {
        is_usable = mirror_end_probe(&m->mirror, p);
    }
    (void)pthread_mutex_lock(&m->lock);
    m->has_failed = !is_answered;
    set_pause(m, p);
    note_delay(m, p, is_answered);
    tell_waiting(m);
    if ((is_answered && m->watcher == NULL) || delay_ms(m) > LATE_MAX_MS) {
        is_usable = false;
    }
    if (!is_usable) {
        m->late_ms = 0;
    }
    (void)pthread_mutex_unlock(&m->lock);
    (void)pthread_mutex_unlock(&m->changing);
    return is_usable;
}

/* Called without a lock. */
static void probe(struct callsign_mirror *m)
{
    struct mirror_probe p;
    bool is_answered;

    (void)pthread_mutex_lock(&m->changing);
    mirror_begin_probe(&m->mirror, clock_now_ms(), &p);
    (void)pthread_mutex_unlock(&m->changing);
    is_answered = mirror_probe_ask(&m->inner, &m->watch, &p);
    if (!take_answer(m, &p, is_answered)) {
        restart_watch(m);
    }
}

static void *run(void *data)
{
    struct callsign_mirror *m = data;

    (void)pthread_mutex_lock(&m->lock);
    while (await_probe_due(m)) {
        (void)pthread_mutex_unlock(&m->lock);
        probe(m);
        (void)pthread_mutex_lock(&m->lock);
    }
    (void)pthread_mutex_unlock(&m->lock);
    return NULL;
}

/* --- Start and stop ---------------------------------------------------------------------- */

static void free_mirror(struct callsign_mirror *m)
{
    cluster_switch_remove_listener(&m->inner, &m->listener);
    mirror_fini(&m->mirror);
    (void)pthread_cond_destroy(&m->moved);
    (void)pthread_cond_destroy(&m->wake);
    (void)pthread_mutex_destroy(&m->lock);
    (void)pthread_mutex_destroy(&m->changing);
    cancel_fini(&m->ending);
    free(m->prefix);
    free(m);
}

/* Returns NULL if out of memory. */
static struct callsign_mirror *new_mirror(struct callsign *c,
                                          const struct callsign_mirroring *mirroring)
{
    struct callsign_mirror *m = calloc(1, sizeof(*m));

    if (m == NULL) {
        return NULL;
    }
    cancel_init(&m->ending, NULL);
    m->inner = call_detach(c, &m->ending);
    m->inner.is_inner = true;
    if (mirroring->timeout_ms != 0) {
        m->inner.timeout_ms = mirroring->timeout_ms;
    }
    m->for_callers = call_detach(&m->inner, c->cancel);
    mirror_init(&m->mirror, call_seen(c));
    m->mirror.has_node = mirroring->has_node;
    m->mirror.node_id = mirroring->node_id;
    m->refresh_ms =
        mirroring->refresh_ms != 0 ? mirroring->refresh_ms : CALLSIGN_REFRESH_DEFAULT_MS;
    if (mirroring->prefix != NULL) {
        m->prefix = strdup(mirroring->prefix);
    }
    m->watch = (struct callsign_watch){.env_id = mirroring->env_id,
                                       .prefix = m->prefix,
                                       .node_id = mirroring->node_id,
                                       .has_node = mirroring->has_node,
                                       .last_event = CALLSIGN_EVENT_NODE_UP};
    trouble_init(&m->trouble, c->troubles, CALLSIGN_TROUBLE_MIRROR,
                 "the mirror of '%.80s*' in environment %" PRIu64,
                 m->prefix != NULL ? m->prefix : "", mirroring->env_id);
    (void)pthread_mutex_init(&m->changing, NULL);
    (void)pthread_mutex_init(&m->lock, NULL);
    thread_cond_init(&m->wake);
    thread_cond_init(&m->moved);
    m->listener = (struct switch_listener){.on_switch = on_mirror_switch, .data = m};
    cluster_switch_add_listener(c, &m->listener);
    if (mirroring->prefix != NULL && m->prefix == NULL) {
        free_mirror(m);
        return NULL;
    }
    return m;
}

enum callsign_result callsign_mirror_start(struct callsign *c,
                                           const struct callsign_mirroring *mirroring,
                                           callsign_change_cb on_change, void *data,
                                           struct callsign_mirror **ret_mirror)
{
    struct callsign_answer a;
    struct callsign_mirror *m;
    enum callsign_result result;

    if (!call_check(c, &a, mirroring->reserved, RESERVED_N) ||
        !call_check_timeout(&a, mirroring->timeout_ms)) {
        return a.result;
    }
    m = new_mirror(c, mirroring);
    if (m == NULL) {
        return CALLSIGN_FAILED;
    }
    m->data = data;
    (void)pthread_mutex_lock(&m->changing); /* delays the first event until *ret_mirror is set */
    result = start_watch(m);
    if (result == CALLSIGN_DONE && thread_create(&m->prober, NULL, run, m) != 0) {
        result = CALLSIGN_FAILED;
    }
    if (result == CALLSIGN_DONE) {
        m->on_change = on_change;
        *ret_mirror = m;
    }
    (void)pthread_mutex_unlock(&m->changing);
    if (result != CALLSIGN_DONE) {
        (void)callsign_watcher_stop(m->watcher);
        free_mirror(m);
    }
    return result;
}

void callsign_mirror_stop(struct callsign_mirror *m)
{
    if (m == NULL || call_is_inherited(&m->inner)) {
        return;
    }
    cancel_set(&m->ending);
    (void)pthread_mutex_lock(&m->lock);
    m->stopping = true;
    (void)pthread_cond_signal(&m->wake);
    (void)pthread_mutex_unlock(&m->lock);
    (void)pthread_join(m->prober, NULL);
    (void)callsign_watcher_stop(m->watcher);
    free_mirror(m);
}

/* --- Waiting ------------------------------------------------------------------------------ */

static bool has_reached(const struct callsign_mirror *m, uint64_t revision)
{
    const struct mirror_store *s = &m->mirror.store;

    return mirror_store_is_shown(s) && mirror_store_revision(s) >= revision;
}

static void on_cancel(void *data)
{
    struct callsign_mirror *m = data;

    (void)pthread_mutex_lock(&m->lock);
    tell_waiting(m);
    (void)pthread_mutex_unlock(&m->lock);
}

enum callsign_result callsign_mirror_wait(struct callsign_mirror *m, uint64_t revision,
                                          uint32_t timeout_ms)
{
    const uint64_t until_ms = clock_now_ms() + timeout_ms;
    struct cancel_waiter waiter;
    bool is_reached;

    if (call_is_inherited(&m->inner)) {
        return CALLSIGN_INVALID;
    }
    cancel_enter(m->for_callers.cancel, &waiter, on_cancel, m);
    (void)pthread_mutex_lock(&m->lock);
    m->waiting++;
    for (;;) {
        is_reached = has_reached(m, revision) && mirror_store_fresh_ms(&m->mirror.store) != 0;
        if (is_reached || clock_now_ms() >= until_ms || cancel_is_set(m->for_callers.cancel)) {
            break;
        }
        hurry(m);
        (void)transport_wait(&m->moved, &m->lock, until_ms);
    }
    m->waiting--;
    (void)pthread_mutex_unlock(&m->lock);
    cancel_leave(&waiter);
    return is_reached ? CALLSIGN_DONE : CALLSIGN_UNAVAILABLE;
}

/* Whether the next event can soon bring the copy to a later revision. While all names are read
 * again, none can. */
static bool can_catch_up(const struct callsign_mirror *m)
{
    return mirror_store_is_shown(&m->mirror.store) && !mirror_is_filling(&m->mirror) &&
           !m->has_failed && delay_ms(m) < LATE_MS;
}

/* Waits for a moment until the copy has that revision. If that cannot be expected, returns
 * immediately. */
static void catch_up(struct callsign_mirror *m, uint64_t revision)
{
    const uint64_t until_ms = clock_now_ms() + CATCH_UP_MS;

    if (has_reached(m, revision)) {
        return;
    }
    (void)pthread_mutex_lock(&m->lock);
    m->waiting++;
    while (!has_reached(m, revision) && can_catch_up(m) && clock_now_ms() < until_ms) {
        hurry(m);
        (void)transport_wait(&m->moved, &m->lock, until_ms);
    }
    m->waiting--;
    (void)pthread_mutex_unlock(&m->lock);
}

/* --- Lookups ----------------------------------------------------------------------------- */

/* The age in milliseconds, rounded up. `now_ms` may have been read before the last probe began. */
static uint64_t age_of(uint64_t fresh_ms, uint64_t now_ms)
{
    if (fresh_ms == 0) {
        return UINT64_MAX;
    }
    if (now_ms <= fresh_ms) {
        return 1;
    }
    return now_ms - fresh_ms + 1;
}

enum use {
    USE_COPY,
    USE_LATER,   /* the copy is older than what the handle has returned */
    USE_CLUSTER, /* the copy does not have the name, or is too old */
};

static enum use find(const struct callsign_mirror *m, const char *name, uint32_t age_max_ms,
                     struct callsign_found *ret_found)
{
    struct mirror_found f;
    uint64_t age_ms;

    if (mirror_store_find(&m->mirror.store, name, &f) != MIRROR_HIT) {
        return USE_CLUSTER;
    }
    age_ms = age_of(f.fresh_ms, f.now_ms);
    if (age_ms > age_max_ms && age_max_ms != UINT32_MAX) {
        return USE_CLUSTER;
    }
    /* Read `seen` after the table, which may have replaced a newer one (mirror.h, invariant 3). */
    if (f.revision < atomic_load(m->mirror.seen)) {
        return USE_LATER;
    }
    *ret_found = (struct callsign_found){.node_id = f.owner.node_id,
                                         .process_id = f.owner.process_id,
                                         .revision = f.owner.revision,
                                         .as_of = f.revision,
                                         .age_ms = age_ms};
    return USE_COPY;
}

/* Nothing was sent while the mirror was not used. So the first lookup after that wakes the prober,
 * which would otherwise notice it up to refresh_ms later. */
static void refresh(struct callsign_mirror *m)
{
    (void)pthread_mutex_lock(&m->lock);
    if (mirror_store_is_shown(&m->mirror.store) &&
        mirror_store_fresh_ms(&m->mirror.store) + m->refresh_ms < clock_now_ms()) {
        hurry(m);
    }
    (void)pthread_mutex_unlock(&m->lock);
}

static enum callsign_result ask(struct callsign_mirror *m, const char *name,
                                struct callsign_found *ret_found, struct callsign_answer *a)
{
    const struct callsign_get get = {.env_id = m->watch.env_id, .name = name};

    refresh(m);
    (void)callsign_get(&m->for_callers, &get, a);
    if (a->result == CALLSIGN_DONE || a->result == CALLSIGN_NOT_FOUND) {
        /* Catch up before raising `seen`, so that other lookups need not wait for this revision. */
        catch_up(m, a->revision);
        mirror_raise(m->mirror.seen, a->revision);
    }
    if (a->result == CALLSIGN_DONE) {
        *ret_found = (struct callsign_found){.node_id = a->entry.node_id,
                                             .process_id = a->entry.process_id,
                                             .revision = a->entry.revision,
                                             .as_of = a->revision};
    }
    return a->result;
}

enum callsign_result callsign_mirror_get(struct callsign_mirror *m, const char *name,
                                         uint32_t age_max_ms, struct callsign_found *ret_found,
                                         struct callsign_answer *ret_answer)
{
    struct callsign_answer a;
    enum use use = USE_CLUSTER;

    if (ret_answer == NULL) {
        ret_answer = &a;
    }
    if (call_is_inherited(&m->inner)) {
        (void)call_check(&m->inner, ret_answer, NULL, 0);
        return ret_answer->result;
    }
    if (name != NULL) {
        use = find(m, name, age_max_ms, ret_found);
    }
    if (!atomic_load_explicit(&m->is_used, memory_order_relaxed)) {
        atomic_store(&m->is_used, true);
    }
    if (use == USE_LATER) {
        catch_up(m, atomic_load(m->mirror.seen));
        use = find(m, name, age_max_ms, ret_found);
    }
    if (use == USE_COPY) {
        return CALLSIGN_DONE;
    }
    return ask(m, name, ret_found, ret_answer);
}
