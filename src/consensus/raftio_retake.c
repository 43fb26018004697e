/*
 * A snapshot of this module takes the same steps as one of libraft, and occupies the same fields.
 * So libraft and the guard neither begin nor install another one meanwhile.
 *
 *   begin_snapshot --> encode_state (in the pool) --> on_encoded --> on_written --> end_snapshot
 */
#include "consensus/raftio_retake.h"

#include <stdio.h>
#include <sys/param.h>

#include "consensus/raftio.h"

enum {
    PAUSE_MIN_MS = 1000,
    PAUSE_MAX_MS = 60000, /* each attempt encodes the whole state */
    FORGET_MS = 600000,   /* a fault after this time begins with the shortest pause again */
    LIBRAFT_FIRST_MS = 1000,
};

static raft_time read_clock(const struct raftio *x)
{
    return x->disk->time(x->disk);
}

/* --- Faults ------------------------------------------------------------------- */

static void count_fault(struct retake_faults *faults, const char *why)
{
    faults->count++;
    (void)snprintf(faults->why, sizeof faults->why, "%s", why);
}

static void schedule(struct retake *t, raft_time now_ms)
{
    if (t->pause_ms == 0 || now_ms > t->due_ms + FORGET_MS) {
        t->pause_ms = PAUSE_MIN_MS;
    } else {
        t->pause_ms = MIN(2 * t->pause_ms, PAUSE_MAX_MS);
    }
    t->is_needed = true;
    t->due_ms = now_ms + t->pause_ms;
}

void retake_note_unwritten(struct raftio *x, const char *why)
{
    struct retake *t = &x->retake;

    count_fault(&t->unwritten, why);
    schedule(t, read_clock(x));
    t->not_before_ms = t->due_ms;
}

void retake_request(struct raftio *x)
{
    if (!x->retake.is_needed) {
        schedule(&x->retake, read_clock(x));
    }
}

void retake_note_unread(struct raftio *x, const char *why)
{
    count_fault(&x->retake.unread, why);
    retake_request(x);
}

bool retake_is_due(const struct raftio *x)
{
    return x->retake.is_needed && read_clock(x) >= x->retake.due_ms;
}

bool retake_may_snapshot(const struct raftio *x)
{
    const struct retake *t = &x->retake;

    if (t->is_beginning) {
        return true;
    }
    if (t->is_needed && read_clock(x) < t->not_before_ms) {
        return false;
    }
    return guard_may_snapshot(&x->guard);
}

/* --- A snapshot without a new entry ----------------------------------------------- */

static void end_snapshot(struct raft *r)
{
    struct raft_snapshot *s = &r->snapshot.pending;

    raft_configuration_close(&s->configuration);
    (void)r->fsm->snapshot_finalize(r->fsm, &s->bufs, &s->n_bufs);
    s->term = 0;
    r->snapshot.put.data = NULL;
}

static void on_written(struct raft_io_snapshot_put *req, int status)
{
    struct raft *r = req->data;

    if (status == 0) {
        r->log.snapshot.last_index = r->snapshot.pending.index;
        r->log.snapshot.last_term = r->snapshot.pending.term;
    }
    end_snapshot(r);
}

static void on_encoded(struct raft_io_async_work *work, int status)
{
    const unsigned trailing = 1; /* raftio_snapshot_put() chooses the number; 0 would install */
    struct raft *r = work->data;

    if (status == 0) {
        r->snapshot.put.data = r;
        status = r->io->snapshot_put(r->io, trailing, &r->snapshot.put, &r->snapshot.pending,
                                     on_written);
    }
    if (status != 0) {
        end_snapshot(r);
    }
}

static int encode_state(struct raft_io_async_work *work)
{
    struct raft *r = work->data;
    struct raft_snapshot *s = &r->snapshot.pending;

    return r->fsm->snapshot_async(r->fsm, &s->bufs, &s->n_bufs);
}

static void begin_snapshot(struct raftio *x)
{
    struct raft *r = x->raft;
    struct raft_snapshot *s = &r->snapshot.pending;
    int rv;

    x->retake.is_beginning = true;
    rv = r->fsm->snapshot(r->fsm, &s->bufs, &s->n_bufs);
    x->retake.is_beginning = false;
    if (rv != 0) {
        return; /* a restore must end first */
    }
    s->index = r->last_applied;
    s->term = guard_term_of(r, r->last_applied);
    s->configuration_index = x->guard.committed_index;
    guard_copy_configuration(&x->guard.committed, &s->configuration);
    x->retake.encoding = (struct raft_io_async_work){.data = r, .work = encode_state};
    if (r->io->async_work(r->io, &x->retake.encoding, on_encoded) != 0) {
        end_snapshot(r);
    }
}

static bool can_begin(const struct raftio *x)
{
    const struct raft *r = x->raft;

    if (r->state == RAFT_UNAVAILABLE || guard_busy_with_snapshot(&x->guard)) {
        return false;
    }
    /* After a start, the configuration can be newer than the state. */
    if (x->guard.committed_index > r->last_applied) {
        return false;
    }
    /* Only a snapshot from the leader may be on a disk without any entry. */
    return r->last_stored > r->log.offset;
}

void retake_turn(struct raftio *x)
{
    const struct retake *t = &x->retake;

    if (!t->is_needed || read_clock(x) < t->due_ms + LIBRAFT_FIRST_MS) {
        return;
    }
    guard_track_configuration(&x->guard);
    if (can_begin(x)) {
        begin_snapshot(x);
    }
}
