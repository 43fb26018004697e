#include "command/descendants.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "command/open_pipes.h"

enum {
    PROCESSES_MIN = 256,
    STAT_BYTES = 1024,
    KILL_AGAIN_MS = 10,
    DEPTH_MAX = 64, /* ends a walk that reused process ids have led into a circle */
    /* Fields of /proc/PID/stat, numbered as in proc(5). */
    FIELD_NAME = 2,
    FIELD_PARENT = 4,
    FIELD_SESSION = 6,
    FIELD_THREADS = 20,
    FIELD_CAUGHT = 34,
};

/* The ids are those in /proc, which may belong to an outer PID namespace. */
struct process {
    pid_t pid;
    pid_t parent;
    uint32_t caught; /* a bit for each signal with a handler, except for the real-time ones */
    char name[DESCENDANTS_NAME_BYTES];
    bool is_zombie;
    bool leads_session;
    bool is_reaper;
    bool descends;
    bool is_hidden;    /* only its parent's list of children shows it */
    bool leads_hidden; /* its process group has a hidden process */
    bool is_searched;  /* for hidden children */
};

struct process_table {
    DIR *proc;
    pid_t self;
    struct descendants_order order;
    struct process *at; /* sorted by ascending process id */
    size_t count, capacity;
};

/* Returns a numeric field that follows the program name, or 0 if it is missing. */
static unsigned long parse_field(const char *name_end, int field)
{
    const char *at = name_end;

    for (int i = FIELD_NAME; i < field; i++) {
        at = strchr(at + 1, ' ');
        if (at == NULL) {
            return 0;
        }
    }
    return strtoul(at, NULL, 10);
}

/* Reads a file /proc/PID/stat, in which the program name may contain any character. The parent is 0
 * if the process has exited. */
static struct process read_process(int dir_fd, const char *path, pid_t pid)
{
    const int fd = openat(dir_fd, path, O_RDONLY | O_CLOEXEC);
    struct process p = {.pid = pid};
    char text[STAT_BYTES];
    const char *name, *name_end;
    ssize_t n;

    if (fd < 0) {
        return p;
    }
    n = read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    text[MAX(n, 0)] = '\0';
    name = strchr(text, '(');
    name_end = strrchr(text, ')');
    if (name == NULL || name_end == NULL) {
        return p;
    }
    p.parent = (pid_t)parse_field(name_end, FIELD_PARENT);
    (void)snprintf(p.name, sizeof(p.name), "%.*s", (int)(name_end - name - 1), name + 1);
    p.is_reaper = strcmp(p.name, DESCENDANTS_REAPER_NAME) == 0;
    p.caught = (uint32_t)parse_field(name_end, FIELD_CAUGHT);
    p.leads_session = (pid_t)parse_field(name_end, FIELD_SESSION) == pid;
    /* The state is that of the first thread, which may end before the others. */
    p.is_zombie = strncmp(name_end, ") Z", 3) == 0 && parse_field(name_end, FIELD_THREADS) <= 1;
    return p;
}

static struct process read_process_of(const struct process_table *t, pid_t pid)
{
    char path[32];

    (void)snprintf(path, sizeof(path), "%d/stat", (int)pid);
    return read_process(dirfd(t->proc), path, pid);
}

/* Leaves out a process without a known parent. */
static bool add_process(struct process_table *t, struct process p)
{
    if (p.parent == 0) {
        return true;
    }
    if (t->count == t->capacity) {
        const size_t capacity = t->capacity > 0 ? 2 * t->capacity : PROCESSES_MIN;
        struct process *at = realloc(t->at, capacity * sizeof(*at));

        if (at == NULL) {
            return false;
        }
        t->at = at;
        t->capacity = capacity;
    }
    t->at[t->count++] = p;
    return true;
}

static int compare_ids(const void *a, const void *b)
{
    return ((const struct process *)a)->pid - ((const struct process *)b)->pid;
}

static bool may_scan(const struct process_table *t)
{
    const struct descendants_guard *guard = t->order.guard;

    return guard == NULL || guard->may_continue(guard->data);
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

        if (!may_scan(t)) {
            return false;
        }
        if (pid > 0 && !add_process(t, read_process_of(t, pid))) {
            return false;
        }
    }
    return true;
}

