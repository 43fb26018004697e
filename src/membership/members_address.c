#include "membership/members_address.h"

#include <string.h>

static void add(struct address *places, unsigned *count, const struct address *a)
{
    for (unsigned i = 0; i < *count; i++) {
        if (address_equal(&places[i], a)) {
            return;
        }
    }
    if (*count < MEMBERS_PLACES_MAX) {
        places[(*count)++] = *a;
    }
}

void members_add_peer_place(struct members_places *p, const char *address)
{
    struct address a;

    /* A wildcard address does not say where the member can be reached. */
    if (address_parse(address, &a) && !address_is_wildcard(&a)) {
        add(p->peer, &p->peers, &a);
    }
}

void members_add_http_place(struct members_places *p, const char *address)
{
    struct address a;

    if (address_parse(address, &a)) {
        add(p->http, &p->https, &a);
    }
}

static struct address with_port(const struct address *host, uint16_t port)
{
    struct address a = *host;

    a.port = port;
    return a;
}

/* Whether HTTP is served on the same hosts as the peer port, and not on a host of its own. */
static bool shares_hosts(const struct members_places *p, const struct address *http)
{
    bool shares = address_is_wildcard(http);

    for (unsigned i = 0; i < p->peers && !shares; i++) {
        struct address peer = with_port(&p->peer[i], http->port);

        shares = address_equal(&peer, http);
    }
    return shares;
}

static bool is_at(const struct members_places *p, const struct address *a)
{
    for (unsigned i = 0; i < p->peers; i++) {
        if (address_equal(&p->peer[i], a)) {
            return true;
        }
    }
    for (unsigned i = 0; i < p->https; i++) {
        const struct address *http = &p->http[i];

        if (address_equal(http, a) && !address_is_wildcard(http)) {
            return true;
        }
        for (unsigned k = 0; k < p->peers && shares_hosts(p, http); k++) {
            struct address same_host = with_port(&p->peer[k], http->port);

            if (address_equal(&same_host, a)) {
                return true;
            }
        }
    }
    return false;
}

const char *members_taken_address(const struct members_places *p, const char *peer,
                                  const char *http)
{
    struct address new_peer, new_http;

    if (!address_parse(peer, &new_peer) || !address_parse(http, &new_http)) {
        return NULL;
    }
    if (is_at(p, &new_peer)) {
        return peer;
    }
    if (address_is_wildcard(&new_http)) {
        new_http = with_port(&new_peer, new_http.port);
    }
    if (is_at(p, &new_http)) {
        return http;
    }
    return NULL;
}
