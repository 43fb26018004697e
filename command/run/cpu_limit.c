#include "command/run/cpu_limit.h"

#include <limits.h>
#include <math.h>
#include <sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SLICE_NS = 100000 }; /* the shortest that Linux permits */

/* The first version of struct sched_attr (sched_setattr(2)), which older C libraries lack. */
struct scheduling {
    uint32_t size, policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t runtime_ns, deadline_ns, period_ns;
};

/* Returns the number in a column of a file, counted from 0, or 0 if there is no such number. */
static double read_column(const char *directory, const char *name, int column)
{
    char path[PATH_MAX], text[64];
    char *at = text;
    double number = 0;
    FILE *file;

    if (snprintf(path, sizeof(path), "%s/%s", directory, name) >= (int)sizeof(path)) {
        return 0;
    }
    file = fopen(path, "re");
    if (file == NULL) {
        return 0;
    }
    if (fgets(text, sizeof(text), file) != NULL) {
        for (int i = 0; i <= column; i++) {
            number = strtod(at, &at);
        }
    }
    (void)fclose(file);
    return number;
}

static double read_quota(const char *directory)
{
    double quota_us = read_column(directory, "cpu.max", 0);
    double period_us = read_column(directory, "cpu.max", 1);

    if (quota_us <= 0) { /* version 1 of cgroups has other files */
        quota_us = read_column(directory, "cpu.cfs_quota_us", 0);
        period_us = read_column(directory, "cpu.cfs_period_us", 0);
    }
    if (quota_us <= 0 || period_us <= 0) {
        return INFINITY;
    }
    return quota_us / period_us;
}

/* A container may have its own group at `mount`, so missing directories do not end the search. */
static double find_lowest_quota(const char *mount, const char *group)
{
    char directory[PATH_MAX];
    double lowest = INFINITY;

    (void)snprintf(directory, sizeof(directory), "%s%s", mount, group);
    while (strlen(directory) >= strlen(mount)) {
        const double quota = read_quota(directory);

        lowest = MIN(lowest, quota);
        *strrchr(directory, '/') = '\0';
    }
    return lowest;
}

double cpu_limit_find(void)
{
    FILE *file = fopen("/proc/self/cgroup", "re");
    char line[PATH_MAX];
    double lowest = INFINITY;

    if (file == NULL) {
        return lowest;
    }
    /* Each line is ID:CONTROLLERS:GROUP. That of version 2 names no controllers. */
    while (fgets(line, sizeof(line), file) != NULL) {
        const char *group = strchr(line, '/');
        double quota = INFINITY;

        if (group == NULL) {
            continue;
        }
        line[strcspn(line, "\n")] = '\0';
        if (strncmp(line, "0::", 3) == 0) {
            quota = find_lowest_quota("/sys/fs/cgroup", group);
        } else if (strstr(line, ":cpu:") != NULL || strstr(line, ":cpu,") != NULL) {
            quota = find_lowest_quota("/sys/fs/cgroup/cpu", group);
        }
        lowest = MIN(lowest, quota);
    }
    (void)fclose(file);
    return lowest;
}

/* systemd's SystemCallFilter=~@resources would kill this process for sched_setattr(). The filters
 * of containers return an error instead. */
static bool may_have_deadly_filter(void)
{
    const bool is_in_unit = getenv("INVOCATION_ID") != NULL;

    return is_in_unit && prctl(PR_GET_SECCOMP) != 0;
}

void cpu_limit_shorten_slice(void)
{
    struct scheduling s = {.size = sizeof(s)};

    if (may_have_deadly_filter()) {
        return;
    }
    if (syscall(SYS_sched_getattr, 0, &s, sizeof(s), 0) != 0) {
        return;
    }
    if (s.policy == SCHED_OTHER) {
        s.runtime_ns = SLICE_NS;
        (void)syscall(SYS_sched_setattr, 0, &s, 0);
    }
}
