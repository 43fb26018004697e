/*
 * States of a request that waits for a claim:
 *
 *   CATCHING_UP  The request was repeated. This replica may not have applied yet what happened to
 *                its ticket.
 *     -> WAITING      when it has                                        core_claims_caught_up
 *   WAITING      The ticket is in the log.                               core_claims_wait
 *     -> answered     when the ticket has the claim here, or is gone     check_ticket
 *     -> TAKING       instead, when the ticket may get the claim: the
 *                     client is told only of a claim that was taken      take
 *   TAKING       The leader is asked for the claim.
 *     -> answered with the result, or WAITING again                      core_claims_taken
 *   WITHDRAWING  The waiting time is over.                               withdraw
 *     -> answered with the result                                        core_claims_withdrawn
 *   SETTLING     The leader has no such ticket any more. The request waits until this replica has
 *                applied the end of the ticket, even if the ticket still has the claim here.
 *     -> answered     when the ticket is gone                            check_ticket
 *
 * The result of a claim may arrive from the leader before this replica has applied it. So a
 * missing ticket is gone only if this replica has already applied the creation of its number.
 */
#include "core/core_claims.h"

#include <sys/param.h>

#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_nodes.h"

enum {
    SCAN_MS = 25,
    /* A gap this long between two scans is a pause: the leader may have missed messages. */
    PAUSE_MS = 500,
    /* The leader ends a ticket this long after the longest possible wait. */
    WAIT_SLACK_MS = 5000,
    /* A lost command is proposed again after this time. */
    RETRY_MS = 1000,
    /* The replica that is offered a claim has this long to take it; it needs a few milliseconds.
     * After that any waiting ticket may take the claim. */
    OFFER_MS = 500,
    /* Delay before a replica retries a refused claim, because its state may be behind. */
    TAKE_AGAIN_MS = 100,
};

static uint64_t now(const struct core *c)
{
    return c->env.now_ms(c->env.data);
}

static struct registry *registry(const struct core *c)
{
    return c->consensus.fsm.registry;
}

void core_claims_init(struct core_claims *k, uint64_t life)
{
    *k = (struct core_claims){.seen_nodes = UINT64_MAX, .last_by = life};
    list_init(&k->waiting);
}

/* --- Waiting ------------------------------------------------------------------ */

static void end_wait(struct core *c, struct service_request *r, enum err e)
{
    list_remove(&r->waiter.link);
    r->claim_state = CORE_CLAIM_NONE;
    r->verdict.err = e;
    r->verdict.revision = registry_revision(registry(c));
    r->revision = r->verdict.revision;
    core_answer(c, r, e);
}

/* Completes a request whose ticket is gone: the name was registered, or the ticket or its node
 * ended. */
static void settle(struct core *c, struct service_request *r)
{
    const struct command *k = &r->command;
    struct verdict *v = &r->verdict;
    enum err err = registry_nodes_judge(registry(c), k->node_id, k->incarnation);

    v->claim = (struct verdict_claim){0};
    v->has_owner = registry_find(registry(c), k->env_id, k->name, k->name_len, &v->owner);
    if (v->has_owner) {
        err = ERR_OK;
    } else if (registry_nodes_is_down(registry(c), k->node_id)) {
        err = ERR_NODE_DOWN;
    } else if (err == ERR_OK) {
        err = ERR_CLAIM_HELD;
    }
    end_wait(c, r, err);
}

static bool is_gone(const struct service_request *r)
{
    return atomic_load_explicit(&r->gone, memory_order_relaxed);
}

/* Replaces the request's command by an operation on its ticket. Keeps the name for the response. */
static void propose(struct core *c, struct service_request *r, enum command_op op)
{
    struct command *k = &r->command;

    k->op = op;
    k->flags = 0;
    k->key_len = 0;
    k->claim.id = r->verdict.claim.id;
    k->claim.nonce = r->verdict.claim.nonce;
    k->claim.by = r->claim_wait.by;
    core_propose(c, r);
}

static void take(struct core *c, struct service_request *r)
{
    struct core_claims *k = &c->claims;

    while (r->claim_wait.by == 0) {
        r->claim_wait.by = ++k->last_by;
    }
    list_remove(&r->waiter.link);
    r->claim_state = CORE_CLAIM_TAKING;
    propose(c, r, COMMAND_CLAIM_TAKE);
}

/* Takes the claim once the retry delay is over, unless the client has disconnected. In that case
 * the other tickets get the claim, one after the other. */
static void take_if_due(struct core *c, struct service_request *r)
{
    if (now(c) < r->claim_wait.take_after_ms) {
        c->claims.look_again = true;
    } else if (!is_gone(r)) {
        take(c, r);
    }
}

/* Answers the request if its ticket has the claim, or is gone. */
static void check_ticket(struct core *c, struct service_request *r)
{
    const struct verdict_claim *claim = &r->verdict.claim;
    struct claim_info info;

    if (registry_claims_made(registry(c)) < claim->id) {
        return;
    }
    if (!registry_claims_find(registry(c), claim->id, claim->nonce, &info)) {
        settle(c, r);
    } else if (info.stage == CLAIM_WAITS || r->claim_state == CORE_CLAIM_SETTLING) {
        return;
    } else {
        take_if_due(c, r);
    }
}

