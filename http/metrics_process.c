#include "http/metrics_process.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/log.h"

static void put_head(struct buf *out, const char *name, const char *type, const char *help)
{
    buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void put_cpu(struct buf *out)
{
    struct timespec t;

    if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t) != 0) {
        return;
    }
    put_head(out, "process_cpu_seconds_total", "counter", "CPU time of the process.");
    buf_printf(out, "process_cpu_seconds_total %lld.%06ld\n", (long long)t.tv_sec,
               t.tv_nsec / 1000);
}

/* Reads the first `n` numbers of a file in /proc; false if it has fewer. */
static bool read_numbers(const char *path, const char *start_after, uint64_t *ret, unsigned n)
{
    char text[1024];
    const char *at = text;
    FILE *f = fopen(path, "re");
    size_t len = 0;

    if (f != NULL) {
        len = fread(text, 1, sizeof text - 1, f);
        (void)fclose(f);
    }
    text[len] = '\0';
    if (start_after != NULL) {
        at = strrchr(text, start_after[0]);
        if (at == NULL) {
            return false;
        }
        at++;
        at += strspn(at, " RSDTtZXI"); /* skips spaces and the letter of the process state */
    }
    for (unsigned i = 0; i < n; i++) {
        char *end;

        ret[i] = (uint64_t)strtoll(at, &end, 10);
        if (end == at) {
            return false;
        }
        at = end;
    }
    return true;
}

/* Converts the start time of the process from seconds since boot to seconds since 1970. The result
 * changes only if the wall clock was set, because Prometheus would mistake a rounding difference
 * for a restart. */
static int64_t start_time(double start_s)
{
    enum { SET_S = 10 };
    static _Atomic int64_t kept;
    struct timespec boot, wall;
    int64_t started_s, kept_s = atomic_load(&kept);

    (void)clock_gettime(CLOCK_BOOTTIME, &boot);
    (void)clock_gettime(CLOCK_REALTIME, &wall);
    started_s = (int64_t)((double)(wall.tv_sec - boot.tv_sec) + start_s);
    if (llabs(started_s - kept_s) >= SET_S) {
        /* If another thread has just done the same, its value is used. */
        if (atomic_compare_exchange_strong(&kept, &kept_s, started_s)) {
            return started_s;
        }
    }
    return kept_s;
}

/* See proc(5): statm counts pages, stat has the start time in ticks since boot. */
static void put_memory_and_start(struct buf *out)
{
    enum { RESIDENT = 1, START = 18, STAT_NUMBERS = 19 };
    uint64_t statm[2], stat[STAT_NUMBERS];

    if (read_numbers("/proc/self/statm", NULL, statm, 2)) {
        put_head(out, "process_resident_memory_bytes", "gauge", "Resident memory.");
        buf_printf(out, "process_resident_memory_bytes %" PRIu64 "\n",
                   statm[RESIDENT] * (uint64_t)sysconf(_SC_PAGESIZE));
    }
    if (read_numbers("/proc/self/stat", ")", stat, STAT_NUMBERS)) {
        put_head(out, "process_start_time_seconds", "gauge", "Start, in seconds since 1970.");
        buf_printf(out, "process_start_time_seconds %" PRId64 "\n",
                   start_time((double)stat[START] / (double)sysconf(_SC_CLK_TCK)));
    }
}

static void put_files(struct buf *out)
{
    struct rlimit limit;
    uint64_t open_files = 0;
    DIR *dir = opendir("/proc/self/fd");

    if (dir != NULL) {
        for (const struct dirent *e = readdir(dir); e != NULL; e = readdir(dir)) {
            if (e->d_name[0] != '.') {
                open_files++;
            }
        }
        (void)closedir(dir);
        put_head(out, "process_open_fds", "gauge", "Open file descriptors.");
        buf_printf(out, "process_open_fds %" PRIu64 "\n",
                   open_files - 1); /* without the descriptor of the directory itself */
    }
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        put_head(out, "process_max_fds", "gauge", "Limit of open file descriptors.");
        buf_printf(out, "process_max_fds %" PRIu64 "\n", (uint64_t)limit.rlim_cur);
    }
}

void metrics_process_put(struct buf *out)
{
    put_cpu(out);
    put_memory_and_start(out);
    put_files(out);
    put_head(out, "callsign_log_lines_dropped_total", "counter",
             "Log lines dropped because they were not read in time.");
    buf_printf(out, "callsign_log_lines_dropped_total %" PRIu64 "\n", log_dropped());
}
