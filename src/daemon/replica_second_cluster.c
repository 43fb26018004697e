/*
 * Prevents a replica that lost its disk from bootstrapping a second cluster.
 *
 * The id of a cluster that one replica bootstrapped is computed from the flags of that replica. If
 * the replica loses its disk after other members were added, and is restarted with its old flags,
 * it would bootstrap a second cluster with the same id, and register names for second owners. Its
 * flags name no other replica that it could ask. But the other members still connect to it, and say
 * that it is a member of their cluster.
 *
 * This claim may be wrong: a removed replica, or one with a wrong address in its configuration,
 * may say the same. So this replica compares the claim with its own data:
 *
 *   - If it has ever had other members, it rejects the claim.
 *   - If it has no names, or bootstrapped less than YOUNG_MS ago, the claim is plausible.
 *   - For YOUNG_MS after a start, a claim from a replica with the same identity is plausible too,
 *     because the data directory may be an old copy.
 *   - It rejects all other claims.
 *
 * If the claim is plausible, the replica holds off: it keeps running with all its data, but answers
 * clients with 503, also after a restart, until the operator decides which cluster is the right
 * one.
 *
 * Before it bootstraps a cluster, the replica listens for LISTEN_MS, so that it does not serve
 * clients before it hears such a claim: members try to connect at least every 1.2 s. On a loopback
 * address it does not wait, as a single replica there is used for development.
 *
 * If the replica was removed from the cluster, no member connects to it, and it cannot know.
 * See "Prevent a second bootstrap" in docs/operations/own-certificates.md.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hex.h"
#include "base/log.h"
#include "daemon/config.h"
#include "daemon/replica_internal.h"
#include "raft_fsm/registry/registry.h"

enum { LISTEN_MS = 2000, YOUNG_MS = 10000, COMPLAIN_MS = 30000 };
/* Log index of the configuration with which a cluster is bootstrapped. */
enum { BOOTSTRAP_INDEX = 1 };

/* --- Holding off ------------------------------------------------------------------------ */

static void log_held(const struct replica *r)
{
    char id[2 * sizeof r->cluster_id + 1];
    char action[640];

    hex_format(r->cluster_id, sizeof r->cluster_id, id);
    (void)snprintf(
        action, sizeof action,
        "if this replica lost its disk and the cluster of replica %" PRIu64
        " is the right one, start this replica with another, empty --data-dir, --cluster-id %s and "
        "--join %" PRIu64 "=ADDRESS instead of --initial-cluster; if this cluster is the right "
        "one, stop replica %" PRIu64
        " or correct the address that it has for this one, then run callsignd recover with the "
        "options of this replica and start it again",
        r->held_by, id, r->held_by, r->held_by);
    log_event(
        LOG_ERROR, "second_cluster", "claimed_by=%" PRIu64 " data_dir=%s why=%s action=%s",
        r->held_by, LOG_Q(r->config->data_dir),
        LOG_Q("another replica says that this one is a member of its cluster, which this data "
              "directory does not know: this replica keeps its data, but serves no clients "
              "until the operator decides"),
        LOG_Q(action));
}

/* Stores `held_by` in the data directory. Returns false if the write failed. */
static bool write_marker(struct replica *r)
{
    enum err e = replica_write_number(r, REPLICA_MARKER_SECOND, r->held_by);

    if (e != ERR_OK) {
        log_event(LOG_ERROR, "marker_failed", "why=%s", LOG_Q(datadir_why(r->datadir)));
    }
    return e == ERR_OK;
}

int replica_check_second(struct replica *r)
{
    bool found = false;

    if (replica_read_number(r, REPLICA_MARKER_SECOND, &found, &r->held_by) != ERR_OK) {
        return replica_refuse(r, "data_directory", ERR_STORAGE, datadir_why(r->datadir));
    }
    if (found) {
        log_held(r);
    }
    return REPLICA_EXIT_OK;
}

bool replica_hold_off(const struct replica *r, struct service_request *request)
{
    if (r->held_by == 0 || request->op == SERVICE_CLUSTER || request->op == SERVICE_METRICS) {
        return false;
    }
    request->err = ERR_NO_LEADER;
    request->revision = request->leader_id = 0;
    service_answer(request);
    return true;
}

