/*
 * The keeper of a lease: a thread that sends heartbeats.
 *
 *     HELD       a heartbeat every third of the lease, or after each poll for locks -> heartbeat
 *     LOST       the registry said that the lease has ended: tries to take it again until that
 *                succeeds -> take_again
 *     RETURNING  there is a new lease, and the names are being registered again -> tend_names
 *     REPLACED   a later incarnation of the node has begun: waits for its end
 *
 * If no heartbeat is answered, the keeper reports it and continues: only the registry
 * knows whether the lease has ended.
 *
 * A heartbeat may take a third of the lease over all endpoints. So a replica that accepts
 * connections but does not answer leaves time for the others. It ends when the lease does,
 * so that this is reported in time. Requests about names take no longer, because heartbeats wait
 * for them.
 *
 * A restored backup does not end a lease that it contains, but removes the names that were
 * registered later. The keeper notices it from the revision in the responses to its heartbeats, and
 * then checks all its names (notice_restore). Those responses also say when another program may
 * have replaced or removed a name (notice_changed_names).
 */
#include "client/c/keeper/keeper.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/cluster_switch.h"
#include "client/c/lock/locker.h"

enum {
    RETRY_MS = 500,
    /* Condition variables do not count the time in which the machine is suspended, but leases do.
     * So the lease clock is read at this interval. */
    CLOCK_POLL_INTERVAL_MS = 500,
};

/* REPLACED and later events need no `last_event`: they follow only features of newer programs. */
static bool is_known(const struct callsign_keeper *k, enum callsign_node_event event)
{
    uint64_t last = k->node.last_event != 0 ? k->node.last_event : CALLSIGN_NODE_HEARD;

    return k->owner.on_event != NULL && (event <= last || event >= CALLSIGN_NODE_REPLACED);
}

static void tell(struct callsign_keeper *k, enum callsign_node_event event)
{
    if (is_known(k, event)) {
        k->owner.on_event(k->owner.data, event);
    }
}

/* Reports a failed heartbeat or, if `failure` is NULL, a successful one. */
static void report_health(struct callsign_keeper *k, const struct callsign_answer *failure)
{
    if (k->owner.on_health != NULL) {
        k->owner.on_health(k->owner.data, failure);
    } else if (failure != NULL) {
        trouble_fail(&k->trouble, failure->code, failure->message);
    } else {
        trouble_recover(&k->trouble);
    }
}

/* Reports why the lease was not renewed. After a suspension or slow callback, no request failed. */
static void report_failure(struct callsign_keeper *k)
{
    struct callsign_answer failure = k->answer;

    if (failure.result == CALLSIGN_DONE) {
        (void)call_finish(&failure, CALLSIGN_UNAVAILABLE, "unreachable",
                          "the lease was not renewed for half of its TTL");
    }
    report_health(k, &failure);
}

void callsign_keeper_answer(const struct callsign_keeper *k, struct callsign_answer *ret_answer)
{
    *ret_answer = k->answer;
}

/* --- Time ------------------------------------------------------------------------- */

/* RETURNING counts too: some names are already registered again, so the program needs events. */
static bool has_lease(const struct callsign_keeper *k)
{
    return k->phase == KEEPER_HELD || k->phase == KEEPER_RETURNING;
}

uint32_t keeper_ttl_ms(const struct callsign_keeper *k)
{
    return atomic_load(&k->ttl_ms);
}

static uint64_t heartbeat_interval_ms(const struct callsign_keeper *k, uint32_t ttl_ms)
{
    const uint32_t interval_ms = ttl_ms / atomic_load(&k->heartbeats);

    if (k->alone_ms != 0) {
        return transport_jitter_ms(interval_ms); /* in step, they would hide those of another run */
    }
    if (locker_alternates(k->locker)) {
        return locker_interval_ms(ttl_ms);
    }
    return interval_ms;
}

/* Returns when EXPIRED is due if no heartbeat is answered. */
static uint64_t expiry_ms(const struct callsign_keeper *k)
{
    const uint32_t ttl_ms = keeper_ttl_ms(k);

    if (k->owner.expires_early) {
        return k->renewed_ms + ttl_ms - ttl_ms / LEASE_STOP_AT;
    }
    return k->renewed_ms + ttl_ms;
}

