/* The command links this file too, so it cannot use mem.h: there, that belongs to local mode. */
#include "file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/fs.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "check.h"

enum { OTHERS_MODE = S_IXGRP | S_IRWXO, SHARED_DIRECTORY_MODE = S_ISGID | S_IRWXG };

static enum err fail(const char *path, const char *why, char *errmsg, size_t errmsg_len)
{
    (void)snprintf(errmsg, errmsg_len, "%s: %s", path, why);
    return ERR_CONFIG;
}

/* Whether the directory of `path` is shared with `group`, as on a Kubernetes volume with fsGroup.
 * The group can then replace the file, so the right to write it adds nothing. */
static bool is_in_shared_directory(const char *path, gid_t group)
{
    char *copy = strdup(path);
    struct stat st;
    int rv;

    CHECK(copy != NULL);
    rv = stat(dirname(copy), &st);
    free(copy);
    if (rv != 0 || st.st_gid != group) {
        return false;
    }
    return (st.st_mode & (SHARED_DIRECTORY_MODE | S_ISVTX)) == SHARED_DIRECTORY_MODE;
}

static bool is_private(const char *path, const struct stat *st)
{
    if ((st->st_mode & OTHERS_MODE) != 0) {
        return false;
    }
    return (st->st_mode & S_IWGRP) == 0 || is_in_shared_directory(path, st->st_gid);
}

/* Returns why the file must not be used, or NULL. */
static const char *fault_of(const char *path, int fd, bool secret)
{
    struct stat st;

    if (fstat(fd, &st) != 0) {
        return strerror(errno);
    }
    if (!S_ISREG(st.st_mode)) {
        return "is not a regular file";
    }
    if (secret && !is_private(path, &st)) {
        return "others may read or change it: chmod 0600 (or 0640, for a group that may read it)";
    }
    if (st.st_size > FILE_BYTES_MAX) {
        return "is longer than 4 MiB";
    }
    return NULL;
}

ssize_t file_read_up_to(int fd, void *bytes, size_t n)
{
    size_t len = 0;
    ssize_t got = 1;

    while (got != 0 && len < n) {
        got = read(fd, (char *)bytes + len, n - len);
        if (got < 0 && errno != EINTR) {
            int saved = errno;

            explicit_bzero(bytes, len);
            errno = saved;
            return -1;
        }
        if (got > 0) {
            len += (size_t)got;
        }
    }
    return (ssize_t)len;
}

/* Reads up to FILE_BYTES_MAX. The file may have grown since its size was checked. */
static const char *read_all(int fd, struct file_content *f)
{
    ssize_t len;

    f->bytes = malloc(FILE_BYTES_MAX + 2);
    CHECK(f->bytes != NULL);
    len = file_read_up_to(fd, f->bytes, FILE_BYTES_MAX + 1);
    if (len < 0) {
        return strerror(errno);
    }
    f->len = (size_t)len;
    f->bytes[f->len] = '\0';
    if (f->len > FILE_BYTES_MAX) {
        return "is longer than 4 MiB";
    }
    return NULL;
}

enum err file_read(const char *path, bool secret, struct file_content *ret, char *errmsg,
                   size_t errmsg_len)
{
    struct file_content f = {NULL, 0};
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    const char *fault;

    if (fd < 0 && errno == EACCES) {
        return fail(path,
                    "Permission denied: let the user of this process read it, "
                    "for example with chgrp callsignd and chmod 0640",
                    errmsg, errmsg_len);
    }
    if (fd < 0) {
        return fail(path, strerror(errno), errmsg, errmsg_len);
    }
    fault = fault_of(path, fd, secret);
    if (fault == NULL) {
        fault = read_all(fd, &f);
    }
    (void)close(fd);
    if (fault != NULL) {
        file_free(&f);
        return fail(path, fault, errmsg, errmsg_len);
    }
    *ret = f;
    return ERR_OK;
}

void file_free(struct file_content *f)
{
    if (f->bytes != NULL) {
        explicit_bzero(f->bytes, f->len);
    }
    free(f->bytes);
    f->bytes = NULL;
    f->len = 0;
}

void file_overwrite_in_place(int fd)
{
    int flags = 0;

    if (ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0) {
        flags |= FS_NOCOW_FL;
        (void)ioctl(fd, FS_IOC_SETFLAGS, &flags); /* only btrfs has this flag */
    }
}

uint64_t file_space(int fd)
{
    enum { INODES_MIN = 4 }; /* for a segment of the log, a snapshot and small files */
    struct statvfs fs;

    /* File systems without a limit, such as ramfs, have a size of 0. */
    if (fstatvfs(fd, &fs) != 0 || fs.f_blocks == 0) {
        return UINT64_MAX;
    }
    if (fs.f_files != 0 && fs.f_favail < INODES_MIN) {
        return 0;
    }
    return (uint64_t)fs.f_bavail * (uint64_t)fs.f_frsize;
}

const char *file_strerror(int error)
{
    switch (error) {
    case EINVAL:
    case ENOSYS:
    case ENOLCK:
    case EOPNOTSUPP:
        return "this file system does not support it";
    default:
        return strerror(error);
    }
}

enum file_match file_match(const char *path, int fd)
{
    struct stat opened;
    struct stat named;

    if (fstat(fd, &opened) != 0) {
        return FILE_MATCH_UNKNOWN;
    }
    if (stat(path, &named) != 0) {
        if (errno == ENOENT || errno == ENOTDIR) {
            return FILE_MATCH_MISSING;
        }
        return FILE_MATCH_UNKNOWN;
    }
    if (named.st_dev == opened.st_dev && named.st_ino == opened.st_ino) {
        return FILE_MATCH_SAME;
    }
    return FILE_MATCH_OTHER;
}
