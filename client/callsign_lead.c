/*
 * Leaders: a name that is registered only while it is free, for a node with a lease.
 *
 *     take_node     a new node with a lease, and its keeper
 *     compete       registers the name, or waits until it is free, and tries again
 *     await_begin   waits until earlier holders have ended (rivals.h)
 *     do_work       with a watch of the name, to notice quickly if it is taken away
 *     release       removes the node, and the name with it
 *
 * A leadership lasts until ttl_ms after a heartbeat was sent, if that was answered and a
 * linearizable read then showed that the name is still ours (confirm_name). So
 *
 *   - it ends before its lease does, which is when the registry frees the name;
 *   - it ends at most ttl_ms after the name was taken away, whatever the watch reports.
 *
 * STAGE_LOST keeps it ended, also if the keeper takes the lease again.
 *
 * A node, whose id is random, holds the name at most once. If it may have held it without leading,
 * it is released and the candidate begins again with another one. So other candidates can wait for
 * the end of a holder's lease, and each leadership has a new fencing token.
 *
 * A restored backup or a rebuilt cluster may free the name although its leader, if it is cut off,
 * continues until its lease ends. It may also lack the lease of the candidate. So a candidate that
 * notices one begins again, and waits as long as a lease lasts.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "base/clock.h"
#include "client/call.h"
#include "client/cancel.h"
#include "client/keeper.h"
#include "client/lease.h"
#include "client/rivals.h"

enum {
    RESERVED_N = 4,
    ID_BITS = 53, /* more are misread by JavaScript */
    LOOK_MS = 50, /* whether the leadership can begin */
    /* In the time of a lease. Twice those of other keepers, because a leader has to begin to stop
     * long before the end, and that should not happen during an election. */
    HEARTBEATS_N = 6,
    POLLS_N = 3,        /* in the time of a lease */
    WITHDRAW_MS = 1000, /* to remove a node that has not led; otherwise its lease expires */
};

enum stage {
    STAGE_WAITS, /* `work` does not run */
    STAGE_WORKS,
    STAGE_LOST,
};

/* One call of callsign_lead(). */
struct candidate {
    struct callsign c; /* after the first attempt, its requests end at until_ms */
    struct callsign_lead lead;
    uint64_t until_ms;
    struct rivals rivals;
    uint64_t revision;      /* of the registry, in the last answer; 0: there was none */
    uint64_t others_end_ms; /* when leases from before a restore have ended; 0: there was none */
    struct trouble trouble; /* while it waits */
    char cause[CALLSIGN_MESSAGE_MAX]; /* of the last request, if it failed; otherwise "" */
    bool was_admitted;                /* a replica has accepted a token of this candidate */
};

/* One node of the candidate. */
struct callsign_leadership {
    struct candidate *candidate;
    uint64_t node_id;
    uint64_t process_id;
    void *data;
    struct callsign_keeper *keeper;
    struct cancel ending;    /* of the requests of the keeper */
    _Atomic(uint64_t) token; /* 0: the name is not won yet */
    uint64_t mark;           /* of `token` */
    _Atomic(enum stage) stage;
    struct trouble trouble; /* for the thread of the keeper, while `work` runs */
    bool seen;              /* for the watch: the name is ours in the state that is being sent */
};

static void lose(struct callsign_leadership *l)
{
    void (*on_lost)(void *data) = l->candidate->lead.on_lost;

    if (atomic_exchange(&l->stage, STAGE_LOST) == STAGE_WORKS && on_lost != NULL) {
        on_lost(l->data);
    }
}

static bool is_ours(const struct callsign_leadership *l, const struct callsign_entry *e)
{
    return e->node_id == l->node_id && e->process_id == l->process_id;
}

uint64_t callsign_lead_left_ms(const struct callsign_leadership *l)
{
    const uint64_t left_ms = callsign_keeper_left_ms(l->keeper);

    return atomic_load(&l->stage) == STAGE_LOST ? 0 : left_ms;
}

uint64_t callsign_lead_token(const struct callsign_leadership *l)
{
    return atomic_load(&l->token);
}

/* Reads the name, and ends the leadership if it is not ours. False: that is not known. */
static bool confirm_name(struct callsign_leadership *l, struct callsign *c,
                         struct callsign_answer *a)
{
    const struct callsign_lead *lead = &l->candidate->lead;
    const struct callsign_get get = {.env_id = lead->env_id, .name = lead->name};

    if (callsign_get(c, &get, a) != CALLSIGN_DONE && a->result != CALLSIGN_NOT_FOUND) {
        return false;
    }
    if (!a->has_entry || !is_ours(l, &a->entry) || a->entry.revision != callsign_lead_token(l)) {
        lose(l);
    }
    return true;
}

/* --- The thread of the keeper -------------------------------------------------------- */

