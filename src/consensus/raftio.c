#include "consensus/raftio.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "consensus/raftio_election.h"
#include "consensus/raftio_net.h"
#include "consensus/raftio_snapshot.h"
#include "peer/frame.h"

/* Room for the largest frame, a single entry larger than WIRE_ENTRIES_BYTES. */
enum { FRAME_BUFFER_BYTES = FRAME_PAYLOAD_MAX };

/* A gap of this many tick intervals means that the process was paused. */
enum { PAUSE_TICKS = 5 };

/* A write that is still in progress, with the entries that this replica may acknowledge after it.
 */
struct append {
    struct raft_io_append req;
    struct raftio *x;
    struct raft_io_append *user;
    raft_io_append_cb cb;
    raft_term term;
    raft_index last;
    bool is_change; /* of the members */
    bool leading;
};

static struct raftio *of_io(struct raft_io *io)
{
    return io->impl;
}

static struct raftio *of_disk(struct raft_io *disk)
{
    return disk->data;
}

void raftio_turn(struct raftio *x)
{
    raftio_net_turn(x);
    guard_watch_snapshot(&x->guard, x->disk->time(x->disk));
    guard_start_leadership(&x->guard);
    retake_turn(x);
}

raft_term raftio_term_of(const struct raftio *x, raft_index index)
{
    if (index == x->log_base.index && index == x->raft->log.offset) {
        return x->log_base.term;
    }
    return guard_term_of(x->raft, index);
}

/* --- Ticks ---------------------------------------------------------------- */

/* Whether this replica may vote but must not start an election yet: its log may be so old that it
 * names this replica as the only voter. */
static bool log_is_too_short(const struct raftio *x)
{
    const struct raftio_gate *gate = &x->gate;

    return x->last_term < gate->log_floor_term ||
           (x->last_term == gate->log_floor_term && x->next_index - 1 < gate->log_floor_index);
}

/* Excludes a pause of this process from the timeouts. Messages that other replicas sent during
 * the pause are read only after this tick, so the pause would otherwise look like their silence
 * and could cause an election. */
static void leave_out_pause(struct raftio *x, raft_time now_ms)
{
    const uint64_t gap_ms = clock_note_pause(&x->pause, now_ms, (uint64_t)PAUSE_TICKS * x->tick_ms);

    if (gap_ms != 0) {
        /* One interval counts: a replica that is always late also has to notice a dead leader. */
        guard_leave_out_pause(&x->guard, gap_ms - x->tick_ms, now_ms);
        raftio_election_paused(x, now_ms);
    }
}

static void on_tick(struct raft_io *disk)
{
    struct raftio *x = of_disk(disk);
    raft_time now_ms = disk->time(disk);
    bool waits = x->gate.closed || x->gate.no_votes || log_is_too_short(x);

    leave_out_pause(x, now_ms);
    raftio_election_tick(x, now_ms);
    guard_hold_elections(&x->guard, now_ms);
    guard_forget_leader(&x->guard, now_ms, waits);
    if (waits) {
        x->raft->election_timer_start = now_ms;
    }
    x->tick(&x->io);
    guard_start_leadership(&x->guard);
}

/* The disk half has no network, but its start function requires this callback. */
static void on_disk_message(struct raft_io *disk, struct raft_message *m)
{
    (void)disk;
    (void)m;
    CHECK(!"the disk half received a message");
}

static int on_start(struct raft_io *io, unsigned msecs, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
    struct raftio *x = of_io(io);

    x->tick = tick;
    x->tick_ms = msecs;
    x->recv = recv;
    return x->disk->start(x->disk, msecs, on_tick, on_disk_message);
}

/* --- The disk half -------------------------------------------------------- */

void raftio_stop_on_error(struct raftio *x, const char *what, int status)
{
    char detail[2 * RAFT_ERRMSG_BUF_SIZE];
    bool more = x->disk->errmsg[0] != '\0';

    if (status != 0) {
        (void)snprintf(detail, sizeof detail, "%s%s%s", what, more ? ": " : "", x->disk->errmsg);
        guard_stop_on_error(&x->guard, detail, status);
    }
}

