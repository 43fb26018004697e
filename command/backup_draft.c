#include "command/backup_draft.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/file.h"

#define DRAFT_PREFIX "callsign-unfinished-"
#define DRAFT_SUFFIX ".part"

enum { LINKS_MAX = 40 }; /* the limit of Linux */

/* Writes the path of `name`, which is absolute or else in the same directory as `path`. */
static bool name_sibling(const char *path, const char *name, char ret_sibling[PATH_MAX])
{
    const char *slash = strrchr(path, '/');
    int directory_len = 0;

    if (slash != NULL && name[0] != '/') {
        directory_len = (int)(slash - path) + 1;
    }
    if (snprintf(ret_sibling, PATH_MAX, "%.*s%s", directory_len, path, name) >= PATH_MAX) {
        errno = ENAMETOOLONG;
        return false;
    }
    return true;
}

static bool is_in_proc(const char *link)
{
    char directory[PATH_MAX];
    struct statfs fs;

    if (!name_sibling(link, ".", directory) || statfs(directory, &fs) != 0) {
        return false;
    }
    return fs.f_type == PROC_SUPER_MAGIC;
}

/* realpath() would refuse a link whose target does not exist yet. */
bool backup_draft_find_target(const char *path, char ret_target[PATH_MAX])
{
    if (!name_sibling("", path, ret_target)) {
        return false;
    }
    for (unsigned i = 0; i < LINKS_MAX; i++) {
        char content[PATH_MAX] = "", next[PATH_MAX];

        if (readlink(ret_target, content, sizeof(content) - 1) < 0) {
            return errno == EINVAL || errno == ENOENT;
        }
        if (is_in_proc(ret_target)) {
            ret_target[0] = '\0';
            return true;
        }
        if (!name_sibling(ret_target, content, next)) {
            return false;
        }
        memcpy(ret_target, next, sizeof(next));
    }
    errno = ELOOP;
    return false;
}

static void remove_if_abandoned(int dir_fd, const char *name)
{
    const int fd = openat(dir_fd, name, O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

    if (fd < 0) {
        return;
    }
    if (flock(fd, LOCK_EX | LOCK_NB) == 0) {
        (void)unlinkat(dir_fd, name, 0);
    }
    (void)close(fd);
}

/* Frees the space that killed commands have taken. */
static void remove_abandoned(const char *target)
{
    const struct dirent *entry;
    char directory[PATH_MAX];
    DIR *listing;

    if (!name_sibling(target, ".", directory)) {
        return;
    }
    listing = opendir(directory);
    if (listing == NULL) {
        return;
    }
    while ((entry = readdir(listing)) != NULL) {
        if (fnmatch(DRAFT_PREFIX "??????" DRAFT_SUFFIX, entry->d_name, 0) == 0) {
            remove_if_abandoned(dirfd(listing), entry->d_name);
        }
    }
    (void)closedir(listing);
}

bool backup_draft_init(struct backup_draft *d, const char *target)
{
    (void)snprintf(d->target, sizeof(d->target), "%s", target);
    remove_abandoned(target);
    for (;;) {
        if (!name_sibling(target, DRAFT_PREFIX "XXXXXX" DRAFT_SUFFIX, d->path)) {
            return false;
        }
        d->fd = mkostemps(d->path, sizeof(DRAFT_SUFFIX) - 1, O_CLOEXEC);
        if (d->fd < 0) {
            return false;
        }
        (void)flock(d->fd, LOCK_EX);
        if (access(d->path, F_OK) == 0 || errno != ENOENT) {
            return true;
        }
        /* Another command has found the draft before it was locked. */
        (void)close(d->fd);
    }
}

bool backup_draft_publish(struct backup_draft *d)
{
    if (!file_sync(d->fd) || rename(d->path, d->target) != 0) {
        return false;
    }
    d->path[0] = '\0';
    return file_sync_parent(d->target);
}

void backup_draft_fini(struct backup_draft *d)
{
    if (d->path[0] != '\0') {
        (void)unlink(d->path);
    }
    (void)close(d->fd);
}
