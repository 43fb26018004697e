/*
 * storage_state.h - struct storage; internal to storage*.c.
 */
#ifndef CALLSIGN_STORAGE_STORAGE_STATE_H
#define CALLSIGN_STORAGE_STORAGE_STATE_H

#include <stdatomic.h>

#include "storage/pair.h"
#include "storage/recovery.h"
#include "storage/storage.h"
#include "storage/writer.h"

/*
 *   OPENED --load--> RUNNING --close--> CLOSING --last callback--> CLOSED
 *      \------------close---------------/
 */
enum storage_state { STORAGE_OPENED, STORAGE_RUNNING, STORAGE_CLOSING, STORAGE_CLOSED };

struct storage_put;

struct storage {
    uv_loop_t *loop;
    char *path;
    int dir;
    struct sector_owner owner;
    uint64_t segment_bytes;
    uint64_t low_space_bytes;
    bool thread_only;
    struct raft_io io;
    enum storage_state state;
    atomic_bool closing;      /* for the thread pool, which cannot read `state` */
    struct recovery recovery; /* holds the log and the snapshot until load */
    struct storage_found found;
    bool suspect;

    bool has_handles; /* init was called */
    unsigned handles; /* handles that are not closed yet */
    uv_timer_t timer;
    uv_async_t async; /* signalled by the writer's thread */
    uv_poll_t poll;   /* reports finished io_submit writes, after load */
    bool polling;
    uv_prepare_t prepare; /* starts the submitted jobs at the end of each iteration */
    uv_check_t check;
    bool turning;
    bool fresh; /* there may be jobs to begin */
    raft_io_tick_cb tick;
    raft_io_close_cb close_cb;
    uint64_t random;

    /* The following fields are valid after load. */
    bool has_writer;
    struct writer writer;
    struct pair ballot;
    uint64_t next_index; /* the index of the next append */
    uint64_t generation;
    /* Term and index of the newest snapshot. The index is 0 if there is none. */
    uint64_t snapshot_term;
    uint64_t snapshot_index;
    uint64_t snapshot_sequence; /* the number of the first batch of the generation */
    unsigned in_flight;         /* jobs that the writer has not reported yet */
    unsigned works;             /* jobs in libuv's pool, not counting `put` */
    struct storage_put *put;    /* the snapshot being written, or NULL */
    bool installing;            /* `put` replaces the log: appends wait in `held` */
    struct list held;           /* jobs that wait until the snapshot is installed */
};

/* Continues to install a snapshot after the writer has finished its fence or reset job. */
void storage_put_step(struct storage *s, struct writer_job *job);

/* Hands a job to the writer, or holds it back while a snapshot is being installed. */
void storage_submit(struct storage *s, struct writer_job *job);
void storage_release_held(struct storage *s);

/* --- storage_loop.c ------------------------------------------------------------- */

/* Creates the timer and the wake-up. Returns false if the wake-up could not be created. */
bool storage_loop_init(struct storage *s);
void storage_loop_tick(struct storage *s, unsigned msecs);
/* To be called once the writer runs: from now on submitted jobs are begun. */
void storage_loop_run(struct storage *s);
/* Wakes the event loop. The writer's thread calls it when jobs are finished. */
void storage_wake(void *data);

/* Completes a close if nothing is under way any more. */
void storage_maybe_closed(struct storage *s);

int storage_snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                         const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb);
int storage_snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req,
                         raft_io_snapshot_get_cb cb);
int storage_async_work(struct raft_io *io, struct raft_io_async_work *req,
                       raft_io_async_work_cb cb);

/* Stores the findings of the recovery for storage_found(). */
void storage_note_found(struct storage *s);

#endif
