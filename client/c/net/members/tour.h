/*
 * tour.h - the order in which one round of a request or watch visits the endpoints.
 *
 * After the first endpoint come the given ones. When none of them is left, scouts go to all others
 * (scouts.h), and each is visited as soon as it was reached. Learned endpoints have a head start
 * over former members, whose addresses may belong to another cluster by now.
 *
 * Invariant: an endpoint that is learned or a former member is visited only if it has just
 * responded, or is the trusted one. So it delays no other attempt if it cannot be reached.
 *
 * Threads: one at a time; no function blocks. Memory: only the struct.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_TOUR_H
#define CALLSIGN_CLIENT_NET_MEMBERS_TOUR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/net/members/endpoints.h"

struct scouts;

struct tour {
    /* Set by the caller; the rest is zero. */
    struct endpoints *set;
    struct scouts *scouts;
    size_t first;
    size_t step;          /* from one given endpoint to the next; coprime to their number */
    uint32_t trusted;     /* bits of the endpoints that need no scout */
    uint64_t patience_ms; /* the length of the head start */

    uint32_t visited;    /* a bit for each endpoint */
    uint64_t scouted_ms; /* when the scouts were sent; 0: not yet */
};

/* Returns the endpoint to visit now, or ENDPOINTS_NONE. */
size_t tour_next(struct tour *t);
void tour_visit(struct tour *t, size_t index);
bool tour_has_visited(const struct tour *t, size_t index);

/* Lets the endpoint be visited without a scout. */
void tour_trust(struct tour *t, size_t index);

/* The number of given endpoints that remain after a visit of `index`. */
size_t tour_left_after(const struct tour *t, size_t index);

/* Lets tour_next() send scouts again to the endpoints that they have not reached. */
void tour_renew(struct tour *t);

/* Returns after how long tour_next() may have another endpoint, or 0 if it will have none. */
uint64_t tour_wait_ms(const struct tour *t);

/* Appends to `why` (CHANNEL_WHY_MAX bytes) why the scouts have not reached their endpoints. */
void tour_explain(const struct tour *t, char *why);

#endif
