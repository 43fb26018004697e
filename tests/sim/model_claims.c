#include "model_claims.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "raft_fsm/commands/command.h"

void model_claims_fini(struct model_claims *k)
{
    for (size_t i = 0; i < k->count; i++) {
        free(k->rows[i].name);
    }
    free(k->rows);
}

static bool is_on(const struct model_ticket *t, const struct command *c)
{
    return t->env_id == c->env_id && t->len == c->name_len && memcmp(t->name, c->name, t->len) == 0;
}

/* Returns the first open ticket on the name of `c`, or NULL. */
static struct model_ticket *first_on(const struct model_claims *k, const struct command *c)
{
    for (size_t i = 0; i < k->count; i++) {
        if (k->rows[i].open && is_on(&k->rows[i], c)) {
            return &k->rows[i];
        }
    }
    return NULL;
}

bool model_claims_claimed(const struct model_claims *k, const struct command *c)
{
    const struct model_ticket *t = first_on(k, c);

    return t != NULL && t->stage != MODEL_OPEN;
}

struct model_ticket *model_claims_find(const struct model_claims *k, const struct command *c)
{
    struct model_ticket *t;

    if (c->claim.id == 0 || c->claim.id > k->count) {
        return NULL;
    }
    t = &k->rows[c->claim.id - 1];
    return t->open && t->nonce == c->claim.nonce ? t : NULL;
}

static struct command name_of(const struct model_ticket *t)
{
    return (struct command){.env_id = t->env_id, .name = t->name, .name_len = t->len};
}

static void set_all(struct model_claims *k, const struct command *c, enum model_stage stage)
{
    for (size_t i = 0; i < k->count; i++) {
        if (k->rows[i].open && is_on(&k->rows[i], c)) {
            k->rows[i].stage = stage;
        }
    }
}

static void hold(struct model_ticket *t, uint64_t by)
{
    t->stage = MODEL_HOLDS;
    t->by = by;
    t->shared = false;
    t->held = true;
}

uint64_t model_claims_add(struct model_claims *k, const struct command *c)
{
    bool claimed = model_claims_claimed(k, c);
    struct model_ticket *t;

    if (k->count == k->capacity) {
        k->capacity = 2 * k->capacity + 64;
        k->rows = mem_resize(k->rows, k->capacity, sizeof *k->rows);
    }
    if (!claimed) {
        set_all(k, c, MODEL_WAITS);
    }
    t = &k->rows[k->count++];
    *t = (struct model_ticket){.env_id = c->env_id,
                               .name = mem_copy(c->name, c->name_len),
                               .len = c->name_len,
                               .nonce = c->claim.nonce,
                               .node_id = c->node_id,
                               .open = true,
                               .waited = claimed};
    if (!claimed) {
        hold(t, 0);
    }
    return k->count;
}

static void close_ticket(struct model_claims *k, struct model_ticket *t)
{
    t->open = false;
    t->ended_us = k->now_us;
}

/* After the end of the ticket `t`: the next ticket on its name gets the claim, if `t` had it. */
static void pass_on(struct model_claims *k, const struct model_ticket *t)
{
    const struct command c = name_of(t);
    struct model_ticket *next = first_on(k, &c);

    if (next == NULL || (t->stage != MODEL_HOLDS && t->stage != MODEL_OFFERED)) {
        return;
    }
    if (t->stage == MODEL_OFFERED || k->offers) {
        next->stage = MODEL_OFFERED;
    } else {
        hold(next, 0);
    }
}

void model_claims_end(struct model_claims *k, struct model_ticket *t)
{
    /* The clocks of both replicas involved may be a tenth too fast. */
    if (k->by_leader && k->now_us < t->told_us + t->told_ms * 800ull) {
        k->wrong = "a claim ends before the time is over that its client was told";
    }
    close_ticket(k, t);
    pass_on(k, t);
}

bool model_claims_take(struct model_claims *k, struct model_ticket *t, uint64_t by)
{
    const struct command c = name_of(t);

    if (t->stage == MODEL_WAITS) {
        return false;
    }
    if (t->stage != MODEL_HOLDS) {
        set_all(k, &c, MODEL_WAITS);
        hold(t, by);
    } else if (t->by != 0 && t->by != by) {
        t->by = by;
        t->shared = true;
    }
    return true;
}

bool model_claims_open(struct model_claims *k, struct model_ticket *t, uint64_t by)
{
    const struct command c = name_of(t);

    if (by == 0 ? t->stage != MODEL_OFFERED : t->stage != MODEL_HOLDS || t->by != by || t->shared) {
        return false;
    }
    if (by != 0 && t->told != 0) {
        k->wrong = "a claim that was told is given back";
    }
    set_all(k, &c, MODEL_OPEN);
    return true;
}

void model_claims_end_all(struct model_claims *k, const struct command *c)
{
    struct model_ticket *t;

    /* All end together, so none of them gets the claim in between. */
    while ((t = first_on(k, c)) != NULL) {
        close_ticket(k, t);
    }
}

void model_claims_clear(struct model_claims *k)
{
    for (size_t i = 0; i < k->count; i++) {
        if (k->rows[i].open) {
            close_ticket(k, &k->rows[i]);
        }
    }
}

size_t model_claims_end_node(struct model_claims *k, uint64_t node_id)
{
    size_t end = 0, ended = 0;

    /* All tickets of the node end together, so none of them gets the claim in between. */
    for (size_t i = 0; i < k->count; i++) {
        if (k->rows[i].open && k->rows[i].node_id == node_id) {
            close_ticket(k, &k->rows[i]);
            k->rows[i].goes = true;
            end = i + 1;
            ended++;
        }
    }
    for (size_t i = 0; i < end; i++) {
        if (k->rows[i].goes) {
            k->rows[i].goes = false;
            pass_on(k, &k->rows[i]);
        }
    }
    return ended;
}

const char *model_claims_tell(struct model_claims *k, const struct verdict_claim *claim,
                              uint64_t key, const struct model_told *how)
{
    struct model_ticket *t = claim->id <= k->count ? &k->rows[claim->id - 1] : NULL;

    if (claim->id == 0 || t == NULL || t->nonce != claim->nonce) {
        return "there is no such ticket";
    }
    if (!t->held) {
        return "the ticket never held";
    }
    if (t->told != 0 && t->told != key) {
        return "somebody else was told before";
    }
    /* A claim that did not wait gets its stored answer again, even after its end. A claim that had
     * to wait has no stored answer. */
    if (t->waited && !t->open && t->ended_us < how->since_us) {
        return "it was over before the client asked";
    }
    t->told = key;
    t->told_us = how->now_us;
    t->told_ms = t->waited && t->by == 0 ? 0 : how->left_ms;
    return NULL;
}
