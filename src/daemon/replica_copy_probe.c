/*
 * Finds out whether the cluster of a data directory still has its majority.
 *
 * A replica that is dialled tells its identity first. The probe responds with a different one, so
 * it is refused before it has any effect there.
 */
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "consensus/raftio_wire.h"
#include "daemon/replica_copy.h"
#include "daemon/replica_internal.h"
#include "peer/peer_tls.h"
#include "raft_fsm/feature.h"

enum { PROBE_MS = 2000 };

struct copy_voter {
    uint64_t id;
    char address[SERVICE_ADDRESS_MAX];
    bool has_responded;
};

struct copy_probe {
    uint8_t identity[COMMAND_IDENTITY_BYTES];
    struct copy_voter voters[SERVICE_MEMBERS_MAX]; /* all except this replica */
    unsigned count;
    unsigned majority;
    unsigned responses;
    struct peers *peers;
    uv_timer_t timer;
};

/* Chooses the address as replica_peer_address() does. */
static void add_voter(struct copy_probe *p, const struct config *config,
                      const struct raft_server *server)
{
    const struct config_member *contact = config_find_member(config_contacts(config), server->id);
    struct copy_voter *v = &p->voters[p->count++];
    char http[SERVICE_ADDRESS_MAX];

    v->id = server->id;
    members_split_address(server->address, v->address, http);
    if (contact != NULL && (v->address[0] == '\0' || config->fixed_peers)) {
        (void)snprintf(v->address, sizeof v->address, "%s", contact->address);
    }
}

static void add_voters(struct copy_probe *p, const struct config *config,
                       const struct raft_configuration *conf)
{
    unsigned voters = 0;

    for (unsigned i = 0; i < conf->n && i < SERVICE_MEMBERS_MAX; i++) {
        if (conf->servers[i].role != RAFT_VOTER) {
            continue;
        }
        voters++;
        if (conf->servers[i].id != config->id) {
            add_voter(p, config, &conf->servers[i]);
        }
    }
    p->majority = voters / 2 + 1;
}

static void read_voters(struct copy_probe *p, const struct replica *r)
{
    const struct raft_entry *change = storage_last_change(r->storage);
    struct raft_configuration conf;

    if (change == NULL) {
        add_voters(p, r->config, storage_snapshot_configuration(r->storage));
    } else if (wire_get_configuration(change->buf.base, change->buf.len, &conf) == ERR_OK) {
        add_voters(p, r->config, &conf);
        raft_configuration_close(&conf);
    }
}

static void on_probe_end(uv_timer_t *timer)
{
    struct copy_probe *p = timer->data;

    uv_close((uv_handle_t *)timer, NULL);
    peers_stop(p->peers, NULL, NULL);
}

static void end_probe_after(struct copy_probe *p, uint64_t delay_ms)
{
    const int rv = uv_timer_start(&p->timer, on_probe_end, delay_ms, 0);

    CHECK(rv == 0);
}

static void on_dialled(void *data, uint64_t id, const struct greeting *g)
{
    struct copy_probe *p = data;

    if (!g->has_data || !g->founded || memcmp(g->identity, p->identity, sizeof p->identity) != 0) {
        return;
    }
    for (unsigned i = 0; i < p->count; i++) {
        if (p->voters[i].id == id && !p->voters[i].has_responded) {
            p->voters[i].has_responded = true;
            p->responses++;
        }
    }
    if (p->responses >= p->majority) {
        end_probe_after(p, 0);
    }
}

static bool open_probe(struct copy_probe *p, struct replica *r, uv_loop_t *loop)
{
    struct peers_config config = {
        .id = r->config->id, .http_address = "", .events = {.on_dialled = on_dialled, .data = p}};
    char why[512] = "";
    enum err e = replica_load_tls(r->config, why, sizeof why, &config.tls);

    if (e != ERR_OK) {
        return false;
    }
    memcpy(config.cluster_id, r->cluster_id, sizeof config.cluster_id);
    e = peers_start(loop, &config, why, sizeof why, &p->peers);
    CHECK(e == ERR_OK); /* only listening can fail */
    peertls_release(config.tls);
    return true;
}

static void run_probe(struct copy_probe *p, uv_loop_t *loop)
{
    struct greeting other = {
        .level = feature_level(FEATURE_FOUNDING), .has_data = true, .founded = true};
    const int rv = uv_timer_init(loop, &p->timer);

    CHECK(rv == 0);
    p->timer.data = p;
    memcpy(other.identity, p->identity, sizeof other.identity);
    other.identity[0] ^= 1;
    peers_introduce(p->peers, &other, FEATURE_LEVEL_RELEASED);
    for (unsigned i = 0; i < p->count; i++) {
        /* A voter without an address counts as silent. */
        (void)peers_add(p->peers, p->voters[i].id, p->voters[i].address);
    }
    end_probe_after(p, PROBE_MS);
    uv_run(loop, UV_RUN_DEFAULT);
}

bool replica_copy_has_live_original(struct replica *r)
{
    struct copy_probe p = {.majority = 1};
    uv_loop_t loop; /* the open storage keeps that of the replica from ending */
    int rv;

    read_voters(&p, r);
    if (p.count < p.majority || !datadir_cluster(r->datadir, p.identity)) {
        return false;
    }
    rv = uv_loop_init(&loop);
    CHECK(rv == 0);
    if (open_probe(&p, r, &loop)) {
        log_set_level(LOG_ERROR); /* each link is expected to fail */
        run_probe(&p, &loop);
        log_set_level(r->config->log_level);
    }
    rv = uv_loop_close(&loop);
    CHECK(rv == 0);
    return p.responses >= p.majority;
}
