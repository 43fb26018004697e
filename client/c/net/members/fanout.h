/*
 * fanout.h - sends a request to each address of some endpoints, concurrently, on new connections.
 *
 * Threads: one at a time; functions block. Memory: a thread and a channel for each address.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_FANOUT_H
#define CALLSIGN_CLIENT_NET_MEMBERS_FANOUT_H

#include <pthread.h>

#include "client/c/net/channel.h"
#include "client/c/net/members/endpoints.h"

struct cancel;

struct fanout_target {
    struct fanout_target *next;
    const struct fanout *fanout;
    size_t index;       /* of its endpoint */
    bool has_ip;        /* the endpoint is a host name, and this is one of its addresses */
    struct in6_addr ip; /* zero for a name without addresses */
    struct host *host;
    struct channel *channel; /* has the response */
    enum channel_attempt attempt;
    bool has_timed_out;
    pthread_t thread;
};

struct fanout {
    /* Set by the caller, and borrowed; the rest is zero. */
    const struct channel_config *config;
    struct cancel *cancel;
    struct channel_request request;
    uint64_t timeout_ms;

    struct fanout_target *targets;
};

/* Resolves the given host names again. Waits for the name server for up to a second. */
void fanout_resolve(const struct learning *l, struct cancel *cancel);

/* Asks the endpoints from `first` to before `end`. A name without addresses is one target. Returns
 * false if it was cancelled, or lacked local resources. Call fanout_fini() in any case. */
bool fanout_run(struct fanout *q, const struct endpoints *set, size_t first, size_t end);
void fanout_fini(struct fanout *q);

#endif
