/*
 * A name that is registered only while it is free, for a node with a lease.
 *
 *     compete       registers the name, or waits until it is free, and tries again
 *     await_begin   waits until earlier holders have ended
 *     guard         watches the name during the work, to notice quickly if it is taken away
 *
 * A leadership lasts until ttl_ms after a heartbeat was sent, if that was answered and a
 * linearizable read then showed that the name is still ours (confirm_name). So
 *
 *   - it ends before its lease does, which is when the registry frees the name;
 *   - it ends at most ttl_ms after the name was taken away, whatever the watch reports.
 *
 * A holder whose name was removed or replaced does not know that at first. So a candidate that has
 * won the name waits, for each holder that it saw (a rival), until
 *
 *   - its node is down: its lease was released or has expired; or
 *   - one lease of it has passed, if its node was not made by callsign_lead() and may live on, or
 *     if the registry has forgotten its node.
 *
 * A holder without a lease is not waited for.
 */
#include "client/c/lock/lockless.h"

#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/keeper/lease.h"
#include "client/c/lock/candidate.h"

enum {
    BEGIN_POLL_INTERVAL_MS = 50, /* between checks whether the work can begin */
    POLLS_N = 3,                 /* long polls per lease TTL */
    RIVALS_MAX = 16,             /* only the last ones are remembered */
};

struct rival {
    uint64_t node_id;
    uint32_t ttl_ms; /* TTL of its lease; 0: none is known */
};

struct rivals {
    struct rival at[RIVALS_MAX];
    size_t count;
};

/* One node of the candidate. */
struct lockless_node {
    struct callsign_leadership leadership;
    struct rivals *rivals;
    uint64_t mark; /* history mark of the fencing token */
    bool seen;     /* for the watch: the name is ours in the state that is being sent */
};

static struct lockless_node *node_of(struct callsign_leadership *l)
{
    return LIST_ENTRY(l, struct lockless_node, leadership);
}

/* --- Rivals ------------------------------------------------------------------------------ */

/* Whether the rival has stopped working. It has been without the name for at least `gone_ms`. */
static bool has_ended(struct rival *v, struct callsign *c, uint64_t gone_ms, uint64_t *ret_mark)
{
    struct callsign_node_info node;
    struct callsign_answer a;
    const enum callsign_result result = callsign_node_get(c, v->node_id, &node, &a);

    *ret_mark = a.mark;
    if (result == CALLSIGN_DONE && node.state == CALLSIGN_STATE_DOWN) {
        return true;
    }
    if (result == CALLSIGN_DONE && node.state == CALLSIGN_STATE_UP) {
        v->ttl_ms = node.ttl_ms;
        return callsign_node_attribute(&node, CANDIDATE_ATTRIBUTE) == NULL && gone_ms >= v->ttl_ms;
    }
    return (result == CALLSIGN_DONE || result == CALLSIGN_NOT_FOUND) && gone_ms >= v->ttl_ms;
}

static void forget_rival(struct rivals *r, size_t i)
{
    r->count--;
    memmove(&r->at[i], &r->at[i + 1], (r->count - i) * sizeof(r->at[0]));
}

/* Whether all rivals have stopped working. `won_ms` is when this candidate won the name. */
static bool rivals_have_ended(struct rivals *r, struct callsign *c, uint64_t won_ms)
{
    const uint64_t gone_ms = clock_now_ms() - won_ms;
    uint64_t mark;

    for (size_t i = r->count; i > 0; i--) {
        if (has_ended(&r->at[i - 1], c, gone_ms, &mark)) {
            forget_rival(r, i - 1);
        }
    }
    return r->count == 0;
}

