/* Saves the IP addresses of the other replicas, so that this replica finds them after a restart
 * even if no name server responds. Also passes them on, so that two replicas with new addresses
 * find each other while a name server still returns the old ones. */
#include <string.h>

#include "base/address.h"
#include "daemon/replica_internal.h"

void replica_remember_host(struct replica *r, uint64_t id, const char *address)
{
    char numeric[PEER_ADDRESS_MAX];

    if (datadir_find_host(r->hosts, address, numeric, sizeof numeric)) {
        peers_remember(r->peers, id, address, numeric);
    }
}

void replica_note_host(struct replica *r, uint64_t id)
{
    const char *address = peers_address(r->peers, id);
    char numeric[PEER_ADDRESS_MAX], known[PEER_ADDRESS_MAX];
    struct address a;

    if (!address_parse(address, &a) || address_is_numeric(&a) ||
        !peers_numeric_address(r->peers, id, numeric)) {
        return;
    }
    if (!datadir_find_host(r->hosts, address, known, sizeof known) || strcmp(known, numeric) != 0) {
        datadir_note_host(r->datadir, r->hosts, address, numeric);
    }
}

/* Tells `to` where this replica is connected to `id`, if it has links to both. */
static void send_host(struct replica *r, uint64_t to, uint64_t id)
{
    char numeric[PEER_ADDRESS_MAX];
    struct frame f = {.type = FRAME_HOST, .id = id, .payload = (const uint8_t *)numeric};

    if (!peers_numeric_address(r->peers, id, numeric)) {
        return;
    }
    f.payload_len = strlen(numeric);
    (void)peers_send(r->peers, to, &f); /* each new link gets all addresses */
}

void replica_share_hosts(struct replica *r, uint64_t id)
{
    const struct members_known *k = &r->core.members.known;

    if (r->state != RUNNING || r->config->peer_cert[0] == '\0') {
        return;
    }
    for (unsigned i = 0; i < k->count; i++) {
        const uint64_t other = k->at[i].id;

        if (other != id && other != r->config->id) {
            send_host(r, id, other);
            send_host(r, other, id);
        }
    }
}

enum err replica_on_host(struct replica *r, const struct frame *f)
{
    char numeric[PEER_ADDRESS_MAX] = "";

    if (f->payload_len >= sizeof numeric) {
        return ERR_MALFORMED;
    }
    memcpy(numeric, f->payload, f->payload_len);
    peers_hint(r->peers, f->id, numeric);
    return ERR_OK;
}
