/*
 * One snapshot at a time. Its memory belongs to:
 *
 *   snapshot           takes a view              f->snapshot owns the view
 *   snapshot_async     serialises and frees it   f->snapshot owns the buffers;
 *                                                libraft borrows them
 *   snapshot_finalize  takes the buffers back    f->written owns them
 *   fsm_reclaim        frees some of them        f->written owns the rest
 *
 * libraft 0.15 (replication.c) calls finalize after each successful `snapshot`, also after later
 * errors, and leaves the buffers to it. If a raft_io drops work without calling back, fsm_fini()
 * frees the rest.
 */
#include "raft_fsm/fsm.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/state/history.h"

/* libraft 0.15 cannot read a file of more than 2 GiB, and a follower needs the memory of a received
 * snapshot three times. */
enum { SNAPSHOT_BYTES_MAX = 1536 << 20 };

/* Initial size of the array of buffers. It is enough for a snapshot of 16 MiB. */
enum { BUFFERS_MIN = 16 };

/* Buffers that one call of fsm_reclaim() frees. Each takes about 30 microseconds. */
enum { RECLAIM_BUFFERS = 4 };

struct fsm_snapshot {
    struct registry_view *view;  /* owned until it is serialised, then NULL */
    struct raft_buffer *buffers; /* owned, from raft_malloc(); their bases are mappings */
    unsigned count;
    unsigned capacity;
    size_t bytes;
    int status; /* error code of the serialisation */
};

/* --- Applying ----------------------------------------------------------- */

static void fail(struct fsm *f, enum err err, const char *what)
{
    f->fatal(f->data, err, what);
    CHECK(!"fatal returned");
}

/* Frees the results of the previous entry. */
static void clear_verdicts(struct fsm *f)
{
    for (unsigned i = 0; i < f->result.count; i++) {
        verdict_clear(&f->verdicts[i]);
    }
    f->result.count = 0;
}

/* All entries were replaced, so the earlier changes no longer apply. */
static void restart_history(struct fsm *f)
{
    registry_set_history(f->registry, f->history);
    history_set_mark(f->history, registry_marks_current(f->registry));
    history_restart(f->history, registry_revision(f->registry));
}

static enum history_cause cause_of(const struct command *c)
{
    if (c->op == COMMAND_NODE_DOWN && (c->flags & COMMAND_IF_REVISION) != 0) {
        return HISTORY_BY_EXPIRY; /* only the leader names the revision of a lease */
    }
    if (c->op == COMMAND_DRAIN_EXPIRE) {
        return HISTORY_BY_EXPIRY;
    }
    if (c->op == COMMAND_NODE_UP) {
        return HISTORY_BY_INCARNATION;
    }
    if (c->op == COMMAND_RESTORE_COMMIT || c->op == COMMAND_RAISE) {
        return HISTORY_BY_RESTORE;
    }
    return c->context.removes_environment ? HISTORY_BY_ENVIRONMENT : HISTORY_BY_REQUEST;
}

/* Sets the time, cause and author for the changes of `c`. On entry, `stamp` is that of the previous
 * command; its time stays unless `c` has one. */
static void stamp_history(struct fsm *f, const struct command *c, struct history_stamp *stamp)
{
    if (c->context.time_ms != 0) {
        stamp->time_ms = c->context.time_ms;
    }
    stamp->cause = cause_of(c);
    stamp->author = c->context.name;
    stamp->author_len = c->context.is_address ? 0 : c->context.name_len;
    stamp->outcome = c->context.report.outcome;
    stamp->reason = c->context.report.reason;
    history_set_stamp(f->history, stamp);
}

static void apply_command(struct fsm *f, const struct command *c, uint64_t now_ms,
                          struct verdict *v)
{
    if (c->op == COMMAND_RAISE) {
        if (registry_raise(f->registry, c, now_ms, v)) {
            restore_drop(&f->restore);
            restart_history(f);
            registry_locks_settle(f->registry);
        }
    } else if (!command_restores(c->op)) {
        registry_apply(f->registry, c, now_ms, v);
        if (command_is_ordered(c) && f->ordered != NULL) {
            f->ordered(f->ordered_data, c, v);
        }
    } else if (restore_apply(&f->restore, &f->registry, c, now_ms, v)) {
        restart_history(f);
        registry_locks_settle(f->registry);
        f->backups++;
    }
}

