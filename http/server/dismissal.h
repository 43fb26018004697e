/*
 * dismissal.h - sends the clients of a stopping replica to the others, a few at a time. If all
 * moved together, their handshakes would delay the heartbeats of the whole cluster.
 *
 * In each tick, a limited number of connections is dismissed. All others are served as usual.
 *
 *   a session     its next heartbeat is refused, because only that makes a client try another
 *                 endpoint
 *   a watch       ends in the orderly way, and is refused if it resumes on that connection
 *   any other     closes after its next response, so that a balancer chooses again
 *
 * Watches go first, because a session that has moved comes back after one ttl or more, whereas a
 * watch waits until the replica is ready. When time gets short, sessions go first.
 *
 * A dismissed session is not renewed until another replica has completed its handshake. So the
 * dismissal is throttled while handshakes queue there. Watches then stay, and sessions leave only
 * as fast as the time limit of the stop requires.
 *
 * Only the connections that were open at the beginning are dismissed. A client that connects later
 * may know no other replica, and is served until the end.
 *
 * Threads: the HTTP thread of the host. Memory: none.
 */
#ifndef CALLSIGN_HTTP_SERVER_DISMISSAL_H
#define CALLSIGN_HTTP_SERVER_DISMISSAL_H

#include <stdbool.h>

struct exchange;
struct exchange_host;

enum {
    DISMISSAL_TICK_MS = 100,
    DISMISSAL_FEW = 128, /* connections of a replica that may move at the same time */
};

void dismissal_begin(struct exchange_host *h);

/* Call it every DISMISSAL_TICK_MS. Returns false when few clients are left, or the time is over. */
bool dismissal_tick(struct exchange_host *h, bool is_throttled);

/* Call it before x goes to the core. Returns true if x is to be refused instead. */
bool dismissal_take_request(struct exchange *x);

/* Call it before the response to x is sent. May set x->closes. */
void dismissal_take_response(struct exchange *x);

#endif
