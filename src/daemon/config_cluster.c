#include <gnutls/crypto.h>
#include <stdio.h>
#include <string.h>

#include "base/address.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/hex.h"
#include "daemon/config.h"

bool config_is_loopback(const char *address)
{
    struct address a;

    return address_parse(address, &a) && address_is_loopback(&a);
}

bool config_is_wildcard(const char *address)
{
    struct address a;

    return address_parse(address, &a) && address_is_wildcard(&a);
}

bool config_may_listen(const char *listen, const char *address)
{
    struct address l;
    struct address a;
    const bool is_listen_valid = address_parse(listen, &l);
    const bool is_address_valid = address_parse(address, &a);

    CHECK(is_listen_valid && is_address_valid);
    if (strcmp(listen, address) == 0 || config_is_wildcard(listen)) {
        return true;
    }
    return l.port == a.port && !(address_is_numeric(&l) && address_is_numeric(&a));
}

const struct config_member *config_find_member(const struct config_members *m, uint64_t id)
{
    for (unsigned i = 0; i < m->count; i++) {
        if (m->at[i].id == id) {
            return &m->at[i];
        }
    }
    return NULL;
}

const struct config_members *config_contacts(const struct config *c)
{
    return c->join.count > 0 ? &c->join : &c->members;
}

const char *config_http_address(const struct config *c)
{
    return c->advertise_http[0] != '\0' ? c->advertise_http : c->http;
}

void config_peer_address(const struct config *c, char ret_address[ADDRESS_TEXT_MAX])
{
    const char *own = config_find_member(&c->members, c->id)->address;
    struct address peer, http;
    int len;

    if (!config_is_wildcard(own)) {
        (void)snprintf(ret_address, ADDRESS_TEXT_MAX, "%s", own);
        return;
    }
    ret_address[0] = '\0';
    if (!c->managed || !address_parse(own, &peer) ||
        !address_parse(config_http_address(c), &http) || address_is_wildcard(&http)) {
        return;
    }
    /* `init` and `join` use one host for both ports, so the HTTP host also reaches the peer
     * port. */
    len = snprintf(ret_address, ADDRESS_TEXT_MAX, http.v6 ? "[%s]:%u" : "%s:%u", http.host,
                   peer.port);
    if (len >= ADDRESS_TEXT_MAX) {
        ret_address[0] = '\0';
    }
}

void config_cluster_id(const struct config *c, uint8_t ret_id[DATADIR_CLUSTER_ID_BYTES])
{
    static const char TITLE[] = "callsign cluster id 1"; /* the hash includes the NUL */
    uint8_t digest[32];
    struct buf b;
    int rv;

    if (c->cluster_id[0] != '\0') {
        const bool is_valid = hex_parse(c->cluster_id, DATADIR_CLUSTER_ID_BYTES, ret_id);

        CHECK(is_valid);
        return;
    }
    CHECK(c->members.count > 0 && c->members.count <= CONFIG_MEMBERS_MAX);
    buf_init(&b, 512);
    buf_put(&b, TITLE, sizeof TITLE);
    buf_put_string(&b, c->cluster_name);
    buf_put_u8(&b, 0);
    for (unsigned i = 0; i < c->members.count; i++) {
        CHECK(i == 0 || c->members.at[i - 1].id < c->members.at[i].id);
        buf_put_u64(&b, c->members.at[i].id);
    }
    CHECK(!b.overflow);
    rv = gnutls_hash_fast(GNUTLS_DIG_SHA256, b.data, b.len, digest);
    CHECK(rv == 0);
    memcpy(ret_id, digest, DATADIR_CLUSTER_ID_BYTES);
    buf_fini(&b);
}