static struct process *find_process(const struct process_table *t, pid_t pid)
{
    const struct process key = {.pid = pid};

    if (t->count == 0) {
        return NULL;
    }
    return bsearch(&key, t->at, t->count, sizeof(key), compare_ids);
}

/* Whether the `callsign run` in `p` passes that signal on to its job. */
static bool forwards_signal(const struct process *p, int number)
{
    if (number >= SIGRTMIN) {
        return true;
    }
    return number != SIGCONT && (p->caught & (UINT32_C(1) << (number - 1))) != 0;
}

/* Whether `p` is the reaper of a nested `callsign run` that forwards the signal. A child of this
 * process is none: the command has the name of its reaper until it is executed. */
static bool is_nested_reaper(const struct process_table *t, const struct process *p, int number)
{
    const struct process *owner;

    if (!p->is_reaper || p->parent == t->self) {
        return false;
    }
    owner = find_process(t, p->parent);
    return owner != NULL && forwards_signal(owner, number);
}

/* Whether `pid` is this process, or one of the descendants found so far. */
static bool is_in_family(const struct process_table *t, pid_t pid)
{
    const struct process *p = find_process(t, pid);

    return pid == t->self || (p != NULL && p->descends);
}

/* Children mostly have higher ids than their parents, so this takes few passes. */
static void mark_descendants(struct process_table *t, int number)
{
    if (t->count == 0) {
        return;
    }
    qsort(t->at, t->count, sizeof(t->at[0]), compare_ids);
    for (bool found = true; found;) {
        found = false;
        for (struct process *p = t->at; p < t->at + t->count; p++) {
            if (is_nested_reaper(t, p, number)) {
                continue;
            }
            if (!p->descends && p->pid != t->self && is_in_family(t, p->parent)) {
                p->descends = found = true;
            }
        }
    }
}

/* Adds the hidden processes in a file /proc/PID/task/TID/children. */
static void add_hidden_in(struct process_table *t, const char *path, pid_t parent)
{
    FILE *file = fopen(path, "re");
    char *word = NULL;
    size_t capacity = 0;

    if (file == NULL) {
        return;
    }
    while (getdelim(&word, &capacity, ' ', file) > 0) {
        const pid_t pid = (pid_t)strtol(word, NULL, 10);

        if (pid > 0 && read_process_of(t, pid).parent == 0) {
            const struct process p = {.pid = pid,
                                      .parent = parent,
                                      .name = DESCENDANTS_UNKNOWN_NAME,
                                      .leads_session = getsid(pid) == pid,
                                      .is_hidden = true};

            (void)add_process(t, p);
        }
    }
    free(word);
    (void)fclose(file);
}

static void add_hidden_children(struct process_table *t, pid_t parent)
{
    char path[PATH_MAX];
    const struct dirent *entry;
    DIR *threads;

    (void)snprintf(path, sizeof(path), "/proc/%d/task", (int)parent);
    threads = opendir(path);
    if (threads == NULL) {
        return;
    }
    while (may_scan(t) && (entry = readdir(threads)) != NULL) {
        (void)snprintf(path, sizeof(path), "/proc/%d/task/%s/children", (int)parent, entry->d_name);
        add_hidden_in(t, path, parent);
    }
    (void)closedir(threads);
}

/* A hidden process can have visible children, and these can have hidden ones again. Returns whether
 * there is a descendant. */
static bool find_descendants(struct process_table *t, int number)
{
    bool has_found = false;
    size_t count;

    add_hidden_children(t, t->self);
    do {
        count = t->count;
        mark_descendants(t, number);
        for (size_t i = 0; i < count && may_scan(t); i++) {
            if (t->at[i].descends && !t->at[i].is_searched) {
                has_found = true;
                t->at[i].is_searched = true;
                add_hidden_children(t, t->at[i].pid);
            }
        }
    } while (t->count > count);
    return has_found;
}

/* Returns the leader of the process group of `p`, if that is a descendant. */
static struct process *find_group_leader(const struct process_table *t, const struct process *p)
{
    struct process *leader = find_process(t, getpgid(p->pid));

    if (t->self != getpid() || leader == NULL || !leader->descends) {
        return NULL;
    }
    return leader;
}

