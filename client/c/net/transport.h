/*
 * transport.h - sends a request to one replica after the other until one answers, and
 * reports whether it may have taken effect.
 *
 * The first endpoint is that of the leader, if it is known, otherwise the one that answered
 * last. Sessions have their own (home.h). Responses name the other members (learning.h), which
 * are tried after the given endpoints (tour.h).
 *
 * The result of an attempt decides whether the next endpoint is tried:
 *
 *     what happened                        READ      REPEATABLE  ONCE
 *     no connection, or nothing was sent   next      next        next
 *     503 of a replica, or with its codes  next      next        next
 *     a 4xx that is not of callsign        next      next        next
 *     sent, but no complete response       next      next, lost  UNKNOWN
 *     504, or a 5xx not of callsign        next      next, lost  UNKNOWN
 *     another response not of callsign     next      next, lost  UNKNOWN
 *     401 or 403 of a replica              next      next        next
 *     write_superseded (numbering.h)       -         again       -
 *     any other response                   ANSWERED  ANSWERED    ANSWERED
 *
 * "lost": the request may have taken effect, or may still. So the outcome is UNKNOWN unless
 * a later attempt is answered. After the last endpoint, the next round begins with the first
 * one, after a random pause that grows, until the deadline: an election takes about a
 * second. If no endpoint could be reached and no request was lost, there is no other round.
 * Attempts at an endpoint whose host name has several addresses go to one after the other.
 *
 * "again": the next round begins without a pause, at the same endpoint, and with a new number.
 *
 * Replicas may have different tokens, so 401 or 403 is the response only if no other replica
 * accepts the token. If an endpoint is silent, reads and writes with a key are sent to the next one
 * as well (hedge.h). If TLS fails or the token is refused while its file is being replaced
 * (credentials.h), there is another round.
 *
 * Invariants
 *   1. A write is sent again only if the first attempt had no effect, or with the
 *      same Idempotency-Key within TRANSPORT_REPEAT_MS, or if it is idempotent.
 *   2. A request ends at its deadline, or when it is cancelled.
 *   3. Only responses of the own cluster count, and only a survey changes that (survey.h). A write
 *      that a lock guards, or that may have taken effect, does not follow such a move.
 *   4. A write with a key that has ended is not applied after a later write of this transport.
 *
 * Threads: any number. Each call uses its own channel; up to TRANSPORT_IDLE_MAX
 * channels are kept for later calls, but only two of them for more than 5 s without use.
 * Memory: that of the channels.
 */
#ifndef CALLSIGN_CLIENT_NET_TRANSPORT_H
#define CALLSIGN_CLIENT_NET_TRANSPORT_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/net/channel.h"
#include "client/c/net/switch_listener.h"

struct cancel;
struct endpoints;
struct tour;

enum {
    TRANSPORT_ENDPOINTS_MAX = 16,
    TRANSPORT_IDLE_MAX = 64,
    TRANSPORT_URL_MAX = 256,
    /* The cluster remembers a key for ten minutes, and the client retries for five. The difference
     * allows for different clocks and for requests that are still on their way. */
    TRANSPORT_REPEAT_MS = 300000,
};

enum transport_kind {
    TRANSPORT_READ,
    TRANSPORT_KEYED,      /* a write with an Idempotency-Key: repeatable */
    TRANSPORT_IDEMPOTENT, /* an idempotent write without a key: repeatable */
    TRANSPORT_ONCE,       /* a write that is sent once */
};

enum transport_outcome {
    TRANSPORT_ANSWERED,     /* a replica decided; channel_answer() says what */
    TRANSPORT_NOTHING_DONE, /* no effect; `why` has the reasons */
    TRANSPORT_UNKNOWN,      /* a write that may have taken effect, now or later */
};

/* Marks the heartbeats and polls of a session. It is zero for other requests. */
struct transport_session {
    uint32_t ttl_ms;
    uint64_t renewed_ms; /* only for a heartbeat: when the last successful one was sent */
    bool has_waiter;     /* only for a poll: it leaves a silent replica early */
};

struct transport_request {
    enum transport_kind kind;
    bool is_ordered;   /* a TRANSPORT_KEYED that a lock guards: it gets a number (sequence.h) */
    bool is_bound;     /* it depends on an earlier response, and follows no move either */
    unsigned switches; /* transport_switches() when the request was made up */
    struct transport_session session;
    struct channel_request http; /* transport_do() sets `fresh`, `write` and a missing `key` */
    struct cancel *cancel;       /* may be NULL */
    uint64_t deadline_ms;        /* in the time of clock_now_ms() */
    uint64_t hold_ms; /* how long the replica may hold the request; part of deadline_ms */
    /* If not 0, each attempt sends the rest of this time as "wait=". It is part of hold_ms. */
    uint32_t wait_s;
    /* Whether the response is a valid callsign response to this request: another HTTP server must
     * not be taken for a replica. NULL: every response is accepted. */
    bool (*accept)(void *data);
    void *accept_data;
};

struct transport_result {
    enum transport_outcome outcome;
    char endpoint[TRANSPORT_URL_MAX]; /* the last endpoint tried, or "" */
    bool strange;                     /* the last response was not from callsign */
    bool guarded;                     /* the token may not be sent to any endpoint (channel.h) */
    bool awaits_upgrade;       /* the last error code of a response was upgrade_in_progress */
    bool has_lost_attempt;     /* an attempt without a response may still arrive */
    unsigned switches;         /* transport_switches() before the last attempt */
    char why[CHANNEL_WHY_MAX]; /* why the attempts failed; "" with ANSWERED */
};