static void wait_in(struct core *c, struct service_request *r, enum core_claim_state state)
{
    r->claim_state = state;
    list_push_back(&c->claims.waiting, &r->waiter.link);
    c->claims.seen_changes = UINT64_MAX; /* check_ticket() has not seen this request yet */
}

bool core_claims_wait(struct core *c, struct service_request *r)
{
    if (r->command.op != COMMAND_CLAIM || r->verdict.err != ERR_CLAIM_HELD ||
        r->verdict.claim.id == 0) {
        return false;
    }
    r->claim_wait = (struct core_claim_wait){
        .keyed = (r->command.flags & COMMAND_KEYED) != 0,
        .replayed = r->verdict.replayed,
    };
    if (r->verdict.replayed && r->proposal.place == PROPOSAL_FORWARD) {
        r->claim_state = CORE_CLAIM_CATCHING_UP;
        r->waiter.from = 0;
        readgate_submit(&c->readgate, &r->waiter);
    } else {
        wait_in(c, r, CORE_CLAIM_WAITING);
    }
    return true;
}

void core_claims_caught_up(struct core *c, struct service_request *r)
{
    wait_in(c, r, CORE_CLAIM_WAITING);
    check_ticket(c, r);
}

static void withdraw(struct core *c, struct service_request *r)
{
    list_remove(&r->waiter.link);
    r->claim_state = CORE_CLAIM_WITHDRAWING;
    propose(c, r, COMMAND_CLAIM_WITHDRAW);
}

/* The leader has no such ticket any more. Waits until this replica has applied that. */
static void await_end(struct core *c, struct service_request *r)
{
    r->verdict.err = ERR_CLAIM_HELD;
    r->verdict.claim = (struct verdict_claim){r->command.claim.id, r->command.claim.nonce};
    wait_in(c, r, CORE_CLAIM_SETTLING);
}

void core_claims_withdrawn(struct core *c, struct service_request *r)
{
    r->claim_state = CORE_CLAIM_NONE;
    if (r->verdict.err == ERR_CLAIM_NOT_FOUND) {
        await_end(c, r);
    } else if (r->verdict.err == ERR_OK && !is_gone(r)) {
        take(c, r); /* the client already took the claim through another replica */
    } else {
        /* A wait that a shutdown cuts short has an unknown outcome. ERR_CLAIM_HELD would imply
         * that the client waited its full time, and 503 that the request never reached the log
         * (core.h, invariant 2). */
        const bool is_early = r->verdict.err == ERR_CLAIM_HELD && now(c) < r->wait_end_ms;

        if (is_early && c->draining) {
            core_answer(c, r, ERR_OUTCOME_UNKNOWN);
        } else {
            core_answer(c, r, r->verdict.err);
        }
    }
}

void core_claims_taken(struct core *c, struct service_request *r)
{
    r->verdict.replayed = r->claim_wait.replayed;
    if (r->verdict.err == ERR_CLAIM_NOT_FOUND) {
        await_end(c, r);
    } else if (r->verdict.err == ERR_CLAIM_HELD) {
        core_claims_retry(c, r);
    } else {
        r->claim_state = CORE_CLAIM_NONE;
        core_answer(c, r, r->verdict.err);
    }
}

void core_claims_retry(struct core *c, struct service_request *r)
{
    r->verdict.claim = (struct verdict_claim){r->command.claim.id, r->command.claim.nonce};
    r->claim_wait.take_after_ms = now(c) + TAKE_AGAIN_MS;
    wait_in(c, r, CORE_CLAIM_WAITING);
}

static void check_all_tickets(struct core *c)
{
    struct core_claims *k = &c->claims;
    uint64_t changes = registry_claims_changes(registry(c));
    struct list *next;

    if (changes == k->seen_changes) {
        return;
    }
    k->seen_changes = changes;
    for (struct list *at = k->waiting.next; at != &k->waiting; at = next) {
        next = at->next;
        check_ticket(c, LIST_ENTRY(at, struct service_request, waiter.link));
    }
}

/* Whether the client has gone and will not return. A client with an idempotency key may return to
 * its ticket. */
static bool is_deserted(const struct service_request *r)
{
    return is_gone(r) && !r->claim_wait.keyed;
}

bool core_claims_must_leave(const struct core *c, const struct service_request *r)
{
    return r->claim_state == CORE_CLAIM_WAITING &&
           ((c->draining && r->claim_wait.keyed) || core_confirm_has_failed(c));
}

