/*
 * writer.h - writes the log, from two threads.
 *
 *   submit --> queue --+--> the core thread: encoded here, io_submit ------+--> done --> collect
 *                      +--> the writer's thread: the rest, or all jobs if -+
 *                           the kernel refuses io_submit
 *
 * All jobs that are submitted during a write are written together by the next one: one batch, one
 * synced write (group commit). The core thread writes a batch of usual size by io_submit (aio.h),
 * if it fits in the current segment. That takes about 15 us, and there is no need to wake another
 * thread. The writer's thread does the rest: larger batches, new segments, resets, and writes that
 * io_submit refused or did not complete. It also writes everything for some time after io_submit
 * has blocked the core thread: for ten times as long, and longer each time in a row
 * (docs/decisions/0031-aio.md).
 *
 * The durable watermark (recovery.h) names a batch that is definitely on the disk. The thread
 * writes it after MARK_IDLE_MS without a write, and every MARK_INTERVAL_MS under load. So after a
 * crash, the watermark does not cover the batches of at most that time.
 *
 * Invariants
 *   1. Jobs are done and reported in the order of submission.
 *   2. If a job is reported with status 0, it and all earlier jobs are on the disk.
 *   3. After the first failure nothing more is written, and every job fails.
 *   4. The bytes after the last batch of the current segment are zero or belong to a write that was
 *      not reported.
 *   5. One batch is written at a time. `state` says which thread writes it, and changes under the
 *      mutex. Only that thread uses the position, the segment and the staging area.
 *
 * A full disk is not a failure: jobs wait until the next segment was prepared, or until
 * writer_cancel().
 *
 * Threads: writer_submit, writer_go, writer_collect, writer_start, writer_stop and the life of the
 * object belong to one thread, the core; writer_keep_from and writer_find_missing may run in
 * another; writer_stats anywhere.
 * Memory: the batch being written, usually at most 1 MiB. Disk: see spare.h.
 */
#ifndef CALLSIGN_STORAGE_WRITER_H
#define CALLSIGN_STORAGE_WRITER_H

#include <pthread.h>
#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "storage/aio.h"
#include "storage/pair.h"
#include "storage/recovery.h"
#include "storage/spare.h"
#include "storage/storage.h"

enum {
    WRITER_MARK_IDLE_MS = 20,
    WRITER_MARK_INTERVAL_MS = 200,
    /* Size up to which jobs are added to one batch. */
    WRITER_BATCH_BYTES = 1024 * 1024,
    /* The core thread encodes at most this many bytes of records in one batch. Their checksums and
     * copies take about 30 us. */
    WRITER_AIO_BYTES_MAX = 64 * 1024,
    /* An io_submit that takes longer was blocked: by the journal of the file system, by another
     * process on the same core, or because the file system has no asynchronous writes. */
    WRITER_AIO_SLOW_US = 300,
    WRITER_AIO_PAUSE_MAX_US = 1000000,
    WRITER_WHY_MAX = 256,
};

enum writer_kind {
    WRITER_APPEND,   /* appends `entries` */
    WRITER_TRUNCATE, /* removes the entries from `index` on */
    WRITER_FENCE,    /* writes nothing; is reported after all earlier jobs */
    WRITER_RESET,    /* a snapshot replaces the log, which continues with `index` */
};

struct writer_job {
    struct list link;
    enum writer_kind kind;
    const struct raft_entry *entries; /* borrowed until the job is reported */
    unsigned n;
    uint64_t index;      /* the index of the first entry */
    uint64_t generation; /* WRITER_RESET: the new generation */
    uint64_t bytes;      /* size of the records; set by writer_submit() */
    uint64_t sequence;   /* result of WRITER_FENCE: the number of the next batch */
    int status;          /* 0 or a code of libraft */
    void *data;
};

/* Which thread writes to the log. */
enum writer_state {
    WRITER_IDLE,
    WRITER_IN_THREAD,
    WRITER_IN_AIO,     /* a write by io_submit is under way */
    WRITER_UNFINISHED, /* io_submit did not finish: the writer's thread writes the rest */
};

/* The batch in the staging area. */
struct writer_pending {
    struct logfmt_position after; /* position of the log after the batch */
    uint64_t low;                 /* least index of any record */
    uint32_t records;
    size_t bytes; /* size of the batch, padding included */
    size_t put;   /* bytes that are already on the disk */
    uint64_t began_us;
};