/* Returns when the next event is due if no heartbeat is answered, or UINT64_MAX for never. */
static uint64_t next_event_ms(const struct callsign_keeper *k)
{
    if (!has_lease(k) || k->expired) {
        return UINT64_MAX;
    }
    if (k->silent) {
        return expiry_ms(k);
    }
    return k->renewed_ms + keeper_ttl_ms(k) / 2;
}

static void tell_time(struct callsign_keeper *k)
{
    while (clock_now_ms() >= next_event_ms(k)) {
        if (!k->silent) {
            k->silent = true;
            report_failure(k);
            tell(k, CALLSIGN_NODE_SILENT);
        } else {
            k->expired = true;
            tell(k, CALLSIGN_NODE_EXPIRED);
        }
    }
}

static uint64_t next_ms(const struct callsign_keeper *k)
{
    const uint64_t event_ms = next_event_ms(k);
    const uint64_t work_ms = MIN(k->send_ms, k->tend_ms);

    return MIN(event_ms, work_ms);
}

/* Waits until something is due. Returns false if the keeper has to stop. */
static bool pause_keeper(struct callsign_keeper *k)
{
    const uint64_t until_ms = next_ms(k);
    bool stopping;

    (void)pthread_mutex_lock(&k->lock);
    for (uint64_t now = clock_now_ms(); !k->stopping && !k->beat_now && now < until_ms;
         now = clock_now_ms()) {
        (void)transport_wait(&k->wake, &k->lock, MIN(until_ms, now + CLOCK_POLL_INTERVAL_MS));
    }
    if (k->beat_now && has_lease(k)) {
        k->send_ms = 0;
    }
    k->beat_now = false;
    stopping = k->stopping;
    (void)pthread_mutex_unlock(&k->lock);
    return !stopping;
}

/* --- The lease -------------------------------------------------------------------- */

static void begin_lease(struct callsign_keeper *k, struct lease_beat beat)
{
    k->renewed_ms = beat.sent_ms;
    k->answered_ms = clock_now_ms();
    atomic_store(&k->ttl_ms, beat.ttl_ms);
    atomic_store(&k->end_ms, beat.sent_ms + beat.ttl_ms);
    atomic_store(&k->renewed_switches, k->asked_switches);
    beat.switches = k->asked_switches;
    beat.revision = 0;
    if (k->answer.has_revision) {
        beat.revision = k->answer.revision;
    }
    beat.incarnation = callsign_keeper_incarnation(k);
    locker_renew(k->locker, &beat);
}

uint64_t callsign_keeper_left_ms(const struct callsign_keeper *k)
{
    const unsigned switches = atomic_load(&k->renewed_switches);
    uint64_t end_ms = atomic_load(&k->end_ms);
    uint64_t now_ms = clock_now_ms();

    if (switches != cluster_switch_count(&k->steady)) {
        return 0;
    }
    return now_ms < end_ms && !call_is_inherited(&k->steady) ? end_ms - now_ms : 0;
}

uint64_t callsign_keeper_incarnation(const struct callsign_keeper *k)
{
    return atomic_load(&k->incarnation);
}

/* Compares the revision of the registry with that of the last response about the lease. After a
 * restore or a move, all names may be lost. A name that is still registered is not changed. */
static void notice_restore(struct callsign_keeper *k, bool has_moved)
{
    if (lease_saw_restore(&k->answer, &k->revision) || has_moved) {
        k->rolled_back = k->expects_names = true;
        holdings_lose(&k->holdings);
    }
}

/* Called after notice_restore(), so the lease has outlasted the lookups of the missing names. A new
 * lease has the number 0. */
static void notice_changed_names(struct callsign_keeper *k, uint64_t names_changed)
{
    holdings_confirm_missing(&k->holdings);
    if (names_changed != k->names_changed) {
        k->names_changed = names_changed;
        holdings_doubt(&k->holdings);
    }
}

/* Records a renewal. Like the functions below, returns the time until the next heartbeat. That is 0
 * if the request was retried for so long that the lease may have expired. */
