#include "command/member_cache.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/file.h"
#include "client/c/net/host.h"
#include "client/c/net/jitter.h"

enum { TOUCH_S = 60 }; /* the time of the last use is this exact */

/* FNV-1a. A collision does no harm, because the content names its endpoints. */
static uint64_t hash_given(const struct learning *l)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);

    for (size_t i = 0; i < l->given_count; i++) {
        for (const char *at = l->given[i].host->url; *at != '\0'; at++) {
            hash = (hash ^ (unsigned char)*at) * UINT64_C(0x100000001b3);
        }
    }
    return hash;
}

void member_cache_init(struct member_cache *cache, const struct learning *l)
{
    static const struct {
        const char *variable;
        const char *separators; /* systemd may name several directories */
        const char *below;
    } places[] = {
        {"CACHE_DIRECTORY", ":", ""}, {"XDG_CACHE_HOME", "", ""}, {"HOME", "", "/.cache"}};

    hex_format_u64(hash_given(l), cache->name);
    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
        const char *base = getenv(places[i].variable);
        int len;

        if (base == NULL || base[0] != '/') {
            continue;
        }
        len = snprintf(cache->directory, PATH_MAX, "%.*s%s/callsign/members",
                       (int)strcspn(base, places[i].separators), base, places[i].below);
        if (len < PATH_MAX) {
            return;
        }
    }
    cache->directory[0] = '\0';
}

/* Returns -1 unless only this user can change the file or directory. */
static int open_own(int dir_fd, const char *path, int flags, struct stat *status)
{
    const int fd = openat(dir_fd, path, flags | O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);

    if (fd < 0) {
        return -1;
    }
    if (fstat(fd, status) != 0 || status->st_uid != geteuid() ||
        (status->st_mode & (S_IWGRP | S_IWOTH)) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

static int open_cache(const struct member_cache *cache)
{
    struct stat status;

    return open_own(AT_FDCWD, cache->directory, O_DIRECTORY, &status);
}

void member_cache_load(const struct member_cache *cache, char ret_text[LEARNING_SAVED_MAX])
{
    static const struct timespec used_now[2] = {{.tv_nsec = UTIME_NOW}, {.tv_nsec = UTIME_OMIT}};
    const int dir_fd = open_cache(cache);
    struct stat status;
    ssize_t len;
    int fd;

    ret_text[0] = '\0';
    if (dir_fd < 0) {
        return;
    }
    fd = open_own(dir_fd, cache->name, 0, &status);
    (void)close(dir_fd);
    if (fd < 0) {
        return;
    }
    len = read(fd, ret_text, LEARNING_SAVED_MAX - 1);
    if (len > 0) {
        ret_text[len] = '\0';
    }
    if (status.st_atime < time(NULL) - TOUCH_S) {
        (void)futimens(fd, used_now); /* most file systems do not record each read */
    }
    (void)close(fd);
}

/* Creates the missing parts of the path, but none in the directory of another user: with sudo, HOME
 * may be that of the caller, who could not use or remove them. */
static void make_cache(const struct member_cache *cache)
{
    char path[PATH_MAX] = "";
    bool may_create = false;

    for (size_t len = 0; cache->directory[len] != '\0';) {
        struct stat status;

        len += 1 + strcspn(cache->directory + len + 1, "/");
        memcpy(path, cache->directory, len);
        if (stat(path, &status) == 0) {
            may_create = status.st_uid == geteuid() || status.st_uid == 0;
        } else if (may_create) {
            (void)mkdir(path, S_IRWXU);
        }
    }
}

/* Returns the number of files in the cache, and the name of the one that was used longest ago. */
static size_t find_least_used(DIR *dir, const char *except, char ret_name[HEX_U64_DIGITS + 1])
{
    time_t oldest = 0;
    size_t count = 0;

    rewinddir(dir);
    for (const struct dirent *e = readdir(dir); e != NULL; e = readdir(dir)) {
        struct stat status;
        uint64_t number;

        if (!hex_parse_u64(e->d_name, strlen(e->d_name), &number) ||
            strcmp(e->d_name, except) == 0 ||
            fstatat(dirfd(dir), e->d_name, &status, AT_SYMLINK_NOFOLLOW) != 0) {
            continue;
        }
        if (count == 0 || status.st_atime < oldest) {
            oldest = status.st_atime;
            memcpy(ret_name, e->d_name, HEX_U64_DIGITS + 1);
        }
        count++;
    }
    return count;
}

/* Closes `dir_fd`. */
static void prune_cache(const struct member_cache *cache, int dir_fd)
{
    DIR *dir = fdopendir(dir_fd);
    char name[HEX_U64_DIGITS + 1];

    if (dir == NULL) {
        (void)close(dir_fd);
        return;
    }
    while (find_least_used(dir, cache->name, name) >= MEMBER_CACHE_FILES_MAX) {
        if (unlinkat(dir_fd, name, 0) != 0) {
            break;
        }
    }
    (void)closedir(dir);
}

/* Several commands may write at the same time, so the temporary name is random. It has the form of
 * the others, so that a file that is left behind is pruned too. */
static void write_cache_file(int dir_fd, const char *name, const char *text)
{
    char temporary[HEX_U64_DIGITS + 1];
    bool is_written;
    uint64_t number;
    int fd;

    jitter_fill(&number, sizeof(number));
    hex_format_u64(number, temporary);
    fd = openat(dir_fd, temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (fd < 0) {
        return;
    }
    is_written = file_write_all(fd, text, strlen(text));
    if (close(fd) != 0) {
        is_written = false;
    }
    if (!is_written || renameat(dir_fd, temporary, dir_fd, name) != 0) {
        (void)unlinkat(dir_fd, temporary, 0);
    }
}

void member_cache_store(const struct member_cache *cache, const char *text)
{
    int dir_fd;

    make_cache(cache);
    dir_fd = open_cache(cache);
    if (dir_fd < 0) {
        return;
    }
    if (text[0] == '\0') {
        (void)unlinkat(dir_fd, cache->name, 0);
    } else {
        write_cache_file(dir_fd, cache->name, text);
    }
    prune_cache(cache, dir_fd);
}
