/*
 * cancel.h - ends calls that wait, from another thread.
 *
 * A waiting call registers a function that wakes it, and then checks cancel_is_set(). Cancellations
 * form trees: one that is set also counts for those below it. NULL is one that is never set.
 *
 * Threads: any. Memory: that of the callers.
 */
#ifndef CALLSIGN_CLIENT_CANCEL_H
#define CALLSIGN_CLIENT_CANCEL_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct cancel {
    struct cancel *parent; /* NULL: this is a root */
    struct cancel *root;
    atomic_bool is_set;
    pthread_mutex_t lock; /* used only in a root: protects `waiters` */
    struct list waiters;  /* used only in a root: the waiters of the whole tree */
};

struct cancel_waiter {
    struct list link;
    struct cancel *cancel;
    void (*wake)(void *data);
    void *data;
};

/* `parent` may be NULL, and has to outlive `c`. */
void cancel_init(struct cancel *c, struct cancel *parent);
void cancel_fini(struct cancel *c);

/* Cancels `c` and its descendants permanently, and wakes their waiters. */
void cancel_set(struct cancel *c);
bool cancel_is_set(const struct cancel *c);

/* Until cancel_leave(), cancel_set() calls `wake`. Neither function may be called with a lock that
 * `wake` takes. */
void cancel_enter(struct cancel *c, struct cancel_waiter *w, void (*wake)(void *data), void *data);
void cancel_leave(struct cancel_waiter *w);

/* Sleeps for `ms`. Returns false if `c` was cancelled. */
bool cancel_sleep(struct cancel *c, uint64_t ms);

#endif