static void deliver_parked(struct raftio *x)
{
    struct raft_message m = {0};

    while (guard_next_parked(&x->guard, &m) || guard_next_held(&x->guard, &m)) {
        raftio_net_hand_over(x, &m);
    }
}

static void on_appended(struct raft_io_append *req, int status)
{
    struct append a = *(struct append *)req->data;
    struct raftio *x = a.x;
    struct guard *g = &x->guard;

    free(req->data);
    CHECK(g->appends > 0);
    g->appends--;
    raftio_stop_on_error(x, "writing the log failed", status);
    if (status == 0 && a.leading && x->raft->state == RAFT_LEADER &&
        x->raft->current_term == a.term) {
        g->durable_term = a.term;
    }
    g->context = GUARD_APPENDED;
    g->context_term = a.term;
    g->context_max = a.last;
    a.cb(a.user, status);
    g->context = GUARD_NONE;
    guard_track_configuration(g);
    deliver_parked(x);
    guard_start_leadership(g);
    if (a.is_change && x->raft->state == RAFT_LEADER) {
        on_tick(x->disk); /* sends what GUARD_STORE_CHANGE_FIRST has held back */
    }
}

static int on_append(struct raft_io *io, struct raft_io_append *req,
                     const struct raft_entry entries[], unsigned n, raft_io_append_cb cb)
{
    struct raftio *x = of_io(io);
    struct append *a = mem_alloc(sizeof *a);
    int rv;

    a->x = x;
    a->user = req;
    a->cb = cb;
    a->term = x->raft->current_term;
    a->leading = x->raft->state == RAFT_LEADER;
    a->is_change = entries[n - 1].type == RAFT_CHANGE;
    a->last = x->next_index + n - 1;
    a->req.data = a;
    x->next_index += n;
    for (unsigned i = 0; i < n; i++) {
        x->appended_bytes += entries[i].buf.len;
    }
    x->last_term = entries[n - 1].term;
    x->guard.appends++;
    rv = x->disk->append(x->disk, &a->req, entries, n, on_appended);
    if (rv != 0) {
        raftio_stop_on_error(x, "handing entries to the log failed", rv);
        x->guard.appends--;
        x->next_index -= n;
        free(a);
    }
    return rv;
}

static int on_truncate(struct raft_io *io, raft_index index)
{
    struct raftio *x = of_io(io);
    int rv;

    x->next_index = index;
    x->last_term = 0;
    rv = x->disk->truncate(x->disk, index);
    raftio_stop_on_error(x, "truncating the log failed", rv);
    return rv;
}

static int on_load(struct raft_io *io, raft_term *term, raft_id *voted_for,
                   struct raft_snapshot **snapshot, raft_index *start_index,
                   struct raft_entry *entries[], size_t *n_entries)
{
    struct raftio *x = of_io(io);
    int rv;

    rv = x->disk->load(x->disk, term, voted_for, snapshot, start_index, entries, n_entries);
    if (rv == 0) {
        x->next_index = *start_index + *n_entries;
        if (*n_entries > 0) {
            x->last_term = (*entries)[*n_entries - 1].term;
        } else if (*snapshot != NULL) {
            x->last_term = (*snapshot)->term;
        }
        x->snapshot_index = 0;
        if (*snapshot != NULL) {
            x->snapshot_index = (*snapshot)->index;
            x->log_bound.snapshot_bytes = (*snapshot)->bufs[0].len;
        }
        guard_note_loaded(&x->boot, *snapshot, *start_index, *entries, *n_entries);
        if (x->gate.no_votes) {
            guard_hide_vote(&x->guard, &x->boot, *snapshot, *start_index, *entries);
        }
    }
    return rv;
}

static int on_set_term(struct raft_io *io, raft_term term)
{
    struct raftio *x = of_io(io);
    int rv = x->disk->set_term(x->disk, term);

    raftio_stop_on_error(x, "writing the term failed", rv);
    return rv;
}

static int on_set_vote(struct raft_io *io, raft_id id)
{
    struct raftio *x = of_io(io);
    int rv = x->disk->set_vote(x->disk, id);

    raftio_stop_on_error(x, "writing the vote failed", rv);
    return rv;
}

