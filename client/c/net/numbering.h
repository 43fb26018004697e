/*
 * numbering.h - numbers the writes of a client, so that a write whose call has returned never
 * replaces a later one (docs/internals/clients.md).
 *
 * Each request carries its number and the client's floor. The replicas keep the highest floor, and
 * refuse a write with a new Idempotency-Key and a lower number as "write_superseded".
 *
 * The key stops the late copies of a decided call until it is evicted, so for those the floor waits
 * until it passes no running call. On a slow link, most writes have such copies.
 *
 * Invariants
 *   1. The floor, and the number of a call, never fall.
 *   2. After a call has ended undecided, the floor is above the numbers of all its copies.
 *   3. No request has a number below the floor that it carries.
 *   4. Only a call that ends undecided lets the floor pass a running call with a key.
 *
 * Threads: any number, also for the attempts of one call. Memory: that of the caller.
 */
#ifndef CALLSIGN_CLIENT_NET_NUMBERING_H
#define CALLSIGN_CLIENT_NET_NUMBERING_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct text_buf;

enum { NUMBERING_ID_DIGITS = 16 };

struct numbering {
    char id[NUMBERING_ID_DIGITS + 1]; /* random, in hex */
    pthread_mutex_t lock;             /* protects the members below, and those of its calls */
    uint64_t last;                    /* the highest base of a call */
    uint64_t floor;
    uint64_t wanted;     /* the floor is to rise to this, and is never above it */
    struct list running; /* the calls with a key, in the order of their bases */
};

struct numbering_call {
    struct numbering *numbering;
    struct list link; /* in `running`, if it has a key */
    bool has_key;
    uint64_t base; /* its number without the lead */
    uint64_t number;
    uint64_t lead; /* for its next number */
};

/* How a call ends. */
enum numbering_outcome {
    NUMBERING_SETTLED,   /* no copy of it can arrive any more */
    NUMBERING_DECIDED,   /* a copy may arrive, but its key has a result */
    NUMBERING_UNDECIDED, /* a copy may arrive and have an effect */
};

void numbering_init(struct numbering *n);
void numbering_fini(struct numbering *n);

/* Gives a call its first number. The call must stay at its address until numbering_end(). */
void numbering_begin(struct numbering *n, bool has_key, struct numbering_call *ret_call);

/* Appends the header line for the next attempt. If the floor has passed the call, that takes a new
 * number first. */
void numbering_put_header(struct numbering_call *call, struct text_buf *out);

/* Counts a response "write_superseded", which increases the lead of the call's next number. */
void numbering_note_superseded(struct numbering_call *call);

/* Returns the present number of the call. */
uint64_t numbering_current(const struct numbering_call *call);

/* Whether the floor is above `number`, so that a replica may refuse it. */
bool numbering_has_passed(struct numbering *n, uint64_t number);

/* Ends a call, which must make no further attempt. */
void numbering_end(struct numbering_call *call, enum numbering_outcome outcome);

#endif
