/*
 * lobby.h - keeps slow and unauthenticated clients from taking all connections.
 *
 * The lobby is a list of the connections that may be cut, the oldest first. A connection waits
 * there from its start, and from the first line of each later request, until a request has arrived
 * completely with an acceptable Host, Origin and secret.
 *
 * Threads: any. Memory: a few bytes for each connection.
 */
#ifndef CALLSIGN_CONSUL_LOBBY_H
#define CALLSIGN_CONSUL_LOBBY_H

#include <pthread.h>

#include "base/list.h"

struct lobby {
    pthread_mutex_t lock;
    struct list waiting; /* the oldest first */
    unsigned waiting_count;
    unsigned connections, connections_max;
};

struct lobby_connection;

void lobby_init(struct lobby *l, unsigned connections_max);

/* Adds a new connection, and cuts another one if few are left. The socket must stay open until
 * lobby_remove(), which frees the result. */
struct lobby_connection *lobby_add(struct lobby *l, int fd);
void lobby_remove(struct lobby *l, struct lobby_connection *c);

/* Begin and end the wait. Both may be repeated, which has no effect. */
void lobby_enter(struct lobby *l, struct lobby_connection *c);
void lobby_leave(struct lobby *l, struct lobby_connection *c);

/* Cuts the connections that have waited for 10 s. */
void lobby_cut_slow(struct lobby *l);

#endif