static void withdraw_late(struct core *c)
{
    struct core_claims *k = &c->claims;
    uint64_t now_ms = now(c);
    struct list *next;

    for (struct list *at = k->waiting.next; at != &k->waiting; at = next) {
        struct service_request *r = LIST_ENTRY(at, struct service_request, waiter.link);

        next = at->next;
        if (r->claim_state == CORE_CLAIM_WAITING &&
            ((c->draining && !r->claim_wait.keyed) || now_ms >= r->wait_end_ms || is_deserted(r))) {
            withdraw(c, r);
        }
    }
}

/* --- The leader's clock ---------------------------------------------------------- */

/* Proposes a command about the ticket. Returns false if it cannot be proposed now. */
static bool propose_for_ticket(struct core *c, const struct claim_info *i, enum command_op op)
{
    const struct command command = {.op = op, .claim = {.id = i->id, .nonce = i->nonce}};

    return core_decree(c, &command);
}

static void end_claim(struct core *c, const struct claim_info *i)
{
    const enum command_op op =
        i->stage == CLAIM_HOLDS ? COMMAND_CLAIM_ABORT : COMMAND_CLAIM_WITHDRAW;

    if (propose_for_ticket(c, i, op)) {
        c->claims.expired++;
    }
}

struct claim_scan {
    struct core *core;
    uint64_t now_ms;
    uint64_t horizon_ms; /* see leases_horizon_ms() */
    uint64_t stalled_ms; /* time without a majority that has ended since the last scan */
    uint64_t term;
    bool paused;     /* the leader may have missed messages: all timers restart */
    bool look_nodes; /* a node that is down may still have tickets */
    bool found;      /* a node that is down still has a ticket */
};

/* Opens the offer to all waiting tickets after OFFER_MS. */
static void watch_offer(struct claim_scan *s, const struct claim_info *i, struct claim_clock *clock)
{
    if (i->stage != CLAIM_OFFERED) {
        clock->offer_end_ms = 0;
    } else if (clock->offer_end_ms == 0) {
        clock->offer_end_ms = s->now_ms + OFFER_MS;
    } else if (s->now_ms >= clock->offer_end_ms) {
        clock->offer_end_ms = s->now_ms + RETRY_MS;
        propose_for_ticket(s->core, i, COMMAND_CLAIM_OPEN);
    }
}

static void on_clock(void *data, const struct claim_info *i, struct claim_clock *clock)
{
    struct claim_scan *s = data;
    bool holds = i->stage == CLAIM_HOLDS;
    uint64_t full_ms = (uint64_t)CORE_CLAIM_WAIT_MAX_MS + WAIT_SLACK_MS;

    if (holds) {
        full_ms = (uint64_t)i->ttl_ms + SERVICE_CLAIM_GRACE_MS;
    }
    clock->end_ms = MIN(clock->end_ms + s->stalled_ms, s->now_ms + full_ms);
    if (s->paused || clock->term != s->term || clock->holds != holds ||
        clock->taken_by != i->taken_by) {
        *clock = (struct claim_clock){.term = s->term,
                                      .end_ms = s->now_ms + full_ms,
                                      .taken_by = i->taken_by,
                                      .holds = holds};
    }
    watch_offer(s, i, clock);
    if (s->look_nodes && registry_nodes_is_down(registry(s->core), i->node_id)) {
        s->found = true;
        if (clock->end_ms > s->now_ms + RETRY_MS) {
            clock->end_ms = s->now_ms;
        }
    }
    if (s->horizon_ms >= clock->end_ms) {
        clock->end_ms = s->now_ms + RETRY_MS;
        end_claim(s->core, i);
    }
}

/* Ends tickets of dead nodes that were too many for one command (CLAIMS_NODE_MAX). Looking up the
 * node of each ticket can take milliseconds, so this is done only after a lease changed, and until
 * no such ticket is left. */
static void scan_clocks(struct core *c, struct claim_scan *s)
{
    struct core_claims *k = &c->claims;
    uint64_t version = registry_nodes_version(registry(c));

    s->look_nodes = version != k->seen_nodes;
    registry_claims_walk_clocks(registry(c), on_clock, s);
    k->seen_nodes = s->found ? UINT64_MAX : version;
}

void core_claims_turn(struct core *c)
{
    struct core_claims *k = &c->claims;
    struct claim_scan s = {.core = c, .now_ms = now(c), .term = consensus_term(&c->consensus)};

    check_all_tickets(c);
    if (s.now_ms < k->next_scan_ms) {
        return;
    }
    s.paused = clock_note_pause(&k->pause, s.now_ms, SCAN_MS + PAUSE_MS) != 0;
    s.horizon_ms = leases_horizon_ms(&c->leases);
    s.stalled_ms = c->leases.stalled_ms - k->seen_stalled_ms;
    k->seen_stalled_ms = c->leases.stalled_ms;
    k->next_scan_ms = s.now_ms + SCAN_MS;
    if (k->look_again) {
        k->look_again = false;
        k->seen_changes = UINT64_MAX;
    }
    withdraw_late(c);
    if (!consensus_leads_for_sure(&c->consensus)) {
        k->seen_nodes = UINT64_MAX;
    } else if (registry_claims(registry(c)) > 0) {
        scan_clocks(c, &s);
    }
}
