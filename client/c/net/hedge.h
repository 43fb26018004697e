/*
 * hedge.h - the attempts of one request, when an endpoint is silent.
 *
 * The calling thread makes an attempt itself. If nothing arrives for a while:
 *
 *   HEDGE_OTHERS  a helper thread sends the request to the next address as well, and so on. The
 *                 first decision of a replica interrupts the other attempts. One address may be
 *                 several replicas, so the request is then repeated on new connections, at
 *                 growing intervals.
 *   HEDGE_PROBE   for requests that a replica may hold for long: asks the same address for /livez
 *                 on another connection, and ends the attempt if that is not answered either.
 *
 * The caller gets the results one by one, in the order in which the attempts began, and always in
 * its own channel, which also keeps the connection that was answered.
 *
 * Invariant: no helper runs after hedge_collect() has returned false.
 *
 * Threads: the caller's, except for hedge_interrupt(). Memory: a channel and a thread for each
 * helper, at most HEDGE_HELPERS_MAX at a time; nothing while endpoints answer in time.
 */
#ifndef CALLSIGN_CLIENT_NET_HEDGE_H
#define CALLSIGN_CLIENT_NET_HEDGE_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "client/c/net/channel.h"
#include "client/c/net/members/tour.h"

enum { HEDGE_HELPERS_MAX = 16 };

enum hedge_kind { HEDGE_NONE, HEDGE_OTHERS, HEDGE_PROBE };

/* When a request is repeated at an endpoint that has got it already. */
struct hedge_pace {
    uint64_t interval_ms; /* before the first repeat; it doubles */
    uint64_t urgent_ms;   /* the intervals shrink as this time nears; 0: they do not */
    uint64_t least_ms;    /* they shrink no further */
    uint64_t until_ms;    /* no repeat begins later */
};

struct hedge {
    /* Set by the caller, before hedge_init(). All are borrowed. */
    enum hedge_kind kind;
    struct channel *channel;
    const struct channel_request *request; /* must not change while helpers run */
    struct tour *tour;                     /* the caller uses it only while no helper runs */
    struct hedge_pace pace;
    uint64_t patience_ms; /* HEDGE_OTHERS: the next attempt begins after this much silence */
    uint64_t deadline_ms;

    uint64_t attempt_ms;  /* time limit of each helper */
    pthread_mutex_t lock; /* protects the members below */
    bool lacks_successor; /* an attempt was silent or failed, and the tour had no endpoint */
    unsigned helped;      /* helpers in this round */
    unsigned repeats;     /* repeats in this round */
    uint64_t repeat_ms;   /* when the next one is due; 0: not planned yet */
    uint8_t running[ENDPOINTS_MAX]; /* attempts in progress at each endpoint */
    bool trying;                    /* the caller makes an attempt */
    bool over;                      /* no more helpers begin in this round */
    struct list helpers;            /* helpers whose results are not collected yet */
    struct channel *probe;
};

struct hedge_result {
    enum channel_attempt attempt;
    size_t index; /* index of the endpoint in the set of the tour */
    uint64_t begun_ms, took_ms;
};

void hedge_init(struct hedge *h);
void hedge_fini(struct hedge *h);

/* Begins a round, for which the caller has begun the tour. No helper may run. */
void hedge_begin_round(struct hedge *h);

/* Makes an attempt at endpoint `index`, from tour_next(). For ret_why see channel_try(). */
void hedge_try(struct hedge *h, size_t index, uint64_t timeout_ms, char *ret_why,
               struct hedge_result *ret);
/* Waits for the oldest helper, and moves its response to the channel. Returns false if there is
 * none. */
bool hedge_collect(struct hedge *h, char *ret_why, struct hedge_result *ret);

/* Stops the helpers. Returns the start time of the first whose request may have arrived, or 0. */
uint64_t hedge_end_round(struct hedge *h);

/* Ends all attempts of the round. Any thread may call it; `data` is the hedge. */
void hedge_interrupt(void *data);

#endif
