/*
 * transport_state.h - what the requests of a client share (transport.c), for the attempts of each
 * request (transport_attempts.c) and for surveys (transport_surveyor.c, transport_survey.c).
 *
 * Threads and memory: as in transport.h.
 */
#ifndef CALLSIGN_CLIENT_NET_TRANSPORT_STATE_H
#define CALLSIGN_CLIENT_NET_TRANSPORT_STATE_H

#include "client/c/cancel.h"
#include "client/c/net/members/scouts.h"
#include "client/c/net/members/survey.h"
#include "client/c/net/numbering.h"
#include "client/c/net/sequence.h"
#include "client/c/net/transport.h"

enum { TRANSPORT_RESOLVE_MS = 300 }; /* a name that takes longer counts as one address */

/* The lock of the transport protects all changes. */
struct transport_surveyor {
    struct cancel cancel; /* ends the thread */
    pthread_cond_t wake;
    pthread_t thread;
    bool has_thread;
    atomic_uint passes;           /* the completed ones */
    _Atomic(uint64_t) resolve_ms; /* when the names are resolved again; UINT64_MAX: never */
    uint64_t cache_check_ms;      /* when the cache is checked */
    bool is_due;                  /* a survey is wanted */
    uint64_t survey_ms;           /* its earliest time */
    uint64_t urgent_ms;           /* its earliest time if the own cluster does not respond */
    struct survey_absence absence;
};

struct transport {
    struct channel_config config;
    struct scouts scouts;
    struct numbering numbering;
    _Atomic(uint64_t) round_trips_ms; /* SMOOTHING times the average; 0: not known */
    _Atomic(uint64_t) slowest_ms;     /* the slowest recent response; each later one halves it */
    atomic_bool has_session;
    _Atomic(uint64_t) heard_ms; /* the last response of the own cluster */
    _Atomic(uint64_t) moved_ms;
    atomic_uint switches;
    atomic_bool is_disputed;        /* the last survey found an address other or unusable */
    atomic_bool is_cache_undecided; /* it is not decided yet whether `cached` is used */
    struct learning *cached;        /* from transport_offer_cache(), or NULL */
    _Atomic(uint64_t) down_ms;      /* when its check found all given endpoints down, or 0 */
    bool is_bound;                  /* the client never moves */
    transport_warning_cb on_warning;
    void *warning_data;
    pthread_mutex_t lock; /* protects the members below, and the home of each set */
    struct endpoints *set;
    char
        own[LEARNING_CLUSTER_DIGITS + 1]; /* as in `set`, which gets the first one a moment later */
    struct transport_surveyor surveyor;
    struct list listeners;
    struct list requests; /* listeners that end a round whose endpoints have become useless */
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

/* With the lock held. Without memory, the old version remains, and brings the list again. */
void transport_replace_endpoints(struct transport *t, const struct learning *learning);

/* With the lock held. Moves to the cluster of `learning`. Returns false if out of memory. */
bool transport_switch(struct transport *t, const struct learning *learning);

/* With the lock held. Calls `on_switch` of each. */
void transport_tell_listeners(struct list *listeners);

/* --- Surveys ------------------------------------------------------------------------------ */

void transport_init_surveyor(struct transport *t);
/* Interrupts the thread, and waits for it. */
void transport_fini_surveyor(struct transport *t);

/* With the lock held. Call it for each new listener or set. */
void transport_watch_names(struct transport *t);

/* Makes a survey due. It `is_urgent` if the own cluster does not respond. */
void transport_request_survey(struct transport *t, bool is_urgent);

/* Lets the cache be checked at that time, unless a given endpoint responds before. */
void transport_plan_cache_check(struct transport *t, uint64_t at_ms);

/* Waits while the surveyor has that many passes, for up to half of the time until the deadline. */
void transport_await_pass(struct transport *t, unsigned passes, struct cancel *cancel,
                          uint64_t deadline_ms);

/* Makes a survey with the resolved addresses of `set`, and acts on its result. */
void transport_survey(struct transport *t, const struct endpoints *set);

#endif