void replica_explain_held(const struct replica *r, struct service_cluster *k)
{
    if (r->held_by == 0) {
        return;
    }
    k->ready = false;
    k->leader_id = 0;
    /* A pending restart closes the port for a moment, so the state is reported only after it. */
    if (!r->begins_again) {
        k->state = "held_off";
    }
    k->health = SERVICE_NO_QUORUM;
    k->trouble = SERVICE_SECOND_CLUSTER;
    (void)snprintf(k->why, sizeof k->why,
                   "replica %" PRIu64 " says that this one belongs to another cluster; "
                   "it serves no clients until the operator decides: see second_cluster in its log",
                   r->held_by);
}

/* --- Before the bootstrap -------------------------------------------------------------- */

struct claim_listener {
    struct peers *peers;
    uint64_t member; /* the peer that claims this replica as a member, or 0 */
    uv_timer_t timer;
};

static void finish(struct claim_listener *listener)
{
    if (!uv_is_closing((uv_handle_t *)&listener->timer)) {
        uv_close((uv_handle_t *)&listener->timer, NULL);
        peers_stop(listener->peers, NULL, NULL);
    }
}

static void on_time(uv_timer_t *timer)
{
    finish(timer->data);
}

/* Records a claim that arrives before the bootstrap. The timer closes the links, because they must
 * not be closed inside their own callback. */
static void on_member_before(void *data, uint64_t from, uint64_t index, bool apart)
{
    struct claim_listener *listener = data;
    int rv;

    (void)index;
    (void)apart;
    listener->member = from;
    rv = uv_timer_start(&listener->timer, on_time, 0, 0);
    CHECK(rv == 0);
}

int replica_listen_first(struct replica *r, uint64_t *ret_member)
{
    struct claim_listener listener = {.member = 0};
    const struct peers_events events = {.on_member = on_member_before, .data = &listener};
    const bool is_local =
        config_is_loopback(r->config->peer) && r->config->advertise_peer[0] == '\0';
    int rc;
    int rv;

    if (r->config->join.count > 0 || r->config->members.count > 1 || is_local) {
        return REPLICA_EXIT_OK;
    }
    rc = replica_open_links(r, &events, &listener.peers);
    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    rv = uv_timer_init(&r->loop, &listener.timer);
    CHECK(rv == 0);
    listener.timer.data = &listener;
    rv = uv_timer_start(&listener.timer, on_time, LISTEN_MS, 0);
    CHECK(rv == 0);
    uv_run(&r->loop, UV_RUN_DEFAULT);
    *ret_member = listener.member;
    return REPLICA_EXIT_OK;
}

void replica_founded(struct replica *r, uint64_t member)
{
    r->founded_ms = uv_now(&r->loop);
    log_event(LOG_INFO, "bootstrapped", "members=%u", r->config->members.count);
    if (member != 0) {
        r->held_by = member;
        (void)write_marker(r);
        log_held(r);
    }
}

/* --- After the bootstrap ------------------------------------------------------- */

static bool is_young(const struct replica *r, uint64_t since_ms)
{
    return since_ms != 0 && uv_now(&r->loop) - since_ms < YOUNG_MS;
}

/* Whether the claim agrees with this replica's data. `apart` means that the claiming replica has a
 * different cluster identity, or none. */
static bool is_claim_plausible(const struct replica *r, bool apart)
{
    const struct consensus *c = &r->core.consensus;

    if (consensus_configuration_index(c) > BOOTSTRAP_INDEX) {
        return false;
    }
    return registry_revision(c->fsm.registry) == 0 || is_young(r, r->founded_ms) ||
           (!apart && is_young(r, r->started_ms));
}

static void log_denied(struct replica *r, uint64_t from)
{
    if (!log_due(&r->denied_ms, uv_now(&r->loop), COMPLAIN_MS)) {
        return;
    }
    log_event(LOG_WARN, "membership_denied", "claimed_by=%" PRIu64 " why=%s action=%s", from,
              LOG_Q("another replica claims this one as a member, but this data directory shows no "
                    "such cluster: this replica continues to serve"),
              LOG_Q("if that replica was removed, stop it; if it has a wrong address for this "
                    "one, correct that; if the data directory of this replica is an old copy, stop "
                    "this replica and keep the directory"));
}

void replica_on_member(void *data, uint64_t from, uint64_t index, bool apart)
{
    struct replica *r = data;

    if (r->state != RUNNING || r->held_by != 0 || !core_is_second(&r->core, index)) {
        return;
    }
    if (!is_claim_plausible(r, apart)) {
        log_denied(r, from);
        return;
    }
    r->held_by = from;
    /* The restart ends all open streams and requests. It needs the marker, or the reason to hold
     * off would be lost. */
    r->begins_again = write_marker(r);
    if (!r->begins_again) {
        log_held(r);
    }
}
