/*
 * write_order.h - keeps the waiting writes of each client in the order of their arrival.
 *
 * A replica cannot always see that a client has given up a write. If a later write passed it, the
 * old one would replace that. The later one may arrive at another HTTP thread, so all share this.
 *
 * Threads: any; each place belongs to one. Memory: that of the caller.
 */
#ifndef CALLSIGN_HTTP_SERVER_WRITE_ORDER_H
#define CALLSIGN_HTTP_SERVER_WRITE_ORDER_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct wakeup;

enum { WRITE_ORDER_BUCKETS = 1024 };

struct write_order {
    pthread_mutex_t mutex;
    struct list buckets[WRITE_ORDER_BUCKETS]; /* of places, by their user */
};

struct write_place {
    struct list link;
    uint64_t user;             /* account.user; the caller sets it */
    const struct wakeup *wake; /* NULL unless the write waits */
};

void write_order_init(struct write_order *o);
void write_order_fini(struct write_order *o);

/* Whether no earlier write of this user waits. The place need not have joined. */
bool write_order_is_next(struct write_order *o, const struct write_place *p);

/* `wake` is signalled when another thread makes this write the next one. */
void write_order_join(struct write_order *o, struct write_place *p, const struct wakeup *wake);
/* Does nothing if the place has not joined. */
void write_order_leave(struct write_order *o, struct write_place *p);

#endif
