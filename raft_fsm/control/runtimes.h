/*
 * runtimes.h - the lunatic nodes that joined the cluster.
 *
 * The token of a node is valid while there is a record of it that is not RUNTIME_REMOVED. Its
 * lease, address and attributes are those of the node with the same id (nodes.h). When the lease
 * ends, the record stays: a node that was only unreachable gets its lease back.
 *
 * Invariants
 *   1. An id is the revision of the command that added the record. So ids rise, are never used
 *      again, and can be compared with other revisions.
 *   2. The state of a record only rises.
 *
 * Threads: the registry's; a view has a copy. Memory: 32 bytes for each of RUNTIMES_MAX.
 */
#ifndef CALLSIGN_RAFT_FSM_RUNTIMES_H
#define CALLSIGN_RAFT_FSM_RUNTIMES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/codec.h"

struct findings;

enum {
    RUNTIMES_MAX = 16384,
    RUNTIME_UUID_BYTES = 16,
    RUNTIME_BYTES = 25, /* size of a record in a snapshot */
};

/* The numbers are part of the format. */
enum runtime_state {
    RUNTIME_REGISTERED = 1, /* the node has an id and a certificate */
    RUNTIME_STARTED = 2,    /* the node took a lease */
    RUNTIME_REMOVED = 3,    /* the node stopped, or was removed by an operator */
};

struct runtime {
    uint64_t id;
    uint8_t uuid[RUNTIME_UUID_BYTES]; /* chosen by the node at each start */
    uint8_t state;
};

struct runtimes {
    struct runtime *at; /* owned array, sorted by id */
    unsigned count;
    unsigned capacity;
    uint64_t digest; /* the sum of the records' hashes, modulo 2^64 */
};

/* Frees the list. A struct of all zeros is a valid, empty list. */
void runtimes_fini(struct runtimes *n);

/* Returns the record, or NULL if there is none. The pointer is valid until the next record is added
 * or forgotten. */
const struct runtime *runtimes_find(const struct runtimes *n, uint64_t id);

/* Adds a record. Returns false if there are already RUNTIMES_MAX records, if the id is not above
 * the last id or not below 2^63, or if the state is unknown. */
bool runtimes_add(struct runtimes *n, const struct runtime *made);

/* Raises the state of the record to `state`; a higher state stays. The record must exist. */
void runtimes_raise(struct runtimes *n, uint64_t id, enum runtime_state state);

/* Deletes the record at index `place`. */
void runtimes_forget(struct runtimes *n, unsigned place);

/* Writes or reads a record, without validating the input. */
void runtimes_code(struct codec x, struct runtime *item);

/* Compares all derived data with the records, for invariants.h. */
void runtimes_verify(const struct runtimes *n, struct findings *f);

#endif
