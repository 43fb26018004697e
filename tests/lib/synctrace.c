/*
 * synctrace.c - records how a program changes and syncs files, and what it sends. The program is
 * started with this library in LD_PRELOAD; durability.py judges the records.
 *
 *   SYNCTRACE=FILE        all processes append to this file, so their records have one order
 *   SYNCTRACE_DATA=DIR    the data directory of this process
 *
 * A record is a line with process, thread, event, offset, length and path, and then `length` bytes.
 * A change is recorded after it has ended, and a message before it is sent.
 */
#undef _FORTIFY_SOURCE
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/aio_abi.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

enum {
    MESSAGE_BYTES_MAX = 1024, /* acknowledgements and votes are short */
    DISK_DELAY_US = 2000,     /* lets a message that does not wait for a write overtake it */
};

static int trace = -1;

static void record(const char *event, const char *path, off_t offset, const void *bytes, size_t n)
{
    char line[PATH_MAX + 128];
    const int len = snprintf(line, sizeof line, "%d %d %s %lld %zu %s\n", getpid(), gettid(), event,
                             (long long)offset, n, path);
    const struct iovec parts[] = {{line, (size_t)len}, {(void *)bytes, n}};

    if (trace >= 0 && REAL(writev)(trace, parts, 2) != (ssize_t)(len + n)) {
        abort();
    }
}

