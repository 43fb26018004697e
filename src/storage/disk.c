#include "storage/disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"

/* A transfer that fails with EAGAIN is retried after a pause, for up to one second. */
enum { AGAIN_TRIES_MAX = 1000, AGAIN_PAUSE_MS = 1 };

bool disk_is_direct(int fd)
{
    return (fcntl(fd, F_GETFL) & O_DIRECT) != 0;
}

/* Turns off O_DIRECT. O_DSYNC stays in effect. */
static bool stop_direct(int fd)
{
    int flags = fcntl(fd, F_GETFL);

    if ((flags & O_DIRECT) == 0) {
        return false;
    }
    return fcntl(fd, F_SETFL, flags & ~O_DIRECT) == 0;
}

/* Returns whether to retry a transfer that failed with errno. Before that, it pauses after EAGAIN,
 * and turns off O_DIRECT after EINVAL. */
static bool prepare_retry(int fd, unsigned *tries)
{
    switch (errno) {
    case EINTR:
        return true;
    case EINVAL:
        return stop_direct(fd);
    case EAGAIN:
        (void)poll(NULL, 0, AGAIN_PAUSE_MS);
        errno = EAGAIN;
        return (*tries)++ < AGAIN_TRIES_MAX;
    default:
        return false;
    }
}

int disk_read(int fd, void *bytes, size_t n, uint64_t offset, size_t *ret_got)
{
    size_t got = 0;
    unsigned tries = 0;

    while (got < n) {
        ssize_t rv = pread(fd, (char *)bytes + got, n - got, (off_t)(offset + got));

        if (rv == 0) {
            break;
        }
        if (rv > 0) {
            got += (size_t)rv;
        } else if (!prepare_retry(fd, &tries)) {
            return errno;
        }
    }
    *ret_got = got;
    return 0;
}

/* Direct writes need whole sectors. If one ended within a sector, that sector is written again. */
static size_t whole_sectors(size_t put)
{
    if (put < DISK_SECTOR_BYTES) {
        return put;
    }
    return put - put % DISK_SECTOR_BYTES;
}

int disk_write(int fd, const void *bytes, size_t n, uint64_t offset)
{
    size_t put = 0;
    unsigned tries = 0;

    while (put < n) {
        ssize_t rv = pwrite(fd, (const char *)bytes + put, n - put, (off_t)(offset + put));

        if (rv == (ssize_t)(n - put)) {
            return 0;
        }
        if (rv > 0) {
            put += whole_sectors((size_t)rv);
        } else if (rv == 0) {
            return EIO;
        } else if (!prepare_retry(fd, &tries)) {
            return errno;
        }
    }
    return 0;
}

int disk_sync(int fd)
{
    if (!file_sync(fd)) {
        return errno;
    }
    return 0;
}

/* posix_fallocate() is not used. If the file system cannot reserve space, that function writes
 * single bytes, which a file opened with O_DIRECT refuses. */
int disk_reserve(int fd, uint64_t n)
{
    while (fallocate(fd, 0, 0, (off_t)n) != 0) {
        if (errno == EOPNOTSUPP || errno == ENOSYS) {
            return file_space(fd) < n ? ENOSPC : 0;
        }
        if (errno != EINTR) {
            return errno;
        }
    }
    return 0;
}

bool disk_copies_on_write(int fd)
{
    struct statfs fs;

    return fstatfs(fd, &fs) == 0 && fs.f_type == BTRFS_SUPER_MAGIC;
}

int disk_walk(int dir, disk_visit_cb visit, void *data)
{
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const struct dirent *entry;
    DIR *stream;
    int rv;

    if (fd < 0) {
        return errno;
    }
    stream = fdopendir(fd);
    CHECK(stream != NULL);
    do {
        errno = 0;
        entry = readdir(stream);
        if (entry == NULL) {
            rv = errno;
            break;
        }
        rv = visit(data, entry->d_name);
    } while (rv == 0);
    (void)closedir(stream);
    return rv;
}

int disk_open_direct(int dir, const char *name, int flags, int *ret_fd)
{
    int direct = O_DIRECT;
    int fd;

    for (;;) {
        fd = openat(dir, name, O_RDWR | O_CLOEXEC | direct | flags, 0600);
        if (fd >= 0) {
            break;
        }
        if (errno == EINVAL && direct != 0) {
            direct = 0;
        } else if (errno != EINTR) {
            return errno;
        }
    }
    *ret_fd = fd;
    return 0;
}

bool disk_has_links(int fd)
{
#ifdef STATX_NLINK
    struct statx st;

    return statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_NLINK, &st) != 0 ||
           (st.stx_mask & STATX_NLINK) == 0 || st.stx_nlink > 0;
#else /* musl before 1.2.5 */
    struct stat st;

    return fstat(fd, &st) != 0 || st.st_nlink > 0;
#endif
}

bool disk_is_linked(int dir, const char *name, int fd)
{
    struct stat opened;
    struct stat named;

    if (disk_has_links(fd)) {
        return true;
    }
    if (fstatat(dir, name, &named, AT_SYMLINK_NOFOLLOW) != 0) {
        return errno != ENOENT;
    }
    return fstat(fd, &opened) != 0 ||
           (opened.st_dev == named.st_dev && opened.st_ino == named.st_ino);
}

void *disk_alloc(size_t n)
{
    void *p = NULL;
    int rv = posix_memalign(&p, DISK_BLOCK_BYTES, n);

    CHECK(rv == 0);
    return p;
}

bool disk_is_zero(const void *bytes, size_t n)
{
    const char *b = bytes;

    return n == 0 || (b[0] == 0 && memcmp(b, b + 1, n - 1) == 0);
}
