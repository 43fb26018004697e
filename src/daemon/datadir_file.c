/* datadir_file.c - see datadir_file.h. */
#include "daemon/datadir_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"

/* A whole block is reserved, because some file systems store smaller files in the inode and
 * allocate no space for them. */
enum { RESERVED_BYTES = 4096 };

enum err datadir_file_fail(struct datadir *d, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(d->why, sizeof d->why, format, args);
    va_end(args);
    return ERR_STORAGE;
}

enum err datadir_file_fail_errno(struct datadir *d, const char *what, const char *name)
{
    int saved = errno;

    if (name == NULL) {
        return datadir_file_fail(d, "cannot %s %s: %s", what, d->path, file_strerror(saved));
    }
    return datadir_file_fail(d, "cannot %s %s/%s: %s", what, d->path, name, file_strerror(saved));
}

enum err datadir_file_fail_lost(struct datadir *d, const char *name, const char *what)
{
    return datadir_file_fail(d,
                             "%s/%s %s: restore it from a backup or, if the other replicas are "
                             "healthy, move the data directory away and start this replica with an "
                             "empty one",
                             d->path, name, what);
}

/* Writes first and truncates afterwards, so that the file's reserved space is reused. */
static enum err write_all(struct datadir *d, int fd, const char *name, const struct buf *content)
{
    CHECK(!content->overflow);
    if (!file_write_all(fd, content->data, content->len)) {
        return datadir_file_fail_errno(d, "write", name);
    }
    if (ftruncate(fd, (off_t)content->len) != 0) {
        return datadir_file_fail_errno(d, "write", name);
    }
    if (!file_sync(fd)) {
        return datadir_file_fail_errno(d, "fsync", name);
    }
    return ERR_OK;
}

enum err datadir_file_sync(struct datadir *d)
{
    if (!file_sync(d->fd)) {
        return datadir_file_fail_errno(d, "fsync", NULL);
    }
    return ERR_OK;
}

static int open_fresh(struct datadir *d, const char *name, char ret_fresh[DATADIR_FILE_NAME_MAX])
{
    CHECK(strlen(name) + strlen(".new") < DATADIR_FILE_NAME_MAX);
    (void)snprintf(ret_fresh, DATADIR_FILE_NAME_MAX, "%s.new", name);
    return openat(d->fd, ret_fresh, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
}

void datadir_file_reserve(struct datadir *d, const char *name)
{
    static const char zeros[RESERVED_BYTES];
    char fresh[DATADIR_FILE_NAME_MAX];
    int fd = open_fresh(d, name, fresh);

    if (fd >= 0) {
        file_overwrite_in_place(fd);
        if (file_write_all(fd, zeros, sizeof zeros)) {
            (void)file_sync(fd);
        }
        (void)close(fd);
    }
}

enum err datadir_file_replace(struct datadir *d, const char *name, const struct buf *content)
{
    char fresh[DATADIR_FILE_NAME_MAX];
    int fd = open_fresh(d, name, fresh);
    enum err err;

    if (fd < 0) {
        return datadir_file_fail_errno(d, "create", fresh);
    }
    err = write_all(d, fd, fresh, content);
    (void)close(fd);
    if (err != ERR_OK) {
        /* Frees the space, which the next attempt needs on a full disk. */
        (void)unlinkat(d->fd, fresh, 0);
        return err;
    }
    if (renameat(d->fd, fresh, d->fd, name) != 0) {
        return datadir_file_fail_errno(d, "rename a new file to", name);
    }
    return datadir_file_sync(d);
}

enum err datadir_file_read(struct datadir *d, const char *name, void *bytes, size_t max,
                           ssize_t *ret_len)
{
    ssize_t len;
    int fd = openat(d->fd, name, O_RDONLY | O_CLOEXEC);

    if (fd < 0 && errno == ENOENT) {
        *ret_len = -1;
        return ERR_OK;
    }
    if (fd < 0) {
        return datadir_file_fail_errno(d, "open", name);
    }
    len = file_read_up_to(fd, bytes, max);
    if (len < 0) {
        (void)datadir_file_fail_errno(d, "read", name);
    }
    (void)close(fd);
    if (len < 0) {
        return ERR_STORAGE;
    }
    *ret_len = len;
    return ERR_OK;
}
