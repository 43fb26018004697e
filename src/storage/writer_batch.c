/*
 * writer_batch.c - how a writer uses files; see writer.h.
 */
#include "storage/writer_batch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"

/* A staging area that has grown beyond this size is freed after the write. */
enum { STAGING_KEEP_BYTES = 4 * WRITER_BATCH_BYTES };

/* --- The segments in use ------------------------------------------------------- */

/* Called with the mutex held. */
void writer_batch_add_segment(struct writer *w, const struct recovery_segment *segment)
{
    w->segments = mem_resize(w->segments, w->n_segments + 1, sizeof *w->segments);
    w->segments[w->n_segments++] = *segment;
    w->stats.segments++;
    w->stats.log_bytes += segment->bytes;
}

/* Called with the mutex held: removes the first `n` segments from the list and returns their
 * numbers, which the caller frees. */
static uint64_t *take_segments(struct writer *w, size_t n)
{
    uint64_t *numbers = mem_alloc(n * sizeof *numbers);

    for (size_t i = 0; i < n; i++) {
        numbers[i] = w->segments[i].number;
        w->stats.log_bytes -= w->segments[i].bytes;
    }
    w->stats.segments -= n;
    w->n_segments -= n;
    if (w->n_segments > 0) {
        memmove(w->segments, w->segments + n, w->n_segments * sizeof *w->segments);
    }
    return numbers;
}

/* Deletes the oldest segment first, so that a crash leaves no gap. */
static int remove_segments(struct writer *w, const uint64_t *numbers, size_t n)
{
    int rv = 0;

    for (size_t i = 0; i < n && rv == 0; i++) {
        rv = recovery_segment_remove(w->dir, numbers[i]);
    }
    if (n == 0 || rv != 0) {
        return rv;
    }
    return disk_sync(w->dir);
}

int writer_keep_from(struct writer *w, uint64_t index)
{
    uint64_t *numbers = NULL;
    size_t n;
    int rv;

    (void)pthread_mutex_lock(&w->mutex);
    /* Finds the last segment with `low` not above `index`. It and the later ones contain all
     * entries from `index` on. */
    n = 0;
    for (size_t i = 0; i < w->n_segments; i++) {
        if (w->segments[i].low <= index) {
            n = i;
        }
    }
    if (n > 0) {
        numbers = take_segments(w, n);
    }
    (void)pthread_mutex_unlock(&w->mutex);
    rv = remove_segments(w, numbers, n);
    free(numbers);
    return rv;
}

/* Whether the segment with this number is part of the log. */
static bool is_listed(struct writer *w, uint64_t number)
{
    bool listed = false;

    (void)pthread_mutex_lock(&w->mutex);
    for (size_t i = 0; i < w->n_segments && !listed; i++) {
        listed = w->segments[i].number == number;
    }
    (void)pthread_mutex_unlock(&w->mutex);
    return listed;
}

/* Returns the numbers of all segments in an array that the caller frees. */
static uint64_t *list_segments(struct writer *w, size_t *ret_n)
{
    uint64_t *numbers;

    (void)pthread_mutex_lock(&w->mutex);
    numbers = mem_alloc(w->n_segments * sizeof *numbers + 1);
    for (size_t i = 0; i < w->n_segments; i++) {
        numbers[i] = w->segments[i].number;
    }
    *ret_n = w->n_segments;
    (void)pthread_mutex_unlock(&w->mutex);
    return numbers;
}

