/*
 * server_daemon.h - the libmicrohttpd daemon of an HTTP thread: its options, its messages.
 */
#ifndef CALLSIGN_HTTP_SERVER_SERVER_DAEMON_H
#define CALLSIGN_HTTP_SERVER_SERVER_DAEMON_H

#include "http/server/exchange.h"

struct MHD_Daemon;

/* Starts the daemon. Returns NULL on failure. Takes ownership of `listen_fd` on success only. */
struct MHD_Daemon *server_daemon_start(struct exchange_host *h, int listen_fd);

#endif
