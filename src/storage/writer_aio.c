/*
 * writer_aio.c - writes by io_submit, from the core thread; see writer.h.
 *
 *   IDLE --begin--> IN_AIO --reap: all written, or failed--> IDLE
 *                      \--reap: ended early--> UNFINISHED --the thread--> IDLE
 */
#include <errno.h>
#include <sys/param.h>

#include "base/check.h"
#include "storage/writer_batch.h"

/* Called with the mutex held. Returns whether io_submit may write all queued jobs, and if so sets
 * *ret_bytes to the size of their records. */
static bool can_use_aio(const struct writer *w, uint64_t now_us, uint64_t *ret_bytes)
{
    uint64_t bytes = 0;

    if (w->aio.fd < 0 || !w->fd_direct || w->failed != 0 || now_us < w->aio_after_us) {
        return false;
    }
    for (const struct list *l = w->queue.next; l != &w->queue; l = l->next) {
        const struct writer_job *job = LIST_ENTRY(l, struct writer_job, link);

        if (job->kind != WRITER_APPEND && job->kind != WRITER_TRUNCATE) {
            return false;
        }
        bytes += job->bytes;
        if (bytes > WRITER_AIO_BYTES_MAX) {
            return false;
        }
    }
    *ret_bytes = bytes;
    return w->fd >= 0 && w->offset + logfmt_batch_bytes(bytes) <= w->segment.bytes;
}

static void pause_aio(struct writer *w, uint64_t now_us, uint64_t pause_us)
{
    w->aio_pause_us = MIN(pause_us, WRITER_AIO_PAUSE_MAX_US);
    w->aio_after_us = now_us + w->aio_pause_us;
}

/* Pauses the use of io_submit after a slow call. This limits slow calls to a tenth of the core
 * thread's time, and to almost none if every call is slow. */
static void pause_aio_if_slow(struct writer *w, uint64_t now_us, uint64_t took_us)
{
    if (took_us <= WRITER_AIO_SLOW_US) {
        w->aio_pause_us = 0;
    } else {
        pause_aio(w, now_us, took_us * 10 + w->aio_pause_us * 2);
    }
}

/* Begins to write the queued jobs, and returns false if that fails. Called with the mutex held;
 * releases it temporarily. That is safe, because `state` reserves the log for this thread, and only
 * this thread adds to the queue. */
static bool begin(struct writer *w, uint64_t bytes, uint64_t now_us)
{
    uint64_t submit_us;
    uint64_t took_us;
    int rv;

    w->state = WRITER_IN_AIO;
    w->busy_since_us = now_us;
    list_splice_back(&w->writing, &w->queue);
    (void)pthread_mutex_unlock(&w->mutex);
    writer_batch_encode(w, &w->writing, bytes);
    submit_us = writer_now_us();
    rv = aio_write(&w->aio, w->fd, w->staging, w->pending.bytes, w->offset);
    took_us = writer_now_us() - submit_us;
    (void)pthread_mutex_lock(&w->mutex);
    pause_aio_if_slow(w, submit_us + took_us, took_us);
    if (rv != 0) {
        pause_aio(w, submit_us + took_us, WRITER_AIO_PAUSE_MAX_US);
        w->state = WRITER_IDLE;
        w->busy_since_us = 0;
        list_splice_back(&w->queue, &w->writing);
    }
    return rv == 0;
}

void writer_aio_go(struct writer *w)
{
    uint64_t now_us = writer_now_us();
    uint64_t bytes;

    if (list_empty(&w->queue) || w->state != WRITER_IDLE) {
        return;
    }
    if (can_use_aio(w, now_us, &bytes) && begin(w, bytes, now_us)) {
        return;
    }
    (void)pthread_cond_signal(&w->changed);
}

/* Whether the thread may write the same bytes again after this result of a write. */
static bool may_retry(int64_t result)
{
    return result >= 0 || result == -EAGAIN || result == -EINTR || result == -EINVAL ||
           disk_is_full((int)-result);
}

/* Called with the mutex held. */
static void end(struct writer *w, int64_t result)
{
    if (result == (int64_t)w->pending.bytes) {
        w->stats.aio_batches++;
        writer_finish(w, &w->writing, writer_batch_commit(w));
    } else if (may_retry(result)) {
        /* Not a failure: the thread writes the rest of the same batch. */
        w->pending.put = (size_t)MAX(result, 0);
        w->state = WRITER_UNFINISHED;
        pause_aio(w, writer_now_us(), WRITER_AIO_PAUSE_MAX_US);
        (void)pthread_cond_signal(&w->changed);
    } else {
        writer_finish(w, &w->writing, (int)-result);
    }
}

void writer_aio_reap(struct writer *w)
{
    int64_t result;

    if (aio_end(&w->aio, &result)) {
        CHECK(w->state == WRITER_IN_AIO);
        end(w, result);
    }
}