struct writer {
    int dir;
    const char *path; /* borrowed */
    struct spare spare;
    void (*wake)(void *data); /* see writer_config */
    void *wake_data;

    /* Used only by the writer's thread while it runs. */
    struct pair mark;

    /* Used only by the core thread. */
    struct aio aio;
    bool want_aio;
    uint64_t aio_after_us; /* io_submit is not used before this time */
    uint64_t aio_pause_us; /* length of that pause; 0: the last io_submit was fast */

    /* Used only by the thread that is writing a batch. `state` says which thread that is. */
    struct logfmt_position position;
    int fd; /* the file of the segment in use, or -1 */
    bool fd_direct;
    struct logfmt_segment segment;
    uint64_t offset;
    uint8_t *staging;
    size_t staging_bytes;
    struct writer_pending pending;
    struct list writing; /* jobs of a write by io_submit */

    pthread_mutex_t mutex; /* protects the following fields */
    pthread_cond_t changed;
    struct list queue;
    struct list done;
    bool stopping;
    bool running;
    enum writer_state state;
    bool mark_dirty;
    uint64_t dirty_us;  /* since when the watermark has been out of date */
    uint64_t active_us; /* end of the last write */
    int failed;         /* errno of the first failure */
    char why[WRITER_WHY_MAX];
    uint64_t ballot; /* change counter of the stored term and vote */
    struct recovery_segment *segments;
    size_t n_segments;
    uint64_t sequence; /* the number of the last batch on the disk */
    struct storage_stats stats;
    uint64_t busy_since_us;
    pthread_t thread;
};

struct writer_config {
    uint64_t segment_bytes;
    bool aio;                 /* io_submit may be used */
    void (*wake)(void *data); /* called in the writer's thread when jobs can be collected */
    void *data;
};

/* Continues the log after recovery_settle(). Returns 0 or an errno. */
int writer_init(struct writer *w, const struct recovery *r, const struct writer_config *config);
/* Closes the files and frees the memory. The thread must not be running. */
void writer_fini(struct writer *w);

void writer_start(struct writer *w);
/* Returns a descriptor that becomes readable when writer_collect() must be called, or -1 if
 * io_submit is not used. It is valid between writer_start() and writer_stop(). */
int writer_fd(const struct writer *w);
/* Does all submitted jobs, writes the watermark and ends the thread. The caller still has to
 * collect the jobs. */
void writer_stop(struct writer *w);

/* writer_submit() queues a job, and writer_go() starts all queued jobs. */
void writer_submit(struct writer *w, struct writer_job *job);
void writer_go(struct writer *w);
/* Does the job before it returns. The writer's thread must not be running. */
void writer_do(struct writer *w, struct writer_job *job);
/* Moves the finished jobs to the end of `ret`. */
void writer_collect(struct writer *w, struct list *ret);

/* From now on jobs fail with RAFT_CANCELED instead of waiting for space. */
void writer_cancel(struct writer *w);

/* From now on every job fails, as if a write had failed with `error`. */
void writer_fail(struct writer *w, int error);

/* Tells the writer the change counter of the stored term and vote. Later batches and the watermark
 * record it, so that recovery detects an outdated `ballot` file. */
void writer_note_ballot(struct writer *w, uint64_t counter);

/* Removes the segments that only contain entries below `index`. Returns 0 or an errno. */
int writer_keep_from(struct writer *w, uint64_t index);

/* Checks that the file of each segment exists. Returns 0, ENOENT if a file was deleted, or another
 * errno if the check failed. After an error, `ret_name` (DISK_NAME_MAX bytes) has the name of the
 * file. Blocks, and may be called from any thread. */
int writer_find_missing(struct writer *w, char *ret_name);
/* Whether a write found that the last segment was deleted or replaced. Any thread. */
bool writer_is_unlinked(struct writer *w);

/* Fills all statistics except `appends_in_flight`. */
void writer_stats(struct writer *w, struct storage_stats *ret);

/* Returns the bytes of all batches so far, and the time since the last one. Any thread. */
uint64_t writer_written(struct writer *w, uint64_t *ret_idle_us);

/* Translates an errno to an error code of libraft; 0 stays 0. */
int writer_code(int error);

/* The reason why jobs fail, or "". `ret` has WRITER_WHY_MAX bytes. */
void writer_why(struct writer *w, char *ret);

#endif
