#include "pace.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>

#include "clock.h"

enum {
    DURATION_MAX_US = 60 * 1000 * 1000,
    PAUSE_MAX_US = 50000, /* a piece may be slow because the process did not run */
    PAUSE_STEP_US = 4000, /* how often a pause checks whether it must end */
    /* The latency of a disk is high if each of the first pieces takes this long. */
    HIGH_LATENCY_US = 8000,
    HIGH_LATENCY_PIECES = 8,
};

static bool must_hurry(const struct pace *p, uint64_t offset)
{
    const bool has_high_latency =
        p->pieces >= HIGH_LATENCY_PIECES && p->fastest_us >= HIGH_LATENCY_US;

    if (has_high_latency || clock_now_us() >= p->end_us) {
        return true;
    }
    return p->is_urgent(p->data, offset);
}

static void pause_after_piece(struct pace *p, uint64_t offset)
{
    uint64_t now_us = clock_now_us();
    const uint64_t took_us = now_us - p->began_us;
    const uint64_t until_us = now_us + MIN(took_us * p->pause_percent / 100, PAUSE_MAX_US);

    p->pieces++;
    p->fastest_us = MIN(p->fastest_us, took_us);
    while (now_us < until_us && !must_hurry(p, offset)) {
        (void)usleep((useconds_t)MIN(until_us - now_us, PAUSE_STEP_US));
        now_us = clock_now_us();
    }
}

static long count_blocks_read(void)
{
    struct rusage usage = {.ru_inblock = 0};

    (void)getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_inblock;
}

void pace_init(struct pace *p, unsigned pause_percent, void *data, pace_urgent_cb is_urgent)
{
    *p = (struct pace){
        .pause_percent = pause_percent,
        .is_urgent = is_urgent,
        .data = data,
        .end_us = clock_now_us() + DURATION_MAX_US,
        .fastest_us = UINT64_MAX,
    };
}

int pace_push(struct pace *p, int fd, uint64_t offset)
{
    const unsigned flags =
        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
    const uint64_t end = offset - offset % PACE_PIECE_BYTES;

    if (p == NULL || end <= p->pushed || must_hurry(p, offset)) {
        return 0;
    }
    /* Without flags, the call fails only if the kernel or a sandbox does not offer it. */
    if (sync_file_range(fd, 0, 0, 0) != 0) {
        return 0;
    }
    p->began_us = clock_now_us();
    if (sync_file_range(fd, (off_t)p->pushed, (off_t)(end - p->pushed), flags) != 0) {
        return errno;
    }
    p->pushed = end;
    pause_after_piece(p, offset);
    return 0;
}

void pace_begin_read(struct pace *p, int fd, uint64_t offset)
{
    if (p == NULL) {
        return;
    }
    /* Read-ahead would queue megabytes, and keep the disk busy during the pause. */
    (void)posix_fadvise(fd, 0, 0, must_hurry(p, offset) ? POSIX_FADV_NORMAL : POSIX_FADV_RANDOM);
    p->blocks_read = count_blocks_read();
    p->began_us = clock_now_us();
}

void pace_end_read(struct pace *p, uint64_t offset)
{
    if (p != NULL && count_blocks_read() != p->blocks_read) {
        pause_after_piece(p, offset);
    }
}
