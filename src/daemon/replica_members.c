/* Keeps the links in step with the members of the cluster (members.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/log.h"
#include "daemon/config.h"
#include "daemon/replica_internal.h"
#include "membership/members_address.h"

/* This marker stores what the replica knows about changes of the voters (consent.h). */
static const char MARKER_CONSENT[] = "consent";

static const char *configured_address(const struct config_members *members, uint64_t id)
{
    const struct config_member *m = config_find_member(members, id);

    return m != NULL ? m->address : "";
}

static const struct member *find(const struct replica *r, uint64_t id)
{
    const struct members_known *k = &r->core.members.known;

    for (unsigned i = 0; i < k->count; i++) {
        if (k->at[i].id == id) {
            return &k->at[i];
        }
    }
    return NULL;
}

/* On entry, `peer` is this replica's address in the cluster's configuration, which is "" for an
 * initial or recovered member. The options replace it if it is "" or --advertise-peer is set. */
static void choose_own_address(const struct config *c, char *peer)
{
    char own[ADDRESS_TEXT_MAX];

    if (peer[0] != '\0' && c->advertise_peer[0] == '\0') {
        return;
    }
    config_peer_address(c, own);
    snprintf(peer, SERVICE_ADDRESS_MAX, "%s", own[0] != '\0' ? own : c->peer);
}

/* The order of precedence is: the cluster's configuration, the options of this replica, and the
 * address that the peer announced when it connected. */
void replica_peer_address(const struct replica *r, uint64_t id, char *ret_peer, char *ret_http)
{
    const struct member *m = find(r, id);
    const char *configured = configured_address(config_contacts(r->config), id);

    ret_peer[0] = ret_http[0] = '\0';
    if (m != NULL) {
        members_split_address(m->address, ret_peer, ret_http);
    }
    if (id == r->config->id) {
        choose_own_address(r->config, ret_peer);
        snprintf(ret_http, SERVICE_ADDRESS_MAX, "%s", config_http_address(r->config));
        return;
    }
    if (ret_peer[0] == '\0' || (r->config->fixed_peers && configured[0] != '\0')) {
        snprintf(ret_peer, SERVICE_ADDRESS_MAX, "%s", configured);
    }
    if (ret_peer[0] == '\0' && r->peers != NULL) {
        snprintf(ret_peer, SERVICE_ADDRESS_MAX, "%s", peers_address(r->peers, id));
    }
}

void replica_places(void *data, uint64_t id, struct members_places *ret)
{
    const struct replica *r = data;
    char numeric[PEER_ADDRESS_MAX];

    members_add_peer_place(ret, configured_address(&r->config->members, id));
    members_add_peer_place(ret, configured_address(&r->config->join, id));
    if (id == r->config->id) {
        const struct config *c = r->config;

        /* Behind NAT, another host may have the address on which this one listens. */
        members_add_peer_place(ret, c->advertise_peer[0] != '\0' ? c->advertise_peer : c->peer);
        members_add_http_place(ret, config_http_address(c));
    }
    if (r->peers == NULL) {
        return;
    }
    members_add_peer_place(ret, peers_address(r->peers, id));
    members_add_http_place(ret, peers_http_address(r->peers, id));
    if (peers_numeric_address(r->peers, id, numeric)) {
        members_add_peer_place(ret, numeric);
    }
}

enum err replica_write_note(void *data, const struct consent_note *n)
{
    struct replica *r = data;
    struct buf b;
    enum err e;

    buf_init(&b, CONSENT_NOTE_BYTES);
    consent_put_note(&b, n);
    e = datadir_marker_write(r->datadir, MARKER_CONSENT, b.data, b.len);
    buf_fini(&b);
    if (e != ERR_OK) {
        log_event(LOG_WARN, "note_failed", "why=%s", LOG_Q(datadir_why(r->datadir)));
        return e;
    }
    replica_reserve_note(r);
    return ERR_OK;
}

void replica_reserve_note(struct replica *r)
{
    datadir_marker_reserve(r->datadir, MARKER_CONSENT);
}

enum err replica_read_note(struct replica *r, struct consent_note *ret)
{
    struct datadir_marker marker;
    enum err e = datadir_marker_read(r->datadir, MARKER_CONSENT, &marker);

    if (e != ERR_OK || !marker.found) {
        return e;
    }
    return consent_take_note(marker.bytes, marker.len, ret);
}

static void add_new(struct replica *r)
{
    const struct members_known *k = &r->core.members.known;
    char peer[SERVICE_ADDRESS_MAX], http[SERVICE_ADDRESS_MAX];

    for (unsigned i = 0; i < k->count; i++) {
        uint64_t id = k->at[i].id;

        if (id == r->config->id || !replica_knows_member(r, id)) {
            continue;
        }
        replica_peer_address(r, id, peer, http);
        if (peers_add(r->peers, id, peer) != ERR_OK) {
            log_event(
                LOG_WARN, "member_without_address", "peer=%" PRIu64 " address=%s action=%s", id,
                LOG_Q(peer),
                LOG_Q("add its address to --initial-cluster or --join, or wait until it connects"));
        }
        replica_remember_host(r, id, peer);
    }
}

static bool is_wanted(void *data, uint64_t id)
{
    const struct replica *r = data;
    bool wanted = core_knows(&r->core, id) && replica_knows_member(r, id);

    if (!wanted) {
        log_event(LOG_INFO, "member_forgotten", "peer=%" PRIu64, id);
    }
    return wanted;
}

void replica_sync_members(struct replica *r)
{
    if (r->peers == NULL || r->seen_members == r->core.members.version) {
        return;
    }
    r->seen_members = r->core.members.version;
    add_new(r);
    peers_retain(r->peers, is_wanted, r);
}

bool replica_admit(void *data, uint64_t id, const char *address)
{
    struct replica *r = data;

    if (r->state != RUNNING) {
        return false;
    }
    if (!replica_knows_member(r, id)) {
        replica_ask_members(r, id);
        return false;
    }
    if (!core_admit(&r->core, id, address)) {
        return false;
    }
    replica_sync_members(r);
    /* Use the announced address only if neither the configuration nor an option has one. */
    if (peers_address(r->peers, id)[0] != '\0') {
        return true;
    }
    return peers_add(r->peers, id, address) == ERR_OK;
}
