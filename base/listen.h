/*
 * listen.h - sockets that listen on HOST:PORT: one for each address of the host.
 *
 * Invariants
 *   1. An address that this machine does not have yet is used as well: connections to it arrive
 *      as soon as the machine gets it, for example from a DHCP server.
 *   2. [::] also accepts IPv4. On a machine without IPv6 it is 0.0.0.0.
 *
 * Threads: any; listen_start() blocks while it asks a name server. Memory: that of the caller.
 */
#ifndef CALLSIGN_BASE_LISTEN_H
#define CALLSIGN_BASE_LISTEN_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

#include "base/err.h"

enum { LISTEN_MAX = 8, LISTEN_WHY_MAX = 384 };

struct listen {
    unsigned count;
    /* The bound addresses. They contain the actual port, even if port 0 was requested. */
    struct sockaddr_storage at[LISTEN_MAX];
    int fds[LISTEN_MAX];      /* non-blocking sockets, which the caller closes */
    bool absent;              /* this machine has none of the addresses yet */
    char why[LISTEN_WHY_MAX]; /* the reason why listen_start() failed */
};

/* Opens the sockets. Returns ERR_CONFIG if `address` is invalid or this process may not use the
 * port. Returns ERR_SYSTEM if a later attempt may succeed, for example if the host is unknown or
 * the port is in use. After an error no socket is open. */
enum err listen_start(struct listen *l, const char *address, int backlog);

/* Opens another socket for address `i`, after the first one was closed. Returns it, or -1 with
 * errno. */
int listen_again(const struct listen *l, unsigned i, int backlog);

uint16_t listen_port(const struct listen *l);

#endif