/* The hidden children of a hidden process can be reached only through their group. */
static void mark_hidden_groups(struct process_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        struct process *leader = NULL;

        if (t->at[i].is_hidden) {
            leader = find_group_leader(t, &t->at[i]);
        }
        if (leader != NULL) {
            leader->leads_hidden = true;
        }
    }
}

/* Returns false if permission is denied, or if /proc has other ids than kill(). */
static bool signal_by_id(const struct process_table *t, pid_t id, int number)
{
    if (t->self != getpid()) {
        return false;
    }
    return kill(id, number) == 0 || errno != EPERM;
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
    if (is_in_family(t, read_process(dir_fd, "stat", pid).parent) &&
        syscall(SYS_pidfd_send_signal, dir_fd, number, NULL, 0) != 0 && errno != ESRCH) {
        denied = !signal_by_id(t, pid, number);
    }
    (void)close(dir_fd);
    return !denied;
}

static bool is_in_first_group(const struct process_table *t, const struct process *p)
{
    return t->order.first_group > 0 && t->self == getpid() &&
           getpgid(p->pid) == t->order.first_group;
}

/* Without a descendant in it, the id of the group may belong to others. Returns false if permission
 * is denied. */
static bool signal_first_group(const struct process_table *t, int number)
{
    for (size_t i = 0; i < t->count && may_scan(t); i++) {
        if (t->at[i].descends && is_in_first_group(t, &t->at[i])) {
            return signal_by_id(t, -t->order.first_group, number);
        }
    }
    return true;
}

static bool signal_descendant(const struct process_table *t, const struct process *p, int number)
{
    const struct process *leader = find_group_leader(t, p);

    if (is_in_first_group(t, p)) {
        return true;
    }
    if (p->leads_hidden) {
        return signal_by_id(t, -p->pid, number);
    }
    if (p->pid == t->order.spared && t->self == getpid()) {
        return true;
    }
    if (leader != NULL && leader->leads_hidden) {
        return true; /* it gets the signal with its group */
    }
    if (p->is_hidden) {
        return signal_by_id(t, p->pid, number);
    }
    return signal_one(t, p->pid, number);
}

bool descendants_exist(void)
{
    siginfo_t child;

    return waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0;
}

/* The processes outside of the first group get their signal later, and one after the other. Until
 * then, they must not take the death of a writer for the end of their input. */
static void keep_pipes_open(const struct process_table *t, struct open_pipes *pipes)
{
    for (size_t i = 0; t->order.first_group > 0 && i < t->count && may_scan(t); i++) {
        if (t->at[i].descends && !is_in_first_group(t, &t->at[i])) {
            open_pipes_add(pipes, dirfd(t->proc), t->at[i].pid);
        }
    }
}

static enum descendants_result signal_table(struct process_table *t, int number)
{
    struct open_pipes pipes = {.count = 0};
    enum descendants_result result = DESCENDANTS_SIGNALLED;

    if (!find_descendants(t, number) && descendants_exist()) {
        return DESCENDANTS_HIDDEN;
    }
    /* SIGKILL needs no groups: the orphans become children of this process, for the next call. */
    if (number != SIGKILL) {
        mark_hidden_groups(t);
    }
    keep_pipes_open(t, &pipes);
    if (!signal_first_group(t, number)) {
        result = DESCENDANTS_DENIED;
    }
    for (size_t i = 0; i < t->count && may_scan(t); i++) {
        /* Children continue first, so that no parent finds them stopped. */
        const struct process *p = &t->at[number == SIGCONT ? t->count - 1 - i : i];

        if (p->descends && !signal_descendant(t, p, number)) {
            result = DESCENDANTS_DENIED;
        }
    }
    open_pipes_fini(&pipes);
    return result;
}

enum descendants_result descendants_signal_some(const struct descendants_order *order)
{
    struct process_table t = {.proc = opendir("/proc"), .order = *order};
    enum descendants_result result = DESCENDANTS_HIDDEN;

    if (t.proc == NULL) {
        return result;
    }
    if (read_table(&t)) {
        result = signal_table(&t, order->number);
    }
    free(t.at);
    (void)closedir(t.proc);
    return result;
}

