#include "consul/services/check_guard.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>

#include "client/c/text.h"

/* Loopback, and the unspecified addresses, which Linux connects to loopback. */
static const struct check_guard always_local = {
    .count = 4,
    .networks = {{AF_INET, 8, {127}},
                 {AF_INET, 32, {0}},
                 {AF_INET6, 128, {[15] = 1}},
                 {AF_INET6, 128, {0}}},
};

static bool parse_network(const char *text, size_t len, struct check_network *ret_network)
{
    struct check_network network = {.family = AF_INET, .bits = 32};
    char address[INET6_ADDRSTRLEN + sizeof "/128"];
    char *prefix = address;

    if (!text_copy(address, sizeof address, text, len)) {
        return false;
    }
    (void)strsep(&prefix, "/");
    if (strchr(address, ':') != NULL) {
        network = (struct check_network){.family = AF_INET6, .bits = 128};
    }
    if (inet_pton(network.family, address, network.bytes) != 1) {
        return false;
    }
    if (prefix != NULL) {
        size_t digits = strspn(prefix, "0123456789");
        unsigned long bits = strtoul(prefix, NULL, 10);

        if (digits == 0 || prefix[digits] != '\0' || bits > network.bits) {
            return false;
        }
        network.bits = (unsigned)bits;
    }
    *ret_network = network;
    return true;
}

bool check_guard_parse(const char *list, struct check_guard *ret_guard)
{
    struct check_guard guard = {0};

    while (list != NULL) {
        size_t len = strcspn(list, ",");

        if (guard.count == CHECK_GUARD_NETWORKS_MAX) {
            return false;
        }
        if (!parse_network(list, len, &guard.networks[guard.count])) {
            return false;
        }
        guard.count++;
        list = list[len] == ',' ? list + len + 1 : NULL;
    }
    *ret_guard = guard;
    return true;
}

/* The network with only this address. Its family is AF_UNSPEC if that is not an IP address. */
static struct check_network network_of(const struct sockaddr *address)
{
    struct check_network network = {.family = AF_INET, .bits = 32};
    const struct sockaddr_in *v4 = (const void *)address;
    const struct sockaddr_in6 *v6 = (const void *)address;

    if (address->sa_family == AF_INET) {
        memcpy(network.bytes, &v4->sin_addr, 4);
    } else if (address->sa_family != AF_INET6) {
        network.family = AF_UNSPEC;
    } else if (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr)) {
        memcpy(network.bytes, &v6->sin6_addr.s6_addr[12], 4);
    } else {
        network = (struct check_network){.family = AF_INET6, .bits = 128};
        memcpy(network.bytes, &v6->sin6_addr, 16);
    }
    return network;
}

static bool network_has(const struct check_network *network, const struct check_network *host)
{
    for (unsigned bit = 0; bit < network->bits; bit++) {
        unsigned difference = network->bytes[bit / 8] ^ host->bytes[bit / 8];

        if ((difference & (0x80u >> bit % 8)) != 0) {
            return false;
        }
    }
    return network->family == host->family;
}

static bool guard_has(const struct check_guard *guard, const struct check_network *host)
{
    for (unsigned i = 0; i < guard->count; i++) {
        if (network_has(&guard->networks[i], host)) {
            return true;
        }
    }
    return false;
}

/* One link-local address can belong to different hosts on different links. */
static uint32_t scope_of(const struct sockaddr *address)
{
    const struct sockaddr_in6 *v6 = (const void *)address;

    return address->sa_family == AF_INET6 ? v6->sin6_scope_id : 0;
}

static bool is_of_interface(const struct check_network *host, uint32_t scope)
{
    struct ifaddrs *interfaces;
    bool is_found = false;

    if (getifaddrs(&interfaces) != 0) {
        return false;
    }
    for (const struct ifaddrs *i = interfaces; i != NULL && !is_found; i = i->ifa_next) {
        if (i->ifa_addr != NULL && scope_of(i->ifa_addr) == scope) {
            struct check_network own = network_of(i->ifa_addr);

            is_found = network_has(&own, host);
        }
    }
    freeifaddrs(interfaces);
    return is_found;
}

bool check_guard_allows(const struct check_guard *guard, const struct sockaddr *address)
{
    struct check_network host = network_of(address);

    if (host.family == AF_UNSPEC) {
        return false;
    }
    if (guard_has(&always_local, &host) || guard_has(guard, &host)) {
        return true;
    }
    return is_of_interface(&host, scope_of(address));
}
