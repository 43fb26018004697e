/*
 * loopback.h - whether an address belongs to this machine only.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_NET_LOOPBACK_H
#define CALLSIGN_CLIENT_NET_LOOPBACK_H

#include <stdbool.h>
#include <sys/socket.h>

/* Whether the address is in 127.0.0.0/8, ::1 or ::ffff:127.0.0.0/104, or is 0.0.0.0 or ::, for
 * which the kernel uses those. */
bool loopback_has_address(const struct sockaddr *address);

/* The result for a URL, without resolving its host name. */
enum loopback {
    LOOPBACK_NO,      /* an IP address that is not loopback */
    LOOPBACK_YES,     /* a loopback address, or "localhost" (RFC 6761, 6.3) */
    LOOPBACK_UNKNOWN, /* a host name that would have to be resolved */
};

/* `url` is a result of attempt_normalize_url(). */
enum loopback loopback_judge_url(const char *url);

#endif
