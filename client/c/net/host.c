#include "client/c/net/host.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/net/loopback.h"

enum { HTTP_PORT = 80, HTTPS_PORT = 443 };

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