static uint64_t renew(struct callsign_keeper *k, struct lease_beat beat)
{
    const uint64_t due_ms = beat.sent_ms + heartbeat_interval_ms(k, beat.ttl_ms);
    const uint64_t now_ms = clock_now_ms();
    const bool has_moved = k->asked_switches != atomic_load(&k->renewed_switches);
    bool must_report = has_lease(k) && (k->silent || k->refused);

    begin_lease(k, beat);
    k->silent = k->expired = k->refused = false;
    report_health(k, NULL);
    notice_restore(k, has_moved);
    notice_changed_names(k, beat.names_changed);
    if (k->phase == KEEPER_LOST) {
        k->phase = KEEPER_RETURNING;
    }
    if (k->tend_ms == UINT64_MAX) {
        k->tend_ms = 0;
    }
    if (must_report) {
        tell(k, CALLSIGN_NODE_HEARD);
    }
    return now_ms < due_ms ? due_ms - now_ms : 0;
}

static uint64_t lose(struct callsign_keeper *k)
{
    bool must_report = has_lease(k);

    k->phase = KEEPER_LOST;
    k->tend_ms = UINT64_MAX;
    atomic_store(&k->end_ms, 0);
    holdings_lose(&k->holdings);
    locker_lose(k->locker, NULL);
    if (must_report) {
        tell(k, CALLSIGN_NODE_LOST);
    }
    return 0;
}

/* Handles a failed request. The pause counts from its start, as an election may have delayed it. */
static uint64_t fail(struct callsign_keeper *k)
{
    const uint32_t period_ms = keeper_ttl_ms(k) / atomic_load(&k->heartbeats);
    const uint64_t pause_ms = transport_jitter_ms(MIN(RETRY_MS, period_ms));
    const uint64_t spent_ms = clock_now_ms() - k->asked_ms;

    k->tend_ms = UINT64_MAX; /* the next heartbeat must not wait for names */
    if (k->answer.result == CALLSIGN_INVALID || !has_lease(k)) {
        report_failure(k);
    }
    if (k->answer.result == CALLSIGN_INVALID && !k->refused && is_known(k, CALLSIGN_NODE_REFUSED)) {
        k->refused = true;
        tell(k, CALLSIGN_NODE_REFUSED);
    }
    return spent_ms < pause_ms ? pause_ms - spent_ms : 0;
}

static uint64_t give_up(struct callsign_keeper *k)
{
    k->phase = KEEPER_REPLACED;
    k->tend_ms = UINT64_MAX;
    atomic_store(&k->end_ms, 0);
    locker_lose(k->locker, &k->answer);
    tell(k, CALLSIGN_NODE_REPLACED);
    return UINT64_MAX;
}

/* Returns the timeout for a request that is sent now. */
static uint32_t patience_ms(const struct callsign_keeper *k, uint64_t now_ms)
{
    uint64_t end_ms = expiry_ms(k);
    uint64_t most_ms = keeper_ttl_ms(k) / 3;

    if (now_ms < end_ms && end_ms - now_ms < most_ms) {
        most_ms = end_ms - now_ms;
    }
    return (uint32_t)MIN(k->steady.timeout_ms, most_ms);
}

static bool owner_agrees(struct callsign_keeper *k)
{
    k->hurried.timeout_ms = patience_ms(k, clock_now_ms());
    return k->owner.on_heartbeat == NULL || k->owner.on_heartbeat(k->owner.data, &k->hurried);
}

static uint64_t heartbeat(struct callsign_keeper *k)
{
    const uint64_t incarnation = callsign_keeper_incarnation(k);
    struct lease_beat beat = {.sent_ms = clock_now_ms(), .ttl_ms = k->node.ttl_ms};
    struct callsign c = k->steady;

    c.timeout_ms = patience_ms(k, beat.sent_ms);
    c.session.ttl_ms = keeper_ttl_ms(k);
    c.session.renewed_ms = k->renewed_ms;
    switch (lease_prove(&c, k->node.node_id, incarnation, &beat, &k->answer)) {
    case CALLSIGN_DONE:
        if (!owner_agrees(k)) {
            return fail(k);
        }
        return renew(k, beat);
    case CALLSIGN_NOT_FOUND:
        return lose(k);
    case CALLSIGN_REFUSED:
        if (k->node.incarnation != 0) {
            return give_up(k);
        }
        return fail(k);
    default:
        return fail(k);
    }
}

/* Takes the lease. If k->key is set, an earlier request has begun an incarnation (may_begin), and
 * is retried with that key. The lease counts from the first request. */
