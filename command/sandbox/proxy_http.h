/*
 * proxy_http.h - the faults of the proxy that depend on HTTP.
 *
 * Clients send a request only after the previous response, so each request starts a chunk. Only the
 * first line of a chunk is examined, except for the removal of a name.
 *
 * Threads: the caller holds the lock of the proxy. Memory: none that outlasts a call.
 */
#ifndef CALLSIGN_COMMAND_SANDBOX_PROXY_HTTP_H
#define CALLSIGN_COMMAND_SANDBOX_PROXY_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "command/sandbox/proxy.h"

enum { PROXY_HTTP_RENEWALS = 4093 };

struct proxy_http_removals {
    unsigned count;
    struct callsign_entry entries[PROXY_REMOVALS_MAX]; /* the oldest is the first */
};

/* The state that all connections share. It begins as zeros. */
struct proxy_http {
    uint64_t losing; /* the routes given to proxy_http_lose_response() */
    bool is_armed;   /* the next write on one of them loses its response */
    uint64_t lost;   /* the responses that were lost in that way */
    struct proxy_group groups[PROXY_GROUPS];
    struct proxy_http_removals removals[PROXY_GROUPS];
    struct proxy_renewal renewals[PROXY_HTTP_RENEWALS]; /* by the remainder of the node's id */
};

struct proxy_http_connection {
    uint64_t route_bit; /* its bit in proxy_http.losing, or 0 if the route has none */
    struct proxy_group *group;
    bool loses_response; /* by proxy_http_lose_response() */
    bool is_deaf;        /* its request has met PROXY_DEAF */
    bool is_removing;    /* its request removes a name without a condition */
    bool has_open_write;
    bool began_in_cut;   /* and nothing has passed since */
    bool had_late_write; /* as the next, but it stays set while that write is delivered */
    bool has_late_write; /* it holds a write that must outlast PROXY_CUT */
    uint32_t lag_ms;     /* the delay of the response to its present request */
};

/* Prepares a new connection on the route with this index. */
void proxy_http_connection_init(struct proxy_http_connection *c, unsigned route,
                                struct proxy_group *group);
void proxy_http_connection_fini(struct proxy_http_connection *c);

/* See proxy_lose_response(). */
void proxy_http_lose_response(struct proxy_http *h, uint64_t routes);

/* See proxy_take_removal(). */
bool proxy_http_take_removal(struct proxy_http *h, unsigned group,
                             struct callsign_entry *ret_entry);

/* Examines a chunk from the client. Returns false if the connection has to be closed. */
bool proxy_http_pass_request(struct proxy_http *h, struct proxy_http_connection *c,
                             const struct proxy_route *route, const char *bytes, size_t n);

/* Examines a chunk from the replica. Returns false if the connection has to be closed. */
bool proxy_http_pass_response(struct proxy_http *h, struct proxy_http_connection *c,
                              const char *bytes, size_t n);

#endif
