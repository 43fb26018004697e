#include "consensus/logfold.h"

#include "base/check.h"
#include "consensus/raftio_wire.h"
#include "raft_fsm/fsm.h"

/* Also frees the snapshot. */
static int apply_snapshot(struct raft_fsm *fsm, struct raft_snapshot *snapshot)
{
    int rv;

    CHECK(snapshot->n_bufs == 1);
    rv = fsm->restore(fsm, &snapshot->bufs[0]);
    if (rv != 0) {
        raft_free(snapshot->bufs[0].base);
    }
    raft_configuration_close(&snapshot->configuration);
    raft_free(snapshot->bufs);
    raft_free(snapshot);
    return rv;
}

static void free_loaded_entries(struct raft_entry *entries, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        raft_free(entries[i].batch);
    }
    raft_free(entries);
}

static int describe_snapshot(struct raft_snapshot *s, const struct raft_entry *last,
                             raft_index index)
{
    s->term = last->term;
    s->index = index;
    s->configuration_index = index;
    if (last->type != RAFT_CHANGE) {
        return RAFT_CORRUPT;
    }
    if (wire_get_configuration(last->buf.base, last->buf.len, &s->configuration) != ERR_OK) {
        return RAFT_CORRUPT;
    }
    return 0;
}

void logfold_load(struct logfold *f)
{
    struct raft_fsm *fsm = &f->fsm->raft_fsm;
    struct raft_snapshot *snapshot;
    struct raft_entry *entries;
    raft_index first, applied = 0;
    raft_term term;
    raft_id vote;
    size_t count;

    f->status = f->disk->load(f->disk, &term, &vote, &snapshot, &first, &entries, &count);
    if (f->status != 0) {
        return;
    }
    if (snapshot != NULL) {
        applied = snapshot->index;
        f->status = apply_snapshot(fsm, snapshot);
    }
    if (count == 0) {
        f->status = RAFT_CORRUPT;
    }
    for (size_t i = 0; i < count && f->status == 0; i++) {
        void *result;

        if (first + i > applied && entries[i].type == RAFT_COMMAND) {
            f->status = fsm->apply(fsm, &entries[i].buf, &result);
        }
    }
    restore_drop(&f->fsm->restore);
    if (f->status == 0) {
        f->status = describe_snapshot(&f->snapshot, &entries[count - 1], first + count - 1);
    }
    free_loaded_entries(entries, count);
}

static void finish_storing(struct raft_io_snapshot_put *put, int status)
{
    struct logfold *f = put->data;
    struct raft_fsm *fsm = &f->fsm->raft_fsm;

    (void)fsm->snapshot_finalize(fsm, &f->snapshot.bufs, &f->snapshot.n_bufs);
    raft_configuration_close(&f->snapshot.configuration);
    f->status = status;
    f->is_storing = false;
}

void logfold_store(struct logfold *f)
{
    struct raft_fsm *fsm = &f->fsm->raft_fsm;
    struct raft_snapshot *s = &f->snapshot;
    int rv;

    CHECK(f->status == 0);
    f->is_storing = true;
    f->put.data = f;
    rv = fsm->snapshot(fsm, &s->bufs, &s->n_bufs);
    CHECK(rv == 0);
    rv = fsm->snapshot_async(fsm, &s->bufs, &s->n_bufs);
    if (rv == 0) {
        rv = f->disk->snapshot_put(f->disk, 0, &f->put, s, finish_storing);
    }
    if (rv != 0) {
        finish_storing(&f->put, rv);
    }
}
