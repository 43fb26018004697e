/*
 * spare.h - prepares the next segment of the log in advance.
 *
 * A synced write to new space takes twice as long, because the file system has to update its
 * metadata too, and it fails if the disk is full. So a segment is allocated, filled with zeros,
 * given its head, synced and renamed before the writer takes it. Then writing a batch only
 * overwrites a part of it, which cannot run out of space.
 *
 * File systems that copy on write need new space for overwriting. btrfs does not need it for the
 * first write to allocated space, and no part of a segment is written twice: there the zeros are
 * not written. Elsewhere, as on ZFS, a write may find the disk full. Then the next segment is
 * deleted to make space for it.
 *
 * The segment is filled in small pieces with pauses, so that writes to the log do not have to wait,
 * but without pauses if the writer is waiting for it.
 *
 * If the disk is full, the preparation is repeated until there is space; meanwhile
 * spare_lacks_space() returns true. Any other failure is final.
 *
 * Threads: one of its own between spare_start() and spare_stop(). The writer's thread calls
 * spare_take() and spare_await_space(); any may call the others.
 * Memory: 128 KiB of zeros while preparing. Disk: one segment ahead.
 */
#ifndef CALLSIGN_STORAGE_SPARE_H
#define CALLSIGN_STORAGE_SPARE_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "storage/logfmt.h"

enum spare_state {
    SPARE_WANTED, /* the segment has to be prepared */
    SPARE_READY,
    SPARE_FAILED,
};

struct spare {
    int dir;
    struct sector_owner owner;
    uint64_t segment_bytes; /* the usual size of a segment */

    pthread_mutex_t mutex; /* protects the following fields */
    pthread_cond_t changed;
    bool running;
    bool stopping;
    bool canceled; /* spare_take gives up instead of waiting for space */
    bool lacks_space;
    bool awaited; /* spare_take waits: fill the segment without pauses */
    enum spare_state state;
    int error;       /* the errno in state SPARE_FAILED */
    uint64_t number; /* the number of the segment that is wanted or ready */
    uint64_t wanted_bytes;
    struct logfmt_segment ready;
    pthread_t thread;
};

/* `next_number` is the number of the segment to prepare first. */
void spare_init(struct spare *s, int dir, const struct sector_owner *owner, uint64_t segment_bytes,
                uint64_t next_number);
/* Uses an existing blank segment, which has the number given to spare_init(). */
void spare_adopt(struct spare *s, const struct logfmt_segment *segment);
void spare_fini(struct spare *s);

void spare_start(struct spare *s);
/* Ends the thread after its present work. */
void spare_stop(struct spare *s);

/* Takes the next segment, of at least `bytes_min` bytes. Waits until it is prepared, or prepares it
 * if there is no thread. The file is open for direct, synchronous writes. Returns 0, ECANCELED
 * after spare_cancel(), or another errno. */
int spare_take(struct spare *s, uint64_t bytes_min, struct logfmt_segment *ret_segment,
               int *ret_fd);

/* Deletes the prepared segment to free space after a write found the disk full. The segment is
 * prepared again when there is space. Returns false if nothing was deleted. Any thread. */
bool spare_give_back(struct spare *s);

/* Like spare_give_back(), but waits briefly if there is nothing to delete. Returns 0 if the caller
 * may retry, ECANCELED after spare_cancel(), or ENOSPC if the thread is not running. */
int spare_await_space(struct spare *s);

/* From now on spare_take and spare_await_space fail instead of waiting for space. */
void spare_cancel(struct spare *s);

/* Whether the disk was full during the last preparation. */
bool spare_lacks_space(struct spare *s);

#endif
