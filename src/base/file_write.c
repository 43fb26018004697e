/* Writes and syncs files; see file.h. Apart from file.c, so that the command callsign can use it.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "file.h"

bool file_write_all(int fd, const void *bytes, size_t n)
{
    const char *at = bytes;

    while (n > 0) {
        ssize_t written = write(fd, at, n);

        if (written < 0 && errno != EINTR) {
            return false;
        }
        if (written > 0) {
            at += written;
            n -= (size_t)written;
        }
    }
    return true;
}

static bool is_directory(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISDIR(st.st_mode);
}

bool file_sync(int fd)
{
    int rv;

    do {
        rv = fsync(fd);
    } while (rv != 0 && errno == EINTR);
    return rv == 0 || (errno == EINVAL && is_directory(fd));
}

static bool fill(int fd, int dir_fd, const void *bytes, size_t n, unsigned mode)
{
    struct stat dir;

    if (mode == 0600 && geteuid() == 0 &&
        (fstat(dir_fd, &dir) != 0 ||
         (dir.st_uid != 0 && fchown(fd, dir.st_uid, dir.st_gid) != 0))) {
        return false;
    }
    return fchmod(fd, (mode_t)mode) == 0 && file_write_all(fd, bytes, n) && file_sync(fd);
}

bool file_replace(int dir_fd, const char *name, const void *bytes, size_t n, unsigned mode)
{
    char next[NAME_MAX + 1];
    bool is_done;
    int fd, error;

    if ((size_t)snprintf(next, sizeof next, "%s.new", name) >= sizeof next) {
        errno = ENAMETOOLONG;
        return false;
    }
    /* O_EXCL follows no link that the owner of the directory may have left there. */
    (void)unlinkat(dir_fd, next, 0);
    fd = openat(dir_fd, next, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return false;
    }
    is_done = fill(fd, dir_fd, bytes, n, mode) && renameat(dir_fd, next, dir_fd, name) == 0 &&
              file_sync(dir_fd);
    error = errno;
    (void)close(fd);
    if (!is_done) {
        (void)unlinkat(dir_fd, next, 0);
    }
    errno = error;
    return is_done;
}

int file_open_parent(const char *path, const char **ret_name)
{
    const char *slash = strrchr(path, '/');
    char parent[PATH_MAX] = ".";

    if (strlen(path) >= sizeof parent) {
        errno = ENAMETOOLONG;
        return -1;
    }
    if (slash != NULL) {
        (void)snprintf(parent, sizeof parent, "%.*s", (int)(slash - path) + 1, path);
    }
    *ret_name = slash != NULL ? slash + 1 : path;
    return open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}
