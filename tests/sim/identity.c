#include "identity.h"

#include <string.h>

#include "node.h"
#include "peer/greeting.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/origin.h"
#include "world.h"

static const struct origin *origin(const struct node *n)
{
    return registry_origin(n->core->consensus.fsm.registry);
}

/* Whether a replica has stored the identity of the cluster. From then on the operator does not
 * start the released program any more, as the documentation requires. */
static bool has_identity(const struct world *w)
{
    for (unsigned i = 0; i < w->size; i++) {
        if (w->nodes[i].disk.identity.founded) {
            return true;
        }
    }
    return false;
}

void identity_start(struct node *n)
{
    struct world *w = n->world;

    n->greeting = (struct greeting){.level = 0};
    n->adopted.founded = false;
    n->released = (n->life == 0 ? w->tuning.released && !n->joins : n->released) &&
                  rng_chance(&w->rng, 500) && !has_identity(w);
    w->seen[SEEN_RELEASED] += n->released;
}

/* In some runs the records of singletons begin late, when there already are locks. In others the
 * reports do, when there already are records. */
static unsigned offered_level(const struct world *w)
{
    const bool is_early = w->clients.submitted < w->options.ops / 3;

    if (w->options.seed % 3 == 0 && is_early) {
        return feature_level(FEATURE_SINGLETONS) - 1;
    }
    if (w->options.seed % 4 == 0 && w->clients.submitted < w->options.ops * 2 / 3) {
        return feature_level(FEATURE_REPORTS) - 1;
    }
    return FEATURE_LEVEL_MAX;
}

/* Does the same as replica_sync_identity(). */
static void learn(struct node *n, struct greeting *ret_own)
{
    struct greeting *kept = &n->disk.identity;

    *ret_own =
        (struct greeting){.level = offered_level(n->world), .has_data = core_has_data(n->core)};
    if (n->released) {
        *ret_own = greeting_released;
        return;
    }
    if (!kept->founded && origin(n)->founded) {
        kept->founded = true;
        memcpy(kept->identity, origin(n)->identity, sizeof kept->identity);
    } else if (!kept->founded && ret_own->has_data && n->adopted.founded) {
        *kept = n->adopted;
        n->world->seen[SEEN_ADOPTED]++;
    }
    ret_own->founded = kept->founded;
    memcpy(ret_own->identity, kept->identity, sizeof kept->identity);
}

static unsigned level(const struct node *n)
{
    return n->released ? FEATURE_LEVEL_RELEASED : preamble_level(&n->core->preamble);
}

/* As in peers_introduce(). A removed replica can still have links when the level is raised. */
static void disconnect_older(struct node *n)
{
    struct world *w = n->world;

    if (level(n) <= FEATURE_LEVEL_RELEASED) {
        return;
    }
    for (unsigned i = 0; i < w->size; i++) {
        const bool out = simnet_line(w, n->index, i)->state == LINE_UP;
        const bool in = simnet_line(w, i, n->index)->state == LINE_UP;

        if (w->nodes[i].released && (in || out)) {
            world_trace(w, "%u disconnects the older program of %u", n->index + 1, i + 1);
            simnet_disconnect(n, i);
        }
    }
}

void identity_step(struct node *n)
{
    struct world *w = n->world;
    struct greeting own;

    if (!n->up || n->closing) {
        return;
    }
    if (n->released && origin(n)->level > FEATURE_LEVEL_RELEASED) {
        world_fail(w, "replica %u has the program of the release, at level %u", n->index + 1,
                   origin(n)->level);
        return;
    }
    disconnect_older(n);
    learn(n, &own);
    w->seen[SEEN_SEALED] |= registry_has(n->core->consensus.fsm.registry, FEATURE_SEALED);
    if (greeting_same(&own, &n->greeting)) {
        return;
    }
    n->greeting = own;
    core_on_greeting(n->core, n->id, &own);
    for (unsigned i = 0; i < w->size; i++) {
        struct node *other = &w->nodes[i];
        bool out = simnet_line(w, n->index, i)->state == LINE_UP;
        bool in = simnet_line(w, i, n->index)->state == LINE_UP;

        if (other->up && !other->released && (in || out)) {
            core_on_greeting(other->core, n->id, &own);
            if (in && own.founded && !other->adopted.founded) {
                other->adopted = own;
            }
        }
    }
}

/* Returns the greeting of `n` in *ret_own. True: `n` has no data and no identity, so it has to
 * learn the identity of the cluster first. */
static bool greet(const struct node *n, struct greeting *ret_own)
{
    *ret_own = n->greeting;
    if (!ret_own->founded && n->adopted.founded) {
        ret_own->founded = true;
        memcpy(ret_own->identity, n->adopted.identity, sizeof ret_own->identity);
    }
    return !ret_own->founded && !ret_own->has_data;
}

static void on_told(struct world *w, struct node *n, void *data)
{
    (void)data;
    if (!n->up || n->draining || n->disk.identity.founded) {
        return;
    }
    node_crash(n);
    if (!n->released) {
        simdisk_wipe(&n->disk);
        n->joins = true;
        n->was_without_past = true;
        w->seen[SEEN_TOO_OLD]++;
    }
    node_start(n); /* with the new program */
}

/* The replica was refused. If it was removed before the cluster had an identity, and then added
 * again with its old disk or the old program, the operator follows the advice in its log message.
 * */
static void heed(struct node *n)
{
    if (n->greeting.has_data && !n->greeting.founded) {
        node_after(n, MS(1000), on_told, NULL);
    }
}

bool identity_meet(struct node *from, struct node *to)
{
    struct greeting own, theirs;
    bool open, to_is_refused, from_is_refused;

    if (from->puppet || to->puppet) {
        return true;
    }
    open = greet(from, &own);
    if (greet(to, &theirs) && from->greeting.founded) {
        return false; /* `to` has to learn the identity first, when it dials itself */
    }
    if (open && to->greeting.founded) {
        from->adopted = theirs;
        (void)greet(from, &own);
    }
    to_is_refused = greeting_judge(&own, level(from), &theirs) != NULL;
    from_is_refused = greeting_judge(&theirs, level(to), &own) != NULL;
    if (from_is_refused) {
        heed(from);
    }
    if (to_is_refused) {
        heed(to);
    }
    if (from_is_refused || to_is_refused) {
        from->world->seen[SEEN_APART]++;
        return false;
    }
    /* An adopted identity is sent only in response to a stored one. */
    core_on_greeting(to->core, from->id, to->greeting.founded ? &own : &from->greeting);
    core_on_greeting(from->core, to->id, &to->greeting);
    return true;
}
