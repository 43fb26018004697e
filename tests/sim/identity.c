#include "identity.h"

#include <string.h>

#include "model.h"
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

static void on_upgraded(struct world *w, struct node *n, void *data)
{
    (void)w;
    (void)data;
    if (n->up && !n->draining && n->is_too_old) {
        node_crash(n);
        node_start(n);
    }
}

void identity_start(struct node *n)
{
    struct world *w = n->world;

    n->greeting = (struct greeting){.level = 0};
    n->adopted.founded = false;
    n->is_too_old =
        w->tuning.has_old_programs && w->size > 1 && !n->is_too_old && rng_chance(&w->rng, 150);
    w->seen[SEEN_OLD_PROGRAM] += n->is_too_old;
    if (n->is_too_old) {
        node_after(n, MS(1000), on_upgraded, NULL);
    }
}

void identity_preset(struct node *n)
{
    const struct command preamble[] = {
        {.op = COMMAND_LEVEL, .origin.level = FEATURE_LEVEL_OLDEST},
        {.op = COMMAND_FOUND, .origin.identity = {1}},
    };

    if (n->world->options.puppets == 0 || n->world->options.lacks_level) {
        return;
    }
    for (size_t i = 0; i < sizeof preamble / sizeof preamble[0]; i++) {
        struct verdict verdict;

        registry_apply(n->core->consensus.fsm.registry, &preamble[i], 0, &verdict);
        verdict_clear(&verdict);
        if (!n->world->history.may_serve) {
            model_originate(&n->world->history, &preamble[i]);
        }
    }
}

/* Some runs begin with the previous release, so that a newer level begins under load. */
static unsigned offered_level(const struct node *n)
{
    const struct world *w = n->world;

    if (n->is_too_old) {
        return FEATURE_LEVEL_OLDEST - 1;
    }
    if (w->options.seed % 3 == 0 && w->clients.submitted < w->options.ops / 3) {
        return FEATURE_LEVEL_OLDEST;
    }
    return FEATURE_LEVEL_MAX;
}

/* Does the same as replica_sync_identity(). */
static void learn(struct node *n, struct greeting *ret_own)
{
    struct greeting *kept = &n->disk.identity;

    *ret_own = (struct greeting){.level = offered_level(n), .has_data = core_has_data(n->core)};
    if (n->world->options.puppets != 0) {
        return; /* a stored identity would end the pristine state: see identity_preset() */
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
    return preamble_level(&n->core->preamble);
}

void identity_step(struct node *n)
{
    struct world *w = n->world;
    struct greeting own;

    if (!n->up || n->closing) {
        return;
    }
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

        if (other->up && (in || out)) {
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
    simdisk_wipe(&n->disk);
    n->joins = true;
    n->was_without_past = true;
    w->seen[SEEN_TOO_OLD]++;
    node_start(n);
}

/* The replica was refused. If it was removed before the cluster had an identity, and then added
 * again with its old disk, the operator follows the advice in its log message. */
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
    if (from->is_too_old || to->is_too_old) {
        if (from->is_too_old != to->is_too_old && !from_is_refused && !to_is_refused) {
            world_fail(from->world, "replicas %u and %u connect, although one is too old",
                       from->index + 1, to->index + 1);
        }
        return false;
    }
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
