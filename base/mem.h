/*
 * mem.h - allocation that cannot fail.
 *
 * These functions abort instead of returning NULL. All sizes in the program are limited, so memory
 * runs out only if the machine has a problem, and Raft tolerates a crashed replica. Callbacks of
 * libraft that may return an error use raft_malloc() directly.
 */
#ifndef CALLSIGN_BASE_MEM_H
#define CALLSIGN_BASE_MEM_H

#include <stddef.h>

/* Allocates at least `size` uninitialized bytes. The caller frees them with free(). */
void *mem_alloc(size_t size);

/* Allocates `count` zeroed objects of `size` bytes, and aborts if the total size overflows. The
 * caller frees them with free(). */
void *mem_zalloc(size_t count, size_t size);

/* Like realloc(), but aborts if count * size overflows. `old` may be NULL. */
void *mem_resize(void *old, size_t count, size_t size);

/* A copy of the `size` bytes at `from`; freed with free(). */
void *mem_copy(const void *from, size_t size);

/* A copy of the string `from`; freed with free(). */
char *mem_string(const char *from);

/* Returns memory of a large buffer to the system, and destroys its contents. The first `to` bytes
 * of `buffer` are no longer needed; the previous call said so of the first `from`. */
void mem_discard(void *buffer, size_t from, size_t to);

#endif
