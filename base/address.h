/*
 * address.h - "HOST:PORT" and "[IPv6]:PORT".
 *
 * Threads: pure functions; nothing is resolved here.
 */
#ifndef CALLSIGN_ADDRESS_H
#define CALLSIGN_ADDRESS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

enum {
    ADDRESS_TEXT_MAX = 256, /* bytes with NUL */
    ADDRESS_HOST_MAX = 254, /* bytes with NUL; a DNS name has at most 253 */
};

struct address {
    char host[ADDRESS_HOST_MAX]; /* without brackets */
    uint16_t port;               /* 0 to 65535 */
    bool v6;                     /* written in brackets */
};

/* Whether `text` is an address; ret_address is set only then. The host is an
 * IP address in its usual form or a name that does not end in a number. */
bool address_parse(const char *text, struct address *ret_address);

/* Whether the host is an IP address rather than a name. */
bool address_is_numeric(const struct address *a);

/* Whether only this machine can reach the address: 127.0.0.0/8, ::1 or the name localhost. */
bool address_is_loopback(const struct address *a);

/* Whether the host is 0.0.0.0 or [::], which stand for all interfaces. */
bool address_is_wildcard(const struct address *a);

/* Whether both are the same port of the same host, as far as that is known without a name server:
 * names are compared without case and final dot, and localhost is 127.0.0.1 and ::1. */
bool address_equal(const struct address *a, const struct address *b);

/* Converts `a` to a socket address. Returns false if the host is a name. */
bool address_to_sockaddr(const struct address *a, struct sockaddr_storage *ret_sockaddr);

#endif
