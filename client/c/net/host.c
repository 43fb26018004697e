#include "client/c/net/host.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "client/c/net/loopback.h"

enum { HTTP_PORT = 80, HTTPS_PORT = 443 };
enum { MAPPED_V4_OFFSET = 12 }; /* where the IPv4 address begins in ::ffff:a.b.c.d */

/* Returns false if the host is too long. The zone of an IPv6 address is left out. */
static bool split_url(const char *url, struct address *a)
{
    const char *start = strstr(url, "://") + 3;
    size_t len = strcspn(start, ":");
    const char *port;

    a->v6 = start[0] == '[';
    if (a->v6) {
        start++;
        len = strcspn(start, "%]");
    }
    (void)snprintf(a->host, sizeof(a->host), "%.*s", (int)len, start);
    port = strchr(start + len, ':');
    if (port != NULL) {
        a->port = (uint16_t)strtoul(port + 1, NULL, 10);
    } else if (strncmp(url, "https:", 6) == 0) {
        a->port = HTTPS_PORT;
    } else {
        a->port = HTTP_PORT;
    }
    return len < sizeof(a->host);
}

struct host *host_new(const char *url)
{
    const size_t size = strlen(url) + 1;
    struct host *h = calloc(1, sizeof(*h) + size);

    if (h == NULL) {
        return NULL;
    }
    atomic_init(&h->references, 1);
    memcpy(h->url, url, size);
    if (split_url(url, &h->address) && !address_is_numeric(&h->address)) {
        h->resolver = resolver_new(h->address.host, h->address.port);
    }
    return h;
}

struct host *host_new_at(const struct host *h, const struct in6_addr *ip)
{
    struct host *single = host_new(h->url);
    char text[INET6_ADDRSTRLEN] = "";

    if (single == NULL) {
        return NULL;
    }
    if (IN6_IS_ADDR_V4MAPPED(ip)) {
        (void)inet_ntop(AF_INET, &ip->s6_addr[MAPPED_V4_OFFSET], text, sizeof(text));
    } else {
        (void)inet_ntop(AF_INET6, ip, text, sizeof(text));
    }
    resolver_free(single->resolver);
    single->resolver = resolver_new(text, h->address.port);
    if (single->resolver == NULL) {
        host_release(single);
        return NULL;
    }
    return single;
}

struct host *host_retain(struct host *h)
{
    atomic_fetch_add(&h->references, 1);
    return h;
}

void host_release(struct host *h)
{
    if (h != NULL && atomic_fetch_sub(&h->references, 1) == 1) {
        resolver_free(h->resolver);
        free(h);
    }
}

void host_ask_unknown(const struct host *h)
{
    if (h->resolver != NULL && resolver_count(h->resolver) == 0) {
        resolver_ask(h->resolver);
    }
}

unsigned host_addresses(const struct host *h)
{
    unsigned count;

    if (h->resolver == NULL) {
        return 1;
    }
    count = resolver_count(h->resolver);
    return MAX(count, 1);
}

bool host_has_address(const struct host *h, const struct address *address)
{
    struct sockaddr_storage wanted, known;

    if (address_equal(&h->address, address)) {
        return true;
    }
    if (h->resolver == NULL || !address_to_sockaddr(address, &wanted)) {
        return false;
    }
    for (unsigned i = 0; resolver_get(h->resolver, i, &known); i++) {
        if (memcmp(&known, &wanted, sizeof(known)) == 0) {
            return true;
        }
    }
    return false;
}

bool host_is_remote(const struct host *h)
{
    struct sockaddr_storage known;

    if (h->resolver == NULL) {
        return loopback_judge_url(h->url) == LOOPBACK_NO;
    }
    for (unsigned i = 0; resolver_get(h->resolver, i, &known); i++) {
        if (!loopback_has_address((const struct sockaddr *)&known)) {
            return true;
        }
    }
    return false;
}

/* The route to an address of this machine begins at the same address. Unlike getifaddrs(), this
 * needs no netlink socket, which a service may be denied. */
static bool is_of_this_machine(const struct sockaddr_storage *address)
{
    const struct in6_addr to = host_ip_of(address);
    struct sockaddr_storage source = {.ss_family = AF_UNSPEC};
    socklen_t len = sizeof(source);
    struct in6_addr from;
    int fd;

    if (loopback_has_address((const struct sockaddr *)address)) {
        return true;
    }
    fd = socket(address->ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    if (connect(fd, (const struct sockaddr *)address, sizeof(*address)) == 0) {
        (void)getsockname(fd, (struct sockaddr *)&source, &len);
    }
    (void)close(fd);
    from = host_ip_of(&source);
    return memcmp(from.s6_addr, to.s6_addr, sizeof(to.s6_addr)) == 0;
}

enum host_place host_locate(const struct host *h)
{
    enum host_place place = HOST_UNRESOLVED;
    struct sockaddr_storage known;

    if (address_to_sockaddr(&h->address, &known)) {
        return is_of_this_machine(&known) ? HOST_HERE : HOST_ELSEWHERE;
    }
    for (unsigned i = 0; h->resolver != NULL && resolver_get(h->resolver, i, &known); i++) {
        if (is_of_this_machine(&known)) {
            return HOST_HERE;
        }
        place = HOST_ELSEWHERE;
    }
    return place;
}

/* --- Sets of IP addresses ----------------------------------------------------------------- */

void host_get_ips(const struct host *h, struct host_ips *ret_ips)
{
    struct sockaddr_storage known[RESOLVER_ADDRESSES_MAX];
    unsigned count = 0;

    if (h->resolver != NULL) {
        count = resolver_get_all(h->resolver, known);
    }
    memset(ret_ips, 0, sizeof(*ret_ips));
    for (unsigned i = 0; i < count; i++) {
        const struct in6_addr ip = host_ip_of(&known[i]);

        host_ips_add(ret_ips, &ip);
    }
}

struct in6_addr host_ip_of(const struct sockaddr_storage *address)
{
    struct in6_addr ip = {.s6_addr = {[MAPPED_V4_OFFSET - 2] = 0xff, 0xff}};
    struct sockaddr_in6 ipv6;
    struct sockaddr_in ipv4;

    if (address->ss_family == AF_INET6) {
        memcpy(&ipv6, address, sizeof(ipv6));
        return ipv6.sin6_addr;
    }
    memcpy(&ipv4, address, sizeof(ipv4));
    memcpy(&ip.s6_addr[MAPPED_V4_OFFSET], &ipv4.sin_addr, sizeof(ipv4.sin_addr));
    return ip;
}

static int compare_ips(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct in6_addr));
}

void host_ips_add(struct host_ips *ips, const struct in6_addr *ip)
{
    if (ips->count < RESOLVER_ADDRESSES_MAX && !host_ips_have(ips, ip)) {
        ips->at[ips->count++] = *ip;
        qsort(ips->at, ips->count, sizeof(*ip), compare_ips);
    }
}

bool host_ips_have(const struct host_ips *ips, const struct in6_addr *ip)
{
    return bsearch(ip, ips->at, ips->count, sizeof(*ip), compare_ips) != NULL;
}

bool host_ips_equal(const struct host_ips *a, const struct host_ips *b)
{
    return a->count == b->count && memcmp(a->at, b->at, a->count * sizeof(a->at[0])) == 0;
}
