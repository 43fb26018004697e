#include "client/c/net/loopback.h"

#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { HOST_MAX = 256, LOOPBACK_NET = 127 };

static bool has_ipv4(const unsigned char *bytes)
{
    static const unsigned char any[4];

    return bytes[0] == LOOPBACK_NET || memcmp(bytes, any, sizeof(any)) == 0;
}

bool loopback_has_address(const struct sockaddr *address)
{
    struct sockaddr_in ipv4;
    struct sockaddr_in6 ipv6;

    if (address->sa_family == AF_INET) {
        memcpy(&ipv4, address, sizeof(ipv4));
        return has_ipv4((const unsigned char *)&ipv4.sin_addr);
    }
    if (address->sa_family != AF_INET6) {
        return false;
    }
    memcpy(&ipv6, address, sizeof(ipv6));
    return IN6_IS_ADDR_LOOPBACK(&ipv6.sin6_addr) || IN6_IS_ADDR_UNSPECIFIED(&ipv6.sin6_addr) ||
           (IN6_IS_ADDR_V4MAPPED(&ipv6.sin6_addr) && has_ipv4(&ipv6.sin6_addr.s6_addr[12]));
}

/* The host of "http://host:port" or "http://[host]:port", without brackets and zone. */
static void get_host(const char *url, char ret_host[HOST_MAX])
{
    const char *host = strstr(url, "://") + 3;
    const char *delimiters = ":/";

    if (host[0] == '[') {
        host++;
        delimiters = "]%";
    }
    (void)snprintf(ret_host, HOST_MAX, "%.*s", (int)strcspn(host, delimiters), host);
}

enum loopback loopback_judge_url(const char *url)
{
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    enum loopback is;
    char host[HOST_MAX];

    get_host(url, host);
    if (strcasecmp(host, "localhost") == 0) {
        return LOOPBACK_YES;
    }
    if (getaddrinfo(host, NULL, &hints, &found) != 0) {
        return LOOPBACK_UNKNOWN;
    }
    is = loopback_has_address(found->ai_addr) ? LOOPBACK_YES : LOOPBACK_NO;
    freeaddrinfo(found);
    return is;
}
