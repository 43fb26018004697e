/* Saves the IP addresses of the other replicas, so that this replica finds them after a restart
 * even if no name server responds. */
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