static int on_init(struct raft_io *io, raft_id id, const char *address)
{
    struct raftio *x = of_io(io);
    int rv = x->disk->init(x->disk, id, address);

    memcpy(io->errmsg, x->disk->errmsg, sizeof io->errmsg);
    x->disk->data = x;
    return rv;
}

static void on_disk_closed(struct raft_io *disk)
{
    struct raftio *x = of_disk(disk);

    /* Complete the sends first: their requests are part of libraft's state, which close_cb
     * releases. */
    raftio_net_complete(x, true);
    x->close_cb(&x->io);
}

static void on_close(struct raft_io *io, raft_io_close_cb cb)
{
    struct raftio *x = of_io(io);

    raftio_net_close(x);
    x->close_cb = cb;
    x->disk->close(x->disk, on_disk_closed);
}

static int on_bootstrap(struct raft_io *io, const struct raft_configuration *conf)
{
    struct raftio *x = of_io(io);
    int rv = x->disk->bootstrap(x->disk, conf);

    memcpy(io->errmsg, x->disk->errmsg, sizeof io->errmsg);
    return rv;
}

static int on_recover(struct raft_io *io, const struct raft_configuration *conf)
{
    struct raftio *x = of_io(io);
    int rv = x->disk->recover(x->disk, conf);

    memcpy(io->errmsg, x->disk->errmsg, sizeof io->errmsg);
    return rv;
}

/* libraft sends no snapshot. Its follower is taken over in this iteration (raftio_catchup.h). */
static int on_snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req,
                           raft_io_snapshot_get_cb cb)
{
    (void)io;
    (void)req;
    (void)cb;
    return RAFT_BUSY;
}

static raft_time on_time(struct raft_io *io)
{
    struct raftio *x = of_io(io);

    return x->disk->time(x->disk);
}

static int on_random(struct raft_io *io, int min, int max)
{
    struct raftio *x = of_io(io);

    return x->disk->random(x->disk, min, max);
}

/* --- Start and stop -------------------------------------------------------- */

void raftio_init(struct raftio *x, struct raft *raft, const struct raftio_env *env)
{
    memset(x, 0, sizeof *x);
    x->raft = raft;
    x->disk = env->disk;
    x->net = env->net;
    x->fsm = env->fsm;
    x->log_bound.raft = raft;
    env->disk->data = x;
    guard_init(&x->guard, raft, env->fatal, env->data);
    list_init(&x->sent);
    buf_init(&x->frame, FRAME_BUFFER_BYTES);
    x->io = (struct raft_io){
        .version = 2,
        .impl = x,
        .init = on_init,
        .close = on_close,
        .load = on_load,
        .start = on_start,
        .bootstrap = on_bootstrap,
        .recover = on_recover,
        .set_term = on_set_term,
        .set_vote = on_set_vote,
        .send = raftio_net_send,
        .append = on_append,
        .truncate = on_truncate,
        .snapshot_put = raftio_snapshot_put,
        .snapshot_get = on_snapshot_get,
        .time = on_time,
        .random = on_random,
        .async_work = raftio_snapshot_encode,
    };
}

/* Before libraft frees an entry of a batch, it searches the whole log for another entry of that
 * batch, so dropping a loaded log would take quadratic time. It frees an entry without a batch
 * directly, but accepts none from `load`. */
static void dissolve_batches(struct raft_log *log)
{
    for (size_t i = log->front; i != log->back; i = (i + 1) % log->size) {
        struct raft_entry *e = &log->entries[i];

        CHECK(e->batch == NULL || e->batch == e->buf.base);
        e->batch = NULL;
    }
}

void raftio_started(struct raftio *x)
{
    dissolve_batches(&x->raft->log);
    guard_after_start(&x->guard, &x->boot);
    guard_start_leadership(&x->guard);
}

void raftio_fini(struct raftio *x)
{
    CHECK(list_empty(&x->sent));
    buf_fini(&x->frame);
    guard_fini(&x->guard);
}