/* Records a holder, and reads its node. Returns the history mark of that response, or 0. */
static uint64_t rivals_note(struct rivals *r, struct callsign *c, uint64_t node_id)
{
    uint64_t mark;
    size_t i = 0;

    if (r->count == RIVALS_MAX) {
        (void)rivals_have_ended(r, c, clock_now_ms());
    }
    if (r->count == RIVALS_MAX) {
        forget_rival(r, 0);
    }
    while (i < r->count && r->at[i].node_id != node_id) {
        i++;
    }
    if (i == r->count) {
        r->at[r->count++] = (struct rival){.node_id = node_id};
    }
    if (has_ended(&r->at[i], c, 0, &mark)) {
        forget_rival(r, i);
    }
    return mark;
}

/* --- The keeper's thread -------------------------------------------------------- */

static bool is_ours(const struct callsign_leadership *l, const struct callsign_entry *e)
{
    return e->node_id == l->node_id && e->process_id == l->process_id;
}

/* Reads the name, and ends the leadership if it is not ours. Returns false if the read fails. */
static bool confirm_name(struct callsign_leadership *l, struct callsign *c,
                         struct callsign_answer *a)
{
    const struct callsign_lead *lead = &l->candidate->lead;
    const struct callsign_get get = {.env_id = lead->env_id, .name = lead->name};

    if (callsign_get(c, &get, a) != CALLSIGN_DONE && a->result != CALLSIGN_NOT_FOUND) {
        return false;
    }
    if (!a->has_entry || !is_ours(l, &a->entry) || a->entry.revision != callsign_lead_token(l)) {
        candidate_lose(l, CALLSIGN_LOSS_REMOVED);
    }
    return true;
}

static void on_node(void *data, enum callsign_node_event event)
{
    if (callsign_lead_token(data) == 0) {
        return;
    }
    if (event == CALLSIGN_NODE_LOST) {
        candidate_lose(data, CALLSIGN_LOSS_LEASE_ENDED);
    } else if (event == CALLSIGN_NODE_EXPIRED) {
        candidate_lose(data, CALLSIGN_LOSS_NO_PROOF);
    }
}

/* The lease of a lost leadership is renewed until `work` has returned: successors wait for it. */
static bool on_heartbeat(void *data, struct callsign *c)
{
    struct callsign_leadership *l = data;
    struct callsign_answer a;

    if (callsign_lead_token(l) == 0 || atomic_load(&l->stage) == CANDIDATE_LOST) {
        return true;
    }
    if (!confirm_name(l, c, &a)) {
        return false;
    }
    if (callsign_keeper_left_ms(l->keeper) == 0) {
        candidate_lose(l, CALLSIGN_LOSS_NO_PROOF); /* the proof is too late */
    }
    return true;
}

/* --- The name ------------------------------------------------------------------------ */

/* Waits until the name may be free, and notes who has it meanwhile, also in *holder. False: it
 * cannot be read, or the wait is over. */
static bool await_free(struct candidate *k, struct rivals *rivals, struct callsign_entry *holder)
{
    struct callsign_get get = {.env_id = k->lead.env_id, .name = k->lead.name, .has_after = true};
    struct callsign_answer a = {.result = CALLSIGN_DONE, .entry = *holder};

    while ((a.result == CALLSIGN_DONE || a.result == CALLSIGN_UNCHANGED) && candidate_may_wait(k)) {
        uint64_t wait_ms = k->lead.ttl_ms / POLLS_N, now_ms;

        if (a.result == CALLSIGN_DONE) {
            *holder = a.entry;
            get.after = holder->revision;
            get.mark = rivals_note(rivals, &k->c, holder->node_id);
        }
        now_ms = clock_now_ms();
        if (now_ms >= k->until_ms) {
            wait_ms = 0;
        } else {
            wait_ms = MIN(wait_ms, k->until_ms - now_ms);
        }
        get.wait_ms = (uint32_t)MIN(wait_ms, CALLSIGN_WAIT_MAX_MS);
        (void)callsign_get(&k->c, &get, &a);
        candidate_note(k, &a);
    }
    return a.result == CALLSIGN_NOT_FOUND && candidate_may_wait(k);
}

