#include "client/command/descendants.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PROCESSES_MIN = 256, STAT_BYTES = 256 };

/* The ids are those in /proc, which may belong to an outer PID namespace. */
struct process {
    pid_t pid;
    pid_t parent;
    bool descends;
};

struct process_table {
    DIR *proc;
    pid_t self;
    struct process *at; /* sorted by ascending process id */
    size_t count, capacity;
};

/* Returns the parent's id from a file /proc/PID/stat, or 0 if the process has exited. The program
 * name, which comes before that field, may contain any character. */
static pid_t read_parent(int dir_fd, const char *path)
{
    const int fd = openat(dir_fd, path, O_RDONLY | O_CLOEXEC);
    char text[STAT_BYTES];
    const char *name_end;
    ssize_t n;

    if (fd < 0) {
        return 0;
    }
    n = read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    text[MAX(n, 0)] = '\0';
    name_end = strrchr(text, ')');
    if (name_end == NULL || strlen(name_end) < sizeof(") S 1") - 1) {
        return 0;
    }
    return (pid_t)strtol(name_end + sizeof(") S") - 1, NULL, 10);
}

static bool add_process(struct process_table *t, pid_t pid)
{
    char path[32];

    if (t->count == t->capacity) {
        const size_t capacity = t->capacity > 0 ? 2 * t->capacity : PROCESSES_MIN;
        struct process *at = realloc(t->at, capacity * sizeof(*at));

        if (at == NULL) {
            return false;
        }
        t->at = at;
        t->capacity = capacity;
    }
    (void)snprintf(path, sizeof(path), "%d/stat", (int)pid);
    t->at[t->count++] = (struct process){.pid = pid, .parent = read_parent(dirfd(t->proc), path)};
    return true;
}

static int compare_ids(const void *a, const void *b)
{
    return ((const struct process *)a)->pid - ((const struct process *)b)->pid;
}

static bool read_table(struct process_table *t)
{
    char self[16] = "";
    const struct dirent *entry;

    if (readlinkat(dirfd(t->proc), "self", self, sizeof(self) - 1) <= 0) {
        return false;
    }
    t->self = (pid_t)strtol(self, NULL, 10);
    while ((entry = readdir(t->proc)) != NULL) {
        const pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);

        if (pid > 0 && !add_process(t, pid)) {
            return false;
        }
    }
    if (t->count > 0) {
        qsort(t->at, t->count, sizeof(t->at[0]), compare_ids);
    }
    return t->count > 0;
}

/* Whether `pid` is this process, or one of the descendants found so far. */
static bool is_in_family(const struct process_table *t, pid_t pid)
{
    const struct process key = {.pid = pid};
    const struct process *p = bsearch(&key, t->at, t->count, sizeof(key), compare_ids);

    return pid == t->self || (p != NULL && p->descends);
}

/* Children mostly have higher ids than their parents, so this takes few passes. */
static void mark_descendants(struct process_table *t)
{
    for (bool found = true; found;) {
        found = false;
        for (struct process *p = t->at; p < t->at + t->count; p++) {
            if (!p->descends && p->pid != t->self && is_in_family(t, p->parent)) {
                p->descends = found = true;
            }
        }
    }
}

/* Signals through /proc/PID, which is safe even if the pid is reused. Returns false if permission
 * is denied. */
static bool signal_one(const struct process_table *t, pid_t pid, int number)
{
    char name[16];
    bool denied = false;
    int dir_fd;

    (void)snprintf(name, sizeof(name), "%d", (int)pid);
    dir_fd = openat(dirfd(t->proc), name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) {
        return true;
    }
    /* Linux before 5.1, and some filters of system calls, permit only kill(). */
    if (is_in_family(t, read_parent(dir_fd, "stat")) &&
        syscall(SYS_pidfd_send_signal, dir_fd, number, NULL, 0) != 0 && errno != ESRCH) {
        denied = t->self != getpid() || (kill(pid, number) != 0 && errno == EPERM);
    }
    (void)close(dir_fd);
    return !denied;
}

enum descendants_result descendants_signal(int number)
{
    struct process_table t = {.proc = opendir("/proc")};
    enum descendants_result result = DESCENDANTS_HIDDEN;

    if (t.proc == NULL) {
        return result;
    }
    if (read_table(&t)) {
        result = DESCENDANTS_SIGNALLED;
        mark_descendants(&t);
        for (const struct process *p = t.at; p < t.at + t.count; p++) {
            if (p->descends && !signal_one(&t, p->pid, number)) {
                result = DESCENDANTS_DENIED;
            }
        }
    }
    free(t.at);
    (void)closedir(t.proc);
    return result;
}
