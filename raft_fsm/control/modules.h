/*
 * modules.h - which WebAssembly modules the lunatic nodes of the cluster use. Their content is in
 * files of each replica, not in the replicated state.
 *
 * Invariants
 *   1. The id of a module is computed from its hash, so a module that is uploaded again has the
 *      same id.
 *   2. `used` is a revision. A lunatic node whose id is higher joined after the last use, so a
 *      module can be deleted if this is the case for all nodes that run.
 *
 * Threads: the registry's; a view has a copy. Memory: 56 bytes for each of MODULES_MAX.
 */
#ifndef CALLSIGN_RAFT_FSM_MODULES_H
#define CALLSIGN_RAFT_FSM_MODULES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/codec.h"

struct findings;

enum {
    MODULES_MAX = 4096,
    MODULE_HASH_BYTES = 32,
    MODULE_SIZE_MAX = 50 << 20, /* bytes; the limit of lunatic's own control server */
    MODULE_BYTES = 44,          /* size of a module's record in a snapshot */
};

struct module {
    uint64_t id;
    uint8_t hash[MODULE_HASH_BYTES]; /* SHA-256 of the content */
    uint32_t size;                   /* bytes of the content, not 0 */
    uint64_t used;                   /* the revision at its last use */
};

struct modules {
    struct module *at; /* owned array, sorted by id */
    unsigned count;
    unsigned capacity;
    uint64_t bytes;  /* the sum of their sizes */
    uint64_t digest; /* the sum of the records' hashes, modulo 2^64 */
};

/* Frees the list. A struct of all zeros is a valid, empty list. */
void modules_fini(struct modules *m);

/* The id of the module with that hash, below 2^63. */
uint64_t modules_id(const uint8_t hash[MODULE_HASH_BYTES]);

/* Returns the module, or NULL if there is none. The pointer is valid until the next change. */
const struct module *modules_find(const struct modules *m, uint64_t id);

/* Adds the module and computes its id. Returns false if there are already MODULES_MAX modules, or
 * if one has the same id. */
bool modules_add(struct modules *m, const struct module *made);
/* Records that the module was used at `revision`. The module must exist. */
void modules_use(struct modules *m, uint64_t id, uint64_t revision);
/* Deletes the module, which must exist. */
void modules_remove(struct modules *m, uint64_t id);

/* Writes or reads a module without its id, and without validating the input. */
void modules_code(struct codec x, struct module *item);

/* Compares all derived data with the modules, for invariants.h. */
void modules_verify(const struct modules *m, struct findings *f);

#endif
