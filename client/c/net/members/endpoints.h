/*
 * endpoints.h - the endpoints of a client for one list of members, and how each has responded.
 *
 * Invariants
 *   1. A set never gains or loses an endpoint. Another list makes a new set, and requests finish
 *      their round with the old one.
 *   2. The given endpoints come first, with the same index in each set. The learned ones follow in
 *      a random order, which spreads clients over them.
 *   3. A learned endpoint is as secure as the given ones (docs/internals/clients.md).
 *
 * Threads: any; the owner protects `home`. Memory: 28 KiB, until the last reference is released.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_ENDPOINTS_H
#define CALLSIGN_CLIENT_NET_MEMBERS_ENDPOINTS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/net/members/home.h"
#include "client/c/net/members/learning.h"

struct channel;
struct channel_config;
struct channel_request;

enum {
    ENDPOINTS_MAX = LEARNING_GIVEN_MAX + LEARNING_MEMBERS_MAX,
    ENDPOINTS_NONE = ENDPOINTS_MAX,
    ENDPOINTS_WHY_MAX = 256,
};

enum endpoint_kind {
    ENDPOINT_GIVEN,
    ENDPOINT_LEARNED,
    ENDPOINT_FORMER, /* given, but no member any longer */
    ENDPOINT_KINDS_N,
};

struct endpoint {
    const struct endpoints *set; /* its owner */
    enum endpoint_kind kind;
    struct host *host;
    const char *url;
    const char *version;       /* for Callsign-Members; NULL: no list is wanted */
    _Atomic(uint64_t) replica; /* the last replica that answered; 0: not known */
    atomic_uint measured;      /* ordinary responses that have measured its distance */
    /* The rest is not used with ENDPOINT_GIVEN. */
    _Atomic(uint64_t) reached_ms;    /* its last success; 0: none since its last failure */
    _Atomic(uint64_t) failed_ms;     /* its last failure, or 0 */
    _Atomic(uint64_t) scouted_ms;    /* when the scout began that waits for it; 0: none does */
    _Atomic(struct channel *) spare; /* has the connection of a scout; the taker owns it */
    char why[ENDPOINTS_WHY_MAX];     /* why its last scout failed; the scouts protect it */
};

struct endpoints {
    atomic_uint references;
    atomic_bool is_replaced; /* there is a newer set */
    unsigned switches;       /* those of the client before it got this set */
    struct learning learning;
    size_t count;
    size_t counts[ENDPOINT_KINDS_N];
    struct endpoint at[ENDPOINTS_MAX];
    atomic_size_t current; /* the endpoint to begin with */
    struct home home;
};

/* Returns a set with one reference, or NULL if out of memory. It takes over what `before`, which
 * may be NULL, knows about the same endpoints. */
struct endpoints *endpoints_new(const struct learning *learning,
                                const struct channel_config *config,
                                const struct endpoints *before);
/* Adds a reference, and returns `set`. */
struct endpoints *endpoints_retain(struct endpoints *set);
/* NULL-safe. */
void endpoints_release(struct endpoints *set);

/* Returns the index of an endpoint of another set, or ENDPOINTS_NONE. */
size_t endpoints_find(const struct endpoints *set, const struct endpoint *e);

/* Whether a learned endpoint or former member has not failed since that time. */
bool endpoints_have_hope(const struct endpoints *set, uint64_t since_ms);

/* Sets the members of a request that depend on its endpoint. They are borrowed from the set. */
void endpoints_address(const struct endpoint *e, struct channel_request *request);

/* Records the result of an attempt. */
void endpoints_note(struct endpoint *e, bool has_succeeded);

#endif
