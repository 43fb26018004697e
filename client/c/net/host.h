/*
 * host.h - the URL of an endpoint and the addresses of its host, which all connections to it share.
 *
 * Threads: any. Memory: 3 KiB for a host name, until the last reference is released.
 */
#ifndef CALLSIGN_CLIENT_NET_HOST_H
#define CALLSIGN_CLIENT_NET_HOST_H

#include <stdatomic.h>

#include "base/address.h"
#include "base/resolver.h"

struct host {
    atomic_uint references;
    struct address address;
    struct resolver *resolver; /* NULL for an IP address */
    char url[];                /* a result of attempt_normalize_url() */
};

/* Returns a host with one reference, or NULL if out of memory. */
struct host *host_new(const char *url);
/* Adds a reference, and returns `h`. */
struct host *host_retain(struct host *h);
/* NULL-safe. */
void host_release(struct host *h);

/* Starts a lookup if the name has no address yet. */
void host_ask_unknown(const struct host *h);

/* The number of known addresses, but at least 1. */
unsigned host_addresses(const struct host *h);

/* Whether `address` is the host and port of the URL, or one of its known addresses. */
bool host_has_address(const struct host *h, const struct address *address);

/* Whether the host is known to have an address outside loopback. */
bool host_is_remote(const struct host *h);

#endif