static void on_node(void *data, enum callsign_node_event event)
{
    if (callsign_lead_token(data) != 0 &&
        (event == CALLSIGN_NODE_LOST || event == CALLSIGN_NODE_EXPIRED)) {
        lose(data);
    }
}

/* The lease of a lost leadership is renewed until `work` has returned: successors wait for it. */
static bool on_heartbeat(void *data, struct callsign *c)
{
    struct callsign_leadership *l = data;
    struct callsign_answer a;

    if (callsign_lead_token(l) == 0 || atomic_load(&l->stage) == STAGE_LOST) {
        return true;
    }
    if (!confirm_name(l, c, &a)) {
        return false;
    }
    if (callsign_keeper_left_ms(l->keeper) == 0) {
        lose(l); /* the proof is too late */
    }
    return true;
}

/* While the candidate waits, its own requests report the same failures. */
static void on_health(void *data, const struct callsign_answer *failure)
{
    struct callsign_leadership *l = data;

    if (atomic_load(&l->stage) != STAGE_WORKS) {
        return;
    }
    if (failure != NULL) {
        trouble_fail(&l->trouble, failure->code, failure->message);
    } else {
        trouble_recover(&l->trouble);
    }
}

/* --- The name ------------------------------------------------------------------------ */

/* Whether the same request may succeed later. The file of a token may get another one. */
static bool is_passing(const struct candidate *k, const struct callsign_answer *a)
{
    if (strcmp(a->code, "unauthorized") == 0) {
        return k->was_admitted && k->c.waits_for_tokens && transport_follows_token(k->c.transport);
    }
    return a->result != CALLSIGN_INVALID && a->result != CALLSIGN_FAILED;
}

/* Reports the first failure of a wait that continues, and the recovery. A request that the end of
 * the wait has cut short says nothing about the cause. */
static void note_result(struct candidate *k, const struct callsign_answer *a)
{
    const bool is_decided = callsign_outcome(a->result) == CALLSIGN_OUTCOME_DECIDED;
    const bool is_over = clock_now_ms() >= k->until_ms || cancel_is_set(k->c.cancel);

    if (is_decided && a->result != CALLSIGN_INVALID) {
        k->was_admitted = true;
        k->cause[0] = '\0';
        trouble_recover(&k->trouble);
    } else if (!is_over && is_passing(k, a)) {
        (void)snprintf(k->cause, sizeof(k->cause), "%s", a->message);
        trouble_fail(&k->trouble, a->code, a->message);
    }
}

/* Whether the candidate may continue to wait. From now on, its requests end with its wait. */
static bool may_wait(struct candidate *k)
{
    k->c.until_ms = k->until_ms;
    return clock_now_ms() < k->until_ms && !cancel_is_set(k->c.cancel);
}

/* False: the wait is over. */
static bool pause_candidate(struct candidate *k, uint64_t ms)
{
    const uint64_t now_ms = clock_now_ms();
    const uint64_t left_ms = now_ms < k->until_ms ? k->until_ms - now_ms : 0;

    return may_wait(k) && cancel_sleep(k->c.cancel, ms < left_ms ? ms : left_ms) && may_wait(k);
}

/* Whether the answer to a write is of another history than the one before. */
static bool saw_break(struct candidate *k, const struct callsign_answer *a)
{
    const uint64_t before = k->revision;
    const bool broke = (lease_saw_restore(a, &k->revision) || k->revision < before) && before != 0;

    if (broke) {
        k->others_end_ms = clock_now_ms() + k->lead.ttl_ms;
    }
    return broke;
}

/* Waits until the name may be free, and notes who has it meanwhile, also in *holder. False: it
 * cannot be read, or the wait is over.
 *
 * Behind a load balancer, a replica that never answers is not noticed by a probe. So requests are
 * short, and another replica is asked soon after the lease of the holder has ended. */
static bool await_free(struct candidate *k, struct callsign_entry *holder)
{
    struct callsign_get get = {.env_id = k->lead.env_id, .name = k->lead.name, .has_after = true};
    struct callsign_answer a = {.result = CALLSIGN_DONE, .entry = *holder};

    while ((a.result == CALLSIGN_DONE || a.result == CALLSIGN_UNCHANGED) && may_wait(k)) {
        uint64_t wait_ms = k->lead.ttl_ms / POLLS_N, now_ms;

        if (a.result == CALLSIGN_DONE) {
            *holder = a.entry;
            get.after = holder->revision;
            get.mark = rivals_note(&k->rivals, &k->c, holder->node_id);
        }
        now_ms = clock_now_ms();
        if (now_ms + wait_ms > k->until_ms) {
            wait_ms = now_ms < k->until_ms ? k->until_ms - now_ms : 0;
        }
        get.wait_ms = wait_ms < CALLSIGN_WAIT_MAX_MS ? (uint32_t)wait_ms : CALLSIGN_WAIT_MAX_MS;
        (void)callsign_get(&k->c, &get, &a);
        note_result(k, &a);
    }
    return a.result == CALLSIGN_NOT_FOUND && may_wait(k);
}

