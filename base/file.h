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

/* Reads a regular file. If `secret` is set, only the owner may change the file, and only the owner
 * and the group may read it: mode 0600, 0640, 0400 or 0440. The group may also change it if the
 * directory is set-group-ID and lets that group replace the file. Returns ERR_CONFIG if the file
 * cannot be read, is too long, or gives access to others; errmsg then names the file and the
 * reason. The caller frees *ret with file_free(). */
enum err file_read(const char *path, bool secret, struct file_content *ret, char *errmsg,
                   size_t errmsg_len);

/* Wipes the content, which may be secret, and frees it. */
void file_free(struct file_content *f);

/* Reads `n` bytes, or fewer at the end of the file, and returns their number. On failure, wipes the
 * bytes that were read, sets errno and returns -1. */
ssize_t file_read_up_to(int fd, void *bytes, size_t n);

/* Writes all `n` bytes, if necessary with several calls. On failure, returns false and sets errno;
 * some of the bytes may have been written. */
bool file_write_all(int fd, const void *bytes, size_t n);

/* Syncs a file or a directory to the disk, and retries if a signal interrupts the call. It is not
 * an error if the file system cannot sync directories, because names need no sync there. On
 * failure, returns false and sets errno. */
bool file_sync(int fd);

/* Syncs a file that was written, and closes a copy of `fd`: some file systems store the file, or
 * refuse it, only at a close. A pipe or a device without a cache needs no sync. On failure, returns
 * false and sets errno.
 *
 * Rename the file before you close `fd` itself. At the last close, a mount with a cache starts an
 * upload in the background, and a rename during that can lose the file. */
bool file_commit(int fd);

/* Syncs the directory that contains `path`, so that this name survives a power failure. `path` must
 * not end with a slash. On failure, returns false and sets errno. */
bool file_sync_parent(const char *path);

/* Replaces the file `name` in the directory `dir_fd` by renaming NAME.new. Even after a power
 * failure, a reader finds the old content or the new. If the caller is root, a secret file (`mode`
 * 0600) gets the owner of the directory. On failure, returns false and sets errno; the file may
 * then have either content. */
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

/* Returns the free bytes in the file system of `fd`, or UINT64_MAX if they are unlimited or
 * unknown. Returns 0 if it has almost no inodes left, because new files cannot use the bytes. */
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
