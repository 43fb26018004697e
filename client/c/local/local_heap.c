/*
 * Blocks are cut from segments, one after the other. A freed block is added to the list of its
 * size.
 *
 *   | size class | bytes ... | size class | bytes ... |   left   |
 */
#include "client/c/local/local_heap.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/table/slab.h"

enum { HEAD_BYTES = sizeof(uint64_t) };

struct local_segment {
    struct local_segment *next;
    size_t size; /* length of `bytes` */
    _Alignas(uint64_t) char bytes[];
};

static _Thread_local struct local_heap *heap; /* the heap that this thread entered last */

void local_heap_enter(struct local_heap *h)
{
    heap = h;
}

void local_heap_fini(struct local_heap *h)
{
    free(h->spare);
    while (h->segments != NULL) {
        struct local_segment *s = h->segments;

        h->segments = s->next;
        free(s);
    }
}

static struct local_segment *make_segment(size_t size)
{
    struct local_segment *s = malloc(sizeof(*s) + size);

    if (s != NULL) {
        s->size = size;
    }
    return s;
}

static bool has_spare(size_t bytes)
{
    if (heap->spare == NULL || heap->spare->size < bytes) {
        free(heap->spare);
        heap->spare = make_segment(2 * bytes);
        if (heap->spare == NULL) {
            heap->spare = make_segment(bytes);
        }
    }
    return heap->spare != NULL;
}

bool local_heap_reserve(size_t bytes)
{
    heap->reserved = heap->taken + bytes;
    return heap->left >= bytes || has_spare(bytes);
}

/* Makes the spare segment the current one. The rest of the previous segment stays unused. */
static void use_spare(void)
{
    heap->at = heap->spare->bytes;
    heap->left = heap->spare->size;
    heap->spare->next = heap->segments;
    heap->segments = heap->spare;
    heap->spare = NULL;
}

/* --- Blocks --------------------------------------------------------------------- */

static unsigned class_of(size_t bytes)
{
    if (bytes <= LOCAL_HEAP_SMALL_MAX) {
        return (unsigned)((bytes + LOCAL_HEAP_STEP - 1) / LOCAL_HEAP_STEP);
    }
    return LOCAL_HEAP_SMALL_CLASSES + 64 - (unsigned)__builtin_clzll(bytes - 1);
}

static size_t bytes_of(uint64_t class)
{
    if (class < LOCAL_HEAP_SMALL_CLASSES) {
        return class * LOCAL_HEAP_STEP;
    }
    return (size_t)1 << (class - LOCAL_HEAP_SMALL_CLASSES);
}

static uint64_t *head_of(void *block)
{
    return (uint64_t *)block - 1;
}

/* Allocates a new block from the current segment. */
static void *cut(unsigned class)
{
    const size_t bytes = HEAD_BYTES + bytes_of(class);
    void *block;

    heap->taken += bytes;
    if (heap->left < bytes) {
        const bool is_reserved = has_spare(bytes);

        CHECK(is_reserved);
        use_spare();
    }
    block = heap->at + HEAD_BYTES;
    *head_of(block) = class;
    heap->at += bytes;
    heap->left -= bytes;
    return block;
}

void *mem_alloc(size_t size)
{
    const unsigned class = class_of(MAX(size, 1));
    void *block = heap->freed[class];

    if (block == NULL) {
        return cut(class);
    }
    memcpy(&heap->freed[class], block, sizeof(void *));
    return block;
}

void local_heap_free(void *block)
{
    if (block != NULL) {
        const uint64_t class = *head_of(block);

        memcpy(block, &heap->freed[class], sizeof(void *));
        heap->freed[class] = block;
    }
}

static size_t product(size_t count, size_t size)
{
    size_t bytes;
    const bool overflows = __builtin_mul_overflow(count, size, &bytes);

    CHECK(!overflows);
    return bytes;
}

void *mem_zalloc(size_t count, size_t size)
{
    const size_t bytes = product(count, size);

    return memset(mem_alloc(bytes), 0, bytes);
}

void *mem_resize(void *old, size_t count, size_t size)
{
    const size_t bytes = product(count, size);
    size_t held;
    void *block;

    if (old == NULL) {
        return mem_alloc(bytes);
    }
    held = bytes_of(*head_of(old));
    if (held >= bytes) {
        return old;
    }
    block = mem_alloc(bytes);
    memcpy(block, old, held);
    local_heap_free(old);
    return block;
}

void *mem_copy(const void *from, size_t size)
{
    return memcpy(mem_alloc(size), from, size);
}

/* --- Slabs ------------------------------------------------------------------------ */

/* All slabs share the heap, so their functions do little. */
struct slab *slab_new(void)
{
    return NULL;
}

void slab_hold(struct slab *s)
{
    (void)s;
}

void slab_drop(struct slab *s)
{
    (void)s;
}

bool slab_shrink(struct slab *s, unsigned chunks_max)
{
    (void)s;
    (void)chunks_max;
    return false;
}

void *slab_alloc(struct slab *s, size_t size)
{
    (void)s;
    return mem_alloc(size);
}

void slab_free(struct slab *s, void *object)
{
    (void)s;
    local_heap_free(object);
}

uint64_t slab_bytes(const struct slab *s)
{
    (void)s;
    return 0;
}