int writer_find_missing(struct writer *w, char *ret_name)
{
    size_t n;
    uint64_t *numbers = list_segments(w, &n);
    int rv = 0;

    for (size_t i = 0; i < n && rv == 0; i++) {
        struct stat st;

        recovery_segment_name(numbers[i], ret_name);
        if (fstatat(w->dir, ret_name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
            rv = errno;
        }
        if (rv == ENOENT && !is_listed(w, numbers[i])) {
            rv = 0; /* the writer has just removed it */
        }
    }
    free(numbers);
    return rv;
}

static void leave_segment(struct writer *w)
{
    if (w->fd >= 0) {
        (void)close(w->fd);
        w->fd = -1;
    }
}

static int enter_segment(struct writer *w, uint64_t batch_bytes)
{
    struct recovery_segment info;
    int rv;

    leave_segment(w);
    rv = spare_take(&w->spare, DISK_BLOCK_BYTES + batch_bytes, &w->segment, &w->fd);
    if (rv != 0) {
        return rv;
    }
    w->fd_direct = disk_is_direct(w->fd);
    w->offset = DISK_BLOCK_BYTES;
    info = (struct recovery_segment){
        .number = w->segment.number,
        .nonce = w->segment.nonce,
        .bytes = w->segment.bytes,
        .generation = w->position.generation,
        .low = w->position.next_index,
    };
    (void)pthread_mutex_lock(&w->mutex);
    writer_batch_add_segment(w, &info);
    (void)pthread_mutex_unlock(&w->mutex);
    return 0;
}

/* --- The watermark ----------------------------------------------------------------------- */

int writer_batch_mark(struct writer *w)
{
    uint64_t values[PAIR_VALUES] = {0};

    (void)pthread_mutex_lock(&w->mutex);
    values[RECOVERY_MARK_BALLOT] = w->ballot;
    values[RECOVERY_MARK_SEQUENCE] = w->sequence;
    values[RECOVERY_MARK_GENERATION] = w->position.generation;
    w->mark_dirty = false;
    w->stats.marks++;
    (void)pthread_mutex_unlock(&w->mutex);
    return pair_store_turn(&w->mark, values);
}

/* --- Batches -------------------------------------------------------------------------- */

static void reserve_staging(struct writer *w, size_t bytes)
{
    if (bytes > w->staging_bytes) {
        free(w->staging);
        w->staging_bytes = MAX(bytes, WRITER_BATCH_BYTES);
        w->staging = disk_alloc(w->staging_bytes);
    }
}

static void release_staging(struct writer *w)
{
    if (w->staging_bytes > STAGING_KEEP_BYTES) {
        free(w->staging);
        w->staging = NULL;
        w->staging_bytes = 0;
    }
}

static uint8_t *encode_append(uint8_t *at, struct logfmt_position *position,
                              const struct writer_job *job)
{
    CHECK(job->index == position->next_index);
    for (unsigned i = 0; i < job->n; i++) {
        const struct raft_entry *e = &job->entries[i];
        struct logfmt_record record = {
            .index = position->next_index,
            .term = e->term,
            .type = (enum logfmt_type)e->type,
            .len = (uint32_t)e->buf.len,
            .payload = e->buf.base,
        };

        at += logfmt_record_encode(at, position, &record);
    }
    return at;
}

/* Returns the lowest index in the records. */
static uint64_t encode_jobs(struct writer *w, const struct list *jobs, uint64_t bytes,
                            struct logfmt_batch *batch)
{
    struct logfmt_position *after = &w->pending.after;
    uint8_t *at = w->staging + LOGFMT_BATCH_HEAD_BYTES;
    uint64_t low = UINT64_MAX;

    *after = w->position;
    *batch = (struct logfmt_batch){.nonce = w->segment.nonce, .records_bytes = (uint32_t)bytes};
    for (const struct list *l = jobs->next; l != jobs; l = l->next) {
        const struct writer_job *job = LIST_ENTRY(l, struct writer_job, link);
        struct logfmt_record truncation = {.index = job->index, .type = LOGFMT_TRUNCATE};

        if (job->kind == WRITER_APPEND) {
            at = encode_append(at, after, job);
            batch->n_records += job->n;
        } else if (job->kind == WRITER_TRUNCATE) {
            at += logfmt_record_encode(at, after, &truncation);
            batch->n_records++;
        } else {
            continue;
        }
        low = MIN(job->index, low);
    }
    CHECK(at == w->staging + LOGFMT_BATCH_HEAD_BYTES + bytes);
    return low;
}

void writer_batch_encode(struct writer *w, const struct list *jobs, uint64_t bytes)
{
    size_t padded = (size_t)logfmt_batch_bytes(bytes);
    struct logfmt_batch batch;
    uint64_t low;

    CHECK(w->fd >= 0 && w->offset + padded <= w->segment.bytes);
    reserve_staging(w, padded);
    w->pending = (struct writer_pending){.bytes = padded, .began_us = writer_now_us()};
    low = encode_jobs(w, jobs, bytes, &batch);
    (void)pthread_mutex_lock(&w->mutex);
    batch.ballot = w->ballot;
    (void)pthread_mutex_unlock(&w->mutex);
    logfmt_batch_encode(w->staging, &w->position, &w->pending.after, &batch);
    memset(w->staging + LOGFMT_BATCH_HEAD_BYTES + bytes, 0,
           padded - LOGFMT_BATCH_HEAD_BYTES - (size_t)bytes);
    w->pending.low = low;
    w->pending.records = batch.n_records;
}

int writer_batch_write_rest(struct writer *w)
{
    size_t put = w->pending.put - w->pending.put % DISK_BLOCK_BYTES;
    int rv;

    do {
        rv = disk_write(w->fd, w->staging + put, w->pending.bytes - put, w->offset + put);
        if (!disk_is_full(rv)) {
            break;
        }
        rv = spare_await_space(&w->spare);
    } while (rv == 0);
    w->fd_direct = disk_is_direct(w->fd);
    return rv;
}

static bool segment_is_linked(const struct writer *w)
{
    char name[DISK_NAME_MAX];

    if (disk_has_links(w->fd)) {
        return true;
    }
    recovery_segment_name(w->segment.number, name);
    return disk_is_linked(w->dir, name, w->fd);
}

int writer_batch_commit(struct writer *w)
{
    const struct writer_pending *p = &w->pending;
    uint64_t now_us = writer_now_us();

    if (!segment_is_linked(w)) {
        return ENOENT;
    }
    w->sequence = w->position.sequence;
    w->position = p->after;
    w->offset += p->bytes;
    release_staging(w);
    if (p->low < w->segments[w->n_segments - 1].low) {
        w->segments[w->n_segments - 1].low = p->low;
    }
    writer_note_dirty(w);
    w->stats.batches++;
    w->stats.records += p->records;
    w->stats.bytes += p->bytes;
    histogram_add(&w->stats.write, 1000 * (now_us - p->began_us));
    if (now_us - p->began_us > w->stats.write_us_max) {
        w->stats.write_us_max = now_us - p->began_us;
    }
    return 0;
}

int writer_batch_write(struct writer *w, const struct list *jobs, uint64_t bytes)
{
    size_t padded = (size_t)logfmt_batch_bytes(bytes);
    int rv = 0;

    if (w->fd < 0 || w->offset + padded > w->segment.bytes) {
        rv = enter_segment(w, padded);
    }
    if (rv == 0) {
        writer_batch_encode(w, jobs, bytes);
        rv = writer_batch_write_rest(w);
    }
    if (rv == 0) {
        (void)pthread_mutex_lock(&w->mutex);
        rv = writer_batch_commit(w);
        (void)pthread_mutex_unlock(&w->mutex);
    }
    return rv;
}

/* Writes the watermark before it removes the old log: once the watermark names the new generation,
 * a recovery notices if the snapshot is missing. */
int writer_batch_reset(struct writer *w, const struct writer_job *job)
{
    uint64_t *numbers;
    size_t n;
    int rv;

    leave_segment(w);
    (void)pthread_mutex_lock(&w->mutex);
    w->position.generation = job->generation;
    w->position.next_index = job->index;
    w->position.last_term = 0;
    w->position.chain = 0;
    (void)pthread_mutex_unlock(&w->mutex);
    do {
        rv = writer_batch_mark(w);
        if (!disk_is_full(rv)) {
            break;
        }
        rv = spare_await_space(&w->spare);
    } while (rv == 0);
    if (rv != 0) {
        return rv;
    }
    (void)pthread_mutex_lock(&w->mutex);
    n = w->n_segments;
    numbers = take_segments(w, n);
    (void)pthread_mutex_unlock(&w->mutex);
    rv = remove_segments(w, numbers, n);
    free(numbers);
    return rv;
}
