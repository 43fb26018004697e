/*
 * The addresses at which clients reach the members. The log lacks those of the initial members, and
 * has an old one of a member that has moved. So each replica also uses what its links have heard.
 * It saves that in the file `hosts`, because clients take an address that is missing from the list
 * for that of a removed member.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/address.h"
#include "daemon/replica_internal.h"
#include "raft_fsm/table/siphash.h"

/* After a start, the links have this long to hear all addresses. Until then an incomplete list is
 * withheld, because it would make clients forget a member that is running. */
enum { LINKS_WAIT_MS = 3000 };

enum { SAVED_KEY_BYTES_MAX = 32 + SERVICE_ADDRESS_MAX };

static bool has_waited_for_links(const struct replica *r)
{
    return uv_now(&r->loop) - r->started_ms >= LINKS_WAIT_MS;
}

/* The key has the address in the log, so a member that is added again with another one does not
 * inherit the saved address. */
static void format_saved_key(const struct replica *r, uint64_t id,
                             char ret_key[SAVED_KEY_BYTES_MAX])
{
    char peer[SERVICE_ADDRESS_MAX], http[SERVICE_ADDRESS_MAX];

    replica_peer_address(r, id, peer, http);
    snprintf(ret_key, SAVED_KEY_BYTES_MAX, "http/%" PRIu64 "/%s", id, http);
}

static void save_announced_address(struct replica *r, uint64_t id)
{
    const char *announced = peers_http_address(r->peers, id);
    char key[SAVED_KEY_BYTES_MAX];
    char saved[SERVICE_ADDRESS_MAX] = "";
    struct address ignored;

    if (!address_parse(announced, &ignored)) {
        return;
    }
    format_saved_key(r, id, key);
    (void)datadir_find_host(r->hosts, key, saved, sizeof saved);
    if (strcmp(saved, announced) != 0) {
        datadir_note_host(r->datadir, r->hosts, key, announced);
    }
}

static void prefer_saved_address(const struct replica *r, struct service_member *m)
{
    char key[SAVED_KEY_BYTES_MAX];

    format_saved_key(r, m->id, key);
    (void)datadir_find_host(r->hosts, key, m->http_address, sizeof m->http_address);
}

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
        if (has_waited_for_links(r)) { /* a member that is running may have another one now */
            prefer_saved_address(r, m);
        }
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

static void save_announced_addresses(struct replica *r)
{
    const struct consensus *c = &r->core.consensus;

    if (r->peers == NULL) {
        return;
    }
    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;

        save_announced_address(r, consensus_member(c, i, &role));
    }
}

void replica_sync_addresses(struct replica *r)
{
    const bool has_waited = has_waited_for_links(r);
    struct service_addresses a = {0};
    bool is_complete;

    if (r->state == CLOSING) {
        return;
    }
    save_announced_addresses(r);
    core_format_identity(&r->core, a.identity);
    list_addresses(r, &a);
    is_complete = a.count == consensus_members(&r->core.consensus);
    if (a.identity[0] != '\0' && a.count > 0 && (is_complete || has_waited)) {
        a.version = compute_version(&a);
    }
    r->core.addresses_version = a.version;
    service_set_addresses(r->service, &a);
}
