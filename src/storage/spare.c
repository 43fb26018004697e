#include "storage/spare.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "storage/recovery.h"

enum {
    /* Zeros are written in pieces with pauses. This lowers the 99th percentile of writes to the log
     * from 1,000 us to 160 us. */
    ZEROS_BYTES = 128 * 1024,
    PAUSE_US = 500,
    /* Interval of attempts while the disk is full. */
    RETRY_MS = 200,
};

void spare_init(struct spare *s, int dir, const struct sector_owner *owner, uint64_t segment_bytes,
                uint64_t next_number)
{
    int rv;

    *s = (struct spare){
        .dir = dir,
        .owner = *owner,
        .segment_bytes = segment_bytes,
        .state = SPARE_WANTED,
        .number = next_number,
        .wanted_bytes = segment_bytes,
    };
    rv = pthread_mutex_init(&s->mutex, NULL);
    CHECK(rv == 0);
    thread_cond_init(&s->changed);
}

void spare_adopt(struct spare *s, const struct logfmt_segment *segment)
{
    CHECK(!s->running && segment->number == s->number);
    s->ready = *segment;
    s->state = SPARE_READY;
}

void spare_fini(struct spare *s)
{
    CHECK(!s->running);
    (void)pthread_cond_destroy(&s->changed);
    (void)pthread_mutex_destroy(&s->mutex);
}

/* --- Preparing ---------------------------------------------------------------- */

/* Called with the mutex held: waits for `us`, or until `*hurry` is set or the thread has to end. */
static void pause_for(struct spare *s, long us, const bool *hurry)
{
    const struct timespec until = clock_deadline((uint64_t)us);

    while (!s->stopping && !*hurry) {
        if (pthread_cond_timedwait(&s->changed, &s->mutex, &until) == ETIMEDOUT) {
            return;
        }
    }
}

static void pause_filling(struct spare *s)
{
    (void)pthread_mutex_lock(&s->mutex);
    if (s->running) {
        pause_for(s, PAUSE_US, &s->awaited);
    }
    (void)pthread_mutex_unlock(&s->mutex);
}

static int write_zeros(int fd, struct spare *s, const struct logfmt_segment *segment,
                       const uint8_t *zeros)
{
    int rv = 0;

    for (uint64_t at = DISK_BLOCK_BYTES; at < segment->bytes && rv == 0; at += ZEROS_BYTES) {
        uint64_t left = segment->bytes - at;

        rv = disk_write(fd, zeros, (size_t)MIN(left, ZEROS_BYTES), at);
        pause_filling(s);
    }
    return rv;
}

static int fill(int fd, struct spare *s, const struct logfmt_segment *segment)
{
    uint8_t *block = disk_alloc(ZEROS_BYTES);
    int rv = disk_reserve(fd, segment->bytes);

    memset(block, 0, ZEROS_BYTES);
    if (rv == 0 && !disk_copies_on_write(fd)) {
        rv = write_zeros(fd, s, segment, block);
    }
    if (rv == 0) {
        logfmt_segment_encode(block, &s->owner, segment);
        rv = disk_write(fd, block, DISK_BLOCK_BYTES, 0);
    }
    free(block);
    if (rv != 0) {
        return rv;
    }
    return disk_sync(fd); /* one sync for all writes */
}

static int prepare(struct spare *s, struct logfmt_segment *segment)
{
    char name[DISK_NAME_MAX];
    char tmp[DISK_NAME_MAX + 4];
    int fd = -1;
    ssize_t got;
    int rv;

    got = getrandom(&segment->nonce, sizeof segment->nonce, 0);
    CHECK(got == sizeof segment->nonce);
    recovery_segment_name(segment->number, name);
    (void)snprintf(tmp, sizeof tmp, "tmp-%s", name);
    rv = disk_open_direct(s->dir, tmp, O_CREAT | O_TRUNC, &fd);
    if (rv == 0) {
        rv = fill(fd, s, segment);
        (void)close(fd);
        if (rv == 0 && renameat(s->dir, tmp, s->dir, name) != 0) {
            rv = errno;
        }
        if (rv != 0) {
            (void)unlinkat(s->dir, tmp, 0);
        }
    }
    if (rv != 0) {
        return rv;
    }
    return disk_sync(s->dir);
}

/* Called with the mutex held; releases it temporarily. */
static void prepare_wanted(struct spare *s)
{
    struct logfmt_segment segment = {.number = s->number, .bytes = s->wanted_bytes};
    int rv;

    CHECK(s->state == SPARE_WANTED);
    (void)pthread_mutex_unlock(&s->mutex);
    rv = prepare(s, &segment);
    (void)pthread_mutex_lock(&s->mutex);
    s->lacks_space = disk_is_full(rv);
    if (rv == 0) {
        s->ready = segment;
        s->state = SPARE_READY;
    } else if (!s->lacks_space) {
        s->error = rv;
        s->state = SPARE_FAILED;
    }
    (void)pthread_cond_broadcast(&s->changed);
}

