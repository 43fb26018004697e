#include "command/backup_draft.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "base/file.h"

#define DRAFT_PREFIX "callsign-draft-"
#define DRAFT_SUFFIX ".part"

enum {
    LINKS_MAX = 40,          /* the limit of Linux */
    ABANDONED_S = 24 * 3600, /* a running command changes its draft far more often */
};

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

static void remove_if_abandoned(int dir_fd, const char *name, time_t now)
{
    struct stat st;

    if (fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && st.st_mtime < now - ABANDONED_S) {
        (void)unlinkat(dir_fd, name, 0);
    }
}

/* Frees the space that killed commands have taken. */
static void remove_abandoned(const char *target, time_t now)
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
            remove_if_abandoned(dirfd(listing), entry->d_name, now);
        }
    }
    (void)closedir(listing);
}

/* A file server dates files by its own clock, which a new file shows. */
static time_t read_storage_clock(int new_fd)
{
    struct stat st;

    if (new_fd < 0 || fstat(new_fd, &st) != 0) {
        return time(NULL);
    }
    return st.st_mtime;
}

bool backup_draft_init(struct backup_draft *d, const char *target)
{
    int error;

    (void)snprintf(d->target, sizeof(d->target), "%s", target);
    if (!name_sibling(target, DRAFT_PREFIX "XXXXXX" DRAFT_SUFFIX, d->path)) {
        return false;
    }
    d->fd = mkostemps(d->path, sizeof(DRAFT_SUFFIX) - 1, O_CLOEXEC);
    error = errno;
    /* Also after a failure: abandoned drafts may have filled the disk. */
    remove_abandoned(target, read_storage_clock(d->fd));
    errno = error;
    return d->fd >= 0;
}

bool backup_draft_publish(struct backup_draft *d)
{
    if (!file_commit(d->fd) || rename(d->path, d->target) != 0) {
        return false;
    }
    d->path[0] = '\0';
    return file_sync_parent(d->target);
}

void backup_draft_fini(struct backup_draft *d)
{
    (void)close(d->fd);
    if (d->path[0] != '\0') {
        (void)unlink(d->path);
    }
}
