/*
 * fsm.h - the registry as libraft's state machine (struct raft_fsm, version 3).
 *
 *   apply              decodes one log entry, applies its commands in order, and stores one verdict
 *                      for each in `result`. libraft passes `result` to the callback of the
 *                      raft_apply that made the entry, before it returns to the event loop. The
 *                      changes are appended to the history (history.h). Always returns 0, because
 *                      refusals are verdicts, and libraft ignores errors here. If an entry cannot
 *                      be decoded, `fatal` ends the process: no entry is ever skipped
 *   snapshot           takes a view on the core thread, in microseconds. Returns RAFT_BUSY while a
 *                      backup is being restored, and if `may_snapshot` refuses
 *                      (GUARD_KEEP_COMMITTED_CONFIG: a snapshot must not contain an uncommitted
 *                      configuration)
 *   snapshot_async     serialises the view in the worker pool
 *   snapshot_finalize  takes the buffers back. fsm_reclaim() frees a few of them at a time, because
 *                      a snapshot of ten million names has 460
 *   restore            creates a new registry from the bytes, which replaces the old one. The
 *                      history begins again. If the bytes are not valid, it returns RAFT_MALFORMED
 *                      and the old registry stays
 *
 * Threads: the core thread, except for snapshot_async and fsm_prepare().
 */
#ifndef CALLSIGN_RAFT_FSM_FSM_H
#define CALLSIGN_RAFT_FSM_FSM_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/restore.h"

/* The results of the last entry; valid until the next apply. */
struct fsm_result {
    const struct verdict *verdicts;
    unsigned count;
};

/* Reports a fatal error. The callback must not return. */
typedef void (*fsm_fatal_cb)(void *data, enum err err, const char *what);
typedef bool (*fsm_may_snapshot_cb)(void *data);

struct fsm_snapshot;
struct history;

/* Reports the result of a command with a sequence number. It must not change the registry. */
typedef void (*fsm_ordered_cb)(void *data, const struct command *c, const struct verdict *v);

struct fsm {
    struct raft_fsm raft_fsm;  /* pass &fsm->raft_fsm to raft_init() */
    struct registry *registry; /* owned; replaced by restore */
    struct registry *prepared; /* owned; the result of fsm_prepare(), or NULL */
    struct history *history;   /* owned; begins again after a restore */
    struct restore restore;    /* restores a backup, which also replaces the registry */
    struct fsm_result result;
    struct verdict *verdicts;      /* owned scratch, COMMAND_BATCH_COUNT_MAX long */
    struct fsm_snapshot *snapshot; /* the snapshot that is being written, or NULL */
    struct fsm_snapshot *written; /* the last snapshot while its buffers are being freed, or NULL */
    uint8_t hash_key[16];
    fsm_fatal_cb fatal;
    fsm_may_snapshot_cb may_snapshot;
    void *data;
    fsm_ordered_cb ordered; /* set by the owner, or NULL */
    void *ordered_data;
    /* Statistics. */
    uint64_t commands_applied;
    uint64_t replay_ops; /* operations applied since a snapshot was last begun or restored */
    uint64_t restores;   /* snapshots that were loaded */
    uint64_t backups;    /* backups that were restored */
};

void fsm_init(struct fsm *f, const uint8_t hash_key[16], fsm_fatal_cb fatal,
              fsm_may_snapshot_cb may_snapshot, void *data);
void fsm_fini(struct fsm *f);

/* Does the slow part of `restore` in advance, in any thread. The caller owns the result.
 * Returns NULL after an error; `restore` then reads the bytes again and reports it. */
struct registry *fsm_prepare(const uint8_t hash_key[16], const struct raft_buffer *buffer);

/* Takes over a result of fsm_prepare(). The next `restore` must get the same bytes. */
void fsm_give_prepared(struct fsm *f, struct registry *prepared);

/* Frees some buffers of the last snapshot, in about 0.1 ms, and a part of the registries that a
 * backup replaced, in 0.3 ms. Returns true if there is more to free. To be called in each iteration
 * of the event loop. */
bool fsm_reclaim(struct fsm *f);

#endif
