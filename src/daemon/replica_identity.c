/*
 * Stores the identity of the cluster in the data directory.
 *
 * The identity is created in the log (raft_fsm/state/origin.h). A replica that joins a running
 * cluster with an empty directory gets the identity from the other replicas, and stores it before
 * its first term or log entry. So the others still accept it after an interruption.
 */
#include <string.h>

#include "base/log.h"
#include "daemon/replica_internal.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/origin.h"

enum { AGAIN_MS = 5000 }; /* pause after a failed write */

/* Finds the identity of the cluster, which the directory does not have yet. */
static bool find_identity(const struct replica *r, bool has_data,
                          uint8_t ret_identity[COMMAND_IDENTITY_BYTES])
{
    const struct origin *o = registry_origin(r->core.consensus.fsm.registry);

    if (o->founded) {
        memcpy(ret_identity, o->identity, sizeof o->identity);
        return true;
    }
    return has_data && peers_adopted(r->peers, ret_identity);
}

/* Detects that the log of one cluster was copied into the directory of another. */
static void check_log(const struct replica *r, const struct greeting *g)
{
    const struct origin *o = registry_origin(r->core.consensus.fsm.registry);

    if (g->founded && o->founded && memcmp(g->identity, o->identity, sizeof o->identity) != 0) {
        r->core.env.fatal(r->core.env.data, ERR_IDENTITY,
                          "the log belongs to another cluster: it contradicts the file `identity`");
    }
}

/* If the write fails, for example on a full disk, the replica keeps running and tries again. Until
 * then it does not tell the others that it knows the identity, so the cluster is not sealed. */
static void write_identity(struct replica *r, const uint8_t identity[COMMAND_IDENTITY_BYTES])
{
    uint64_t now_ms = uv_now(&r->loop);

    if (now_ms < r->identity_again_ms) {
        return;
    }
    r->identity_again_ms = now_ms + AGAIN_MS;
    if (datadir_set_cluster(r->datadir, identity) == ERR_OK) {
        log_event(LOG_INFO, "cluster_known", "data_dir=%s", LOG_Q(r->config->data_dir));
    } else {
        log_event(LOG_ERROR, "marker_failed", "why=%s", LOG_Q(datadir_why(r->datadir)));
    }
}

/* Whether a replica that has responded to this one had an identity. */
static bool has_met_identity(const struct core *c)
{
    const struct census *census = &c->probation.census;

    for (unsigned i = 0; i < census->count; i++) {
        const struct greeting *g = preamble_find(&c->preamble, census->rows[i].id);

        if (census->rows[i].answered && g != NULL && g->founded) {
            return true;
        }
    }
    return false;
}

bool replica_store_identity(void *data)
{
    struct replica *r = data;
    uint8_t identity[COMMAND_IDENTITY_BYTES];

    if (core_has_data(&r->core) || datadir_cluster(r->datadir, identity)) {
        return true;
    }
    if (r->peers == NULL || !peers_adopted(r->peers, identity)) {
        return !has_met_identity(
            &r->core); /* the adoption has ended with a link, and is repeated */
    }
    write_identity(r, identity);
    return datadir_cluster(r->datadir, identity);
}

void replica_sync_identity(struct replica *r)
{
    struct greeting g = {.level = FEATURE_LEVEL_MAX, .has_data = core_has_data(&r->core)};
    uint8_t identity[COMMAND_IDENTITY_BYTES];

    if (r->peers == NULL) {
        return;
    }
    g.founded = datadir_cluster(r->datadir, g.identity);
    if (!g.founded && find_identity(r, g.has_data, identity)) {
        write_identity(r, identity);
        g.founded = datadir_cluster(r->datadir, g.identity);
    }
    check_log(r, &g);
    if (!greeting_same(&g, &r->greeting)) {
        r->greeting = g;
        core_on_greeting(&r->core, r->config->id, &g);
    }
    peers_introduce(r->peers, &g, preamble_level(&r->core.preamble));
}

void replica_on_greeting(void *data, uint64_t id, const struct greeting *g)
{
    struct replica *r = data;

    if (r->state != CLOSING) {
        core_on_greeting(&r->core, id, g);
    }
}
