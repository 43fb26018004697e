/*
 * mappings - reuses the memory that simulated replicas unmap. They restart and take snapshots so
 * often that the system would otherwise need a third of the simulation's time.
 *
 * The linker sends the calls of mmap() and munmap() here (--wrap), except in builds with
 * sanitizers. Reused memory is not cleared: neither slabs nor snapshots rely on that. One thread.
 */
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>

#include "raft_fsm/table/slab.h"

enum { PAGE_BYTES_MIN = 4096 };

struct spare {
    struct spare *next;
};

__typeof__(mmap) __real_mmap, __wrap_mmap;
__typeof__(munmap) __real_munmap, __wrap_munmap;

/* Returns the list for mappings of this size, or NULL if they are not reused. */
static struct spare **list_for(size_t size)
{
    static struct spare *pages, *chunks;

    if (size == SLAB_CHUNK_BYTES) {
        return &chunks;
    }
    return size > 0 && size <= PAGE_BYTES_MIN ? &pages : NULL;
}

void *__wrap_mmap(void *at, size_t size, int protection, int flags, int fd, off_t offset)
{
    struct spare **list = list_for(size);
    struct spare *spare;

    if (list == NULL || *list == NULL || flags != (MAP_PRIVATE | MAP_ANONYMOUS)) {
        return __real_mmap(at, size, protection, flags, fd, offset);
    }
    spare = *list;
    *list = spare->next;
    return spare;
}

int __wrap_munmap(void *at, size_t size)
{
    struct spare **list = list_for(size);
    struct spare *spare = at;

    /* A slab has no use for a chunk that is not aligned to its size. */
    if (list == NULL || (size == SLAB_CHUNK_BYTES && (uintptr_t)at % size != 0)) {
        return __real_munmap(at, size);
    }
    spare->next = *list;
    *list = spare;
    return 0;
}
