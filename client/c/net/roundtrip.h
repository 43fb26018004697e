/*
 * roundtrip.h - sends one HTTP/1.1 request over a connection and receives the response.
 *
 * Invariants
 *   1. It ends at `until_ms`, even if the server reads or writes slowly.
 *   2. A response is accepted even if the request was not sent completely.
 *   3. A response that is not of the cluster of the request is none, and reaches no sink.
 *
 * Threads: one at a time. Memory: 21 KiB of stack. The headers of a response have at most
 * 64 KiB and are not stored.
 */
#ifndef CALLSIGN_CLIENT_NET_ROUNDTRIP_H
#define CALLSIGN_CLIENT_NET_ROUNDTRIP_H

#include <stdbool.h>
#include <stdint.h>

#include "client/c/net/attempt.h"
#include "client/c/net/connection.h"

struct roundtrip {
    struct connection *connection;
    const struct channel_request *request;
    struct text_buf *out;          /* headers and body; reused for the bytes of a source */
    struct channel_answer *answer; /* filled in as the response arrives; `status` is set last */
    uint64_t until_ms;             /* deadline; extended for `idle_ms` and `renews` */
    /* Results */
    bool sent;       /* a part of the request may have been sent */
    bool heard;      /* a part of a response was received */
    bool ended;      /* the connection was closed, or failed */
    bool reusable;   /* the next request may use the connection */
    bool declined;   /* a server outside the cluster has refused the request */
    const char *why; /* why there is no response */
};

/* Whether a complete response was received. */
bool roundtrip_run(struct roundtrip *x);

#endif
