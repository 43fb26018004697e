/*
 * registry_heap.h - memory of records and tree nodes. Objects that the registry no longer uses are
 * kept as long as a view can see them.
 *
 * There are no reference counts. Each object begins with its birth, the revision of the change that
 * created it. A view pins the revision at which it was taken. It can see an object if the birth is
 * not above that revision and the object was still in use then. So when an object goes out of use,
 * it is freed immediately if its birth is above the newest pin. Otherwise it waits in the list
 * `retired` of that pin. Once the pin is released, each change moves a few objects from this list
 * to the next older pin, or frees them if that pin cannot see them.
 *
 * Invariants
 *   1. An object that a view can see is neither changed nor freed.
 *   2. The list `retired` of a pin contains only objects that the pin can see.
 *   3. Pins are in the order of their revisions, the oldest first.
 *
 * Threads: one thread owns the heap; registry_heap_unpin() may be called in any.
 * Memory: 8 bytes for each retired object that waits.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_HEAP_H
#define CALLSIGN_RAFT_FSM_REGISTRY_HEAP_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

struct registry_retired;
struct slab;

/* A pin must be the first member of an object from malloc(). That object is freed with the last
 * reference to the pin. */
struct registry_pin {
    struct list link;    /* in the heap's pins */
    atomic_uint holders; /* counts the references of the heap and of the pin's owners */
    struct slab *slab;   /* holds a reference, because a view may exist longer than the registry */
    uint64_t revision;
    struct registry_retired *retired; /* unused objects that no newer pin can see */
};

struct registry_heap {
    struct slab *slab;
    struct list pins;
    uint64_t shared_end; /* a view may see objects whose birth is below this revision */
};

void registry_heap_init(struct registry_heap *h);

/* Frees all objects, immediately or with the last pin. */
void registry_heap_fini(struct registry_heap *h);

/* Allocates an object. The caller must set its birth. */
void *registry_heap_alloc(struct registry_heap *h, size_t bytes);

/* Whether a view may see an object with that birth. Then it must be copied before a change. */
static inline bool registry_heap_shared(const struct registry_heap *h, uint64_t birth)
{
    return birth < h->shared_end;
}

/* The object is no longer used: frees it, now or when no view can see it. */
void registry_heap_retire(struct registry_heap *h, void *object);

/* Keeps the objects that are in use at `revision`, the highest so far. */
void registry_heap_pin(struct registry_heap *h, struct registry_pin *pin, uint64_t revision);

/* Adds a reference, which needs its own registry_heap_unpin(). Any thread with a reference may call
 * this. */
void registry_heap_share(struct registry_pin *pin);

/* Number of pins with an owner. */
unsigned registry_heap_pinned(const struct registry_heap *h);

/* Drops a reference, in any thread and in constant time. Later sweeps free the objects. */
void registry_heap_unpin(struct registry_pin *pin);

/* Moves or frees up to `objects_max` objects of pins that were released. */
void registry_heap_sweep(struct registry_heap *h, unsigned objects_max);

#endif
