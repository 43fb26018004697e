/*
 * local_heap.h - the memory of a registry in local mode. It implements mem.h and slab.h for the
 * files of raft_fsm/ in the library.
 *
 * In a replica these functions abort if there is no memory. A library must not abort. So its
 * registry has its own heap, which gets the memory for a command before the command is applied.
 *
 * Invariants
 *   1. After local_heap_reserve(n), blocks of n bytes in total can be allocated.
 *   2. Blocks of mem.h and slab.h belong to the heap that the thread entered last, and are freed
 *      while the thread is in that heap.
 *
 * Threads: one at a time for each heap.
 * Memory: freed blocks are used again, and returned to the system with the heap.
 */
#ifndef CALLSIGN_CLIENT_LOCAL_LOCAL_HEAP_H
#define CALLSIGN_CLIENT_LOCAL_LOCAL_HEAP_H

#include <stdbool.h>
#include <stddef.h>

struct local_segment;

enum {
    LOCAL_HEAP_SMALL_MAX = 2048, /* bytes; sizes above are rounded up to a power of two */
    LOCAL_HEAP_STEP = 8,         /* smaller sizes are rounded up to a multiple of this */
    LOCAL_HEAP_SMALL_CLASSES = LOCAL_HEAP_SMALL_MAX / LOCAL_HEAP_STEP + 1,
    LOCAL_HEAP_CLASSES = LOCAL_HEAP_SMALL_CLASSES + 64,
};

/* Initialised with zeros. */
struct local_heap {
    struct local_segment *segments; /* list of the segments in use */
    char *at;                       /* new blocks are cut from here */
    size_t left;                    /* bytes left at `at` */
    struct local_segment *spare;    /* used when `left` is not enough; or NULL */
    void *freed[LOCAL_HEAP_CLASSES];
    size_t taken;    /* bytes of all blocks, freed ones included */
    size_t reserved; /* limit of `taken` for the current command */
};

/* The calling thread allocates from this heap, until it enters another one. */
void local_heap_enter(struct local_heap *h);

/* Reserves memory for later allocations (invariant 1). Returns false if out of memory. */
bool local_heap_reserve(size_t bytes);

/* free() for the blocks of mem.h. The files of raft_fsm/ are compiled with -Dfree=local_heap_free.
 */
void local_heap_free(void *block);

/* Frees all blocks. */
void local_heap_fini(struct local_heap *h);

#endif
