/*
 * drains.h - the table of drained hosts. registry_drains.h decides what a drain means.
 *
 * Invariants
 *   1. The drains are sorted by host, reason and `by`. Two have the same key only if they have no
 *      reason and differ in `by`.
 *   2. There are at most DRAINS_MAX, and none is dropped to make room.
 *
 * Threads: one at a time; a view has a copy of the array.
 * Memory: about 380 bytes for each drain.
 */
#ifndef CALLSIGN_RAFT_FSM_DRAINS_H
#define CALLSIGN_RAFT_FSM_DRAINS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/command_drain.h"

struct findings;

/* Both are part of the format. */
enum { DRAINS_MAX = 1024, DRAIN_BYTES_MAX = 352 };

/* When the leader ends a drain, on its monotonic clock. It is not part of the state. */
struct drain_clock {
    uint64_t term; /* the Raft term in which the clock was set, or 0 */
    uint64_t earliest_ms;
    uint64_t latest_ms;
};

/* It has no pointers, so it may be copied. */
struct host_drain {
    uint64_t revision; /* of the command that began or last renewed it */
    uint64_t since_ms;
    uint64_t until_ms;
    uint64_t ttl_ms; /* that command came this long before until_ms */
    struct drain_clock clock;
    uint8_t host_len, reason_len, by_len;
    char host[SINGLETON_HOST_MAX];
    char reason[SINGLETON_REASON_MAX];
    char by[SINGLETON_BY_MAX]; /* the name of the token of that command */
};

/* An empty table is all zero. */
struct drains {
    struct host_drain *at; /* owned */
    unsigned count;
    uint64_t digest;
};

/* Some adjacent drains of a table. They are valid until it changes. */
struct drain_span {
    struct host_drain *at;
    unsigned count;
};

/* The strings are borrowed from the drain. */
static inline struct drain_key drain_key_of(const struct host_drain *d)
{
    return (struct drain_key){{d->host, d->host_len}, {d->reason, d->reason_len}};
}

static inline struct singleton_text drain_by(const struct host_drain *d)
{
    return (struct singleton_text){d->by, d->by_len};
}

/* Returns a drain with these valid strings, whose numbers are 0. */
struct host_drain drains_make(const struct drain_key *key, struct singleton_text by);

void drains_fini(struct drains *t);

/* Returns NULL if there is no such drain. `by` matters only if the key has no reason. */
const struct host_drain *drains_find(const struct drains *t, const struct drain_key *key,
                                     struct singleton_text by);
bool drains_have_host(const struct drains *t, struct singleton_text host);
struct drain_span drains_of_host(const struct drains *t, struct singleton_text host);

/* Adds or replaces a drain. To add one, the table must have room. */
void drains_set(struct drains *t, const struct host_drain *d);
/* `d` must be in the table. */
void drains_remove(struct drains *t, const struct host_drain *d);

void drains_write(const struct host_drain *d, struct buf *out);
/* Reads and adds one drain. Returns ERR_MALFORMED if it is not valid, is newer than `revision`,
 * does not follow the last one, or is one too many. */
enum err drains_read(struct drains *t, struct cursor *in, uint64_t revision);

/* Compares all derived data with the drains, for invariants.h. */
void drains_verify(const struct drains *t, struct findings *f);

#endif
