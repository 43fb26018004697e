/*
 * The calls for the locks of a keeper. Its locker (locker.h) does the work.
 */
#include "base/clock.h"
#include "client/keeper.h"
#include "client/locker.h"

enum { RESERVED_N = 4 };

/* --- Between the keeper and its locker --------------------------------------------------- */

static void on_hurry(void *data)
{
    keeper_hurry(data);
}

/* Requests a heartbeat, after which the keeper calls keeper_add_origin(). */
static void on_used(void *data)
{
    struct callsign_keeper *k = data;

    if (callsign_keeper_incarnation(k) != 0) {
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

/* The host and pid are added only for a node with an incarnation. Otherwise the request could renew
 * a lease that has just expired, and the keeper would not notice that its names are gone. */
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
    if (lease_take(&k->hurried, &node, NULL, &a) == CALLSIGN_DONE) {
        k->node.attributes = node.attributes;
    }
    if (a.result == CALLSIGN_DONE || a.result == CALLSIGN_INVALID) { /* INVALID: too large */
        atomic_store(&k->needs_origin, false);
    }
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
