/*
 * The addresses at which clients reach the members. The log lacks those of the initial members, and
 * has an old one of a member that has moved. So each replica also uses what its links have heard.
 */
#include <stdio.h>
#include <string.h>

#include "base/address.h"
#include "daemon/replica_internal.h"
#include "raft_fsm/table/siphash.h"

/* After a start, the links have this long to hear all addresses. Until then an incomplete list is
 * withheld, because it would make clients forget a member that is running. */
enum { LINKS_WAIT_MS = 3000 };

/* A member that listens on all interfaces is reached at the host of its peer address. */
static void replace_wildcard(struct service_member *m)
{
    char text[sizeof m->http_address];
    struct address http, peer;
    int len;

    if (!address_parse(m->http_address, &http) || !address_is_wildcard(&http)) {
        return;
    }
    if (!address_parse(m->peer_address, &peer) || address_is_wildcard(&peer)) {
        return;
    }
    len = snprintf(text, sizeof text, peer.v6 ? "[%s]:%u" : "%s:%u", peer.host, http.port);
    if ((size_t)len < sizeof text) {
        memcpy(m->http_address, text, (size_t)len + 1);
    }
}

static void prefer_link_addresses(const struct peers *peers, struct service_member *m)
{
    const char *http_address = peers_http_address(peers, m->id);

    if (http_address[0] != '\0') { /* the address that the peer announced is more recent */
        snprintf(m->http_address, sizeof m->http_address, "%s", http_address);
    }
    if (peers_connected(peers, m->id)) { /* it works, even if the configuration has another */
        snprintf(m->peer_address, sizeof m->peer_address, "%s", peers_address(peers, m->id));
    }
}

void replica_fill_addresses(const struct replica *r, struct service_member *m)
{
    replica_peer_address(r, m->id, m->peer_address, m->http_address);
    if (m->id != r->config->id && r->peers != NULL) {
        prefer_link_addresses(r->peers, m);
    }
    replace_wildcard(m);
}

static bool is_connectable(const char *text)
{
    struct address a;

    return address_parse(text, &a) && !address_is_wildcard(&a) && a.port != 0;
}

static void list_addresses(const struct replica *r, struct service_addresses *a)
{
    const struct consensus *c = &r->core.consensus;

    for (unsigned i = 0; i < consensus_members(c) && i < SERVICE_MEMBERS_MAX; i++) {
        int role;
        struct service_member m = {.id = consensus_member(c, i, &role)};

        replica_fill_addresses(r, &m);
        if (!is_connectable(m.http_address)) {
            continue;
        }
        snprintf(a->at[a->count], sizeof a->at[0], "%s", m.http_address);
        a->count++;
        if (m.id == r->config->id) {
            snprintf(a->own, sizeof a->own, "%s", m.http_address);
        }
    }
}

/* Replicas with equal lists get the same version, which is never 0. The identity is the key. */
static uint64_t compute_version(const struct service_addresses *a)
{
    uint64_t hash[2];

    siphash_1_3_wide((const uint8_t *)a->identity, a->at, a->count * sizeof a->at[0], hash);
    return hash[0] | 1;
}

void replica_sync_addresses(struct replica *r)
{
    const bool has_waited = uv_now(&r->loop) - r->started_ms >= LINKS_WAIT_MS;
    struct service_addresses a = {0};
    bool is_complete;

    if (r->state == CLOSING) {
        return;
    }
    core_format_identity(&r->core, a.identity);
    list_addresses(r, &a);
    is_complete = a.count == consensus_members(&r->core.consensus);
    if (a.identity[0] != '\0' && a.count > 0 && (is_complete || has_waited)) {
        a.version = compute_version(&a);
    }
    r->core.addresses_version = a.version;
    service_set_addresses(r->service, &a);
}
