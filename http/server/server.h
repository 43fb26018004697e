/*
 * server.h - the HTTP server of a replica: threads, sockets, limits, shutdown.
 *
 * Each HTTP thread runs its own libuv loop, which drives one libmicrohttpd daemon in external epoll
 * mode. Only that thread calls MHD_* for it.
 *
 * Lifetime: start -> (running) -> stop -> `stopped` is called -> free.
 */
#ifndef CALLSIGN_HTTP_SERVER_SERVER_H
#define CALLSIGN_HTTP_SERVER_SERVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "http/config.h"

struct service;

struct http_server;

/* Connections that each thread accepts beyond its limits and reserves: those that are being
 * closed, and those that are answered 503. */
enum { HTTP_SURPLUS_MAX = 64 };

/* Binds the address and starts the threads. `config` must outlive the server, except for
 * listen_address. ERR_CONFIG: the address is invalid or cannot be resolved, or a file named in
 * config cannot be used. ERR_SYSTEM: the address cannot be bound, or a thread cannot start. errmsg
 * says why. */
enum err http_server_start(struct service *service, const struct http_config *config, char *errmsg,
                           size_t errmsg_len, struct http_server **ret_server);

/* Reads the files named in config as a start does, and opens nothing. ERR_CONFIG: one cannot be
 * used, and errmsg says why. With ERR_OK, errmsg may contain a warning. */
enum err http_server_check(const struct http_config *config, char *errmsg, size_t errmsg_len);

uint16_t http_server_port(const struct http_server *s);

/* Tells the HTTP threads to read the files named in config again, and does not wait for them. Each
 * thread logs the result. If a file cannot be used, the thread keeps what it had. */
void http_server_reload(struct http_server *s);

/* Whether handshakes arrive faster than a thread completes them. */
bool http_server_is_congested(const struct http_server *s);
/* Whether the clients are too many to move to other replicas at the same time. */
bool http_server_has_crowd(const struct http_server *s);

/* Begins to send the clients to other replicas, while the server keeps serving (dismissal.h).
 * Call it at most once. */
void http_server_dismiss(struct http_server *s);
/* Slows that down, or restores its pace. */
void http_server_throttle(struct http_server *s, bool is_throttled);
/* Whether it has finished. It takes up to 23 s, unless it is throttled. */
bool http_server_has_dismissed(const struct http_server *s);

/*
 * Shuts down gracefully: accepts no new connections, responds to new requests with 503
 * shutting_down, and waits up to grace_ms for open requests. The core must keep running until
 * `stopped` is called. Idle connections stay open for up to a second, for clients that have not
 * noticed the shutdown. Returns immediately; `stopped` is called once, on an HTTP thread.
 */
void http_server_stop(struct http_server *s, uint32_t grace_ms, void (*stopped)(void *data),
                      void *data);

/* Call after `stopped` was called: joins the threads and frees everything. */
void http_server_free(struct http_server *s);

#endif