static bool give_up_node(struct callsign_answer *a, const char *why)
{
    a->has_entry = false;
    (void)call_finish(a, CALLSIGN_UNAVAILABLE, "node_down", why);
    return false;
}

/* Registers the name. False: this node cannot lead, and the answer says why. */
static bool compete(struct callsign_leadership *l, struct callsign_answer *a)
{
    struct candidate *k = l->candidate;
    const struct callsign_put put = {.env_id = k->lead.env_id,
                                     .name = k->lead.name,
                                     .node_id = l->node_id,
                                     .process_id = l->process_id,
                                     .if_absent = true};

    for (size_t failures = 0;; failures++) {
        (void)callsign_put(&k->c, &put, a);
        note_result(k, a);
        if (callsign_outcome(a->result) == CALLSIGN_OUTCOME_DECIDED && saw_break(k, a)) {
            return give_up_node(a, "the cluster was restored or rebuilt");
        }
        if (a->result == CALLSIGN_DONE || a->result == CALLSIGN_UNKNOWN || !is_passing(k, a)) {
            return a->result == CALLSIGN_DONE;
        }
        if (a->has_entry && is_ours(l, &a->entry)) {
            return give_up_node(a, "the response to the registration was lost");
        }
        if (a->has_entry && await_free(k, &a->entry)) {
            failures = 0;
        } else if (!pause_candidate(k, transport_pause_ms(failures))) {
            return false;
        }
    }
}

/* The name is won. Waits until it is confirmed, no earlier holder works, and at least half of the
 * lease is left, which it may not be after an outage. False: as for compete(). */
static bool await_begin(struct callsign_leadership *l, struct callsign_answer *a)
{
    struct candidate *k = l->candidate;
    const uint64_t won_ms = clock_now_ms();
    struct callsign_answer read;
    bool confirmed = false;

    /* Heartbeats that do not see the token were sent before this confirmation. */
    atomic_store(&l->token, a->entry.revision);
    do {
        if (!confirmed) {
            confirmed = confirm_name(l, &k->c, &read);
            note_result(k, &read);
        }
        if (callsign_lead_left_ms(l) == 0) {
            return give_up_node(a, "the name or the lease was lost before the work began");
        }
        if (confirmed && rivals_have_ended(&k->rivals, &k->c, won_ms) &&
            clock_now_ms() >= k->others_end_ms && callsign_lead_left_ms(l) >= k->lead.ttl_ms / 2) {
            l->mark = read.mark;
            return true;
        }
    } while ((confirmed || is_passing(k, &read)) && pause_candidate(k, LOOK_MS));
    if (!confirmed) {
        *a = read;
        return false;
    }
    a->has_entry = false;
    (void)call_finish(a, CALLSIGN_REFUSED, "name_taken", "the last holder may still be working");
    return false;
}

/* --- The watch ------------------------------------------------------------------------ */

static bool on_event(void *data, const struct callsign_event *event)
{
    struct callsign_leadership *l = data;
    bool gone = false;

    switch (event->kind) {
    case CALLSIGN_EVENT_PUT:
        l->seen = is_ours(l, &event->entry);
        gone = !l->seen;
        break;
    case CALLSIGN_EVENT_REMOVE:
        gone = true;
        break;
    case CALLSIGN_EVENT_NODE_DOWN:
        gone = event->node_id == l->node_id;
        break;
    case CALLSIGN_EVENT_RESET:
        l->seen = false;
        break;
    case CALLSIGN_EVENT_SYNCED:
        gone = !l->seen;
        break;
    default:
        break;
    }
    if (gone) {
        lose(l);
    }
    return !gone;
}

/* NULL: without a watch, the next heartbeat notices the loss. */
static struct callsign_watcher *guard(struct callsign_leadership *l)
{
    struct candidate *k = l->candidate;
    const struct callsign_watch watch = {.env_id = k->lead.env_id,
                                         .name = k->lead.name,
                                         .has_after = true,
                                         .after = callsign_lead_token(l),
                                         .mark = l->mark};
    struct callsign_watcher *w = NULL;
    struct callsign c = call_detach(&k->c, NULL);

    c.troubles = NULL; /* the leadership does not depend on the watch */
    l->seen = true;
    (void)callsign_watcher_start(&c, &watch, on_event, l, &w);
    return w;
}

/* --- Everything in order ---------------------------------------------------------------- */

