/*
 * indexes.h - gives an index to lists, and remembers the indexes of unchanged results.
 *
 * The replicas keep no trace of a deleted key, so the highest index in a list does not reveal all
 * changes. The index of a list is the revision at which the gateway first saw it, and stays while
 * its fingerprint, a hash of its contents, is the same.
 *
 * Invariant: an index is current only if it stands for the present result. What is forgotten is
 * unknown, which costs a client one early response.
 *
 * Threads: any. Memory: up to 4 MiB. Nothing here does I/O.
 */
#ifndef CALLSIGN_CONSUL_INDEXES_H
#define CALLSIGN_CONSUL_INDEXES_H

#include <stdbool.h>
#include <stdint.h>

struct indexes;
struct task;

struct indexes_result {
    struct task *task;
    const char *query; /* equal for reads whose results are equal */
    uint64_t fingerprint;
    uint64_t revision; /* of the read */
    uint64_t modified; /* the highest index in the result */
};

struct indexes *indexes_new(void);
void indexes_free(struct indexes *x);

/* Adds an element of a result to its fingerprint, which begins as 0. */
void indexes_mix(uint64_t *fingerprint, const char *key, uint64_t index);

/* Returns the index of the result. It does not repeat one that is `outdated` or lower. */
uint64_t indexes_assign(struct indexes *x, const struct indexes_result *r, uint64_t outdated);

/* Whether `index` is known to stand for this result. */
bool indexes_is_current(struct indexes *x, const struct indexes_result *r, uint64_t index);

/* Records that the result has not changed since `index`. */
void indexes_confirm(struct indexes *x, const struct indexes_result *r, uint64_t index);

/* Counts a blocking read with the index r->modified that cannot be confirmed, and returns how long
 * to delay its response. Clients that ignore X-Consul-Index repeat such a read forever. The delay
 * is 0 twice, and then the time since the first read, within these bounds. */
enum { INDEXES_DELAY_MIN_MS = 1000, INDEXES_DELAY_MAX_MS = 10000 };
uint64_t indexes_pace(struct indexes *x, const struct indexes_result *r, uint64_t now_ms);

#endif