static void *run(void *arg)
{
    static const bool never = false;
    struct spare *s = arg;

    (void)pthread_mutex_lock(&s->mutex);
    while (!s->stopping) {
        if (s->state != SPARE_WANTED) {
            (void)pthread_cond_wait(&s->changed, &s->mutex);
            continue;
        }
        if (s->lacks_space) {
            pause_for(s, RETRY_MS * 1000L, &never);
        }
        if (!s->stopping) {
            prepare_wanted(s);
        }
    }
    (void)pthread_mutex_unlock(&s->mutex);
    return NULL;
}

void spare_start(struct spare *s)
{
    CHECK(!s->running);
    s->running = true;
    s->stopping = false;
    thread_start(&s->thread, run, s);
}

void spare_stop(struct spare *s)
{
    int rv;

    if (!s->running) {
        return;
    }
    (void)pthread_mutex_lock(&s->mutex);
    s->stopping = true;
    (void)pthread_cond_broadcast(&s->changed);
    (void)pthread_mutex_unlock(&s->mutex);
    rv = pthread_join(s->thread, NULL);
    CHECK(rv == 0);
    s->running = false;
}

/* --- Taking --------------------------------------------------------------------- */

/* Called with the mutex held: waits until the segment is ready or has failed. */
static int await(struct spare *s, uint64_t bytes_min)
{
    for (;;) {
        if (s->state == SPARE_READY && s->ready.bytes < bytes_min) {
            /* The segment is too small for this batch. Prepare a larger one with the same name. */
            s->wanted_bytes = bytes_min;
            s->state = SPARE_WANTED;
            (void)pthread_cond_broadcast(&s->changed);
        }
        if (s->state == SPARE_READY) {
            return 0;
        }
        if (s->state == SPARE_FAILED) {
            return s->error;
        }
        if (s->canceled && s->lacks_space) {
            return ECANCELED;
        }
        if (s->running) {
            s->awaited = true;
            (void)pthread_cond_broadcast(&s->changed);
            (void)pthread_cond_wait(&s->changed, &s->mutex);
            s->awaited = false;
            continue;
        }
        prepare_wanted(s);
        if (s->lacks_space) {
            return ENOSPC;
        }
    }
}

int spare_take(struct spare *s, uint64_t bytes_min, struct logfmt_segment *ret_segment, int *ret_fd)
{
    struct logfmt_segment segment = {0};
    char name[DISK_NAME_MAX];
    int rv;

    (void)pthread_mutex_lock(&s->mutex);
    rv = await(s, bytes_min);
    if (rv == 0) {
        segment = s->ready;
        s->number++;
        s->wanted_bytes = s->segment_bytes;
        s->state = SPARE_WANTED;
        (void)pthread_cond_broadcast(&s->changed);
    }
    (void)pthread_mutex_unlock(&s->mutex);
    if (rv != 0) {
        return rv;
    }
    recovery_segment_name(segment.number, name);
    rv = disk_open_direct(s->dir, name, O_DSYNC, ret_fd);
    if (rv == 0) {
        *ret_segment = segment;
    }
    return rv;
}

bool spare_give_back(struct spare *s)
{
    char name[DISK_NAME_MAX];
    bool given = false;

    (void)pthread_mutex_lock(&s->mutex);
    if (s->state == SPARE_READY) {
        recovery_segment_name(s->number, name);
        given = unlinkat(s->dir, name, 0) == 0;
        s->state = SPARE_WANTED;
        s->lacks_space = true;
        (void)pthread_cond_broadcast(&s->changed);
    }
    (void)pthread_mutex_unlock(&s->mutex);
    return given;
}

int spare_await_space(struct spare *s)
{
    int rv = 0;

    if (spare_give_back(s)) {
        return 0;
    }
    (void)pthread_mutex_lock(&s->mutex);
    if (s->running) {
        pause_for(s, RETRY_MS * 1000L, &s->canceled);
        if (s->canceled) {
            rv = ECANCELED;
        }
    } else {
        rv = ENOSPC;
    }
    (void)pthread_mutex_unlock(&s->mutex);
    return rv;
}

void spare_cancel(struct spare *s)
{
    (void)pthread_mutex_lock(&s->mutex);
    s->canceled = true;
    (void)pthread_cond_broadcast(&s->changed);
    (void)pthread_mutex_unlock(&s->mutex);
}

bool spare_lacks_space(struct spare *s)
{
    bool lacks_space;

    (void)pthread_mutex_lock(&s->mutex);
    lacks_space = s->lacks_space;
    (void)pthread_mutex_unlock(&s->mutex);
    return lacks_space;
}
