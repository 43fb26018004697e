/*
 * storageshim.c - gives a directory the faults of remote storage. The command is started with this
 * library in LD_PRELOAD (tests/cluster/backups/test_snapshot_files.py).
 *
 *   STORAGESHIM_DIRECTORY=PATH   the directory, without symbolic links
 *   STORAGESHIM=fsync or close   this call fails with ENOSPC for a written file there
 *   STORAGESHIM=upload           rename() fails for a file that this process has closed for good
 *   STORAGESHIM=clock            time() is a week ahead of the clock that dates the files
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { WEEK_S = 7 * 24 * 3600, DESCRIPTORS_MAX = 64 };

static bool has_fault(const char *name)
{
    const char *fault = getenv("STORAGESHIM");

    return fault != NULL && strcmp(fault, name) == 0;
}

static bool is_written_there(int fd)
{
    const char *directory = getenv("STORAGESHIM_DIRECTORY");
    char link[32], path[PATH_MAX] = "";

    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (directory == NULL || readlink(link, path, sizeof(path) - 1) < 0 ||
        strncmp(path, directory, strlen(directory)) != 0) {
        return false;
    }
    return (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY && lseek(fd, 0, SEEK_CUR) > 0;
}

static int call_and_refuse(const char *name, int fd)
{
    int (*const real)(int) = dlsym(RTLD_NEXT, name);
    const bool is_refused = has_fault(name) && is_written_there(fd);
    const int result = real(fd);

    if (is_refused) {
        errno = ENOSPC;
        return -1;
    }
    return result;
}

int fsync(int fd)
{
    return call_and_refuse("fsync", fd);
}

int close(int fd)
{
    return call_and_refuse("close", fd);
}

/* A mount with a cache starts its upload at the last close, and a rename can then lose the file. */
int rename(const char *from, const char *to)
{
    bool is_open = false;

    for (int fd = 0; fd < DESCRIPTORS_MAX; fd++) {
        is_open |= is_written_there(fd);
    }
    if (has_fault("upload") && !is_open) {
        errno = EIO;
        return -1;
    }
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

time_t time(time_t *ret_now)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (has_fault("clock")) {
        now.tv_sec += WEEK_S;
    }
    if (ret_now != NULL) {
        *ret_now = now.tv_sec;
    }
    return now.tv_sec;
}
