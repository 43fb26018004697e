/*
 * scouts.h - finds out in the background whether an endpoint can be reached.
 *
 * A firewall may hide a learned endpoint, and the machine of a former member may be gone. So no
 * request waits for a connection to them. A scout connects, asks for /livez, records the result in
 * the endpoint, and offers its connection to the next attempt. A server that does not confirm the
 * cluster counts as not reached, so it gets no write whose outcome would be unknown.
 *
 * Invariant: at most one scout waits for an endpoint, however many requests need it.
 *
 * Threads: any. Memory: a thread and a channel for each scout, for a few seconds.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_SCOUTS_H
#define CALLSIGN_CLIENT_NET_MEMBERS_SCOUTS_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/list.h"

struct channel;
struct channel_config;
struct endpoint;
struct endpoints;

enum { SCOUTS_VALID_MS = 2000 }; /* how long a success counts, and its connection is kept */

struct scouts {
    const struct channel_config *config;
    pthread_mutex_t lock; /* protects the members below */
    pthread_cond_t stopped;
    bool is_stopped;
    struct list all; /* the scouts whose threads are not joined yet */
};

/* `config` is borrowed. */
void scouts_init(struct scouts *s, const struct channel_config *config);
/* Interrupts the scouts, and waits for their threads. */
void scouts_fini(struct scouts *s);

/* Starts a scout, unless one waits for that endpoint. Without memory or a thread, the endpoint
 * counts as reached, so that the request finds out itself. */
void scouts_send(struct scouts *s, struct endpoints *set, size_t index);

/* Gives `ch` the connection of a scout, if there is one. No other thread may interrupt `ch`
 * meanwhile, and an earlier interrupt may be forgotten. */
void scouts_pass_connection(struct endpoint *e, struct channel *ch);

/* Appends to `why` (CHANNEL_WHY_MAX bytes) why no scout has reached the endpoint. */
void scouts_explain(struct scouts *s, const struct endpoint *e, char *why);

#endif
