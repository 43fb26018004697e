#include "client/c/lock/candidate.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/keeper/lease.h"
#include "client/c/lock/lead_parent.h"
#include "client/c/lock/leftovers.h"
#include "client/c/lock/locker.h"

enum { MARKS_MAX = 9 }; /* four attributes with their values, and NULL */

/* --- The wait -------------------------------------------------------------------------- */

/* A refused token is retried if it comes from a file, because the file may get a new token. */
bool candidate_may_retry(const struct candidate *k, const struct callsign_answer *a)
{
    if (strcmp(a->code, "unauthorized") == 0) {
        return k->was_admitted && transport_follows_token(k->c.transport);
    }
    return a->result != CALLSIGN_INVALID && a->result != CALLSIGN_FAILED;
}

/* A request that failed only because the wait ended is not recorded as the cause. */
void candidate_note(struct candidate *k, const struct callsign_answer *a)
{
    const bool is_decided = callsign_outcome(a->result) == CALLSIGN_OUTCOME_DECIDED;
    const bool is_over = clock_now_ms() >= k->until_ms || cancel_is_set(k->c.cancel);

    if (is_decided && a->result != CALLSIGN_INVALID) {
        k->was_admitted = true;
        k->cause[0] = '\0';
        trouble_recover(&k->trouble);
    } else if (!is_over && candidate_may_retry(k, a)) {
        (void)snprintf(k->cause, sizeof(k->cause), "%s", a->message);
        trouble_fail(&k->trouble, a->code, a->message);
    }
}

/* Records the revision of `a`, and keeps quiet for a lease if the cluster was restored or rebuilt
 * since the previous write. */
static void note_history(struct candidate *k, const struct callsign_answer *a)
{
    if (!a->has_revision) {
        return;
    }
    if (lease_is_break(k->past.revision, a->revision)) {
        k->past.quiet_ms = clock_now_ms() + k->lead.ttl_ms;
    }
    k->past.revision = a->revision;
}

bool candidate_may_wait(struct candidate *k)
{
    k->c.until_ms = k->until_ms;
    return clock_now_ms() < k->until_ms && !cancel_is_set(k->c.cancel);
}

bool candidate_pause(struct candidate *k, uint64_t ms)
{
    const uint64_t now_ms = clock_now_ms();
    const uint64_t left_ms = now_ms < k->until_ms ? k->until_ms - now_ms : 0;

    if (!candidate_may_wait(k)) {
        return false;
    }
    (void)cancel_sleep(k->c.cancel, MIN(ms, left_ms));
    return candidate_may_wait(k);
}

void candidate_repeat(struct candidate *k, candidate_try_cb try_node, void *data,
                      struct callsign_answer *a)
{
    size_t failures = 0;
    uint64_t pause_ms;

    do {
        if (try_node(k, data, a)) {
            failures = 0;
            pause_ms = 0;
        } else {
            pause_ms = transport_pause_ms(failures++);
        }
        if (a->result == CALLSIGN_DONE || call_is_unsupported(a)) {
            return;
        }
    } while (candidate_may_retry(k, a) && candidate_pause(k, pause_ms));
}

/* --- One node ---------------------------------------------------------------------------- */

void candidate_lose(struct callsign_leadership *l, enum callsign_loss loss)
{
    const struct candidate *k = l->candidate;
    enum callsign_loss none = CALLSIGN_LOSS_NONE;
    enum candidate_stage before;

    (void)atomic_compare_exchange_strong(&l->loss, &none, loss);
    before = atomic_exchange(&l->stage, CANDIDATE_LOST);
    if (before == CANDIDATE_WORKS && k->lead.on_lost != NULL) {
        k->lead.on_lost(k->data);
    }
}

bool candidate_give_up(struct callsign_answer *a, const char *why)
{
    a->has_entry = false;
    (void)call_finish(a, CALLSIGN_UNAVAILABLE, "node_down", why);
    return false;
}

/* Reports failed heartbeats only during the work. While the candidate waits, its own requests
 * report the same failures. */
static void on_health(void *data, const struct callsign_answer *failure)
{
    struct callsign_leadership *l = data;

    if (atomic_load(&l->stage) != CANDIDATE_WORKS) {
        return;
    }
    if (failure != NULL) {
        trouble_fail(&l->trouble, failure->code, failure->message);
    } else {
        trouble_recover(&l->trouble);
    }
}

/* Writes the attributes that tell the cluster what to expect of this leader. */
static void describe_leader(const struct candidate *k, const char *ret_marks[MARKS_MAX])
{
    const struct callsign_lead *lead = &k->lead;
    size_t count = 0;

    ret_marks[count++] = CANDIDATE_ATTRIBUTE;
    ret_marks[count++] = "1";
    if (lead->role != CALLSIGN_ROLE_UNSPECIFIED) {
        ret_marks[count++] = "callsign.role";
        ret_marks[count++] = lead->role == CALLSIGN_ROLE_JOB ? "job" : "service";
    }
    if (lead->reports_start) {
        ret_marks[count++] = CANDIDATE_START_ATTRIBUTE;
        ret_marks[count++] = "checked";
    }
    if (k->parent[0] != '\0') {
        ret_marks[count++] = LEAD_PARENT_ATTRIBUTE;
        ret_marks[count++] = k->parent;
    }
    ret_marks[count] = NULL;
}

