/*
 * transport_state.h - what the requests of a client share (transport.c), for the attempts of each
 * request (transport_attempts.c).
 *
 * Threads and memory: as in transport.h.
 */
#ifndef CALLSIGN_CLIENT_NET_TRANSPORT_STATE_H
#define CALLSIGN_CLIENT_NET_TRANSPORT_STATE_H

#include "client/c/net/scouts.h"
#include "client/c/net/sequence.h"
#include "client/c/net/transport.h"

enum { TRANSPORT_RESOLVE_MS = 300 }; /* a name that takes longer counts as one address */

struct transport {
    struct channel_config config;
    struct scouts scouts;
    _Atomic(uint64_t) round_trips_ms; /* SMOOTHING times the average; 0: not known */
    _Atomic(uint64_t) slowest_ms;     /* the slowest recent response; each later one halves it */
    atomic_bool has_session;
    pthread_mutex_t lock; /* protects the members below, and the home of each set */
    struct endpoints *set;
    void (*on_change)(void *data);
    void *change_data;
    struct sequence sequence;
    struct channel *idle[TRANSPORT_IDLE_MAX];
    size_t idle_count;
    atomic_uint_fast64_t seen;
};

/* With the lock held. Returns the endpoint that has answered the last request of that sort. */
size_t transport_last(const struct endpoints *set, bool is_session);

/* With the lock held. A heartbeat goes to a learned home only after a scout has reached it. */
size_t transport_choose_first(const struct endpoints *set, const struct transport_session *session);

/* With the lock held. An endpoint needs no scout if its last attempt has succeeded. */
void transport_begin_tour_at(struct transport *t, size_t first, struct tour *ret_tour);

/* After a silence or "no_leader", the other connections to the endpoint are probably useless too,
 * unless they were used meanwhile. */
void transport_distrust_idle(struct transport *t, const char *url, uint64_t since_ms);

/* With the lock held. A session needs the other endpoints after a fault, which may also hit a name
 * server. */
void transport_resolve_ahead(const struct transport *t);

/* Threads may overwrite each other's samples. Only the average counts. */
void transport_note_round_trip(struct transport *t, uint64_t ms);

#endif
