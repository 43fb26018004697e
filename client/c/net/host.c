#include "client/c/net/host.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { HTTP_PORT = 80, HTTPS_PORT = 443 };

/* Creates a resolver for the host of the endpoint. Returns NULL for an IP address. */
static struct resolver *make_resolver(const char *endpoint)
{
    const char *start = strstr(endpoint, "://") + 3;
    size_t len = strcspn(start, ":");
    unsigned long port = HTTP_PORT;
    char host[RESOLVER_HOST_MAX];
    struct in_addr v4;

    if (start[0] == '[' || len >= sizeof(host)) {
        return NULL;
    }
    (void)snprintf(host, sizeof(host), "%.*s", (int)len, start);
    if (start[len] == ':') {
        port = strtoul(start + len + 1, NULL, 10);
    } else if (strncmp(endpoint, "https:", 6) == 0) {
        port = HTTPS_PORT;
    }
    if (inet_pton(AF_INET, host, &v4) == 1) {
        return NULL;
    }
    return resolver_new(host, (uint16_t)port);
}

static const struct host *find_endpoint(const struct host *h, const char *endpoint)
{
    while (h != NULL && strcmp(h->endpoint, endpoint) != 0) {
        h = h->next;
    }
    return h;
}

struct resolver *host_find(struct host **hosts, const char *endpoint)
{
    const struct host *known = find_endpoint(*hosts, endpoint);
    const size_t size = strlen(endpoint) + 1;
    struct host *h;

    if (known != NULL) {
        return known->resolver;
    }
    h = malloc(sizeof(*h) + size);
    if (h == NULL) {
        return NULL;
    }
    memcpy(h->endpoint, endpoint, size);
    h->resolver = make_resolver(endpoint);
    h->next = *hosts;
    *hosts = h;
    return h->resolver;
}

struct resolver *host_get(const struct host *hosts, const char *endpoint)
{
    const struct host *known = find_endpoint(hosts, endpoint);

    return known != NULL ? known->resolver : NULL;
}

void host_ask_unknown(const struct host *hosts)
{
    for (const struct host *h = hosts; h != NULL; h = h->next) {
        if (h->resolver != NULL && resolver_count(h->resolver) == 0) {
            resolver_ask(h->resolver);
        }
    }
}

void host_free_all(struct host **hosts)
{
    while (*hosts != NULL) {
        struct host *h = *hosts;

        *hosts = h->next;
        resolver_free(h->resolver);
        free(h);
    }
}