bool candidate_take_node(struct candidate *k, const struct keeper_owner *owner,
                         struct callsign_leadership *l, struct callsign_answer *a)
{
    struct callsign_node node = {.node_id = lease_random_id(),
                                 .ttl_ms = k->lead.ttl_ms,
                                 .address = k->lead.address,
                                 .last_event = CALLSIGN_NODE_EXPIRED};
    struct keeper_owner own = *owner;
    const char *marks[MARKS_MAX];
    struct lease_origin origin;

    *l = (struct callsign_leadership){.candidate = k, .node_id = node.node_id};
    trouble_init(&l->trouble, k->c.troubles, CALLSIGN_TROUBLE_LEAD, "the leader of '%.80s'",
                 k->lead.name);
    cancel_init(&l->ending, NULL);
    describe_leader(k, marks);
    node.attributes = lease_add_origin(&origin, marks);
    own.on_health = on_health;
    own.data = l;
    own.heartbeats = LOCKER_HEARTBEATS_N;
    own.cancel = &l->ending;
    if (keeper_start(&k->c, &node, &own, &l->keeper, a) == CALLSIGN_UNKNOWN) {
        k->unanswered_node_id = node.node_id;
        a->result = CALLSIGN_UNAVAILABLE; /* the name is definitely not registered */
        (void)snprintf(a->code, sizeof(a->code), "unreachable");
    }
    candidate_note(k, a);
    if (a->result != CALLSIGN_DONE) {
        cancel_fini(&l->ending);
        return false;
    }
    note_history(k, a);
    (void)leftovers_flush(k->c.leftovers, &k->c); /* they must not refuse a single attempt */
    return true;
}

void candidate_work(struct callsign_leadership *l, struct callsign_answer *a)
{
    enum candidate_stage stage = CANDIDATE_WAITS;

    if (!atomic_compare_exchange_strong(&l->stage, &stage, CANDIDATE_WORKS)) {
        (void)candidate_give_up(a, "the name was lost before the work began");
        return;
    }
    l->candidate->work(l->candidate->data, l);
    atomic_store(&l->stage, CANDIDATE_LOST); /* on_lost is not called any more */
}

static struct leftover describe_node(const struct callsign_leadership *l)
{
    const struct callsign_lead *lead = &l->candidate->lead;
    struct leftover node = {
        .entry = {.node_id = l->node_id, .process_id = l->process_id, .env_id = lead->env_id},
        .had_lock = l->lock != NULL};

    (void)snprintf(node.entry.name, sizeof(node.entry.name), "%s", lead->name);
    if (l->candidate->ending != NULL) {
        node.ending = *l->candidate->ending;
    } else {
        node.ending = l->candidate->own_ending;
    }
    return node;
}

void candidate_release(struct callsign_leadership *l, struct callsign_answer *a)
{
    struct callsign c = call_detach(&l->candidate->c, NULL);
    const struct leftover node = describe_node(l);
    struct callsign_answer removal;

    if (call_is_inherited(&c)) {
        return; /* `work` has returned in a child */
    }
    cancel_set(&l->ending);
    if (node.had_lock) {
        locker_replace_delayed_poll(l->keeper->locker);
    }
    if (locker_has_foreign(l->keeper->locker)) {
        /* Removing the node would release the locks of another program. */
        if (node.had_lock && node.ending.outcome != NULL) {
            c.timeout_ms = MIN(c.timeout_ms, CANDIDATE_WITHDRAW_MS); /* the keeper retries */
            leftovers_release_ticket(&c, &node);
        }
        (void)callsign_lock_release(l->lock, NULL);
        callsign_keeper_stop(l->keeper);
        cancel_fini(&l->ending);
        return;
    }
    if (strcmp(a->code, "node_down") == 0) {
        callsign_keeper_stop(l->keeper); /* releases a grant that was lost before the work */
    } else {
        keeper_abandon(l->keeper);
    }
    cancel_fini(&l->ending);
    (void)callsign_lock_release(l->lock, NULL);
    if (a->result != CALLSIGN_DONE && c.timeout_ms > CANDIDATE_WITHDRAW_MS) {
        c.timeout_ms = CANDIDATE_WITHDRAW_MS;
    }
    leftovers_remove(c.leftovers, &c, &node, &removal);
    if (removal.result == CALLSIGN_DONE && a->result == CALLSIGN_UNKNOWN) {
        (void)candidate_give_up(a, "the registration was not answered, and was withdrawn");
    }
}
