/*
 * The calls for the locks of a keeper. Its locker (locker.h) does the work.
 */
#include <string.h>

#include "base/clock.h"
#include "client/c/keeper/keeper.h"
#include "client/c/lock/locker.h"

enum {
    RESERVED_N = 4,
    CRASHED_AFTER_TTLS = 2, /* another run that renews nothing for this long has crashed */
    LOOKS_PER_TTL = 12,     /* looking for another run delays a heartbeat by at most TTL / 12 */
    CLOCK_ERROR_MS = 20,
};

/* --- Between the keeper and its locker --------------------------------------------------- */

static void on_hurry(void *data)
{
    keeper_hurry(data);
}

/* Requests a heartbeat, after which the keeper has the shorter interval, and calls
 * keeper_add_origin(). */
static void on_used(void *data)
{
    struct callsign_keeper *k = data;
    const unsigned before = atomic_exchange(&k->heartbeats, LOCKER_HEARTBEATS_N);

    /* The keeper of a leader has begun with both. */
    if (before != LOCKER_HEARTBEATS_N) {
        atomic_store(&k->needs_origin, true);
        keeper_hurry(k);
    }
}

static void on_answer(void *data, const struct callsign_answer *a)
{
    const struct callsign_keeper *k = data;

    if (k->owner.on_lock_answer != NULL) {
        k->owner.on_lock_answer(k->owner.data, a);
    }
}

struct locker *keeper_new_locker(struct callsign_keeper *k)
{
    const struct locker_owner owner = {
        .hurry = on_hurry, .on_used = on_used, .on_answer = on_answer, .data = k};

    return locker_new(&k->steady, &k->node, &owner);
}

/* The request names the incarnation or the revision of the lease. Otherwise it could renew a lease
 * that has just expired, and the keeper would not notice that its names are gone. */
void keeper_add_origin(struct callsign_keeper *k)
{
    struct callsign_node node = k->node;
    struct callsign_answer a;

    if (!atomic_load(&k->needs_origin)) {
        return;
    }
    node.incarnation = callsign_keeper_incarnation(k);
    node.timeout_ms = 0;
    node.attributes = lease_add_origin(&k->origin, k->node.attributes);
    if (node.incarnation != 0) {
        (void)lease_take(&k->hurried, &node, NULL, &a);
    } else {
        (void)lease_replace(&k->hurried, &node, k->lease_revision, &a);
    }
    /* After a refusal, the next lease gets them. */
    if (a.result == CALLSIGN_DONE || a.result == CALLSIGN_REFUSED) {
        k->node.attributes = node.attributes;
    }
    if (callsign_outcome(a.result) == CALLSIGN_OUTCOME_DECIDED || call_is_unsupported(&a)) {
        atomic_store(&k->needs_origin, false);
    }
}

/* --- Other runs with the same node id ------------------------------------------------------ */

/* The earlier run may still work, so its tickets must not be released. It may also have crashed,
 * and then this keeper's heartbeats would keep them forever. A new incarnation suits both cases,
 * because the cluster lets the locks expire. The keeper does not use its number: the program
 * expects no REPLACED. */
void keeper_end_earlier_run(struct callsign_keeper *k)
{
    struct lease_beat beat = {.ttl_ms = k->node.ttl_ms};
    struct callsign_node node = k->node;
    struct callsign c = *k->c;
    struct callsign_answer a;

    if (!k->owner.checks_other_runs || node.incarnation != 0) {
        return;
    }
    if (node.timeout_ms != 0) {
        c.timeout_ms = node.timeout_ms;
    }
    if (lease_prove(&c, node.node_id, 0, &beat, &a) == CALLSIGN_NOT_FOUND) {
        return; /* all tickets have ended with the lease, and the thread takes another one */
    }
    if (a.result == CALLSIGN_DONE && beat.tally.held + beat.tally.waiting + beat.tally.lost > 0) {
        node.incarnation = CALLSIGN_INCARNATION_NEW;
        (void)lease_take(&c, &node, NULL, &a);
        k->lease_revision = a.revision;
        k->rolled_back = true;
        k->tend_ms = 0;
    }
    if (a.result == CALLSIGN_UNAVAILABLE) {
        /* UNAVAILABLE would mean that nothing was done. */
        (void)call_finish(&k->answer, CALLSIGN_UNKNOWN, "outcome_unknown", a.message);
    } else if (a.result != CALLSIGN_DONE) {
        k->answer = a;
    }
}

/* Whether the lease definitely ends when it would with the heartbeats of this keeper alone. */
static bool renews_alone(struct callsign_keeper *k)
{
    const uint64_t now_ms = clock_now_ms();
    struct callsign c = k->steady;
    struct callsign_node_info info;
    struct callsign_answer a;

    c.timeout_ms = keeper_ttl_ms(k) / LOOKS_PER_TTL;
    if (callsign_node_get(&c, k->node.node_id, &info, &a) != CALLSIGN_DONE) {
        return false;
    }
    return info.has_lease_left &&
           now_ms + info.lease_left_ms <= k->answered_ms + info.ttl_ms + CLOCK_ERROR_MS;
}