static enum callsign_result take_lease(struct callsign_keeper *k, struct callsign *c)
{
    const bool repeats = k->key[0] != '\0';
    enum callsign_result result;

    if (!repeats) {
        transport_make_key(k->key);
        k->begun_ms = clock_now_ms();
    }
    result = lease_take(c, &k->node, k->node.incarnation != 0 ? k->key : NULL, &k->answer);
    if (k->node.incarnation == 0 || result == CALLSIGN_DONE ||
        (!repeats && result != CALLSIGN_UNKNOWN)) {
        k->key[0] = '\0';
    }
    if (result == CALLSIGN_DONE) {
        atomic_store(&k->incarnation, k->answer.incarnation);
        k->lease_revision = k->answer.revision;
    }
    return result;
}

/* Finds out whether a request whose response was lost has begun an incarnation. Sends its key with
 * another request, which has no effect because the lease has ended. If the cluster does not know
 * the key, it is used up: so the lost request cannot take effect later, and end the incarnation of
 * another program. */
static enum callsign_result settle_key(struct callsign_keeper *k)
{
    struct callsign_node last = k->node;

    last.incarnation = callsign_keeper_incarnation(k);
    last.timeout_ms = 0;
    return lease_take(&k->hurried, &last, k->key, &k->answer);
}

/* Whether the keeper may begin another incarnation: it must not end one that another program has
 * begun since the lease was lost. While that is not known, it asks again. */
static bool may_begin(struct callsign_keeper *k)
{
    const uint64_t now_ms = clock_now_ms();
    enum callsign_result result;

    if (k->node.incarnation == 0) {
        return true;
    }
    k->hurried.timeout_ms = patience_ms(k, now_ms);
    /* After TRANSPORT_REPEAT_MS the key may be forgotten, and the request counts as lost. */
    if (k->key[0] != '\0' && now_ms - k->begun_ms < TRANSPORT_REPEAT_MS) {
        result = settle_key(k);
        if (strcmp(k->answer.code, "idempotency_mismatch") == 0) {
            return true; /* the lost request began an incarnation; a retry returns its number */
        }
        if (result != CALLSIGN_DONE && result != CALLSIGN_REFUSED) {
            return false;
        }
    }
    k->key[0] = '\0';
    result = lease_renew(&k->hurried, k->node.node_id, callsign_keeper_incarnation(k), &k->answer);
    return result == CALLSIGN_NOT_FOUND || result == CALLSIGN_DONE;
}

static uint64_t take_again(struct callsign_keeper *k)
{
    if (!may_begin(k)) {
        if (k->answer.result == CALLSIGN_REFUSED) {
            return give_up(k);
        }
        return fail(k);
    }
    if (take_lease(k, &k->steady) != CALLSIGN_DONE) {
        return fail(k);
    }
    return renew(k, (struct lease_beat){.sent_ms = k->begun_ms, .ttl_ms = k->node.ttl_ms});
}

/* --- The thread --------------------------------------------------------------------- */

/* Reports a name that another program has replaced or removed. Returns false if there is none.
 * Afterwards k->answer is about the lease again, because it shows whether the keeper is healthy. */
static bool tell_gone_name(struct callsign_keeper *k)
{
    const struct callsign_answer last = k->answer;

    if (!keeper_forget_gone(k, &k->answer)) {
        return false;
    }
    tell(k, CALLSIGN_NODE_NAME_TAKEN);
    k->answer = last;
    return true;
}

/* Sends the next lookup. After the last one, a heartbeat confirms the names that were missing. */
static void check_names(struct callsign_keeper *k)
{
    const enum keeper_progress progress = keeper_check_doubted(k);

    if (progress == KEEPER_MORE) {
        return;
    }
    k->tend_ms = UINT64_MAX;
    if (progress == KEEPER_NOTHING && holdings_have_missing(&k->holdings)) {
        keeper_hurry(k);
    }
}