struct transport;

/* Endpoints are "http://host:port", "https://host:port" or "host:port" (attempt_normalize_url()).
 * The transport takes the strings of `config`, which are on the heap, even on failure. Returns
 * false if an endpoint is malformed or may not receive the token, there are too many, or libcurl or
 * memory failed; `ret_why` (CHANNEL_WHY_MAX bytes) has the reason. */
bool transport_new(const char *const *endpoints, size_t count, struct channel_config *config,
                   char *ret_why, struct transport **ret_transport);
void transport_free(struct transport *t);

/* Sets channel_config.update_ca. Call it before the first request. */
void transport_set_ca_updater(struct transport *t, void (*update_ca)(const char *path));

/* Whether the token is from a file, so that a refused one can be replaced. */
bool transport_follows_token(const struct transport *t);

/* As credentials_are_changing(), for the last attempt of `ch`. */
bool transport_awaits_files(const struct transport *t, const struct channel *ch);

/* Takes a channel, to be returned with transport_give(). Returns NULL if out of memory. */
struct channel *transport_take(struct transport *t, const struct transport_session *session);
void transport_give(struct transport *t, struct channel *ch);

/* Makes a channel that the caller frees. */
struct channel *transport_new_channel(struct transport *t);

void transport_do(struct transport *t, struct channel *ch, const struct transport_request *request,
                  struct transport_result *ret_result);

/* For streams, which make their own attempts: begins a tour at the endpoint of the sessions. The
 * caller releases its set. */
void transport_begin_tour(struct transport *t, struct tour *ret_tour);
/* After this long without a byte, another endpoint is probably faster: 200 ms, or three times as
 * long as answers usually take. */
uint64_t transport_patience_ms(const struct transport *t);

/* Whether the endpoints are not fixed. */
bool transport_learns(const struct transport *t);

/* Returns the current endpoints, which the caller releases. */
struct endpoints *transport_endpoints(struct transport *t);

/* Whether a response from an endpoint of `set` counts. `json` is its list of members, or "". The
 * first list decides the own cluster, and must be passed on to transport_learn(). */
bool transport_admits(struct transport *t, const struct endpoints *set, const char *json);

/* Takes the list of a response that counts, from endpoint `index`. */
void transport_learn(struct transport *t, const struct endpoints *set, size_t index,
                     const char *json);

/* Records a response of the own cluster. */
void transport_note_heard(struct transport *t, uint64_t now_ms);

/* These take a result of learning_save(), before the first request, and return false if it is not
 * valid for these endpoints. With the first, the client stays in that cluster forever. With the
 * second, it uses those members only as cache_check.h allows. */
bool transport_bind(struct transport *t, const char *saved);
bool transport_offer_cache(struct transport *t, const char *saved);

/* Waits until it is decided whether the cache is used. */
void transport_await_cache_check(struct transport *t, struct cancel *cancel, uint64_t deadline_ms);

/* Has the given names checked if that is due. If it is long overdue, waits for the result, for up
 * to half of the time until the deadline. */
void transport_catch_up(struct transport *t, struct cancel *cancel, uint64_t deadline_ms);

/* See cluster_switch.h. */
void transport_add_listener(struct transport *t, struct switch_listener *listener);
void transport_remove_listener(struct transport *t, struct switch_listener *listener);
unsigned transport_switches(const struct transport *t);
uint64_t transport_moved_ms(const struct transport *t);
bool transport_has_former_grant(struct transport *t, const struct switch_listener_grant *grant);

/* Whether a given endpoint has led to another cluster in the last survey. */
bool transport_is_disputed(const struct transport *t);

/* Sets the function that warns of another cluster, before the first request. It must neither block
 * nor use the transport. */
typedef void (*transport_warning_cb)(void *data, const char *code, const char *message);
void transport_set_warner(struct transport *t, transport_warning_cb on_warning, void *data);

/* Sets the function that is called when the endpoints may have changed, or none with NULL. It runs
 * in the thread of a request, and must neither block nor use the transport. */
void transport_observe(struct transport *t, void (*on_change)(void *data), void *data);

/* Records that the given endpoint with this address, if there is one, leads to replica `id`. */
void transport_note_address(struct transport *t, uint64_t id, const char *text);

/* Makes later requests begin with replica `id`, the leader. Does nothing if `id` is 0. */
void transport_note_leader(struct transport *t, uint64_t id);

/* The highest revision that the handle has returned. Mirrors use nothing older. */
atomic_uint_fast64_t *transport_seen(struct transport *t);

/* Waits for a condition from thread_cond_init(), with `lock` held, until clock_now_ms() is
 * until_ms; UINT64_MAX: without a limit. Returns false if the time is over. */
bool transport_wait(pthread_cond_t *condition, pthread_mutex_t *lock, uint64_t until_ms);

/* Writes a random Idempotency-Key of CHANNEL_KEY_MAX bytes or less, for requests that are repeated
 * by the caller as well. */
void transport_make_key(char *ret_key);

/* A random time from ms/2 to ms. */
uint64_t transport_jitter_ms(uint64_t ms);

/* Returns a random pause that grows with the number of failures, up to a second. */
uint64_t transport_pause_ms(size_t failures);

#endif
