/*
 * host.h - resolvers of the endpoints that a connection uses.
 *
 * Threads: one at a time. Memory: 3 KiB for each endpoint with a host name.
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

void host_free_all(struct host **hosts);

#endif