/* Sends the next request about lost, ended or doubted names. Reports RESTORED when none is lost. */
static void tend_names(struct callsign_keeper *k)
{
    enum keeper_progress progress;

    if (tell_gone_name(k)) {
        return;
    }
    k->hurried.timeout_ms = patience_ms(k, clock_now_ms());
    progress = keeper_register_lost(k);
    k->tend_ms = 0;
    if (progress == KEEPER_FAILED) {
        k->tend_ms = clock_now_ms() + transport_jitter_ms(RETRY_MS);
    }
    if (progress == KEEPER_TAKEN) {
        tell(k, CALLSIGN_NODE_NAME_TAKEN);
    }
    if (progress != KEEPER_NOTHING) {
        return;
    }
    if (k->phase == KEEPER_RETURNING || k->rolled_back) {
        k->phase = KEEPER_HELD;
        k->rolled_back = false;
        tell(k, CALLSIGN_NODE_RESTORED);
    }
    if (keeper_remove_ended(k) != KEEPER_MORE) {
        keeper_add_origin(k);
        check_names(k);
    }
}

static void *run(void *data)
{
    struct callsign_keeper *k = data;

    while (pause_keeper(k)) {
        tell_time(k);
        k->asked_switches = cluster_switch_count(&k->steady);
        if (clock_now_ms() >= k->send_ms) {
            uint64_t wait_ms;

            k->asked_ms = clock_now_ms();
            if (k->phase == KEEPER_LOST) {
                wait_ms = take_again(k);
            } else if (keeper_end_crashed_run(k)) {
                wait_ms = lose(k);
            } else {
                wait_ms = heartbeat(k);
            }
            k->send_ms = UINT64_MAX;
            if (wait_ms != UINT64_MAX) {
                k->send_ms = clock_now_ms() + wait_ms;
            }
        } else if (clock_now_ms() >= k->tend_ms) {
            tend_names(k);
        }
    }
    return NULL;
}

/* --- Beginning and end --------------------------------------------------------------- */

static void free_keeper(struct callsign_keeper *k)
{
    cluster_switch_remove_listener(&k->steady, &k->listener);
    locker_free(k->locker);
    holdings_fini(&k->holdings);
    (void)pthread_cond_destroy(&k->wake);
    (void)pthread_mutex_destroy(&k->lock);
    free(k->texts);
    free(k);
}

static const char *copy_text(char **to, const char *from)
{
    const char *copy = *to;

    if (from == NULL) {
        return NULL;
    }
    *to = stpcpy(*to, from) + 1;
    return copy;
}

/* Copies the address and the attributes. Returns false if out of memory. */
static bool copy_texts(struct callsign_keeper *k, const struct callsign_node *from)
{
    size_t bytes = 0;
    size_t count = 0;
    const char **attributes;
    char *at;

    if (from->address != NULL) {
        bytes = strlen(from->address) + 1;
    }
    for (; from->attributes != NULL && from->attributes[count] != NULL; count++) {
        bytes += strlen(from->attributes[count]) + 1;
    }
    k->texts = attributes = malloc((count + 1) * sizeof(*attributes) + bytes);
    if (attributes == NULL) {
        return false;
    }
    at = (char *)(attributes + count + 1);
    k->node.address = copy_text(&at, from->address);
    for (size_t i = 0; i < count; i++) {
        attributes[i] = copy_text(&at, from->attributes[i]);
    }
    attributes[count] = NULL;
    k->node.attributes = count > 0 ? attributes : NULL;
    return true;
}

static struct callsign_keeper *new_keeper(struct callsign *c, const struct callsign_node *node,
                                          const struct keeper_owner *owner)
{
    struct callsign_keeper *k = calloc(1, sizeof(*k));

    if (k == NULL) {
        return NULL;
    }
    k->c = c;
    k->node = *node;
    k->owner = *owner;
    atomic_store(&k->heartbeats, owner->heartbeats);
    k->steady = call_detach(c, owner->cancel);
    k->hurried = k->steady;
    k->together = CALLSIGN_BATCH_MAX;
    k->tend_ms = UINT64_MAX;
    trouble_init(&k->trouble, c->troubles, CALLSIGN_TROUBLE_KEEPER, "the keeper of node %" PRIu64,
                 node->node_id);
    holdings_init(&k->holdings);
    (void)pthread_mutex_init(&k->lock, NULL);
    thread_cond_init(&k->wake);
    list_init(&k->listener.link);
    k->locker = keeper_new_locker(k);
    if (k->locker == NULL || !copy_texts(k, node)) {
        free_keeper(k);
        return NULL;
    }
    k->listener = locker_switch_listener(k->locker);
    cluster_switch_add_listener(c, &k->listener);
    k->asked_switches = cluster_switch_count(c);
    locker_keep_quiet(k->locker, cluster_switch_quiet_ms(c, node->ttl_ms));
    return k;
}