static int apply(struct raft_fsm *raft_fsm, const struct raft_buffer *buffer, void **ret_result)
{
    struct fsm *f = raft_fsm->data;
    struct command_reader reader;
    struct command command;
    enum err err = command_reader_open(&reader, buffer->base, buffer->len);
    struct history_stamp stamp;
    unsigned i;

    if (err != ERR_OK) {
        fail(f, err, "a log entry cannot be decoded");
    }
    CHECK(reader.count <= COMMAND_BATCH_COUNT_MAX);
    clear_verdicts(f);
    stamp = (struct history_stamp){.time_ms = reader.now_ms};
    for (i = 0; i < reader.count; i++) {
        err = command_reader_next(&reader, &command);
        if (err != ERR_OK) {
            fail(f, err, "a command in a log entry cannot be decoded");
        }
        stamp_history(f, &command, &stamp);
        command.context.time_ms = stamp.time_ms; /* for the records of singletons */
        apply_command(f, &command, reader.now_ms, &f->verdicts[i]);
        f->replay_ops += command_has_ops(command.op) ? command.ops.count : 1;
        history_set_mark(f->history, registry_marks_current(f->registry));
        history_commit(f->history, registry_revision(f->registry));
    }
    restore_pass(&f->restore, registry_log_time_ms(f->registry));
    f->result.count = i;
    f->commands_applied += i;
    *ret_result = &f->result;
    return 0;
}

/* --- Snapshots ---------------------------------------------------------- */

/* Each buffer is a mapping of its own. free() would keep the memory of a large snapshot, and then
 * return all of it to the system in a single call, which takes 20 ms for ten million names. */
