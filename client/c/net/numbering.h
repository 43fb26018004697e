/*
 * numbering.h - numbers the writes of a client, so that a write whose call has returned never
 * replaces a later one (docs/internals/clients.md).
 *
 * Each request carries its number and the client's floor. The replicas keep the highest floor, and
 * refuse a write with a new Idempotency-Key and a lower number as "write_superseded".
 *
 * Invariants
 *   1. The floor, and the number of a call, never fall.
 *   2. After a call has ended unsettled, the floor is above the numbers of all its copies.
 *   3. No request has a number below the floor that it carries.
 *
 * Threads: any number, also for the attempts of one call. Memory: that of the caller.
 */
#ifndef CALLSIGN_CLIENT_NET_NUMBERING_H
#define CALLSIGN_CLIENT_NET_NUMBERING_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

struct text_buf;

enum { NUMBERING_ID_DIGITS = 16 };

struct numbering {
    char id[NUMBERING_ID_DIGITS + 1]; /* random, in hex */
    pthread_mutex_t lock;             /* protects the members below, and those of its calls */
    uint64_t last;                    /* the number with which the last call began */
    uint64_t floor;
};

struct numbering_call {
    struct numbering *numbering;
    uint64_t number;
    uint64_t renumberings;
};

void numbering_init(struct numbering *n);
void numbering_fini(struct numbering *n);

/* Gives a call its first number. */
void numbering_begin(struct numbering *n, struct numbering_call *ret_call);

/* Appends the header line for the next attempt. If the floor has passed the call, that takes a new
 * number first. */
void numbering_put_header(struct numbering_call *call, struct text_buf *out);

/* Returns the present number of the call. */
uint64_t numbering_current(const struct numbering_call *call);

/* Whether the floor is above `number`, so that a replica may refuse it. */
bool numbering_has_passed(struct numbering *n, uint64_t number);

/* Raises the floor above a call that ends while a copy of it may still arrive. The call must make
 * no further attempt. */
void numbering_abandon(const struct numbering_call *call);

#endif
