/*
 * slab.h - memory for many small objects of few sizes.
 *
 * Objects are in chunks of 1 MiB, each for one size of objects. Chunks come from the system and are
 * returned to it as a whole. With ten million objects this is better than malloc(): there is no
 * head per object, no long pause to join free memory, and freeing everything takes one system call
 * per chunk without reading the objects.
 *
 * Invariants
 *   1. An empty chunk is returned immediately, except one of each size.
 *   2. The slab exists as long as there is a reference to it.
 *
 * Threads: one at a time allocates and frees; any thread may call slab_hold() and slab_drop().
 * Memory: a partly used chunk per size, of which only touched pages count.
 * Allocation failure aborts.
 */
#ifndef CALLSIGN_RAFT_FSM_SLAB_H
#define CALLSIGN_RAFT_FSM_SLAB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SLAB_ALIGN = 8,          /* bytes; sizes are rounded up to it */
    SLAB_OBJECT_MAX = 4096,  /* bytes of an ordinary object */
    SLAB_LARGE_ALIGN = 1024, /* larger sizes are rounded up to it */
    SLAB_LARGE_MAX = 40 * 1024,
    SLAB_CHUNK_BYTES = 1 << 20,
};

struct slab;

/* Creates a slab. The caller has the first reference. */
struct slab *slab_new(void);

void slab_hold(struct slab *s);

/* Drops a reference. NULL-safe. The last reference frees the slab and all its objects. */
void slab_drop(struct slab *s);

/* Frees up to `chunks_max` chunks with their objects, of a slab that is no longer used and has one
 * reference. Returns false if there were none left. */
bool slab_shrink(struct slab *s, unsigned chunks_max);

/* Allocates 1 to SLAB_LARGE_MAX bytes. They are not cleared, and are aligned to SLAB_ALIGN. */
void *slab_alloc(struct slab *s, size_t size);

/* Frees an object, which must come from slab_alloc() of the same slab. */
void slab_free(struct slab *s, void *object);

/* Number of allocated objects. */
uint64_t slab_objects(const struct slab *s);

/* Bytes taken from the system. */
uint64_t slab_bytes(const struct slab *s);

#endif
