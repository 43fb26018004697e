/*
 * check_guard.h - the addresses to which HTTP and TCP checks may connect.
 *
 * Any local program can register a check, and must not reach other hosts through it.
 *
 * Threads: any. Memory: that of the caller.
 */
#ifndef CALLSIGN_CONSUL_CHECK_GUARD_H
#define CALLSIGN_CONSUL_CHECK_GUARD_H

#include <stdbool.h>
#include <stdint.h>

enum { CHECK_GUARD_NETWORKS_MAX = 32 };

struct sockaddr;

struct check_network {
    int family;    /* AF_INET or AF_INET6 */
    unsigned bits; /* length of the prefix */
    uint8_t bytes[16];
};

struct check_guard {
    unsigned count;
    struct check_network networks[CHECK_GUARD_NETWORKS_MAX];
};

/* Parses a list such as "10.0.0.0/8,fd00::1"; NULL is the empty list. Returns false if it is
 * invalid or too long. */
bool check_guard_parse(const char *list, struct check_guard *ret_guard);

/* Whether the address currently belongs to this host, or is in one of the networks. An IPv4-mapped
 * address counts as IPv4. */
bool check_guard_allows(const struct check_guard *guard, const struct sockaddr *address);

#endif