static void *map_piece(size_t n)
{
    void *base = mmap(NULL, n, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    return base != MAP_FAILED ? base : NULL;
}

static void free_some_buffers(struct fsm_snapshot *s, unsigned most)
{
    for (; s->count > 0 && most > 0; most--) {
        const struct raft_buffer *last = &s->buffers[--s->count];
        int rv;

        rv = munmap(last->base, last->len);
        CHECK(rv == 0);
    }
}

static void free_buffers(struct fsm_snapshot *s)
{
    free_some_buffers(s, s->count);
    raft_free(s->buffers);
    s->buffers = NULL;
}

static void discard(struct fsm_snapshot *s)
{
    if (s != NULL) {
        registry_view_free(s->view);
        free_buffers(s);
        free(s);
    }
}

static bool reserve_buffer(struct fsm_snapshot *s)
{
    unsigned capacity = MAX(2 * s->capacity, BUFFERS_MIN);
    struct raft_buffer *buffers;

    if (s->count < s->capacity) {
        return true;
    }
    buffers = raft_realloc(s->buffers, capacity * sizeof *buffers);
    if (buffers == NULL) {
        return false;
    }
    s->buffers = buffers;
    s->capacity = capacity;
    return true;
}

static int keep_piece(struct fsm_snapshot *s, const void *bytes, size_t n)
{
    void *base;

    if (n > SNAPSHOT_BYTES_MAX - s->bytes) {
        return RAFT_TOOBIG;
    }
    if (!reserve_buffer(s)) {
        return RAFT_NOMEM;
    }
    base = map_piece(n);
    if (base == NULL) {
        return RAFT_NOMEM;
    }
    memcpy(base, bytes, n);
    s->buffers[s->count++] = (struct raft_buffer){.base = base, .len = n};
    s->bytes += n;
    return 0;
}

static enum err on_piece(void *data, const void *bytes, size_t n)
{
    struct fsm_snapshot *s = data;

    s->status = keep_piece(s, bytes, n);
    return s->status == 0 ? ERR_OK : ERR_SYSTEM;
}

static int snapshot(struct raft_fsm *raft_fsm, struct raft_buffer *ret_buffers[],
                    unsigned *ret_count)
{
    struct fsm *f = raft_fsm->data;

    if (f->snapshot != NULL || restore_is_open(&f->restore) || !f->may_snapshot(f->data)) {
        return RAFT_BUSY;
    }
    f->snapshot = mem_zalloc(1, sizeof *f->snapshot);
    f->snapshot->view = registry_view_new(f->registry);
    f->replay_ops = 0;
    *ret_buffers = NULL;
    *ret_count = 0;
    return 0;
}

/* Runs in the worker pool. Uses only f->snapshot, which the core thread does not touch until
 * finalize. */
static int serialise(struct raft_fsm *raft_fsm, struct raft_buffer *ret_buffers[],
                     unsigned *ret_count)
{
    struct fsm *f = raft_fsm->data;
    struct fsm_snapshot *s = f->snapshot;
    enum err err;

    CHECK(s != NULL && s->view != NULL);
    err = snapshot_write(s->view, on_piece, s);
    registry_view_free(s->view);
    s->view = NULL;
    if (err != ERR_OK) {
        free_buffers(s);
        return s->status;
    }
    *ret_buffers = s->buffers;
    *ret_count = s->count;
    return 0;
}

static int finalize(struct raft_fsm *raft_fsm, struct raft_buffer *ret_buffers[],
                    unsigned *ret_count)
{
    struct fsm *f = raft_fsm->data;
    struct fsm_snapshot *s = f->snapshot;

    CHECK(s != NULL);
    registry_view_free(s->view); /* the view still exists if serialise() never ran */
    s->view = NULL;
    f->snapshot = NULL;
    discard(f->written); /* usually NULL: reclaiming is faster than a snapshot */
    f->written = s;
    *ret_buffers = NULL;
    *ret_count = 0;
    return 0;
}

static bool reclaim_buffers(struct fsm *f)
{
    if (f->written == NULL) {
        return false;
    }
    free_some_buffers(f->written, RECLAIM_BUFFERS);
    if (f->written->count == 0) {
        discard(f->written);
        f->written = NULL;
    }
    return f->written != NULL;
}

bool fsm_reclaim(struct fsm *f)
{
    const bool has_buffers = reclaim_buffers(f);
    const bool has_registries = restore_reclaim(&f->restore);

    return has_buffers || has_registries;
}

struct registry *fsm_prepare(const uint8_t hash_key[16], const struct raft_buffer *buffer)
{
    struct registry *prepared = NULL;

    (void)snapshot_read(buffer->base, buffer->len, hash_key, &prepared);
    return prepared;
}

void fsm_give_prepared(struct fsm *f, struct registry *prepared)
{
    registry_free(f->prepared);
    f->prepared = prepared;
}

/* Replaces the registry by a snapshot. Frees the buffer on success; otherwise libraft still owns
 * it. */
static int restore(struct raft_fsm *raft_fsm, struct raft_buffer *buffer)
{
    struct fsm *f = raft_fsm->data;
    struct registry *restored = f->prepared;
    enum err err = ERR_OK;

    f->prepared = NULL;
    if (restored == NULL) {
        err = snapshot_read(buffer->base, buffer->len, f->hash_key, &restored);
    }
    if (err == ERR_VERSION) {
        fail(f, err, "a snapshot was made by a newer program");
    }
    if (err != ERR_OK) {
        return RAFT_MALFORMED;
    }
    registry_succeed(restored, f->registry);
    /* Freeing takes a hundredth of the time of reading the snapshot, so it needs no other thread.
     */
    registry_free(f->registry);
    restore_drop(&f->restore);
    f->registry = restored;
    history_set_stamp(f->history, &(struct history_stamp){.time_ms = 0});
    restart_history(f);
    f->restores++;
    f->replay_ops = 0;
    raft_free(buffer->base);
    return 0;
}

/* --- The life of the state machine --------------------------------------- */

void fsm_init(struct fsm *f, const uint8_t hash_key[16], fsm_fatal_cb fatal,
              fsm_may_snapshot_cb may_snapshot, void *data)
{
    *f = (struct fsm){
        .raft_fsm = {.version = 3,
                     .data = f,
                     .apply = apply,
                     .snapshot = snapshot,
                     .restore = restore,
                     .snapshot_finalize = finalize,
                     .snapshot_async = serialise},
        .registry = registry_new(hash_key),
        .history = history_new(HISTORY_CHANGES_MIN, HISTORY_CHUNK_BYTES),
        .verdicts = mem_zalloc(COMMAND_BATCH_COUNT_MAX, sizeof(struct verdict)),
        .fatal = fatal,
        .may_snapshot = may_snapshot,
        .data = data,
    };
    memcpy(f->hash_key, hash_key, sizeof f->hash_key);
    restore_init(&f->restore, hash_key);
    f->result.verdicts = f->verdicts;
    history_keep_departed(f->history);
    registry_set_history(f->registry, f->history);
}

void fsm_fini(struct fsm *f)
{
    discard(f->snapshot);
    discard(f->written);
    registry_free(f->registry);
    registry_free(f->prepared);
    restore_fini(&f->restore);
    history_free(f->history);
    clear_verdicts(f);
    free(f->verdicts);
    *f = (struct fsm){0};
}