static uint64_t random_id(void)
{
    uint64_t id = 0;

    while (id == 0) {
        if (getrandom(&id, sizeof(id), 0) != sizeof(id)) {
            id = 0;
        }
        id >>= 64 - ID_BITS;
    }
    return id;
}

static bool take_node(struct callsign_leadership *l, struct callsign_answer *a)
{
    static const char *const attributes[] = {RIVALS_ATTRIBUTE, "1", NULL};
    struct candidate *k = l->candidate;
    const struct callsign_node node = {.node_id = l->node_id,
                                       .ttl_ms = k->lead.ttl_ms,
                                       .address = k->lead.address,
                                       .attributes = attributes,
                                       .last_event = CALLSIGN_NODE_EXPIRED};
    const struct keeper_owner owner = {.on_event = on_node,
                                       .on_heartbeat = on_heartbeat,
                                       .on_health = on_health,
                                       .data = l,
                                       .heartbeats = HEARTBEATS_N,
                                       .cancel = &l->ending};

    if (keeper_start(&k->c, &node, &owner, &l->keeper, a) == CALLSIGN_DONE) {
        (void)saw_break(k, a);
    } else if (a->result == CALLSIGN_UNKNOWN) { /* but surely the name is not registered */
        a->result = CALLSIGN_UNAVAILABLE;
        (void)snprintf(a->code, sizeof(a->code), "unreachable");
    }
    note_result(k, a);
    return a->result == CALLSIGN_DONE;
}

/* If this fails, the end of the lease removes the name. */
static void release(struct callsign_leadership *l, struct callsign_answer *a)
{
    struct callsign c = call_detach(&l->candidate->c, NULL);
    struct callsign_answer removal;
    uint64_t removed;

    if (call_is_inherited(&c)) {
        return; /* `work` has returned in a child */
    }
    cancel_set(&l->ending);
    callsign_keeper_stop(l->keeper);
    if (a->result != CALLSIGN_DONE && c.timeout_ms > WITHDRAW_MS) {
        c.timeout_ms = WITHDRAW_MS;
    }
    if (callsign_node_remove(&c, l->node_id, &removed, &removal) == CALLSIGN_DONE &&
        a->result == CALLSIGN_UNKNOWN) {
        (void)give_up_node(a, "the registration was not answered, and was withdrawn");
    }
}

static void do_work(struct callsign_leadership *l, callsign_work_cb work, struct callsign_answer *a)
{
    struct callsign_watcher *watcher = guard(l);
    enum stage stage = STAGE_WAITS;

    if (atomic_compare_exchange_strong(&l->stage, &stage, STAGE_WORKS)) {
        work(l->data, l);
        atomic_store(&l->stage, STAGE_LOST); /* on_lost is not called any more */
    } else {
        (void)give_up_node(a, "the name was lost before the work began");
    }
    (void)callsign_watcher_stop(watcher);
}

/* Tries to lead with a new node. Returns whether the name was won; DONE: `work` has run. */
static bool try_node(struct candidate *k, callsign_work_cb work, void *data,
                     struct callsign_answer *a)
{
    struct callsign_leadership l = {
        .candidate = k, .node_id = random_id(), .process_id = random_id(), .data = data};

    trouble_init(&l.trouble, k->c.troubles, CALLSIGN_TROUBLE_LEAD, "the leader of '%.80s'",
                 k->lead.name);
    cancel_init(&l.ending, NULL);
    if (take_node(&l, a)) {
        if (compete(&l, a) && await_begin(&l, a)) {
            do_work(&l, work, a);
        }
        release(&l, a);
    }
    cancel_fini(&l.ending);
    return callsign_lead_token(&l) != 0;
}

enum callsign_result callsign_lead(struct callsign *c, const struct callsign_lead *lead,
                                   callsign_work_cb work, void *data,
                                   struct callsign_answer *ret_answer)
{
    struct candidate k = {
        .c = *c,
        .lead = *lead,
        .until_ms = lead->wait_ms != 0 ? clock_now_ms() + lead->wait_ms : UINT64_MAX,
    };
    size_t failures = 0;

    if (!call_check(c, ret_answer, lead->reserved, RESERVED_N) ||
        !call_check_name(ret_answer, lead->name) ||
        !call_check_timeout(ret_answer, lead->timeout_ms)) {
        return ret_answer->result;
    }
    k.c.timeout_ms = lead->timeout_ms != 0 ? lead->timeout_ms : c->timeout_ms;
    trouble_init(&k.trouble, c->troubles, CALLSIGN_TROUBLE_LEAD, "the candidate for '%.80s'",
                 lead->name);
    do {
        failures = try_node(&k, work, data, ret_answer) ? 0 : failures + 1;
    } while (ret_answer->result != CALLSIGN_DONE && is_passing(&k, ret_answer) &&
             pause_candidate(&k, failures > 0 ? transport_pause_ms(failures - 1) : 0));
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
