/*
 * shares.h - how much of a shared pool each user has, and which user has most.
 *
 * Invariants
 *   1. A user has a share if and only if its count is not 0.
 *   2. rows[0] is the share with the highest count, among equal ones that with the lowest `oldest`.
 *      So it depends only on the present shares, not on earlier changes, and is the same after a
 *      snapshot was loaded.
 *
 * Threads: one changes and finds; copies of the rows may be read in any.
 * Memory: about 110 bytes per user.
 */
#ifndef CALLSIGN_RAFT_FSM_SHARES_H
#define CALLSIGN_RAFT_FSM_SHARES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct share {
    uint64_t user;
    uint64_t count;
    /* The module that owns the pool may use the next members. Otherwise they are 0 and NULL. */
    uint64_t oldest; /* number of the oldest item of the user */
    void *first;     /* the oldest item */
    void *last;      /* the newest item */
};

struct share_place;

struct shares {
    uint8_t hash_key[16];
    struct share_place **buckets; /* owned; NULL until the first user */
    size_t buckets_count, buckets_capacity;
    struct share *rows;          /* owned; a binary heap with the largest share first */
    struct share_place **places; /* owned; the hash table entry of each row */
    size_t count, capacity;
};

/* `hash_key` is 16 random bytes of this process. It affects only the speed. */
void shares_init(struct shares *s, const uint8_t hash_key[16]);
void shares_fini(struct shares *s);

/* The share of the user; its count is 0 if there is none. */
struct share shares_of(const struct shares *s, uint64_t user);

/* Replaces the share of its user; a count of 0 removes it. */
void shares_set(struct shares *s, const struct share *share);

/* Adds `amount` to the count of the user, modulo 2^64. */
void shares_add(struct shares *s, uint64_t user, uint64_t amount);

/* The user that stands for the name of a client, on every replica. It is 0 for the empty name. */
uint64_t shares_user_of(const char *name, size_t len);

/* Copies up to `max` of the largest shares in falling order, and returns their number. The time
 * depends only on `max`, with its square. */
unsigned shares_list_largest(const struct shares *s, unsigned max, struct share *ret_shares);

/* Whether `s` is in order, and has the same users and counts as `tally`. */
bool shares_match(const struct shares *s, const struct shares *tally);

#endif
