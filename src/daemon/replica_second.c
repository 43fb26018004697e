/*
 * Prevents a replica that lost its disk from founding a second cluster.
 *
 * The id of a cluster that one replica founded is computed from the flags of that replica. If the
 * replica loses its disk after other members were added, and is restarted with its old flags, it
 * would found a second cluster with the same id, and register names for second owners. Its flags
 * name no other replica that it could ask. But the other members still connect to it, and say that
 * it is a member of their cluster.
 *
 * This claim may be wrong: a removed replica, or one with a wrong address in its configuration,
 * may say the same. So this replica compares the claim with its own data:
 *
 *   own data directory                                the claim to be a member elsewhere
 *   has had other members                             is not believed
 *   has names, and was founded more than YOUNG_MS ago is not believed, except in the first
 *     YOUNG_MS after a start, from replicas of the same identity: the data may be an old copy
 *   is new, or has no names                           is possible
 *
 * If the claim is possible, the replica holds off: it keeps running with all its data, but answers
 * clients with 503, also after a restart, until the operator decides which cluster is the right
 * one.
 *
 * Before it founds a cluster, the replica listens for LISTEN_MS, so that it does not serve clients
 * before it hears such a claim: members try to connect at least every 1.2 s. On a loopback address
 * it does not wait, as a single replica there is used for development.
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
#include "registry.h"

enum { LISTEN_MS = 2000, YOUNG_MS = 10000, COMPLAIN_MS = 30000 };
/* Log index of the configuration with which a cluster is founded. */
enum { FOUNDING_INDEX = 1 };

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

/* False: it is lost when this process ends. */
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
    if (!r->begins_again) { /* otherwise it restarts first, and does not accept connections
                               meanwhile */
        k->state = "held_off";
    }
    k->health = SERVICE_NO_QUORUM;
    k->trouble = SERVICE_SECOND_CLUSTER;
    (void)snprintf(k->why, sizeof k->why,
                   "replica %" PRIu64 " says that this one belongs to another cluster; "
                   "it serves no clients until the operator decides: see second_cluster in its log",
                   r->held_by);
}

/* --- Before a cluster is founded ------------------------------------------------------- */

struct question {
    struct peers *peers;
    uint64_t member; /* a replica that knows this one as a member; 0: none */
    uv_timer_t timer;
};

static void finish(struct question *q)
{
    if (!uv_is_closing((uv_handle_t *)&q->timer)) {
        uv_close((uv_handle_t *)&q->timer, NULL);
        peers_stop(q->peers, NULL, NULL);
    }
}

static void on_time(uv_timer_t *timer)
{
    finish(timer->data);
}

/* The links must not be closed inside their event, so the timer does it. */
static void on_member_before(void *data, uint64_t from, uint64_t index, bool apart)
{
    struct question *q = data;

    (void)index;
    (void)apart;
    q->member = from;
    CHECK(uv_timer_start(&q->timer, on_time, 0, 0) == 0);
}

int replica_listen_first(struct replica *r, uint64_t *ret_member)
{
    struct question q = {.member = 0};
    const struct peers_events events = {.on_member = on_member_before, .data = &q};
    const bool is_local =
        config_is_loopback(r->config->peer) && r->config->advertise_peer[0] == '\0';
    int rc;

    if (r->config->join.count > 0 || r->config->members.count > 1 || is_local) {
        return REPLICA_EXIT_OK;
    }
    rc = replica_open_links(r, &events, &q.peers);
    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    CHECK(uv_timer_init(&r->loop, &q.timer) == 0);
    q.timer.data = &q;
    CHECK(uv_timer_start(&q.timer, on_time, LISTEN_MS, 0) == 0);
    uv_run(&r->loop, UV_RUN_DEFAULT);
    *ret_member = q.member;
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

/* --- After a cluster was founded ------------------------------------------------------- */

static bool is_young(const struct replica *r, uint64_t since_ms)
{
    return since_ms != 0 && uv_now(&r->loop) - since_ms < YOUNG_MS;
}

/* Whether the claim is possible according to the own data. `apart`: the other replica has another
 * identity, or none. */
static bool is_possible(const struct replica *r, bool apart)
{
    const struct consensus *c = &r->core.consensus;

    if (consensus_configuration_index(c) > FOUNDING_INDEX) {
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
              LOG_Q("it says that this replica is a member of its cluster, but the data of this "
                    "replica show no such cluster: this replica continues to serve"),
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
    if (!is_possible(r, apart)) {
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
