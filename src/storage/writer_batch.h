/*
 * writer_batch.h - how a writer uses files; internal to the writer.
 * Functions return 0 or the errno of what failed.
 *
 * Threads: the one that writes (writer.state), without the mutex unless stated otherwise.
 */
#ifndef CALLSIGN_STORAGE_WRITER_BATCH_H
#define CALLSIGN_STORAGE_WRITER_BATCH_H

#include "storage/writer.h"

/* Writes `jobs` as one batch, whose records have `bytes` bytes, and commits it. */
int writer_batch_write(struct writer *w, const struct list *jobs, uint64_t bytes);

/* The steps of writer_batch_write(). The first encodes a batch, which must fit in the current
 * segment, into the staging area. The second writes the part that is not on the disk yet. */
void writer_batch_encode(struct writer *w, const struct list *jobs, uint64_t bytes);
int writer_batch_write_rest(struct writer *w);

/* Called with the mutex held: makes the batch, which was written, part of the log. ENOENT: the
 * segment was deleted or replaced, so the batch is lost. */
int writer_batch_commit(struct writer *w);

/* Begins a new generation. The snapshot that replaces the log must be on the disk. */
int writer_batch_reset(struct writer *w, const struct writer_job *job);

/* Writes the watermark. Runs in the writer's thread, even while the core thread writes a batch. */
int writer_batch_mark(struct writer *w);

/* Called with the mutex held. */
void writer_batch_add_segment(struct writer *w, const struct recovery_segment *segment);

/* --- Between writer.c, writer_batch.c and writer_aio.c; with the mutex ---------- */

/* Notes that the watermark has to be written. */
void writer_note_dirty(struct writer *w);

/* Reports `jobs` with this errno or 0. The writer is idle afterwards. */
void writer_finish(struct writer *w, struct list *jobs, int error);

/* Called in the core thread. If the writer is idle, begins the queued jobs, here or in the writer's
 * thread. The mutex is released meanwhile. */
void writer_aio_go(struct writer *w);

/* In the core thread: completes a write by io_submit if it has ended. */
void writer_aio_reap(struct writer *w);

uint64_t writer_now_us(void);

#endif
