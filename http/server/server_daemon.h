/*
 * server_daemon.h - the libmicrohttpd daemon of an HTTP thread: its options, its messages.
 */
#ifndef CALLSIGN_HTTP_SERVER_SERVER_DAEMON_H
#define CALLSIGN_HTTP_SERVER_SERVER_DAEMON_H

#include "http/server/exchange.h"

struct MHD_Daemon;

/* `listen_fd` is taken over on success only. NULL: it could not start. */
struct MHD_Daemon *server_daemon_start(struct exchange_host *h, int listen_fd);

#endif
