/*
 * diskshim.c - shortens disk writes of a daemon, or lets them fail. The daemon is started with this
 * library in LD_PRELOAD (tests/cluster/storage/test_disk_errors.py, test_power.py).
 *
 * strace can let a call fail but not shorten it. Here the kernel really gets fewer bytes, so the
 * rest is on the disk only if the daemon writes it again.
 *
 *   DISKSHIM=FILE         the file has one word, which is read again for every call:
 *                           short   every third write stops after half its sectors
 *                           odd     the same, and the result is not a whole number of sectors
 *                           eio     writes by io_submit fail with EIO
 *                         any other word, or no file: writes are not changed
 *   DISKSHIM_NO_AIO=1     io_setup fails with ENOSYS, as in containers that forbid it
 *   DISKSHIM_CACHE=1      openat ignores O_DIRECT without O_DSYNC. Such writes then stay in the
 *                         page cache until a sync, as they may stay in the cache of a real disk
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SECTOR = 512, EVERY = 3, ODD = 100 };

typedef long (*syscall_fn)(long number, ...);
typedef ssize_t (*pwrite_fn)(int fd, const void *bytes, size_t n, off64_t offset);

static atomic_uint calls;

static long real_syscall(long number, const long a[6])
{
    static syscall_fn real;

    if (real == NULL) {
        real = (syscall_fn)dlsym(RTLD_NEXT, "syscall");
    }
    return real(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

static bool told(const char *word)
{
    const char *path = getenv("DISKSHIM");
    int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    char said[16] = "";

    if (fd < 0) {
        return false;
    }
    (void)!read(fd, said, sizeof said - 1);
    (void)close(fd);
    return strcmp(said, word) == 0;
}

/* Returns how many of `n` bytes to write: fewer in every third write of two sectors or more. */
static size_t shortened(size_t n)
{
    if (n < 2 * SECTOR || (!told("short") && !told("odd")) || atomic_fetch_add(&calls, 1) % EVERY) {
        return n;
    }
    return n / 2 / SECTOR * SECTOR;
}

static long submit(const long a[6])
{
    struct iocb **list = (struct iocb **)a[2];

    if (a[1] == 1 && list[0]->aio_lio_opcode == IOCB_CMD_PWRITE) {
        list[0]->aio_nbytes = shortened(list[0]->aio_nbytes);
    }
    return real_syscall(SYS_io_submit, a);
}

static long get_events(const long a[6])
{
    struct io_event *events = (struct io_event *)a[3];
    long n = real_syscall(SYS_io_getevents, a);

    for (long i = 0; i < n; i++) {
        if (told("eio")) {
            events[i].res = -EIO;
        } else if (told("odd") && events[i].res >= 2 * SECTOR && atomic_load(&calls) % 2 == 0) {
            events[i].res -= ODD;
        }
    }
    return n;
}

long syscall(long number, ...)
{
    long a[6];
    va_list args;

    va_start(args, number);
    for (int i = 0; i < 6; i++) {
        a[i] = va_arg(args, long);
    }
    va_end(args);
    switch (number) {
    case SYS_io_setup:
        if (getenv("DISKSHIM_NO_AIO") != NULL) {
            errno = ENOSYS;
            return -1;
        }
        return real_syscall(number, a);
    case SYS_io_submit:
        return submit(a);
    case SYS_io_getevents:
        return get_events(a);
    default:
        return real_syscall(number, a);
    }
}

int openat(int dir, const char *name, int flags, ...)
{
    long mode = 0;
    va_list args;

    if ((flags & O_CREAT) != 0) {
        va_start(args, flags);
        mode = va_arg(args, mode_t);
        va_end(args);
    }
    if ((flags & O_DSYNC) == 0 && getenv("DISKSHIM_CACHE") != NULL) {
        flags &= ~O_DIRECT;
    }
    return (int)real_syscall(SYS_openat, (const long[6]){dir, (long)name, flags, mode});
}

int openat64(int dir, const char *name, int flags, ...) __attribute__((alias("openat")));

ssize_t pwrite64(int fd, const void *bytes, size_t n, off64_t offset)
{
    static pwrite_fn real;
    size_t less = shortened(n);
    ssize_t rv;

    if (real == NULL) {
        real = (pwrite_fn)dlsym(RTLD_NEXT, "pwrite64");
    }
    rv = real(fd, bytes, less, offset);
    return rv == (ssize_t)less && less < n && told("odd") ? rv - ODD : rv;
}

ssize_t pwrite(int fd, const void *bytes, size_t n, off_t offset)
{
    return pwrite64(fd, bytes, n, offset);
}
