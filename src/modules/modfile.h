/*
 * modfile.h - the files with the content of modules (raft_fsm/control/modules.h), in one directory:
 *
 *     HASH          a complete module; its name is the SHA-256 of its content in 64 hex digits
 *     new-XXXXXX    one that is being received; removed at the next start
 *
 * A file gets its final name after its content is on disk. So a file with a hash as its name is
 * complete, unless the disk damaged it; modfile_open() notices that.
 *
 * Threads: any, for different files; functions block. Memory: 64 KiB while a file is read.
 */
#ifndef CALLSIGN_MODULES_MODFILE_H
#define CALLSIGN_MODULES_MODFILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/control/modules.h"

enum { MODFILE_PATH_MAX = 1024 }; /* bytes with NUL */

/* A file that is being received. */
struct modfile {
    int fd; /* -1 if there is no file */
    char path[MODFILE_PATH_MAX];
};

/* The result of reading a whole file. */
struct modfile_sum {
    uint8_t hash[MODULE_HASH_BYTES];
    uint32_t size;   /* at most MODULE_SIZE_MAX */
    uint64_t digits; /* digits needed to print all bytes as decimal numbers */
};

/* All functions that return an int return 0 or an errno. */

/* Removes the incomplete files that an earlier process left. */
int modfile_prepare(const char *folder);

/* Creates an empty file to be written through ret->fd, and the directory if there is none. */
int modfile_new(const char *folder, struct modfile *ret);
/* Would `spare` bytes still be free on the disk after `n` more were written? */
bool modfile_fits(const struct modfile *f, size_t n, uint64_t spare);
/* Appends to the file. Returns ENOSPC if fewer than `spare` bytes would remain free. */
int modfile_write(const struct modfile *f, const void *bytes, size_t n, uint64_t spare);
/* Reads the whole file to compute its hash and size. EFBIG: it is larger than MODULE_SIZE_MAX. */
int modfile_read(int fd, struct modfile_sum *ret);
/* Syncs the file and names it after `hash`, which must be the hash of its content. */
int modfile_keep(struct modfile *f, const char *folder, const uint8_t hash[MODULE_HASH_BYTES]);
/* Removes a file that was not kept. Does nothing if there is none. */
void modfile_drop(struct modfile *f);

/* Opens a module and reads it once, so its content is in the page cache afterwards. ENOENT: there
 * is none. EBADMSG: it was damaged, and is now removed. */
int modfile_open(const char *folder, const uint8_t hash[MODULE_HASH_BYTES], int *ret_fd,
                 struct modfile_sum *ret_sum);
/* Reads n bytes at `offset`, without a check of the hash. ENOENT: there is no such file, or it is
 * shorter. */
int modfile_read_part(const char *folder, const uint8_t hash[MODULE_HASH_BYTES], uint32_t offset,
                      void *bytes, size_t n);
/* Whether there is a file of that size. Its content is not read. */
bool modfile_exists(const char *folder, const struct module *m);

/* Removes the modules that `wanted` does not want and whose files are older than `age_s`. */
int modfile_sweep(const char *folder, unsigned age_s,
                  bool (*wanted)(void *data, const uint8_t hash[MODULE_HASH_BYTES]), void *data);

#endif
