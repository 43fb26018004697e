/*
 * home.h - the endpoint for the heartbeats and polls of a client, which spreads clients over the
 * replicas (docs/internals/clients.md).
 *
 * Only a heartbeat goes to the home first, because it is sent elsewhere too if the home is silent.
 * Polls and watches follow it.
 *
 * Threads: one at a time. Memory: that of the caller.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_HOME_H
#define CALLSIGN_CLIENT_NET_MEMBERS_HOME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { HOME_ENDPOINTS_MAX = 32 };

struct home {
    uint32_t candidates; /* a bit for each endpoint that may be the home */
    size_t index;        /* the home */
    size_t step;         /* from a given endpoint that fails to the next; constant */
    bool is_used;        /* a heartbeat was answered, and `at` is valid */
    size_t at;           /* the endpoint that is used now */
    uint64_t return_ms;  /* when the home is tried again */
    uint64_t responses[HOME_ENDPOINTS_MAX];
    uint64_t fastest_ms[HOME_ENDPOINTS_MAX];
};

/* Draws the home. There must be a candidate. */
void home_init(struct home *h, uint32_t candidates, size_t given_count);

/* Takes over what `before` knows about its endpoint `from`, which has the index `to` now. */
void home_inherit(struct home *h, size_t to, const struct home *before, size_t from);

/* Returns the endpoint for the next heartbeat. */
size_t home_choose(const struct home *h, uint64_t now_ms);

/* Records that the session uses endpoint `index` now. */
void home_move(struct home *h, size_t index, uint32_t ttl_ms, uint64_t now_ms);

/* Records how long a response took, and draws another home if this one is too far away. */
void home_measure(struct home *h, size_t index, uint64_t took_ms);

#endif
