#include "http/member_list.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "base/buf.h"
#include "http/json.h"
#include "http/server/exchange.h"

enum { MAPPED_V4_OFFSET = 12 }; /* where the IPv4 address begins in ::ffff:a.b.c.d */

const struct service_addresses *member_list_refresh(struct exchange_host *h)
{
    if (h->addresses_changes != service_addresses_changes(h->service)) {
        h->addresses_changes = service_get_addresses(h->service, &h->addresses);
    }
    return &h->addresses;
}

bool member_list_is_due(struct exchange_host *h, uint64_t known_version)
{
    const uint64_t version = member_list_refresh(h)->version;

    return version != 0 && version != known_version && !exchange_host_is_stale(h);
}

static void put_ip_and_port(struct buf *out, int family, const void *ip, in_port_t port)
{
    char host[INET6_ADDRSTRLEN];

    if (inet_ntop(family, ip, host, sizeof host) != NULL) {
        buf_printf(out, family == AF_INET6 ? "[%s]:%u" : "%s:%u", host, (unsigned)ntohs(port));
    }
}

/* Appends the address to which a client without a proxy has connected, or nothing on failure. */
static void put_local_address(struct buf *out, int fd)
{
    union {
        struct sockaddr_in6 v6;
        struct sockaddr_in v4;
        struct sockaddr any;
    } local = {0};
    socklen_t len = sizeof local;
    const struct in6_addr *ip6 = &local.v6.sin6_addr;

    if (getsockname(fd, &local.any, &len) != 0) {
        return;
    }
    if (local.any.sa_family == AF_INET) {
        put_ip_and_port(out, AF_INET, &local.v4.sin_addr, local.v4.sin_port);
    } else if (IN6_IS_ADDR_V4MAPPED(ip6)) {
        put_ip_and_port(out, AF_INET, ip6->s6_addr + MAPPED_V4_OFFSET, local.v6.sin6_port);
    } else {
        put_ip_and_port(out, AF_INET6, ip6, local.v6.sin6_port);
    }
}

void member_list_put(struct buf *out, const struct service_addresses *a, int fd)
{
    buf_printf(out, "{\"version\":\"%016" PRIx64 "\",\"cluster\":", a->version);
    json_put_string(out, a->identity);
    buf_put_string(out, ",\"addresses\":[");
    for (unsigned i = 0; i < a->count; i++) {
        if (i > 0) {
            buf_put_char(out, ',');
        }
        json_put_string(out, a->at[i]);
    }
    buf_put_string(out, "],\"self\":");
    json_put_string(out, a->own);
    buf_put_string(out, ",\"local\":\"");
    put_local_address(out, fd);
    buf_put_string(out, "\"}");
}
