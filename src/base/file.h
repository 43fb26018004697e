/*
 * file.h - reads small files such as certificates, writes all bytes of a buffer, syncs, and checks
 * whether a path still leads to an open file.
 *
 * Threads: any; functions block. Memory: at most FILE_BYTES_MAX and two bytes.
 */
#ifndef CALLSIGN_BASE_FILE_H
#define CALLSIGN_BASE_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "err.h"

enum { FILE_BYTES_MAX = 4 << 20 };

struct file_content {
    char *bytes; /* followed by a NUL */
    size_t len;
};

/*
 * Reads a regular file. With `secret` it must belong to its owner alone, or
 * to its group for reading: a mode of 0600, 0640, 0400 or 0440. ERR_CONFIG:
 * it cannot be read, is too long, or others may read or change it; errmsg
 * says which, and names the file. *ret is the caller's, for file_free().
 */
enum err file_read(const char *path, bool secret, struct file_content *ret, char *errmsg,
                   size_t errmsg_len);

/* Wipes the content, which may be secret, and frees it. */
void file_free(struct file_content *f);

/* Reads `n` bytes, or fewer if the file ends before. Returns their number; -1 with errno after an
 * error, and then `bytes` is cleared. */
ssize_t file_read_up_to(int fd, void *bytes, size_t n);

/* Writes all `n` bytes, if necessary with several calls. False with errno: an unknown number of
 * bytes was written. */
bool file_write_all(int fd, const void *bytes, size_t n);

/* Syncs a file or a directory to the disk, and continues if a signal interrupts it. Some file
 * systems cannot sync directories, because names need no sync there: that is no error. False with
 * errno. */
bool file_sync(int fd);

/* Replaces the file `name` in the directory `dir_fd` by renaming NAME.new. Even after a power
 * failure, a reader finds the old content or the new. If root calls it, a secret (`mode` 0600) gets
 * the owner of the directory. False with errno: either content may be there. */
bool file_replace(int dir_fd, const char *name, const void *bytes, size_t n, unsigned mode);

/* Like file_replace(), for an existing file. Follows a link, and preserves owner, group,
 * permissions and ACL. If this process cannot preserve the owner, the call fails unless the file is
 * world-readable. */
bool file_rewrite(const char *path, const void *bytes, size_t n);

/* Opens the parent directory of `path`, and sets *ret_name to the last component of `path`. Returns
 * the descriptor, or -1 with errno. */
int file_open_parent(const char *path, const char **ret_name);

/* Turns off copy-on-write for a new, empty file, so that overwriting it needs no free space. */
void file_overwrite_in_place(int fd);

/* Free bytes of the file system of `fd`. UINT64_MAX: it has no limit, or it is unknown. */
uint64_t file_space(int fd);

/* Like strerror(), for calls whose arguments are known to be valid. EINVAL and similar errors then
 * mean that the file system does not support the operation. */
const char *file_strerror(int error);

enum file_match {
    FILE_MATCH_SAME,    /* the path leads to the open file */
    FILE_MATCH_MISSING, /* the path does not exist */
    FILE_MATCH_OTHER,   /* the path leads to another file */
    FILE_MATCH_UNKNOWN, /* the lookup failed; see errno */
};

/* Compares what `path` leads to, links followed, with the open file or directory `fd`. Both are
 * looked up now: an inode number is never remembered, as overlay file systems may change it. An
 * open inode keeps its number, so a new file cannot be taken for it. */
enum file_match file_match(const char *path, int fd);

#endif
