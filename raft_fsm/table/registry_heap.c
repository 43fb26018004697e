#include "raft_fsm/table/registry_heap.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "raft_fsm/table/slab.h"

enum { BLOCK_BYTES = 2048, BLOCK_HEAD_BYTES = 16 };
enum { BLOCK_OBJECTS = (BLOCK_BYTES - BLOCK_HEAD_BYTES) / sizeof(void *) };

/* Retired objects, newest block first. The blocks are freed with the slab, too. */
struct registry_retired {
    struct registry_retired *next;
    size_t count;
    void *objects[BLOCK_OBJECTS];
};

_Static_assert(sizeof(struct registry_retired) <= BLOCK_BYTES &&
                   BLOCK_BYTES <= (int)SLAB_OBJECT_MAX,
               "a block fits the slab");

static struct registry_pin *pin_of(struct list *link)
{
    return LIST_ENTRY(link, struct registry_pin, link);
}

static uint64_t birth_of(const void *object)
{
    uint64_t birth;

    memcpy(&birth, object, sizeof birth);
    return birth;
}

void registry_heap_init(struct registry_heap *h)
{
    h->slab = slab_new();
    list_init(&h->pins);
    h->shared_end = 0;
}

static void release_pin(struct registry_pin *pin)
{
    if (atomic_fetch_sub_explicit(&pin->holders, 1, memory_order_acq_rel) == 1) {
        slab_drop(pin->slab);
        free(pin);
    }
}

void registry_heap_fini(struct registry_heap *h)
{
    while (!list_empty(&h->pins)) {
        release_pin(pin_of(list_pop_front(&h->pins)));
    }
    slab_drop(h->slab);
    h->slab = NULL;
}

void *registry_heap_alloc(struct registry_heap *h, size_t bytes)
{
    return slab_alloc(h->slab, bytes);
}

/* Whether all owners have released the pin. The acquire load ensures that their last reads of an
 * object come before the memory is used again. */
static bool abandoned(struct registry_pin *pin)
{
    return atomic_load_explicit(&pin->holders, memory_order_acquire) == 1;
}

static struct registry_pin *newest(struct registry_heap *h)
{
    CHECK(!list_empty(&h->pins));
    return pin_of(h->pins.prev);
}

static void push(struct registry_heap *h, struct registry_pin *pin, void *object)
{
    struct registry_retired *block = pin->retired;

    if (block == NULL || block->count == BLOCK_OBJECTS) {
        block = slab_alloc(h->slab, sizeof *block);
        block->next = pin->retired;
        block->count = 0;
        pin->retired = block;
    }
    block->objects[block->count++] = object;
}

void registry_heap_retire(struct registry_heap *h, void *object)
{
    if (registry_heap_shared(h, birth_of(object))) {
        /* The newest pin may have been released since the last sweep. That is no problem, as the
         * next sweep looks at its retired objects. */
        push(h, newest(h), object);
    } else {
        slab_free(h->slab, object);
    }
}

/* The newest pin with an owner decides which objects are shared. At revision 2^64 - 1 the sum is 0
 * and nothing is shared, which is correct, because no change can follow. */
static void renew_shared_end(struct registry_heap *h)
{
    h->shared_end = 0;
    for (struct list *at = h->pins.prev; at != &h->pins; at = at->prev) {
        if (!abandoned(pin_of(at))) {
            h->shared_end = pin_of(at)->revision + 1;
            return;
        }
    }
}

void registry_heap_pin(struct registry_heap *h, struct registry_pin *pin, uint64_t revision)
{
    CHECK(list_empty(&h->pins) || newest(h)->revision <= revision);
    atomic_init(&pin->holders, 2);
    slab_hold(h->slab);
    pin->slab = h->slab;
    pin->revision = revision;
    pin->retired = NULL;
    list_push_back(&h->pins, &pin->link);
    renew_shared_end(h);
}

void registry_heap_share(struct registry_pin *pin)
{
    atomic_fetch_add_explicit(&pin->holders, 1, memory_order_relaxed);
}

void registry_heap_unpin(struct registry_pin *pin)
{
    release_pin(pin);
}

unsigned registry_heap_pinned(const struct registry_heap *h)
{
    unsigned count = 0;

    for (struct list *at = h->pins.next; at != &h->pins; at = at->next) {
        if (!abandoned(pin_of(at))) {
            count++;
        }
    }
    return count;
}

/* Moves or frees up to `left` objects of a released pin. Returns `left` minus the number of these
 * objects. */
static unsigned drain(struct registry_heap *h, struct registry_pin *pin, unsigned left)
{
    struct registry_pin *older = NULL;
    struct registry_retired *block;
    void *object;

    if (pin->link.prev != &h->pins) {
        older = pin_of(pin->link.prev);
    }
    while (left > 0 && pin->retired != NULL) {
        block = pin->retired;
        CHECK(block->count > 0);
        object = block->objects[--block->count];
        if (older != NULL && birth_of(object) <= older->revision) {
            push(h, older, object);
        } else {
            slab_free(h->slab, object);
        }
        if (block->count == 0) {
            pin->retired = block->next;
            slab_free(h->slab, block);
        }
        left--;
    }
    return left;
}

void registry_heap_sweep(struct registry_heap *h, unsigned objects_max)
{
    struct list *next;
    unsigned left = objects_max;

    if (list_empty(&h->pins)) {
        return;
    }
    for (struct list *at = h->pins.next; at != &h->pins; at = next) {
        struct registry_pin *pin = pin_of(at);

        next = at->next;
        if (abandoned(pin)) {
            left = drain(h, pin, left);
            if (pin->retired == NULL) {
                list_remove(&pin->link);
                release_pin(pin);
            }
        }
    }
    renew_shared_end(h);
}
