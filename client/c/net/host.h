/*
 * host.h - the URL of an endpoint and the addresses of its host, which all connections to it share.
 *
 * Threads: any. Memory: 3 KiB for a host name, until the last reference is released.
 */
#ifndef CALLSIGN_CLIENT_NET_HOST_H
#define CALLSIGN_CLIENT_NET_HOST_H

#include <netinet/in.h>
#include <stdatomic.h>

#include "base/address.h"
#include "base/resolver.h"

struct host {
    atomic_uint references;
    struct address address;
    struct resolver *resolver; /* NULL for an IP address */
    char url[];                /* a result of attempt_normalize_url() */
};

/* IP addresses in ascending order, each once; those of IPv4 as ::ffff:a.b.c.d. */
struct host_ips {
    size_t count;
    struct in6_addr at[RESOLVER_ADDRESSES_MAX];
};

enum host_place { HOST_UNRESOLVED, HOST_HERE, HOST_ELSEWHERE };

/* Returns a host with one reference, or NULL if out of memory. */
struct host *host_new(const char *url);
/* Like host_new(), but the new host has the URL of the host name `h`, and only the address `ip`. */
struct host *host_new_at(const struct host *h, const struct in6_addr *ip);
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

/* Whether a known address of the host belongs to this machine. Sends nothing. */
enum host_place host_locate(const struct host *h);

/* Copies the known addresses of a host name. An IP address has none. */
void host_get_ips(const struct host *h, struct host_ips *ret_ips);

/* Converts an IP address to the form of struct host_ips. */
struct in6_addr host_ip_of(const struct sockaddr_storage *address);

/* Does nothing if the set is full. */
void host_ips_add(struct host_ips *ips, const struct in6_addr *ip);
bool host_ips_have(const struct host_ips *ips, const struct in6_addr *ip);
bool host_ips_equal(const struct host_ips *a, const struct host_ips *b);

#endif
