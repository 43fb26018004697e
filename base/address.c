#include "base/address.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stddef.h>
#include <string.h>
#include <strings.h>

enum { PORT_DIGITS_MAX = 5, LABEL_MAX = 63 };

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* Parses a port number. Accepts only decimal digits, without a sign or leading blank. */
static bool parse_port(const char *text, uint16_t *ret_port)
{
    size_t digits = strspn(text, "0123456789");
    unsigned port = 0;

    if (digits == 0 || digits > PORT_DIGITS_MAX || text[digits] != '\0') {
        return false;
    }
    for (; *text != '\0'; text++) {
        port = port * 10 + (unsigned)(*text - '0');
    }
    if (port > UINT16_MAX) {
        return false;
    }
    *ret_port = (uint16_t)port;
    return true;
}

/* Whether `host` is a DNS name: labels of letters, digits, '-' and '_', and an optional final
 * dot. */
static bool is_name(const char *host)
{
    const char *label = host;

    for (const char *c = host;; c++) {
        bool letter = (*c >= 'a' && *c <= 'z') || (*c >= 'A' && *c <= 'Z');

        if (letter || is_digit(*c) || *c == '-' || *c == '_') {
            continue;
        }
        if (c - label > LABEL_MAX || (c == label && (*c != '\0' || c == host))) {
            return false;
        }
        if (*c != '.') {
            return *c == '\0';
        }
        label = c + 1;
    }
}

/* A host that ends in a number is a mistyped IP address ("10.0.0.256", "127.1", "0x7f.1"). It must
 * not reach the resolver, which would look it up as a name or guess an address. */
static bool ends_in_number(const char *host)
{
    const char *dot = strrchr(host, '.');
    const char *label = dot == NULL ? host : dot + 1;

    if (label[0] == '0' && (label[1] == 'x' || label[1] == 'X')) {
        return label[2 + strspn(label + 2, "0123456789abcdefABCDEF")] == '\0';
    }
    return label[0] != '\0' && label[strspn(label, "0123456789")] == '\0';
}

static bool host_valid(const char *host, bool v6)
{
    struct in6_addr any6;
    struct in_addr any4;

    if (v6) {
        return inet_pton(AF_INET6, host, &any6) == 1;
    }
    return inet_pton(AF_INET, host, &any4) == 1 || (is_name(host) && !ends_in_number(host));
}

bool address_parse(const char *text, struct address *ret_address)
{
    struct address a = {.v6 = text[0] == '['};
    const char *colon = strrchr(text, ':');
    const char *host = text;
    const char *end = colon;
    size_t n;

    if (strlen(text) >= ADDRESS_TEXT_MAX || colon == NULL) {
        return false;
    }
    if (a.v6) {
        host = text + 1;
        end = strchr(text, ']');
        if (end == NULL || end[1] != ':') {
            return false;
        }
        colon = end + 1;
    }
    n = (size_t)(end - host);
    if (n >= sizeof a.host) {
        return false;
    }
    memcpy(a.host, host, n);
    a.host[n] = '\0';
    if (!host_valid(a.host, a.v6) || !parse_port(colon + 1, &a.port)) {
        return false;
    }
    *ret_address = a;
    return true;
}

bool address_is_numeric(const struct address *a)
{
    struct sockaddr_storage ignored;

    return address_to_sockaddr(a, &ignored);
}

bool address_is_loopback(const struct address *a)
{
    struct in6_addr v6;
    struct in_addr v4;

    if (a->v6) {
        return inet_pton(AF_INET6, a->host, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6);
    }
    if (inet_pton(AF_INET, a->host, &v4) == 1) {
        return ntohl(v4.s_addr) >> 24 == 127;
    }
    return strcasecmp(a->host, "localhost") == 0;
}

/* Converts a numeric host to IPv6. IPv4 becomes ::ffff:a.b.c.d, so both notations compare equal. */
static bool to_v6(const struct address *a, struct in6_addr *ret)
{
    struct in_addr v4;

    if (a->v6) {
        return inet_pton(AF_INET6, a->host, ret) == 1;
    }
    if (inet_pton(AF_INET, a->host, &v4) != 1) {
        return false;
    }
    memset(ret, 0, sizeof *ret);
    ret->s6_addr[10] = ret->s6_addr[11] = 0xff;
    memcpy(ret->s6_addr + 12, &v4, sizeof v4);
    return true;
}

bool address_is_wildcard(const struct address *a)
{
    struct in6_addr ip;

    return to_v6(a, &ip) &&
           (IN6_IS_ADDR_UNSPECIFIED(&ip) ||
            (IN6_IS_ADDR_V4MAPPED(&ip) && memcmp(ip.s6_addr + 12, "\0\0\0", 4) == 0));
}

static size_t name_length(const char *name)
{
    size_t n = strlen(name);

    if (n > 0 && name[n - 1] == '.') {
        n--;
    }
    return n;
}

static bool same_name(const char *a, const char *b)
{
    size_t n = name_length(a);

    return n == name_length(b) && strncasecmp(a, b, n) == 0;
}

/* Whether `ip` is an address of "localhost" in the hosts file of every system. */
static bool is_localhost(const struct in6_addr *ip)
{
    static const uint8_t v4[4] = {127, 0, 0, 1};

    return IN6_IS_ADDR_LOOPBACK(ip) ||
           (IN6_IS_ADDR_V4MAPPED(ip) && memcmp(ip->s6_addr + 12, v4, sizeof v4) == 0);
}

bool address_equal(const struct address *a, const struct address *b)
{
    struct in6_addr ip_a, ip_b;
    bool numeric_a = to_v6(a, &ip_a), numeric_b = to_v6(b, &ip_b);

    if (a->port != b->port) {
        return false;
    }
    if (numeric_a && numeric_b) {
        return memcmp(&ip_a, &ip_b, sizeof ip_a) == 0;
    }
    if (numeric_a) {
        return same_name(b->host, "localhost") && is_localhost(&ip_a);
    }
    if (numeric_b) {
        return same_name(a->host, "localhost") && is_localhost(&ip_b);
    }
    return same_name(a->host, b->host);
}

bool address_to_sockaddr(const struct address *a, struct sockaddr_storage *ret_sockaddr)
{
    struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)(void *)ret_sockaddr;
    struct sockaddr_in *v4 = (struct sockaddr_in *)(void *)ret_sockaddr;

    memset(ret_sockaddr, 0, sizeof *ret_sockaddr);
    if (a->v6) {
        v6->sin6_family = AF_INET6;
        v6->sin6_port = htons(a->port);
        return inet_pton(AF_INET6, a->host, &v6->sin6_addr) == 1;
    }
    v4->sin_family = AF_INET;
    v4->sin_port = htons(a->port);
    return inet_pton(AF_INET, a->host, &v4->sin_addr) == 1;
}
