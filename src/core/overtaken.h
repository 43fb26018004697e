/*
 * overtaken.h - remembers guarded changes that were refused for their sequence number, and gives
 * priority to those that starve (docs/decisions/0122-ordered-changes.md).
 *
 *   unknown --refused--> remembered --a late retry is refused too--> has priority
 *      ^                     |                                           |
 *      +---------------------+-------------decided, or no retry----------+
 *
 * Invariants
 *   1. Only a retry with a higher number gets priority, so an abandoned change never does.
 *   2. A priority ends at most OVERTAKEN_MEMORY_MS after the last refusal.
 *   3. A change gets no priority if it was ever refused in a crowd: among changes with several
 *      different numbers that are close together. They come from one client that overtakes itself.
 *      Delaying its other changes would make them time out.
 *   4. This state decides only when a change is proposed, never its result.
 *
 * Threads: the core thread. Memory: that of the caller, all zero at first.
 */
#ifndef CALLSIGN_OVERTAKEN_H
#define CALLSIGN_OVERTAKEN_H

#include <stdbool.h>
#include <stdint.h>

enum {
    OVERTAKEN_MAX = 256,         /* further changes are not remembered */
    OVERTAKEN_MEMORY_MS = 3000,  /* the longest wait for a retry */
    OVERTAKEN_STARVING_MS = 100, /* near writers succeed sooner, without priority */
    OVERTAKEN_SLACK_MS = 100,    /* added to the expected time of a retry */
    OVERTAKEN_WINDOW = 256,      /* far less than a clock adds in a round trip */
    OVERTAKEN_CROWD = 4,         /* different numbers within one window */
};

/* A change under one lock. If checksums collide, a change is only proposed earlier or later. */
struct overtaken_id {
    uint64_t token;
    uint32_t name_crc;
    uint32_t key_crc; /* of the idempotency key */
};

struct overtaken_change {
    struct overtaken_id id;
    uint64_t sequence;          /* the highest that was refused */
    uint64_t first_ms, last_ms; /* times of its refusals */
    uint64_t priority_end_ms;
    bool is_in_crowd;
};

struct overtaken {
    unsigned count;
    struct overtaken_change changes[OVERTAKEN_MAX];
};

enum overtaken_priority {
    OVERTAKEN_NONE,  /* no change has priority under the lock */
    OVERTAKEN_OWN,   /* this change has, perhaps among others */
    OVERTAKEN_OTHER, /* only other changes have */
};

void overtaken_note_refusal(struct overtaken *o, struct overtaken_id id, uint64_t sequence,
                            uint64_t now_ms);

/* Forgets a change that was decided. Returns true if it had got priority. */
bool overtaken_forget(struct overtaken *o, struct overtaken_id id);

/* Forgets the changes that were not retried in time. */
void overtaken_expire(struct overtaken *o, uint64_t now_ms);

enum overtaken_priority overtaken_find_priority(const struct overtaken *o, struct overtaken_id id,
                                                uint64_t now_ms);

#endif
