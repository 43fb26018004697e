#include "mem.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>

#include "check.h"

void *mem_alloc(size_t size)
{
    void *p = malloc(MAX(size, 1));

    CHECK(p != NULL);
    return p;
}

void *mem_zalloc(size_t count, size_t size)
{
    void *p = calloc(MAX(count, 1), MAX(size, 1));

    CHECK(p != NULL);
    return p;
}

void *mem_resize(void *old, size_t count, size_t size)
{
    size_t bytes;
    const bool overflows = __builtin_mul_overflow(count, size, &bytes);
    void *p;

    CHECK(!overflows);
    p = realloc(old, MAX(bytes, 1));
    CHECK(p != NULL);
    return p;
}

void *mem_copy(const void *from, size_t size)
{
    void *p = mem_alloc(size);

    if (size != 0) {
        memcpy(p, from, size);
    }
    return p;
}

char *mem_string(const char *from)
{
    return mem_copy(from, strlen(from) + 1);
}

void mem_discard(void *buffer, size_t from, size_t to)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t begin = (page - (uintptr_t)buffer % page) % page; /* offset of the first whole page */

    if (from > begin) {
        begin += (from - begin) / page * page;
    }
    if (to >= begin + page) {
        (void)madvise((char *)buffer + begin, (to - begin) / page * page, MADV_DONTNEED);
    }
}