enum descendants_result descendants_signal(int number)
{
    return descendants_signal_some(&(struct descendants_order){.number = number});
}

/* Makes the reaper the root of the table. Returns false if there is none. */
static bool descend_to_reaper(struct process_table *t)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->at[i].is_reaper && t->at[i].parent == t->self) {
            t->self = t->at[i].pid;
            return true;
        }
    }
    return false;
}

static bool is_daemon(const struct process_table *t, const struct process *p)
{
    for (int depth = 0; depth < DEPTH_MAX && p != NULL && p->descends; depth++) {
        if (p->leads_session) {
            return true;
        }
        p = find_process(t, p->parent);
    }
    return false;
}

static bool is_listed(const char *list, const char *name)
{
    char entries[DESCENDANTS_LIST_BYTES + 3];
    char entry[DESCENDANTS_NAME_BYTES + 3];

    (void)snprintf(entries, sizeof(entries), ", %s,", list);
    (void)snprintf(entry, sizeof(entry), ", %s,", name);
    return strstr(entries, entry) != NULL;
}

static void list_name(char list[DESCENDANTS_LIST_BYTES], const char *name)
{
    const size_t len = strlen(list);
    const bool has_room = len + strlen(name) + sizeof(", , ...") <= DESCENDANTS_LIST_BYTES;

    if (is_listed(list, name) || is_listed(list, "...")) {
        return;
    }
    (void)snprintf(list + len, DESCENDANTS_LIST_BYTES - len, "%s%s", len > 0 ? ", " : "",
                   has_room ? name : "...");
}

static void survey_process(const struct process_table *t, const struct process *p,
                           struct descendants_survey *survey)
{
    const char *name = p->name[0] != '\0' ? p->name : DESCENDANTS_UNKNOWN_NAME;
    const bool is_worker = !is_daemon(t, p);

    list_name(survey->all, name);
    if (is_worker) {
        survey->has_worker = true;
    } else {
        list_name(survey->daemons, name);
    }
    /* The last process is named, because the first one is often only a shell. */
    if (is_worker || !survey->has_worker) {
        (void)snprintf(survey->name, sizeof(survey->name), "%s", name);
    }
}

static bool survey_table(struct process_table *t, struct descendants_survey *ret)
{
    if (!descend_to_reaper(t)) {
        return false;
    }
    (void)find_descendants(t, SIGKILL);
    if (!may_scan(t)) {
        return false;
    }
    *ret = (struct descendants_survey){};
    for (const struct process *p = t->at; p < t->at + t->count; p++) {
        if (p->descends && !p->is_zombie) {
            survey_process(t, p, ret);
        }
    }
    return true;
}

bool descendants_survey_job(const struct descendants_guard *guard, struct descendants_survey *ret)
{
    struct process_table t = {.proc = opendir("/proc"), .order.guard = guard};

    if (t.proc == NULL) {
        return false;
    }
    const bool is_complete = read_table(&t) && survey_table(&t, ret);

    free(t.at);
    (void)closedir(t.proc);
    return is_complete;
}

/* Returns false if no child is left. */
static bool reap_children(void)
{
    pid_t pid;

    do {
        pid = waitpid(-1, NULL, WNOHANG);
    } while (pid > 0);
    return pid == 0;
}

bool descendants_kill(uint64_t most_ms)
{
    const uint64_t begin_ms = clock_now_ms();

    while (reap_children()) {
        (void)descendants_signal(SIGKILL);
        if (clock_now_ms() - begin_ms >= most_ms) {
            return false;
        }
        (void)poll(NULL, 0, KILL_AGAIN_MS);
    }
    return true;
}

bool descendants_can_escape(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {{0}};

    if (syscall(SYS_capget, &header, sets) != 0) {
        return false;
    }
    if ((sets[0].effective & CAP_TO_MASK(CAP_KILL)) != 0) {
        return false;
    }
    return (sets[0].permitted & CAP_TO_MASK(CAP_SETUID)) != 0;
}

bool descendants_include(pid_t pid)
{
    for (int depth = 0; depth < DEPTH_MAX && pid > 0; depth++) {
        char path[32];

        (void)snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
        pid = read_process(AT_FDCWD, path, pid).parent;
        if (pid == getpid()) {
            return true;
        }
    }
    return false;
}
