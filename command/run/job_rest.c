#include "command/run/job_rest.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#ifndef STATX_TYPE /* musl before 1.2.5 has no statx() */
#include <linux/stat.h>
#endif

enum { PIPE_ENDS_MAX = 1024 }; /* a job that leaves more has left a server */

struct pipe_end {
    dev_t device;
    uint64_t inode;
    struct descendant *owner;
    bool writes;
};

struct pipe_ends {
    struct pipe_end at[PIPE_ENDS_MAX];
    size_t count;
};

/* Adds an entry of /proc/PID/fd, if it is a pipe or a FIFO. */
static void add_pipe_end(struct pipe_ends *ends, int dir_fd, const char *name,
                         struct descendant *owner)
{
    struct statx file;
    struct stat link;

    /* stat() would block for a file whose server does not respond. */
    if (syscall(SYS_statx, dir_fd, name, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO, &file) != 0) {
        return;
    }
    if (!S_ISFIFO(file.stx_mode)) {
        return;
    }
    if (fstatat(dir_fd, name, &link, AT_SYMLINK_NOFOLLOW) != 0) {
        return;
    }
    ends->at[ends->count++] =
        (struct pipe_end){.device = makedev(file.stx_dev_major, file.stx_dev_minor),
                          .inode = file.stx_ino,
                          .owner = owner,
                          .writes = (link.st_mode & S_IWUSR) != 0};
}

/* `owner` is NULL for this process. Returns false if the survey must end. */
static bool add_pipe_ends(struct pipe_ends *ends, struct descendant *owner,
                          const struct descendants_guard *guard)
{
    char path[32] = "/proc/self/fd";
    const struct dirent *entry;
    bool is_complete = true;
    DIR *fds;

    if (owner != NULL) {
        (void)snprintf(path, sizeof(path), "/proc/%d/fd", (int)owner->pid);
    }
    fds = opendir(path);
    if (fds == NULL) {
        return true;
    }
    while (is_complete && (entry = readdir(fds)) != NULL) {
        add_pipe_end(ends, dirfd(fds), entry->d_name, owner);
        is_complete = ends->count < PIPE_ENDS_MAX && guard->may_continue(guard->data);
    }
    (void)closedir(fds);
    return is_complete;
}

static bool will_be_closed(const struct pipe_ends *ends, const struct pipe_end *reader)
{
    for (const struct pipe_end *e = ends->at; e < ends->at + ends->count; e++) {
        if (e->inode != reader->inode || e->device != reader->device) {
            continue;
        }
        if (e->owner == NULL) {
            return false;
        }
        if (e->writes && !e->owner->is_marked) {
            return false;
        }
    }
    return true;
}

static bool is_marked(const struct job_rest *r, pid_t pid)
{
    for (size_t i = 0; i < r->count; i++) {
        if (r->at[i].pid == pid) {
            return r->at[i].is_marked;
        }
    }
    return false;
}

/* Applies the first two rules once. Returns whether that has marked a process. */
static bool mark_pipelines(struct job_rest *r, const struct pipe_ends *ends)
{
    bool has_marked = false;

    for (const struct pipe_end *e = ends->at; e < ends->at + ends->count; e++) {
        const bool is_candidate = e->owner != NULL && !e->owner->is_marked;

        if (is_candidate && will_be_closed(ends, e)) {
            e->owner->is_marked = true;
            has_marked = true;
        }
    }
    for (struct descendant *d = r->at; d < r->at + r->count; d++) {
        if (!d->is_marked && is_marked(r, d->parent)) {
            d->is_marked = true;
            has_marked = true;
        }
    }
    return has_marked;
}

static void find_pipelines(struct job_rest *r, const struct descendants_guard *guard)
{
    struct pipe_ends ends = {.count = 0};

    if (!add_pipe_ends(&ends, NULL, guard)) {
        return;
    }
    for (size_t i = 0; i < r->count; i++) {
        if (!add_pipe_ends(&ends, &r->at[i], guard)) {
            return;
        }
    }
    while (mark_pipelines(r, &ends)) {
        if (!guard->may_continue(guard->data)) {
            return;
        }
    }
}

/* A process that exits during the survey shows no pipes, and would be taken for a server. */
static bool has_exited(const struct descendant *d)
{
    char path[32], target[1];

    if (d->is_hidden) {
        return false;
    }
    (void)snprintf(path, sizeof(path), "/proc/%d/exe", (int)d->pid);
    return readlink(path, target, sizeof(target)) < 0 && errno == ENOENT;
}

void job_rest_survey(struct job_rest *r, const struct descendants_guard *guard)
{
    struct job_rest next = {.count = 0};

    next.at = descendants_list_job(guard, &next.count);
    for (size_t i = 0; i < next.count; i++) {
        next.at[i].is_marked = is_marked(r, next.at[i].pid);
    }
    if (next.count > 0) {
        find_pipelines(&next, guard);
    }
    /* The last process is named, because the first one is often only a shell. */
    for (size_t i = 0; i < next.count; i++) {
        const struct descendant *d = &next.at[i];

        if (!d->is_marked && has_exited(d)) {
            continue;
        }
        next.has_pipeline |= d->is_marked;
        next.is_starting |= d->is_starting;
        if (d->is_marked || !next.has_pipeline) {
            next.name = d->name;
        }
    }
    job_rest_fini(r);
    *r = next;
}

void job_rest_fini(struct job_rest *r)
{
    free(r->at);
    *r = (struct job_rest){.count = 0};
}
