/*
 * storage_snapshot.c - snapshots, and work in the thread pool of libuv; see storage.h.
 *
 * A snapshot of this replica is written in the pool, while appends to the log continue. Then the
 * pool removes older snapshots and segments that are no longer needed. That snapshot is
 * written with pauses (pace.h), and one for a follower is read with pauses.
 *
 * A snapshot from the leader is installed and replaces the log:
 *
 *   FENCE    the writer completes all earlier jobs; later appends wait
 *   WRITE    the pool writes the file, which begins the next generation. Once the file is renamed,
 *            a recovery uses it and drops the log
 *   RESET    the writer stores the generation in the watermark and removes the old log
 *   done     the callback is called, then the waiting appends are submitted
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/pace.h"
#include "storage/storage_state.h"

enum {
    WRITE_PAUSE_PERCENT = 400,
    READ_PAUSE_PERCENT = 50, /* a follower is waiting */
    LOG_IDLE_US = 1000000,
    /* A snapshot advances at least this many times as fast as the log, if the disk can. */
    LOG_GROWTH_RATIO = 4,
};

/* The pace of a snapshot file that shares the disk with the log. */
struct snapshot_pace {
    struct pace pace;
    struct storage *s;
    uint64_t log_bytes; /* written to the log before the transfer began */
};

struct storage_put {
    struct storage *s;
    struct raft_io_snapshot_put *req;
    const struct raft_snapshot *snapshot; /* borrowed from libraft until the callback */
    unsigned trailing;
    struct snapfile_head head;
    uint64_t kept_term; /* the term of the previous snapshot, which is kept too */
    uint64_t kept_index;
    struct writer_job job;
    uv_work_t work;
    int error; /* errno */
};

struct get {
    struct storage *s;
    struct raft_io_snapshot_get *req;
    uint64_t term;
    uint64_t index;
    struct raft_snapshot *snapshot;
    uv_work_t work;
    int status;
    char why[RAFT_ERRMSG_BUF_SIZE];
};

struct work {
    struct storage *s;
    struct raft_io_async_work *req;
    uv_work_t work;
    int status;
};

/* --- Pauses, in the thread pool ------------------------------------------------------ */

static bool is_snapshot_urgent(void *data, uint64_t offset)
{
    const struct snapshot_pace *p = data;
    uint64_t idle_us;
    const uint64_t growth = writer_written(&p->s->writer, &idle_us) - p->log_bytes;
    const bool is_log_idle = idle_us > LOG_IDLE_US;

    return is_log_idle || growth > offset / LOG_GROWTH_RATIO || atomic_load(&p->s->closing);
}

static void init_pace(struct snapshot_pace *p, struct storage *s, unsigned pause_percent)
{
    uint64_t idle_us;

    p->s = s;
    p->log_bytes = writer_written(&s->writer, &idle_us);
    pace_init(&p->pace, pause_percent, p, is_snapshot_urgent);
}

/* --- Taking and installing ----------------------------------------------------------- */

/* Deletes every snapshot except the one just written and the one before it. */
static int prune(void *data, const char *name)
{
    const struct storage_put *put = data;
    uint64_t term;
    uint64_t index;

    if (!snapfile_parse(name, &term, &index) ||
        (term == put->snapshot->term && index == put->snapshot->index) ||
        (term == put->kept_term && index == put->kept_index)) {
        return 0;
    }
    if (unlinkat(put->s->dir, name, 0) != 0) {
        return errno;
    }
    return 0;
}

/* Runs in the thread pool. A snapshot that replaces the log waits until there is space, as appends
 * do. */
static int write_file(struct storage_put *put)
{
    struct storage *s = put->s;
    struct snapshot_pace gentle;
    int rv;

    if (!put->head.installed) {
        init_pace(&gentle, s, WRITE_PAUSE_PERCENT);
        return snapfile_write(s->dir, &s->owner, &put->head, put->snapshot, &gentle.pace);
    }
    do {
        rv = snapfile_write(s->dir, &s->owner, &put->head, put->snapshot, NULL);
        if (!disk_is_full(rv)) {
            break;
        }
        rv = spare_await_space(&s->writer.spare);
    } while (rv == 0);
    return rv;
}

/* Runs in the thread pool. */
static void write_put(uv_work_t *work)
{
    struct storage_put *put = work->data;
    struct storage *s = put->s;
    uint64_t index = put->snapshot->index;

    put->error = write_file(put);
    if (put->error == 0) {
        put->error = disk_walk(s->dir, prune, put);
    }
    if (put->error == 0) {
        put->error = disk_sync(s->dir);
    }
    if (put->error == 0 && !put->head.installed) {
        /* The log keeps the entries after the older snapshot, in case the newer one is damaged. */
        uint64_t last_gone = index > put->trailing ? index - put->trailing : 0;

        if (put->kept_index < last_gone) {
            last_gone = put->kept_index;
        }
        put->error = writer_keep_from(&s->writer, last_gone + 1);
    }
}

static void finish_put(struct storage_put *put, int status)
{
    struct storage *s = put->s;
    struct raft_io_snapshot_put *req = put->req;

    s->put = NULL;
    if (status == 0) {
        s->snapshot_term = put->head.term;
        s->snapshot_index = put->head.index;
        s->snapshot_sequence = put->head.sequence;
    }
    if (s->installing) {
        s->installing = false;
        s->generation = put->head.generation;
        if (status != 0) {
            /* Neither the old log nor the snapshot can be continued. */
            writer_fail(&s->writer, put->error != 0 ? put->error : EIO);
        }
        storage_release_held(s);
    }
    free(put);
    req->cb(req, status);
}