__attribute__((constructor)) static void on_start(void)
{
    trace = REAL(open)(getenv("SYNCTRACE"), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    record("start", getenv("SYNCTRACE_DATA"), 0, NULL, 0);
}

__attribute__((destructor)) static void on_end(void)
{
    record("exit", "", 0, NULL, 0);
}

/* Finds the path of `name` in the directory `fd`, or with an empty name that of `fd` itself. */
static void resolve(int fd, const char *name, char ret_path[PATH_MAX])
{
    char link[64] = "/proc/self/cwd";
    ssize_t len = 0;

    if (fd != AT_FDCWD) {
        (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    }
    if (name[0] != '/') {
        len = readlink(link, ret_path, PATH_MAX - 2);
        len = MAX(len, 0);
        ret_path[len++] = '/';
    }
    (void)snprintf(ret_path + len, PATH_MAX - len, "%s", name);
}

/* Records the event unless the call has failed, and returns the call's result `rv`. */
static int record_call(int rv, const char *event, int fd, const char *name)
{
    char path[PATH_MAX];

    if (rv >= 0) {
        resolve(fd, name, path);
        record(event, path, 0, NULL, 0);
    }
    return rv;
}

static bool has_type(int fd, mode_t type)
{
    struct stat st;

    return fstat(fd, &st) == 0 && (st.st_mode & S_IFMT) == type;
}

static bool is_synchronous(int fd)
{
    return (fcntl(fd, F_GETFL) & O_DSYNC) != 0;
}

static void record_write(int fd, const void *bytes, ssize_t n, off_t offset)
{
    char path[PATH_MAX];

    if (n <= 0 || fd <= STDERR_FILENO || !has_type(fd, S_IFREG)) {
        return;
    }
    resolve(fd, "", path);
    if (strstr(path, "/tmp-log-") != NULL || strstr(path, "/tmp-snap-") != NULL) {
        n = 0; /* large, and no rule reads them */
    }
    record(is_synchronous(fd) ? "write-synced" : "write", path, offset, bytes, (size_t)n);
}

/* A message goes to a socket, or through an eventfd to another thread. Pipes only carry signals. */
static void record_message(int fd, const struct iovec *parts, size_t count)
{
    char bytes[MESSAGE_BYTES_MAX];
    size_t n = 0;

    if (fd <= STDERR_FILENO || has_type(fd, S_IFREG) || has_type(fd, S_IFIFO)) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const size_t len = MIN(parts[i].iov_len, sizeof bytes - n);

        memcpy(bytes + n, parts[i].iov_base, len);
        n += len;
    }
    record("send", "", 0, bytes, n);
}

/* --- Names ------------------------------------------------------------------------- */

static int open_recorded(int dir, const char *name, int flags, va_list args)
{
    const bool may_create = (flags & O_CREAT) != 0;
    const bool is_new = may_create && faccessat(dir, name, F_OK, 0) != 0;
    const mode_t mode = may_create ? va_arg(args, mode_t) : 0;
    const int fd = REAL(openat)(dir, name, flags, mode);

    if (is_new) {
        return record_call(fd, "create", fd, "");
    }
    if ((flags & O_TRUNC) != 0) {
        return record_call(fd, "write", fd, "");
    }
    return fd;
}

int openat(int dir, const char *name, int flags, ...)
{
    va_list args;
    int fd;

    va_start(args, flags);
    fd = open_recorded(dir, name, flags, args);
    va_end(args);
    return fd;
}

int open(const char *path, int flags, ...)
{
    va_list args;
    int fd;

    va_start(args, flags);
    fd = open_recorded(AT_FDCWD, path, flags, args);
    va_end(args);
    return fd;
}

int mkostemp(char *pattern, int flags)
{
    return record_call(REAL(mkostemp)(pattern, flags), "create", AT_FDCWD, pattern);
}

int mkdirat(int dir, const char *name, mode_t mode)
{
    return record_call(REAL(mkdirat)(dir, name, mode), "create", dir, name);
}

int mkdir(const char *path, mode_t mode)
{
    return mkdirat(AT_FDCWD, path, mode);
}

int unlinkat(int dir, const char *name, int flags)
{
    return record_call(REAL(unlinkat)(dir, name, flags), "delete", dir, name);
}

int unlink(const char *path)
{
    return unlinkat(AT_FDCWD, path, 0);
}

int remove(const char *path)
{
    return record_call(REAL(remove)(path), "delete", AT_FDCWD, path);
}

int renameat(int from_dir, const char *from, int to_dir, const char *to)
{
    char source[PATH_MAX];
    char target[PATH_MAX];
    const int rv = REAL(renameat)(from_dir, from, to_dir, to);

    if (rv == 0) {
        resolve(from_dir, from, source);
        resolve(to_dir, to, target);
        record("rename", source, 0, target, strlen(target));
    }
    return rv;
}

int rename(const char *from, const char *to)
{
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

/* --- Contents and messages --------------------------------------------------------- */

int fsync(int fd)
{
    (void)usleep(DISK_DELAY_US);
    return record_call(REAL(fsync)(fd), "sync", fd, "");
}

int fdatasync(int fd)
{
    return fsync(fd);
}

int ftruncate(int fd, off_t length)
{
    return record_call(REAL(ftruncate)(fd, length), "write", fd, "");
}

int fallocate(int fd, int mode, off_t offset, off_t length)
{
    return record_call(REAL(fallocate)(fd, mode, offset, length), "write", fd, "");
}

ssize_t pwrite(int fd, const void *bytes, size_t n, off_t offset)
{
    ssize_t rv;

    if (is_synchronous(fd)) {
        (void)usleep(DISK_DELAY_US);
    }
    rv = REAL(pwrite)(fd, bytes, n, offset);
    record_write(fd, bytes, rv, offset);
    return rv;
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    ssize_t rv;

    record_message(fd, parts, (size_t)count);
    rv = REAL(writev)(fd, parts, count);
    if (rv > 0) {
        record_write(fd, parts[0].iov_base, MIN(rv, (ssize_t)parts[0].iov_len), 0);
    }
    return rv;
}

ssize_t write(int fd, const void *bytes, size_t n)
{
    return writev(fd, &(struct iovec){(void *)bytes, n}, 1);
}

ssize_t send(int fd, const void *bytes, size_t n, int flags)
{
    record_message(fd, &(struct iovec){(void *)bytes, n}, 1);
    return REAL(send)(fd, bytes, n, flags);
}

ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
    record_message(fd, message->msg_iov, message->msg_iovlen);
    return REAL(sendmsg)(fd, message, flags);
}

/* A write by io_submit counts only when the program has received its result. */
long syscall(long number, ...)
{
    long a[6];
    va_list args;
    long rv;

    va_start(args, number);
    for (int i = 0; i < 6; i++) {
        a[i] = va_arg(args, long);
    }
    va_end(args);
    rv = REAL(syscall)(number, a[0], a[1], a[2], a[3], a[4], a[5]);
    for (long i = 0; number == SYS_io_getevents && i < rv; i++) {
        const struct io_event *event = (const struct io_event *)a[3] + i;
        const struct iocb *request = (const struct iocb *)event->obj;

        record_write((int)request->aio_fildes, (const void *)request->aio_buf, event->res,
                     request->aio_offset);
    }
    return rv;
}
