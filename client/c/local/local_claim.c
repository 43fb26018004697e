/*
 * Unlike in a cluster, a waiting call has no ticket in the registry. It tries again after each
 * change. Calls that wait for the same name get the claim in the order in which they began.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/local/local.h"
#include "client/c/local/local_state.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_nodes.h"

struct expiry {
    struct local *local;
    uint64_t now_ms;
};

/* A claim without an expiry is new: it expires after its ttl, from now. */
static void on_clock(void *data, const struct claim_info *i, struct claim_clock *clock)
{
    const struct command abort = {.op = COMMAND_CLAIM_ABORT, .claim = {.id = i->id}};
    const struct expiry *e = data;

    if (clock->end_ms == 0) {
        clock->end_ms = e->now_ms + i->ttl_ms;
    }
    if (!local_lasts(e->local, clock->end_ms, e->now_ms)) {
        (void)local_apply(e->local, &abort);
    }
}

void local_claim_expire(struct local *l, uint64_t now)
{
    struct expiry e = {l, now};

    registry_claims_walk_clocks(l->registry, on_clock, &e);
}

/* --- Claiming ------------------------------------------------------------------------- */

struct waiter {
    struct list link; /* in local.waiters, in the order of arrival */
    const struct callsign_claim *claim;
};

/* Whether this is the first call that waits for the name. */
static bool is_first(const struct local *l, const struct waiter *w)
{
    for (const struct list *at = w->link.prev; at != &l->waiters; at = at->prev) {
        const struct callsign_claim *earlier = LIST_ENTRY(at, const struct waiter, link)->claim;

        if (earlier->env_id == w->claim->env_id && strcmp(earlier->name, w->claim->name) == 0) {
            return false;
        }
    }
    return true;
}

/* Tries to get the claim, if the call is the first one. Later calls only see that a process was
 * registered, or that their node is down. */
static struct verdict try_claim(struct local *l, const struct waiter *w)
{
    const struct callsign_claim *claim = w->claim;
    struct command c = {.op = COMMAND_CLAIM,
                        .env_id = claim->env_id,
                        .name = claim->name,
                        .name_len = strlen(claim->name),
                        .node_id = claim->node_id,
                        .claim = {.ttl_ms = claim->ttl_ms}};
    struct owner owner;

    local_name_incarnation(&c, claim->incarnation);
    if (is_first(l, w) || local_find(l, claim->env_id, claim->name, &owner) ||
        registry_nodes_is_down(l->registry, claim->node_id)) {
        return local_apply(l, &c);
    }
    return (struct verdict){.err = ERR_CLAIM_HELD};
}

static bool must_wait(enum err err)
{
    return err == ERR_CLAIM_HELD || err == ERR_CLAIM_LOCKED;
}

enum callsign_result local_claim(struct local *l, struct cancel *cancel,
                                 const struct callsign_claim *claim,
                                 struct callsign_claimed *ret_claimed, struct callsign_answer *a)
{
    const uint64_t until = clock_now_ms() + claim->wait_ms;
    struct waiter self = {.claim = claim};
    struct cancel_waiter waiter;
    struct verdict v;

    cancel_enter(cancel, &waiter, local_wake, l);
    local_lock(l);
    list_push_back(&l->waiters, &self.link);
    v = try_claim(l, &self);
    while (must_wait(v.err) && clock_now_ms() < until && !cancel_is_set(cancel)) {
        local_wait(l, until);
        v = try_claim(l, &self);
    }
    list_remove(&self.link);
    (void)pthread_cond_broadcast(&l->wake); /* the next call is now the first */
    if (v.has_owner) {
        local_show(a, claim->env_id, claim->name, &v.owner);
    } else if (v.created) {
        (void)snprintf(ret_claimed->id, sizeof(ret_claimed->id), "%" PRIu64, v.claim.id);
        ret_claimed->expires_in_ms = claim->ttl_ms;
        local_claim_expire(l, clock_now_ms()); /* sets the expiry of the new claim */
    }
    (void)local_end(l, a, v.err);
    cancel_leave(&waiter);
    if (must_wait(v.err) && cancel_is_set(cancel)) {
        return call_finish_cancelled(a);
    }
    return a->result;
}

/* Confirms or aborts the claim. */
static enum callsign_result end_claim(struct local *l, const struct callsign_claimed *claimed,
                                      struct command *c, struct callsign_answer *a)
{
    struct verdict v = {.err = ERR_CLAIM_NOT_FOUND};

    (void)decimal_parse(claimed->id, strlen(claimed->id), &c->claim.id);
    local_lock(l);
    if (c->claim.id != 0) {
        v = local_apply(l, c);
    }
    if (v.created) {
        const struct entry e = {v.name->env_id, v.name->bytes, v.name->len, v.owner};

        a->created = a->has_entry = true;
        local_copy_entry(&e, &a->entry);
    }
    local_heap_free(v.name);
    return local_end(l, a, v.err);
}

enum callsign_result local_claim_confirm(struct local *l, const struct callsign_claimed *claimed,
                                         uint64_t process_id, struct callsign_answer *a)
{
    struct command c = {.op = COMMAND_CLAIM_CONFIRM, .process_id = process_id};

    return end_claim(l, claimed, &c, a);
}

enum callsign_result local_claim_abort(struct local *l, const struct callsign_claimed *claimed,
                                       struct callsign_answer *a)
{
    struct command c = {.op = COMMAND_CLAIM_ABORT};

    return end_claim(l, claimed, &c, a);
}