/* Registers the name. Returns false if this node cannot lead, and the response says why. */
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
        candidate_note(k, a);
        if (a->result == CALLSIGN_DONE || !candidate_may_retry(k, a)) {
            return a->result == CALLSIGN_DONE;
        }
        if (a->has_entry && await_free(k, node_of(l)->rivals, &a->entry)) {
            failures = 0;
        } else if (!candidate_pause(k, transport_pause_ms(failures))) {
            return false;
        }
    }
}

/* Called after the name is won. Waits until it is confirmed, no earlier holder works, and at least
 * half of the lease is left, which may not be so after a suspension. Returns false if this node
 * cannot lead, and writes the reason to `a`. */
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
            candidate_note(k, &read);
        }
        if (callsign_lead_left_ms(l) == 0) {
            return candidate_give_up(a, "the name or the lease was lost before the work began");
        }
        if (confirmed && rivals_have_ended(node_of(l)->rivals, &k->c, won_ms) &&
            callsign_lead_left_ms(l) >= keeper_ttl_ms(l->keeper) / 2) {
            node_of(l)->mark = read.mark;
            return true;
        }
    } while ((confirmed || candidate_may_retry(k, &read)) &&
             candidate_pause(k, BEGIN_POLL_INTERVAL_MS));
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
    enum callsign_loss loss = CALLSIGN_LOSS_REMOVED;
    bool gone = false;

    switch (event->kind) {
    case CALLSIGN_EVENT_PUT:
        node_of(l)->seen = is_ours(l, &event->entry);
        gone = !node_of(l)->seen;
        break;
    case CALLSIGN_EVENT_REMOVE:
        gone = true;
        break;
    case CALLSIGN_EVENT_NODE_DOWN:
        gone = event->node_id == l->node_id;
        loss = CALLSIGN_LOSS_LEASE_ENDED;
        break;
    case CALLSIGN_EVENT_RESET:
        node_of(l)->seen = false;
        break;
    case CALLSIGN_EVENT_SYNCED:
        gone = !node_of(l)->seen;
        break;
    default:
        break;
    }
    if (gone) {
        candidate_lose(l, loss);
    }
    return !gone;
}

/* Starts a watch of the name. If that fails (NULL), the next heartbeat still notices a loss. */
static struct callsign_watcher *guard(struct callsign_leadership *l)
{
    struct candidate *k = l->candidate;
    const struct callsign_watch watch = {.env_id = k->lead.env_id,
                                         .name = k->lead.name,
                                         .has_after = true,
                                         .after = callsign_lead_token(l),
                                         .mark = node_of(l)->mark};
    struct callsign_watcher *w = NULL;
    struct callsign c = call_detach(&k->c, NULL);

    c.troubles = NULL; /* the leadership does not depend on the watch */
    node_of(l)->seen = true;
    (void)callsign_watcher_start(&c, &watch, on_event, l, &w);
    return w;
}

/* --- Everything in order ---------------------------------------------------------------- */

static bool try_without_lock(struct candidate *k, void *data, struct callsign_answer *a)
{
    const struct keeper_owner owner = {
        .on_event = on_node, .on_heartbeat = on_heartbeat, .expires_early = true};
    struct lockless_node node = {.rivals = data};
    struct callsign_leadership *l = &node.leadership;

    if (!candidate_take_node(k, &owner, l, a)) {
        return false;
    }
    l->process_id = lease_random_id();
    if (compete(l, a) && await_begin(l, a)) {
        struct callsign_watcher *watcher = guard(l);

        candidate_work(l, a);
        (void)callsign_watcher_stop(watcher);
    }
    candidate_release(l, a);
    return callsign_lead_token(l) != 0;
}

void lockless_lead(struct candidate *k, struct callsign_answer *a)
{
    struct rivals rivals = {.count = 0};

    candidate_repeat(k, try_without_lock, &rivals, a);
}
