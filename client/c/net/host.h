/*
 * host.h - resolvers of the endpoints that a client or a connection uses.
 *
 * Threads: any while no endpoint is added. Memory: 3 KiB for each endpoint with a host name.
 */
#ifndef CALLSIGN_CLIENT_NET_HOST_H
#define CALLSIGN_CLIENT_NET_HOST_H

#include "base/resolver.h"

struct host {
    struct host *next;
    struct resolver *resolver;
    char endpoint[]; /* a result of attempt_normalize_url() */
};

/* The resolver of an endpoint; it is added to *hosts if it is new. Returns NULL if the host is an
 * IP address, or there is no memory. */
struct resolver *host_find(struct host **hosts, const char *endpoint);

/* The same, but returns NULL for a new endpoint. */
struct resolver *host_get(const struct host *hosts, const char *endpoint);

/* Starts a lookup of each name that has no address yet. */
void host_ask_unknown(const struct host *hosts);

void host_free_all(struct host **hosts);

#endif
