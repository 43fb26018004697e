#include "client/command/descendants.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PROCESSES_MIN = 256, STAT_BYTES = 256 };

/* With the ids of /proc. */
struct process {
    pid_t pid;
    pid_t parent;
    bool descends;
};

struct process_table {
    DIR *proc;
    pid_t self;
    struct process *at; /* by rising id */
    size_t count, room;
};

/* The parent in a file /proc/PID/stat; 0: the process has ended. The name before it may have any
 * characters. */
static pid_t read_parent(int folder, const char *path)
{
    const int fd = openat(folder, path, O_RDONLY | O_CLOEXEC);
    char text[STAT_BYTES];
    const char *name_end;
    ssize_t n;

    if (fd < 0) {
        return 0;
    }
    n = read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    text[n > 0 ? n : 0] = '\0';
    name_end = strrchr(text, ')');
    if (name_end == NULL || strlen(name_end) < sizeof(") S 1") - 1) {
        return 0;
    }
    return (pid_t)strtol(name_end + sizeof(") S") - 1, NULL, 10);
}

static bool add_process(struct process_table *t, pid_t pid)
{
    char path[32];

    if (t->count == t->room) {
        const size_t room = t->room > 0 ? 2 * t->room : PROCESSES_MIN;
        struct process *at = realloc(t->at, room * sizeof(*at));

        if (at == NULL) {
            return false;
        }
        t->at = at;
        t->room = room;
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

/* Whether a child of that process is a descendant, as far as is known yet. */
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

/* The folder stands for one process, even if its id is used again. False: it is not permitted. */
static bool signal_one(const struct process_table *t, pid_t pid, int number)
{
    char name[16];
    bool denied = false;
    int folder;

    (void)snprintf(name, sizeof(name), "%d", (int)pid);
    folder = openat(dirfd(t->proc), name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) {
        return true;
    }
    /* Linux before 5.1, and some filters of system calls, permit only kill(). */
    if (is_in_family(t, read_parent(folder, "stat")) &&
        syscall(SYS_pidfd_send_signal, folder, number, NULL, 0) != 0 && errno != ESRCH) {
        denied = t->self != getpid() || (kill(pid, number) != 0 && errno == EPERM);
    }
    (void)close(folder);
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