/* Starts the thread after the lease was taken. Returns false if the thread cannot be created. */
static bool start(struct callsign_keeper *k, struct callsign_keeper **ret_keeper)
{
    bool started;

    begin_lease(k, (struct lease_beat){.sent_ms = k->begun_ms, .ttl_ms = k->node.ttl_ms});
    k->revision = k->answer.revision;
    k->send_ms = k->begun_ms + keeper_ttl_ms(k) / atomic_load(&k->heartbeats);
    (void)pthread_mutex_lock(&k->lock); /* the thread begins when *ret_keeper is set */
    started = thread_create(&k->thread, NULL, run, k) == 0;
    if (started) {
        *ret_keeper = k;
    }
    (void)pthread_mutex_unlock(&k->lock);
    return started;
}

enum callsign_result keeper_start(struct callsign *c, const struct callsign_node *node,
                                  const struct keeper_owner *owner,
                                  struct callsign_keeper **ret_keeper,
                                  struct callsign_answer *ret_answer)
{
    struct callsign_keeper *k;

    if (node->ttl_ms < CALLSIGN_TTL_MIN_MS || node->ttl_ms > CALLSIGN_TTL_MAX_MS) {
        *ret_answer = (struct callsign_answer){.has_entry = false};
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "a lease must last 1 s to 10 min");
    }
    k = new_keeper(c, node, owner);
    if (k == NULL) {
        return call_finish(ret_answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
    if (take_lease(k, c) == CALLSIGN_DONE) {
        keeper_end_earlier_run(k);
    }
    *ret_answer = k->answer;
    if (ret_answer->result == CALLSIGN_DONE && !start(k, ret_keeper)) {
        (void)call_finish(ret_answer, CALLSIGN_FAILED, "no_memory", "a thread cannot be started");
    }
    if (ret_answer->result != CALLSIGN_DONE) {
        free_keeper(k);
    }
    return ret_answer->result;
}

enum callsign_result callsign_keeper_start(struct callsign *c, const struct callsign_node *node,
                                           callsign_node_cb on_event, void *data,
                                           struct callsign_keeper **ret_keeper)
{
    const struct keeper_owner owner = {.on_event = on_event,
                                       .data = data,
                                       .heartbeats = KEEPER_HEARTBEATS_N,
                                       .checks_other_runs = c->local == NULL};
    struct callsign_answer a;

    if (node->incarnation != 0 && node->incarnation != CALLSIGN_INCARNATION_NEW) {
        return CALLSIGN_INVALID;
    }
    return keeper_start(c, node, &owner, ret_keeper, &a);
}

/* Stops all threads. The locker must be closed. */
static void join(struct callsign_keeper *k)
{
    locker_stop(k->locker);
    (void)pthread_mutex_lock(&k->lock);
    k->stopping = true;
    (void)pthread_cond_signal(&k->wake);
    (void)pthread_mutex_unlock(&k->lock);
    (void)pthread_join(k->thread, NULL);
}

void keeper_abandon(struct callsign_keeper *k)
{
    (void)locker_close(k->locker);
    join(k);
    free_keeper(k);
}

void callsign_keeper_stop(struct callsign_keeper *k)
{
    if (k != NULL && !call_is_inherited(&k->steady)) {
        (void)locker_close(k->locker);
        locker_flush(k->locker);
        join(k);
        free_keeper(k);
    }
}

enum callsign_result callsign_keeper_leave(struct callsign_keeper *k, uint64_t *ret_removed,
                                           struct callsign_answer *ret_answer)
{
    bool has_work;

    if (!call_check(&k->steady, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    has_work = locker_close(k->locker);
    locker_flush(k->locker); /* removing the node ends no ticket of an earlier lease */
    join(k);
    if (has_work) {
        (void)call_finish(ret_answer, CALLSIGN_REFUSED, "locks_held",
                          "a lock is not released, so the lease is left to expire");
    } else {
        (void)keeper_revoke(k, ret_removed, ret_answer);
    }
    free_keeper(k);
    return ret_answer->result;
}
