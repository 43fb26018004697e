#include "clients_claims.h"

#include <stdio.h>
#include <stdlib.h>

#include "clients.h"
#include "clients_nodes.h"
#include "node.h"
#include "world.h"

enum { RETURN_TIMEOUT_MS = 3000 };

void clients_claims_name(struct client_call *c)
{
    struct command *k = &c->request.command;

    k->name_len = (size_t)snprintf(c->name, sizeof c->name, "spawn/%u",
                                   (unsigned)rng_below(&c->node->world->rng, 3));
    k->env_id = 1;
}

void clients_claims_leave(struct client_call *c)
{
    struct world *w = c->node->world;

    if (!atomic_load(&c->request.gone)) {
        atomic_store(&c->request.gone, true);
        w->seen[SEEN_CLAIM_LEFT]++;
        clients_repeat(w, c);
    }
}

/* Disconnects the client of the claim with this nonce, if it still waits. */
static void on_leave(struct world *w, struct node *n, void *data)
{
    (void)n;
    for (struct list *at = w->clients.open.next; at != &w->clients.open; at = at->next) {
        struct client_call *c = LIST_ENTRY(at, struct client_call, link);

        if (c->claims && c->asked.claim.nonce == (uintptr_t)data) {
            clients_claims_leave(c);
            return;
        }
    }
}

void clients_claims_fill(struct client_call *c)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;

    if (rng_chance(&w->rng, 800)) {
        clients_claims_name(c);
    }
    k->op = COMMAND_CLAIM;
    k->node_id = 1 + rng_below(&w->rng, 5);
    k->claim = (struct command_claim){.nonce = ++w->clients.last_nonce,
                                      .ttl_ms = (uint32_t)rng_between(&w->rng, 1000, 3000)};
    clients_nodes_sign(w, k);
    if (rng_chance(&w->rng, 700)) {
        c->request.wait_ms = (uint32_t)rng_between(&w->rng, 1, 2000);
        c->request.timeout_ms += c->request.wait_ms;
        k->claim.wait = true;
        if (rng_chance(&w->rng, 300)) {
            world_after(w, rng_below(&w->rng, MS(c->request.wait_ms)), on_leave,
                        (void *)(uintptr_t)k->claim.nonce);
        }
    }
    w->seen[SEEN_CLAIM]++;
}

void clients_claims_fill_end(struct client_call *c)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;
    const struct verdict_claim *claim =
        &w->clients.told[(w->clients.told_at + CLIENTS_RECENT - 1 - rng_below(&w->rng, 3)) %
                         CLIENTS_RECENT];

    if (claim->id == 0) {
        clients_claims_fill(c);
        return;
    }
    *k = (struct command){.op = rng_chance(&w->rng, 600) ? COMMAND_CLAIM_CONFIRM
                                                         : COMMAND_CLAIM_ABORT};
    k->claim = (struct command_claim){.id = claim->id, .nonce = claim->nonce};
    if (k->op == COMMAND_CLAIM_CONFIRM) {
        k->process_id = ++w->clients.last_process;
    }
}

static void on_return(struct world *w, struct node *n, void *data)
{
    struct client_call *back = data;

    (void)w;
    (void)n;
    if (back->node->up && !back->node->closing && !node_paused(back->node)) {
        clients_submit(back);
    } else {
        clients_drop(back);
    }
}

/* Gives the claim of a disconnected client back, as the HTTP server does. */
static void give_back(const struct client_call *c)
{
    struct world *w = c->node->world;
    struct client_call *back = clients_call(c->node, RETURN_TIMEOUT_MS);

    back->request.op = SERVICE_WRITE;
    back->request.command = c->request.command;
    back->request.claim_wait = c->request.claim_wait;
    verdict_copy(&back->request.verdict, &c->request.verdict);
    if (service_claim_return(&back->request)) {
        w->seen[SEEN_CLAIM_BACK]++;
        world_after(w, 1, on_return, back);
    } else {
        clients_drop(back);
    }
}

void clients_claims_judge(struct client_call *c)
{
    struct world *w = c->node->world;
    struct service_request *r = &c->request;
    const struct verdict *v = &r->verdict;
    const struct model_told how = {
        .since_us = c->since_us,
        .now_us = w->now_us,
        /* A claim that was decided without waiting gets the same answer again, whatever happened
         * since. So this answer promises no time. The confirmation shows whether the claim still
         * holds. */
        .left_ms = v->replayed && r->claim_wait.by == 0
                       ? 0
                       : service_claim_left_ms(r, node_now_ms(c->node)),
    };

    if (r->err != ERR_OK) {
        w->seen[SEEN_CLAIM_HELD] += r->err == ERR_CLAIM_HELD;
    } else if (v->has_owner) {
        w->seen[SEEN_CLAIM_ENTRY]++;
        history_read(&w->history, &r->command, &v->owner, v->revision);
    } else if (atomic_load(&r->gone)) {
        give_back(c);
    } else if (v->replayed || how.left_ms >= r->command.claim.ttl_ms /
                                                 2) { /* else http/api/api_claims.c refuses */
        history_told_to_spawn(&w->history, c->key, &v->claim, &how);
        w->clients.told[w->clients.told_at++ % CLIENTS_RECENT] = v->claim;
    }
}
