/*
 * Commands about claims:
 *
 *   claim     returns the entry if the name is registered. Grants the claim if the name is not
 *             claimed. Otherwise refuses it, with a ticket if the client wants to wait
 *   confirm   registers the name for the holder of the claim
 *   abort     ends the ticket; the next one gets the claim
 *   withdraw  the same, unless the ticket holds the claim by now: then returns it
 *   take      gives the claim to a ticket that it is offered to, unless another one holds it
 *   open      offers the claim to all tickets, because it was not taken or its client was not told
 *
 * Only confirm changes the table, and therefore the revision.
 */
#include "raft_fsm/registry/registry_claims.h"

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"

static void set_claim(const struct claim *claim, struct verdict *v)
{
    struct claim_info info;

    claims_info(claim, &info);
    v->claim = (struct verdict_claim){info.id, info.nonce};
}

/* The put by which the node of the claim registers the name. */
static struct command put_of(const struct claim_info *i, uint64_t process_id)
{
    return (struct command){.op = COMMAND_PUT,
                            .env_id = i->env_id,
                            .name = i->name,
                            .name_len = i->name_len,
                            .node_id = i->node_id,
                            .process_id = process_id};
}

static void apply_claim(struct registry *r, const struct command *c, struct verdict *v)
{
    const struct claim_info info = {.nonce = c->claim.nonce,
                                    .env_id = c->env_id,
                                    .node_id = c->node_id,
                                    .ttl_ms = c->claim.ttl_ms,
                                    .name = c->name,
                                    .name_len = c->name_len};
    const struct command put = put_of(&info, 0);
    struct registry_change change;

    registry_change_init(r, &put, &change);
    if (change.held != NULL) {
        v->has_owner = true;
        v->owner = registry_owner_of(change.held);
        return;
    }
    v->err = registry_judge(r, &put, NULL);
    if (v->err == ERR_PUT_PAUSED) {
        v->err = ERR_CLAIM_LOCKED;
    }
    if (v->err != ERR_OK) {
        return;
    }
    if (registry_locks_want(r, &change.key)) {
        v->err = registry_has(r, FEATURE_LOCK_REFUSALS) ? ERR_CLAIM_LOCKED : ERR_CLAIM_HELD;
        return;
    }
    if (claims_claimed(&r->claims, &change.key)) {
        v->err = ERR_CLAIM_HELD;
        if (!c->claim.wait || claims_on(&r->claims, &change.key) >= CLAIMS_QUEUE_MAX) {
            return;
        }
    }
    if (!claims_fit(&r->claims, c->env_id, registry_has(r, FEATURE_FAIR_SHARES))) {
        if (v->err == ERR_OK) {
            v->err = ERR_TOO_MANY_CLAIMS;
        }
        return;
    }
    set_claim(claims_add(&r->claims, &info, r->revision), v);
    v->created = v->err == ERR_OK;
}

static void apply_confirm(struct registry *r, const struct command *c, const struct claim *claim,
                          struct verdict *v)
{
    struct registry_change change;
    struct claim_info info;
    struct command put;

    claims_info(claim, &info);
    if (info.stage != CLAIM_HOLDS) {
        v->err = ERR_CLAIM_NOT_FOUND;
        return;
    }
    /* The put ends the claim, which contains the name. So the name is copied first. */
    v->name = verdict_name_new(info.env_id, info.name, info.name_len);
    info.name = v->name->bytes;
    put = put_of(&info, c->process_id);
    registry_change_init(r, &put, &change);
    /* Only a forged snapshot has both an entry and a claim. */
    if (change.held != NULL) {
        v->err = ERR_CLAIM_NOT_FOUND;
        return;
    }
    v->err = registry_judge(r, &put, NULL);
    if (v->err == ERR_OK && r->revision == UINT64_MAX) {
        v->err = ERR_REVISION_EXHAUSTED;
    }
    if (v->err != ERR_OK) {
        return;
    }
    registry_carry_out(r, &change, r->revision + 1);
    r->revision++;
    v->changed = true;
    v->created = true;
    v->has_owner = true;
    v->owner = (struct owner){put.node_id, put.process_id, r->revision};
}

static void apply_withdraw(struct registry *r, struct claim *claim, struct verdict *v)
{
    struct claim_info info;

    claims_info(claim, &info);
    if (info.stage == CLAIM_HOLDS) {
        set_claim(claim, v);
        v->created = true;
        return;
    }
    v->err = ERR_CLAIM_HELD;
    claims_end(&r->claims, claim, r->revision);
}

static void apply_take(struct registry *r, const struct command *c, struct claim *claim,
                       struct verdict *v)
{
    set_claim(claim, v);
    v->created = claims_take(&r->claims, claim, c->claim.by, r->revision);
    v->err = v->created ? ERR_OK : ERR_CLAIM_HELD;
}

/* The claim that the command names, or NULL. Also NULL if the client may not end the claim, so that
 * it does not learn whether the claim exists. */
static struct claim *find_permitted_claim(const struct registry *r, const struct command *c)
{
    struct claim *claim = claims_find(&r->claims, c->claim.id, c->claim.nonce);
    struct claim_info info;

    if (claim == NULL) {
        return NULL;
    }
    claims_info(claim, &info);
    if (!command_binding_permits(c, info.env_id, info.node_id)) {
        return NULL;
    }
    return claim;
}

void registry_claims_apply(struct registry *r, const struct command *c, struct verdict *v)
{
    struct claim *claim;

    if (c->op == COMMAND_CLAIM) {
        apply_claim(r, c, v);
        return;
    }
    claim = find_permitted_claim(r, c);
    if (claim == NULL) {
        v->err = ERR_CLAIM_NOT_FOUND;
    } else if (c->op == COMMAND_CLAIM_CONFIRM) {
        apply_confirm(r, c, claim, v);
    } else if (c->op == COMMAND_CLAIM_WITHDRAW) {
        apply_withdraw(r, claim, v);
    } else if (c->op == COMMAND_CLAIM_TAKE) {
        apply_take(r, c, claim, v);
    } else if (c->op == COMMAND_CLAIM_OPEN) {
        const bool opened = claims_open(&r->claims, claim, c->claim.by, r->revision);

        v->err = opened ? ERR_OK : ERR_CLAIM_HELD;
    } else {
        CHECK(c->op == COMMAND_CLAIM_ABORT);
        claims_end(&r->claims, claim, r->revision);
    }
}

uint64_t registry_claims(const struct registry *r)
{
    return r->claims.count;
}

uint64_t registry_claims_made(const struct registry *r)
{
    return r->claims.made;
}

uint64_t registry_claims_changes(const struct registry *r)
{
    return r->claims.changes;
}

bool registry_claims_find(const struct registry *r, uint64_t id, uint64_t nonce,
                          struct claim_info *ret_info)
{
    const struct claim *claim = claims_find(&r->claims, id, nonce);

    if (claim != NULL) {
        claims_info(claim, ret_info);
    }
    return claim != NULL;
}

void registry_claims_walk_clocks(struct registry *r, claims_clock_cb visit, void *data)
{
    claims_walk_clocks(&r->claims, visit, data);
}
