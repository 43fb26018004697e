/*
 * Adds the host and the pid to the node of a keeper that uses locks.
 *
 * Only the request that takes a lease can change attributes. With an incarnation, it is refused if
 * the lease has ended. Without one, it would begin a new lease, and no heartbeat would show that
 * the names are gone. Such a keeper therefore holds a claim on a random name meanwhile. A claim
 * ends with its lease, and causes no event.
 *
 *     READ     is the lease still as this keeper took it? If not, FINISHED -> read_own_lease
 *     CLAIM    takes the claim -> take_witness
 *     PUT      sends the attributes, with one key until the outcome is known -> put_origin
 *     VERIFY   aborts the claim, which fails if the lease has ended -> verify_witness
 *
 * Each step is one request, so heartbeats come in between. A failed one is retried after the next
 * heartbeat.
 */
#include "client/c/keeper/keeper.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/lock/locker.h"

enum {
    ORIGIN_DELAY_MS = 700, /* a program that ends sooner after its first lock sends none of this */
    WITNESS_MS_MIN = 60000,
    WITNESS_NAME_MAX = 48,
};

static enum callsign_result send_origin(struct callsign_keeper *k, const char *key)
{
    struct callsign_node node = k->node;
    struct callsign_answer a;

    node.incarnation = callsign_keeper_incarnation(k);
    node.timeout_ms = 0;
    if (node.attributes != k->origin.texts.attributes) {
        node.attributes = lease_add_origin(&k->origin.texts, node.attributes);
    }
    if (lease_take(&k->hurried, &node, key, &a) == CALLSIGN_DONE) {
        k->node.attributes = node.attributes;
    }
    return a.result;
}

static void continue_origin(struct callsign_keeper *k, enum keeper_origin_step step)
{
    k->origin.step = step;
    k->tend_ms = 0;
}

/* The attributes and the TTL that the program or another run has set since must stay. */
static void read_own_lease(struct callsign_keeper *k)
{
    struct callsign_node_info info;
    struct callsign_answer a;

    if (locker_has_foreign(k->locker)) {
        return;
    }
    (void)callsign_node_get(&k->hurried, k->node.node_id, &info, &a);
    if (a.result == CALLSIGN_DONE && info.revision == k->origin.lease_revision) {
        continue_origin(k, KEEPER_ORIGIN_CLAIM);
    } else if (callsign_outcome(a.result) == CALLSIGN_OUTCOME_DECIDED) {
        k->origin.step = KEEPER_ORIGIN_FINISHED;
    }
}

static void take_witness(struct callsign_keeper *k)
{
    struct keeper_origin *o = &k->origin;
    char name[WITNESS_NAME_MAX];
    const struct callsign_claim claim = {.env_id = atomic_load(&o->env_id),
                                         .name = name,
                                         .node_id = k->node.node_id,
                                         .ttl_ms = MAX(k->node.ttl_ms, (uint32_t)WITNESS_MS_MIN)};
    struct callsign_answer a;

    (void)snprintf(name, sizeof(name), "callsign.keeper/%" PRIu64, lease_random_id());
    o->witness_end_ms = clock_now_ms() + claim.ttl_ms;
    (void)callsign_claim(&k->hurried, &claim, &o->witness, &a);
    keeper_note(k, &a);
    if (a.result == CALLSIGN_DONE && !a.has_entry) {
        continue_origin(k, KEEPER_ORIGIN_PUT);
    } else if (callsign_outcome(a.result) == CALLSIGN_OUTCOME_DECIDED) {
        o->step = KEEPER_ORIGIN_FINISHED;
    } else {
        o->step = KEEPER_ORIGIN_READ;
    }
}

static void put_origin(struct callsign_keeper *k)
{
    struct keeper_origin *o = &k->origin;
    enum callsign_result result;

    if (o->key[0] == '\0') {
        transport_make_key(o->key);
    }
    result = send_origin(k, o->key);
    if (callsign_outcome(result) == CALLSIGN_OUTCOME_DECIDED) {
        o->key[0] = '\0';
        continue_origin(k, KEEPER_ORIGIN_VERIFY);
        /* A retry may get the response from an earlier lease, so READ has to check the result. */
        o->reads_again = result == CALLSIGN_DONE && o->has_retried;
        o->has_retried = false;
    } else {
        o->has_retried = true;
    }
}

/* Returns false if the lease has ended since the claim. */
static bool verify_witness(struct callsign_keeper *k)
{
    struct keeper_origin *o = &k->origin;
    struct callsign_answer a;
    bool was_restored;

    (void)callsign_claim_abort(&k->hurried, &o->witness, &a);
    if (callsign_outcome(a.result) != CALLSIGN_OUTCOME_DECIDED) {
        if (a.result != CALLSIGN_UNAVAILABLE) {
            o->witness_end_ms = 0; /* this request may have ended it */
        }
        return true;
    }
    continue_origin(k, o->reads_again ? KEEPER_ORIGIN_READ : KEEPER_ORIGIN_FINISHED);
    if (a.result == CALLSIGN_DONE) {
        return true;
    }
    was_restored = lease_is_break(o->lease_revision, a.has_revision ? a.revision : k->revision);
    if (a.result == CALLSIGN_NOT_FOUND && !was_restored && clock_now_ms() < o->witness_end_ms) {
        (void)call_finish(&k->answer, CALLSIGN_NOT_FOUND, "node_not_found", "the lease has ended");
        return false;
    }
    /* The claim proves nothing. Check the names as after a restore; heartbeats check the locks. */
    k->rolled_back = k->expects_names = true;
    holdings_lose(&k->holdings);
    return true;
}

void keeper_reset_origin(struct callsign_keeper *k, const struct callsign_answer *taken)
{
    const bool has_origin = k->node.attributes == k->origin.texts.attributes;

    k->origin.lease_revision = taken->revision;
    k->origin.step = has_origin ? KEEPER_ORIGIN_FINISHED : KEEPER_ORIGIN_READ;
}

bool keeper_add_origin(struct callsign_keeper *k)
{
    const uint64_t used_ms = atomic_load(&k->origin.used_ms);

    if (used_ms == 0) {
        return true;
    }
    if (k->node.incarnation != 0) {
        const enum callsign_result result = send_origin(k, NULL);

        if (result == CALLSIGN_DONE || result == CALLSIGN_INVALID) { /* INVALID: too large */
            atomic_store(&k->origin.used_ms, 0);
        }
        return true;
    }
    if (clock_now_ms() < used_ms + ORIGIN_DELAY_MS) {
        k->tend_ms = used_ms + ORIGIN_DELAY_MS;
        return true;
    }
    switch (k->origin.step) {
    case KEEPER_ORIGIN_READ:
        read_own_lease(k);
        break;
    case KEEPER_ORIGIN_CLAIM:
        take_witness(k);
        break;
    case KEEPER_ORIGIN_PUT:
        put_origin(k);
        break;
    case KEEPER_ORIGIN_VERIFY:
        return verify_witness(k);
    case KEEPER_ORIGIN_FINISHED:
        break;
    }
    return true;
}