static void on_put_written(uv_work_t *work, int status)
{
    struct storage_put *put = work->data;
    struct storage *s = put->s;

    CHECK(status == 0);
    if (put->error != 0) {
        (void)snprintf(s->io.errmsg, sizeof s->io.errmsg, "write a snapshot to %.150s: %s", s->path,
                       strerror(put->error));
        finish_put(put, writer_code(put->error));
    } else if (put->head.installed) {
        put->job = (struct writer_job){
            .kind = WRITER_RESET,
            .index = put->head.index + 1,
            .generation = put->head.generation,
        };
        storage_submit(s, &put->job);
    } else {
        finish_put(put, 0);
    }
    storage_maybe_closed(s);
}

static void start_put(struct storage_put *put)
{
    int rv;

    put->work.data = put;
    rv = uv_queue_work(put->s->loop, &put->work, write_put, on_put_written);
    CHECK(rv == 0);
}

void storage_put_step(struct storage *s, struct writer_job *job)
{
    struct storage_put *put = s->put;

    CHECK(put != NULL && job == &put->job);
    if (job->status != 0 || job->kind == WRITER_RESET) {
        finish_put(put, job->status);
        return;
    }
    put->head.sequence = job->sequence;
    start_put(put);
}

int storage_snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                         const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
    struct storage *s = io->impl;
    struct storage_put *put;

    if (s->state != STORAGE_RUNNING) {
        return RAFT_CANCELED;
    }
    if (s->put != NULL) {
        return RAFT_BUSY;
    }
    put = mem_zalloc(1, sizeof *put);
    put->s = s;
    put->req = req;
    put->snapshot = snapshot;
    put->trailing = trailing;
    put->kept_term = s->snapshot_term;
    put->kept_index = s->snapshot_index;
    put->head = (struct snapfile_head){
        .generation = s->generation,
        .sequence = MAX(s->snapshot_sequence, 1),
        .installed = trailing == 0,
        .term = snapshot->term,
        .index = snapshot->index,
    };
    req->cb = cb;
    s->put = put;
    if (trailing > 0) {
        start_put(put);
        return 0;
    }
    put->head.generation++;
    put->job = (struct writer_job){.kind = WRITER_FENCE};
    storage_submit(s, &put->job);
    s->installing = true;
    s->next_index = snapshot->index + 1;
    return 0;
}

/* --- Reading ------------------------------------------------------------------------------ */

/* Runs in the thread pool. */
static void read_get(uv_work_t *work)
{
    struct get *get = work->data;
    struct snapfile_source source = {.dir = get->s->dir, .owner = &get->s->owner};
    struct snapfile_head head;
    struct snapshot_pace gentle;
    char name[DISK_NAME_MAX];

    if (get->index == 0) {
        get->status = RAFT_NOTFOUND;
        return;
    }
    snapfile_name(get->term, get->index, name);
    source.name = name;
    init_pace(&gentle, get->s, READ_PAUSE_PERCENT);
    source.pace = &gentle.pace;
    if (snapfile_load(&source, &head, get->snapshot) != ERR_OK) {
        get->status = RAFT_CORRUPT;
        memcpy(get->why, source.why, sizeof get->why);
    }
}

static void on_got(uv_work_t *work, int status)
{
    struct get *get = work->data;
    struct storage *s = get->s;
    struct raft_io_snapshot_get *req = get->req;
    struct raft_snapshot *snapshot = get->snapshot;
    int result = get->status;

    CHECK(status == 0);
    if (result != 0) {
        memcpy(s->io.errmsg, get->why, sizeof s->io.errmsg);
        raft_free(snapshot);
        snapshot = NULL;
    }
    free(get);
    s->works--;
    req->cb(req, snapshot, result);
    storage_maybe_closed(s);
}

int storage_snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req,
                         raft_io_snapshot_get_cb cb)
{
    struct storage *s = io->impl;
    struct get *get;
    int rv;

    if (s->state != STORAGE_RUNNING) {
        return RAFT_CANCELED;
    }
    get = mem_zalloc(1, sizeof *get);
    get->s = s;
    get->req = req;
    get->term = s->snapshot_term;
    get->index = s->snapshot_index;
    get->snapshot = raft_malloc(sizeof *get->snapshot);
    CHECK(get->snapshot != NULL);
    get->work.data = get;
    req->cb = cb;
    s->works++;
    rv = uv_queue_work(s->loop, &get->work, read_get, on_got);
    CHECK(rv == 0);
    return 0;
}

/* --- Work of libraft ------------------------------------------------------------------------ */

/* Runs in the thread pool. */
static void do_work(uv_work_t *work)
{
    struct work *w = work->data;

    w->status = w->req->work(w->req);
}

static void on_worked(uv_work_t *work, int status)
{
    struct work *w = work->data;
    struct storage *s = w->s;
    struct raft_io_async_work *req = w->req;
    int result = w->status;

    CHECK(status == 0);
    free(w);
    s->works--;
    req->cb(req, result);
    storage_maybe_closed(s);
}

int storage_async_work(struct raft_io *io, struct raft_io_async_work *req, raft_io_async_work_cb cb)
{
    struct storage *s = io->impl;
    struct work *w;
    int rv;

    if (s->state != STORAGE_RUNNING) {
        return RAFT_CANCELED;
    }
    w = mem_zalloc(1, sizeof *w);
    w->s = s;
    w->req = req;
    w->work.data = w;
    req->cb = cb;
    s->works++;
    rv = uv_queue_work(s->loop, &w->work, do_work, on_worked);
    CHECK(rv == 0);
    return 0;
}
