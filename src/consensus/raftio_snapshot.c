#include "consensus/raftio_snapshot.h"

#include <stdlib.h>

#include "base/mem.h"
#include "consensus/raftio.h"
#include "raft_fsm/fsm.h"

struct put {
    struct raft_io_snapshot_put req;
    struct raft_io_async_work work;
    struct raftio *x;
    struct raft_io_snapshot_put *user;
    raft_io_snapshot_put_cb cb;
    const struct raft_snapshot *snapshot; /* borrowed until `cb` */
    struct registry *prepared;            /* the result of `work` */
    raft_term term;
    unsigned jobs; /* unfinished parts of an installation: `req` and `work` */
    int status;    /* of `req` */
};

struct encoding {
    struct raft_io_async_work req;
    struct raftio *x;
    struct raft_io_async_work *user;
    raft_io_async_work_cb cb;
};

static void note_stored(struct raftio *x, const struct raft_snapshot *snapshot)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < snapshot->n_bufs; i++) {
        bytes += snapshot->bufs[i].len;
    }
    x->snapshot_index = snapshot->index;
    x->retake.is_needed = false;
    logbound_note_snapshot(&x->log_bound, snapshot->index, bytes);
}

/* --- A snapshot of this replica ------------------------------------------------- */

/* Runs in the pool. */
static int run_encoding(struct raft_io_async_work *req)
{
    struct encoding *e = req->data;

    return e->user->work(e->user);
}

static void on_encoding_done(struct raft_io_async_work *req, int status)
{
    const struct encoding e = *(struct encoding *)req->data;

    free(req->data);
    if (status != 0) {
        retake_note_unwritten(e.x, raft_strerror(status));
    }
    e.cb(e.user, status);
}

int raftio_snapshot_encode(struct raft_io *io, struct raft_io_async_work *req,
                           raft_io_async_work_cb cb)
{
    struct raftio *x = io->impl;
    struct encoding *e = mem_alloc(sizeof *e);
    int rv;

    *e = (struct encoding){.req = {.data = e, .work = run_encoding}, .x = x, .user = req, .cb = cb};
    rv = x->disk->async_work(x->disk, &e->req, on_encoding_done);
    if (rv != 0) {
        free(e);
    }
    return rv;
}

/* Tells libraft which entries to keep in memory before the new snapshot. */
static void set_trailing(struct raftio *x)
{
    const struct raft_log *log = &x->raft->log;
    raft_index needed[RAFTIO_PEERS_MAX];
    unsigned trailing;

    for (unsigned i = 0; i < RAFTIO_PEERS_MAX; i++) {
        needed[i] = catchup_needed(&x->peers[i].catchup);
    }
    trailing = logbound_trailing(&x->log_bound, x->snapshot_index, needed, RAFTIO_PEERS_MAX);
    raft_set_snapshot_trailing(x->raft, trailing);
    if (log->offset == log->snapshot.last_index) {
        x->log_base = (struct log_end){.term = log->snapshot.last_term, .index = log->offset};
    }
}

static void on_own_written(struct raft_io_snapshot_put *req, int status)
{
    struct put *p = req->data;
    struct raftio *x = p->x;

    x->guard.snapshotting = false;
    if (status == 0) {
        note_stored(x, p->snapshot);
        set_trailing(x);
        x->snapshots_taken++;
    } else {
        retake_note_unwritten(x, x->disk->errmsg);
    }
    p->cb(p->user, status);
    free(p);
}

static int put_own(struct put *p)
{
    struct raftio *x = p->x;
    const unsigned trailing = logbound_trailing_on_disk(&x->log_bound, p->snapshot->index);
    const int rv = x->disk->snapshot_put(x->disk, trailing, &p->req, p->snapshot, on_own_written);

    x->guard.snapshotting = rv == 0;
    x->guard.snapshot_started_ms = x->disk->time(x->disk);
    return rv;
}

/* --- A snapshot from the leader -------------------------------------------------- */

/* Exits the process if the state machine could not read the leader's snapshot
 * (GUARD_EXIT_ON_ERROR). The snapshot has already replaced the log, and libraft would continue
 * without applying anything. */
static void stop_without_state(struct raftio *x)
{
    if (x->raft->state != RAFT_UNAVAILABLE && x->raft->last_applied < x->snapshot_index) {
        guard_stop_on_error(&x->guard, "the leader's snapshot cannot be read", RAFT_MALFORMED);
    }
}

/* Completes the installation after its last job. */
static void finish_install_job(struct put *p)
{
    struct raftio *x = p->x;
    struct guard *g = &x->guard;

    p->jobs--;
    if (p->jobs > 0) {
        return;
    }
    g->installing = false;
    if (p->status == 0) {
        note_stored(x, p->snapshot);
    }
    g->context = GUARD_INSTALLED;
    g->context_term = p->term;
    g->context_max = p->snapshot->index;
    p->cb(p->user, p->status);
    g->context = GUARD_NONE;
    if (p->status == 0) {
        stop_without_state(x);
        x->raft->configuration_uncommitted_index = 0;
        g->committed_index = 0;
        guard_track_configuration(g);
    }
    free(p);
}

static void on_install_written(struct raft_io_snapshot_put *req, int status)
{
    struct put *p = req->data;

    raftio_stop_on_error(p->x, "writing the leader's snapshot failed", status);
    p->status = status;
    finish_install_job(p);
}

/* Runs in the pool. */
static int prepare_state(struct raft_io_async_work *work)
{
    struct put *p = work->data;

    p->prepared = fsm_prepare(p->x->fsm->hash_key, &p->snapshot->bufs[0]);
    return 0;
}

static void on_state_prepared(struct raft_io_async_work *work, int status)
{
    struct put *p = work->data;

    (void)status; /* libraft's call of `restore` reports a fault */
    fsm_give_prepared(p->x->fsm, p->prepared);
    finish_install_job(p);
}

static int put_installed(struct put *p)
{
    struct raftio *x = p->x;
    int rv;

    x->next_index = p->snapshot->index + 1;
    x->last_term = p->snapshot->term;
    rv = x->disk->snapshot_put(x->disk, 0, &p->req, p->snapshot, on_install_written);
    if (rv != 0) {
        raftio_stop_on_error(x, "handing the leader's snapshot to the disk failed", rv);
        return rv;
    }
    x->guard.installing = true;
    p->jobs = 1;
    p->work = (struct raft_io_async_work){.data = p, .work = prepare_state};
    if (x->disk->async_work(x->disk, &p->work, on_state_prepared) == 0) {
        p->jobs++;
    }
    return 0;
}

int raftio_snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                        const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
    struct raftio *x = io->impl;
    struct put *p = mem_zalloc(1, sizeof *p);
    int rv;

    p->req.data = p;
    p->x = x;
    p->user = req;
    p->cb = cb;
    p->snapshot = snapshot;
    p->term = x->raft->current_term;
    if (trailing == 0) {
        rv = put_installed(p);
    } else {
        rv = put_own(p);
    }
    if (rv != 0) {
        free(p);
    }
    return rv;
}
