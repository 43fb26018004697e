/*
 * disk.h - the system calls on files that the storage uses. Short and interrupted transfers are
 * continued. A sync that failed is never repeated alone, because the kernel may have dropped the
 * pages. A write that found the disk full may be repeated as a whole.
 *
 * Functions return 0 or an errno.
 * Threads: any.
 */
#ifndef CALLSIGN_STORAGE_DISK_H
#define CALLSIGN_STORAGE_DISK_H

#include <endian.h>
#include <errno.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

enum {
    DISK_SECTOR_BYTES = 512, /* a disk writes a sector completely or not at all */
    DISK_BLOCK_BYTES = 4096, /* alignment of direct writes, and a page */
    DISK_NAME_MAX = 64,      /* size of the longest file name, with NUL */
};

/* If the file system refuses direct transfers of this size, for example because the sectors of the
 * disk have 16 KiB, disk_read() and disk_write() use the page cache from then on. */

/* Reads `n` bytes, or fewer if the file ends. Sets *ret_got to the number of bytes read. */
int disk_read(int fd, void *bytes, size_t n, uint64_t offset, size_t *ret_got);

int disk_write(int fd, const void *bytes, size_t n, uint64_t offset);

/* Syncs a file, or the names in a directory. */
int disk_sync(int fd);

/* Whether an error means that there is no space. */
static inline bool disk_is_full(int error)
{
    return error == ENOSPC || error == EDQUOT;
}

/* Reserves space for a new file, which then has `n` zeros. Some file systems cannot do this: there
 * it only checks whether there is enough space. */
int disk_reserve(int fd, uint64_t n);

/* Whether the file system copies on write: only the first write uses a file's reserved space, and
 * each overwrite needs new space. */
bool disk_copies_on_write(int fd);

/* Returns 0 to continue, or an errno, which ends the walk. */
typedef int (*disk_visit_cb)(void *data, const char *name);

/* Visits the name of each file in the directory. */
int disk_walk(int dir, disk_visit_cb visit, void *data);

/* Opens a file for direct writes, or for buffered writes if the file system lacks O_DIRECT. `flags`
 * may add O_DSYNC, O_CREAT and O_TRUNC. */
int disk_open_direct(int dir, const char *name, int flags, int *ret_fd);
bool disk_is_direct(int fd);

/* Whether the open file still has a name. If not, data written to it is lost. Takes less than a
 * microsecond and never contacts a file server. Returns true if unknown. */
bool disk_has_links(int fd);
/* Like disk_has_links(), for a file that was opened as `name`. This also works on file systems
 * without link counts. */
bool disk_is_linked(int dir, const char *name, int fd);

/* Allocates uninitialized memory that is aligned for direct writes. Free it with free(). */
void *disk_alloc(size_t n);

bool disk_is_zero(const void *bytes, size_t n);

/* `n` rounded up to whole blocks. */
static inline uint64_t disk_blocks(uint64_t n)
{
    return (n + DISK_BLOCK_BYTES - 1) / DISK_BLOCK_BYTES * DISK_BLOCK_BYTES;
}

/* Fields in files are little-endian and need no alignment. */
static inline void disk_put_u32(uint8_t *at, uint32_t v)
{
    v = htole32(v);
    memcpy(at, &v, sizeof v);
}

static inline void disk_put_u64(uint8_t *at, uint64_t v)
{
    v = htole64(v);
    memcpy(at, &v, sizeof v);
}

static inline uint32_t disk_get_u32(const uint8_t *at)
{
    uint32_t v;

    memcpy(&v, at, sizeof v);
    return le32toh(v);
}

static inline uint64_t disk_get_u64(const uint8_t *at)
{
    uint64_t v;

    memcpy(&v, at, sizeof v);
    return le64toh(v);
}

#endif
