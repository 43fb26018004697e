/*
 * server_listeners.h - the listening sockets of an HTTP thread except the first one.
 *
 * A host name may have several addresses, and each needs a socket. libmicrohttpd accepts
 * connections from one; those of the others are accepted here and handed to it.
 *
 * Threads: that of the loop. Memory: that of the caller, until the loop has closed the handles.
 */
#ifndef CALLSIGN_HTTP_SERVER_SERVER_LISTENERS_H
#define CALLSIGN_HTTP_SERVER_SERVER_LISTENERS_H

#include <stdbool.h>
#include <uv.h>

#include "base/listen.h"

struct MHD_Daemon;

struct server_listeners {
    struct MHD_Daemon *daemon;
    bool *accepted; /* set to true when the daemon has to run */
    unsigned count;
    int fds[LISTEN_MAX];
    uv_poll_t polls[LISTEN_MAX];
};

/* Takes ownership of all sockets of `l` except the first. `d` must be zeroed. */
void server_listeners_open(struct server_listeners *d, uv_loop_t *loop, const struct listen *l);
/* Accepts again after file descriptors or memory ran out. To be called regularly. */
void server_listeners_resume(struct server_listeners *d);
/* Closes the sockets. Idempotent. */
void server_listeners_close(struct server_listeners *d);

#endif