/* Safety does not depend on this guess: the locks of an incarnation that has ended expire. */
bool keeper_end_crashed_run(struct callsign_keeper *k)
{
    const bool may_share = k->owner.checks_other_runs && k->node.incarnation == 0;
    const bool is_healthy = k->answer.result == CALLSIGN_DONE;
    const uint64_t now_ms = clock_now_ms();
    struct callsign_node node = k->node;

    if (!may_share || !is_healthy || !locker_minds_foreign(k->locker) || !renews_alone(k)) {
        k->alone_ms = 0;
        return false;
    }
    if (k->alone_ms == 0) {
        k->alone_ms = now_ms;
    }
    if (now_ms - k->alone_ms < (uint64_t)CRASHED_AFTER_TTLS * keeper_ttl_ms(k)) {
        return false;
    }
    k->alone_ms = 0;
    node.incarnation = CALLSIGN_INCARNATION_NEW;
    node.timeout_ms = 0;
    (void)lease_take(&k->hurried, &node, NULL, &k->answer);
    return k->answer.result == CALLSIGN_DONE || k->answer.result == CALLSIGN_UNKNOWN;
}

enum callsign_result keeper_revoke(struct callsign_keeper *k, uint64_t *ret_removed,
                                   struct callsign_answer *a)
{
    const uint64_t incarnation = callsign_keeper_incarnation(k);

    if (!k->owner.checks_other_runs) {
        return lease_drop(&k->steady, k->node.node_id, incarnation, ret_removed, a);
    }
    (void)lease_drop_unlocked(&k->steady, k->node.node_id, incarnation, ret_removed, a);
    /* The ticket may be its own, after a failed release or a late copy of an acquire. */
    if (strcmp(a->code, "locks_held") == 0 && locker_sweep(k->locker, &k->steady, incarnation)) {
        (void)lease_drop_unlocked(&k->steady, k->node.node_id, incarnation, ret_removed, a);
    }
    return a->result;
}

/* --- Calls of the program ------------------------------------------------------------------ */

static bool check_locking(const struct callsign *c, const struct callsign_locking *locking,
                          struct callsign_answer *a)
{
    if (!call_check(c, a, locking->reserved, RESERVED_N) || !call_check_name(a, locking->name)) {
        return false;
    }
    if (c->local != NULL) {
        (void)call_finish(
            a, CALLSIGN_INVALID, "bad_request",
            "the locks of a keeper need a cluster; in local mode, use callsign_lead()");
        return false;
    }
    return true;
}

/* Sets the deadlines and the cancellation in `options`, and takes the lock. */
static enum callsign_result take_for_program(struct callsign_keeper *k,
                                             struct locker_options *options,
                                             struct callsign_lock **ret_lock,
                                             struct callsign_answer *a)
{
    const struct callsign_locking *locking = options->locking;
    const struct callsign *c = locking->branch != NULL ? locking->branch : k->c;
    const uint64_t now_ms = clock_now_ms();

    if (!call_check(k->c, a, NULL, 0) || !check_locking(c, locking, a)) {
        return a->result;
    }
    options->cancel = c->cancel;
    options->first_ms = now_ms + c->timeout_ms;
    if (options->is_try) {
        options->until_ms = options->first_ms;
    } else if (locking->wait_ms != 0) {
        options->until_ms = now_ms + locking->wait_ms;
    } else {
        options->until_ms = UINT64_MAX;
    }
    return locker_take(k->locker, options, ret_lock, a);
}

enum callsign_result callsign_keeper_lock(struct callsign_keeper *k,
                                          const struct callsign_locking *locking,
                                          struct callsign_lock **ret_lock,
                                          struct callsign_answer *ret_answer)
{
    struct locker_options options = {.locking = locking};

    return take_for_program(k, &options, ret_lock, ret_answer);
}

enum callsign_result callsign_keeper_try_lock(struct callsign_keeper *k,
                                              const struct callsign_locking *locking,
                                              struct callsign_lock **ret_lock,
                                              struct callsign_answer *ret_answer)
{
    struct locker_options options = {.locking = locking, .is_try = true};

    return take_for_program(k, &options, ret_lock, ret_answer);
}

enum callsign_result callsign_keeper_request_lock(struct callsign_keeper *k,
                                                  const struct callsign_locking *locking,
                                                  callsign_grant_cb on_grant,
                                                  struct callsign_lock **ret_lock,
                                                  struct callsign_answer *ret_answer)
{
    struct locker_options options = {.locking = locking, .on_grant = on_grant};

    if (on_grant == NULL || locking->wait_ms != 0 || locking->branch != NULL) {
        *ret_answer = (struct callsign_answer){.has_entry = false};
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "a request for a lock needs on_grant, and takes no wait_ms or branch");
    }
    return take_for_program(k, &options, ret_lock, ret_answer);
}

uint64_t callsign_lock_left_ms(const struct callsign_lock *lock)
{
    return locker_left_ms(lock);
}

enum callsign_loss callsign_lock_loss(const struct callsign_lock *lock)
{
    return locker_loss(lock);
}

uint64_t callsign_lock_token(const struct callsign_lock *lock)
{
    return locker_token(lock);
}

enum callsign_result callsign_lock_release(struct callsign_lock *lock,
                                           struct callsign_answer *ret_answer)
{
    if (lock != NULL) {
        return locker_release(lock, ret_answer);
    }
    if (ret_answer != NULL) {
        *ret_answer = (struct callsign_answer){.result = CALLSIGN_DONE};
    }
    return CALLSIGN_DONE;
}
