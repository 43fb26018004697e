/* Writes and syncs files; see file.h. These functions are separate from file.c so that the
 * `callsign` command can link them. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "file.h"

enum { ACL_BYTES_MAX = 4096 };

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

static bool has_type(int fd, mode_t type)
{
    struct stat st;

    return fstat(fd, &st) == 0 && (st.st_mode & S_IFMT) == type;
}

bool file_sync(int fd)
{
    int rv;

    do {
        rv = fsync(fd);
    } while (rv != 0 && errno == EINTR);
    return rv == 0 || (errno == EINVAL && has_type(fd, S_IFDIR));
}

bool file_commit(int fd)
{
    if (!file_sync(fd) && (errno != EINVAL || has_type(fd, S_IFREG))) {
        return false;
    }
    const int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);

    return copy >= 0 && close(copy) == 0;
}

bool file_sync_parent(const char *path)
{
    const char *name;
    const int fd = file_open_parent(path, &name);
    bool is_done;
    int error;

    if (fd < 0) {
        return false;
    }
    is_done = file_sync(fd);
    error = errno;
    (void)close(fd);
    errno = error;
    return is_done;
}

/* The permissions and ownership of a new file. */
struct file_access {
    unsigned mode;
    const char *like; /* the file to copy the owner and ACL from, or NULL */
};

static bool give_to_directory_owner(int fd, int dir_fd)
{
    struct stat dir;

    if (fstat(dir_fd, &dir) != 0) {
        return false;
    }
    if (dir.st_uid == 0) {
        return true;
    }
    return fchown(fd, dir.st_uid, dir.st_gid) == 0;
}

static bool copy_owner_and_acl(int fd, const char *like)
{
    static const char acl_name[] = "system.posix_acl_access";
    char acl[ACL_BYTES_MAX];
    struct stat old;
    ssize_t acl_len;

    if (stat(like, &old) != 0) {
        return false;
    }
    if (fchown(fd, old.st_uid, old.st_gid) != 0 && (old.st_mode & S_IROTH) == 0) {
        return false;
    }
    acl_len = getxattr(like, acl_name, acl, sizeof acl);
    if (acl_len <= 0) {
        return true;
    }
    return fsetxattr(fd, acl_name, acl, (size_t)acl_len, 0) == 0;
}

static bool set_access(int fd, int dir_fd, const struct file_access *access)
{
    if (access->like != NULL) {
        if (!copy_owner_and_acl(fd, access->like)) {
            return false;
        }
    } else if (access->mode == 0600 && geteuid() == 0) {
        if (!give_to_directory_owner(fd, dir_fd)) {
            return false;
        }
    }
    return fchmod(fd, (mode_t)access->mode) == 0;
}

/* Commits the open file `from`, renames it, and syncs its directory. */
static bool sync_and_rename(int fd, int dir_fd, const char *from, const char *to)
{
    if (!file_commit(fd)) {
        return false;
    }
    if (renameat(dir_fd, from, dir_fd, to) != 0) {
        return false;
    }
    return file_sync(dir_fd);
}

static bool replace(int dir_fd, const char *name, const void *bytes, size_t n,
                    const struct file_access *access)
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
    is_done = set_access(fd, dir_fd, access);
    if (is_done) {
        is_done = file_write_all(fd, bytes, n);
    }
    if (is_done) {
        is_done = sync_and_rename(fd, dir_fd, next, name);
    }
    error = errno;
    (void)close(fd);
    if (!is_done) {
        (void)unlinkat(dir_fd, next, 0);
    }
    errno = error;
    return is_done;
}

bool file_replace(int dir_fd, const char *name, const void *bytes, size_t n, unsigned mode)
{
    return replace(dir_fd, name, bytes, n, &(struct file_access){.mode = mode});
}

bool file_rewrite(const char *path, const void *bytes, size_t n)
{
    char real[PATH_MAX];
    const char *name;
    struct stat old;
    bool is_done;
    int dir_fd, error;

    if (realpath(path, real) == NULL || stat(real, &old) != 0) {
        return false;
    }
    dir_fd = file_open_parent(real, &name);
    if (dir_fd < 0) {
        return false;
    }
    /* Without this lock, two processes could rename each other's unfinished file. */
    (void)flock(dir_fd, LOCK_EX);
    is_done = replace(dir_fd, name, bytes, n, &(struct file_access){old.st_mode & 0777, real});
    error = errno;
    (void)close(dir_fd);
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
    *ret_name = path;
    if (slash != NULL) {
        (void)snprintf(parent, sizeof parent, "%.*s", (int)(slash - path) + 1, path);
        *ret_name = slash + 1;
    }
    return open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}
