/*
 * request_admit.h - decides which requests a thread serves when it is at a limit.
 *
 * Invariants
 *   1. Requests that keep or end a lease or its locks are served on every connection: heartbeats,
 *      releases, the end of a node, the list of its tickets, and requests of lunatic nodes. They
 *      also have a reserve in the queue to the core.
 *   2. Requests that wait for a claim or a lock count as streams, so they take no place of others.
 *   3. A refused request gets 503, and was not started.
 *
 * Threads: the HTTP thread of the exchange. Memory: none.
 */
#ifndef CALLSIGN_HTTP_SERVER_REQUEST_ADMIT_H
#define CALLSIGN_HTTP_SERVER_REQUEST_ADMIT_H

#include <stdbool.h>

struct exchange;

/* Returns the result of auth_admit(), and sets x->account in any case. */
bool request_admit_client(struct exchange *x);

/* Call it when the route and the caller are known. Returns false if the request was refused. */
bool request_admit_head(struct exchange *x);

/* Call it before the core is first asked. Returns false if the request was refused. */
bool request_admit_to_core(struct exchange *x);

#endif
