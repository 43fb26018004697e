/*
 * disconnect.h - finds out whether a client that waits for a claim or a lock is still connected.
 *
 * A claim must not be granted to a client that has gone. libmicrohttpd does not examine suspended
 * connections, so this module does:
 *
 *   reset, or no response to TCP's probes: the client has gone
 *   end of its stream: it has gone, or it has only closed its sending side
 *
 * In the second case, the server must send data to find out. Every response begins with the same
 * nine bytes, which can be sent ahead, one at a time, before the response is known. The machine of
 * a connected client acknowledges them; otherwise it answers with a reset. The rest of the response
 * is then written without libmicrohttpd, and the connection closes.
 *
 * If the machine of a client disappears, this is noticed DISCONNECT_PROBES_S seconds after its last
 * sign of life, if its request waits for that long.
 *
 * A client that leaves after the last check, while its response is on the way, keeps the claim: it
 * may have read the response.
 *
 * Threads: the HTTP thread. Memory: inside the exchange.
 */
#ifndef CALLSIGN_HTTP_WATCH_DISCONNECT_H
#define CALLSIGN_HTTP_WATCH_DISCONNECT_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct exchange;

enum {
    DISCONNECT_PROBES_S = 4,
    DISCONNECT_ASK_MS = 1500, /* a client that does not acknowledge a byte in this time has gone */
};

/* The clients of one HTTP thread. */
struct disconnect_table {
    int fd;            /* an epoll set: readable when a client may have gone */
    struct list asked; /* exchanges with an unacknowledged probe, linked by disconnect.link */
    /* Called if the client is still connected, so that its withheld response can be sent. */
    void (*deliver)(struct exchange *x);
    /* Called if the client has gone. */
    void (*lose)(struct exchange *x);
};

/* The caller sets `deliver` and `lose`. */
void disconnect_table_init(struct disconnect_table *t);
/* Requires that no client is still watched. */
void disconnect_table_fini(struct disconnect_table *t);

/* Whether a claim or a lock may be granted while the request waits. */
bool disconnect_matters(const struct exchange *x);

/* Starts to watch the client. Call it when the connection of a request is suspended and
 * disconnect_matters() is true. Idempotent. */
void disconnect_watch(struct exchange *x);
/* Stops watching the client. Idempotent. */
void disconnect_forget(struct exchange *x);

/* Call before sending a response that grants a claim. Returns true if the response is withheld
 * until it is known whether the client is connected. Then deliver() or lose() is called. An earlier
 * disconnect_watch() is not required. */
bool disconnect_withhold(struct exchange *x);

/* Call when t->fd is readable. */
void disconnect_on_event(struct disconnect_table *t);
/* Call once per iteration. Returns true if a probe is unacknowledged, so the loop should run again
 * soon. */
bool disconnect_turn(struct disconnect_table *t);
/* Calls lose() for all withheld responses. */
void disconnect_end(struct disconnect_table *t);

/* Writes the response without the bytes that were sent ahead. MHD_NO: it could not be written. */
enum MHD_Result disconnect_answer(struct exchange *x, struct MHD_Response *r);

#endif
