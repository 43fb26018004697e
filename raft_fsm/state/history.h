/*
 * history.h - the last changes of the registry, in the order in which they were applied. Watches
 * read them.
 *
 * The history is in memory only. The state machine appends to it, and readers follow in any
 * thread. It is not part of the replicated state: neither snapshots nor the digest include it.
 * After a snapshot was loaded, also when a replica starts, the history begins at the revision of
 * the snapshot. A reader that needs older changes reads the current entries instead.
 *
 * Invariants
 *   1. Changes are in rising order of their revisions. All changes of one command have the same
 *      revision and follow each other; `last` marks the last one.
 *   2. At least the last `changes_min` changes are kept, whatever the length of their names.
 *   3. As long as history_next() returns HISTORY_CHANGE, a reader gets each change after its first
 *      revision exactly once.
 *   4. Changes that refer to the same lease share one copy of its address and attributes.
 *   5. The contents of values are in a ring of HISTORY_RING_CHUNKS times the size of a chunk. They
 *      are overwritten regardless of cursors.
 *   6. The parked cursor keeps the changes that it has not read, within the limits of
 *      history_park().
 *
 * Threads: one appends, any may read. Memory: 80 bytes, the name and the author for each change, in
 * chunks that are freed as a whole. 100,000 changes take 11 MiB with names of 32 bytes, 112 MiB
 * with the longest texts, plus two chunks; as much again for the departed names. Each lease that
 * these changes refer to adds 100 bytes and its texts: 135 MiB if each change has another lease
 * with the longest texts. A cursor keeps all chunks from its position on, so readers have to move
 * on, park it or close it.
 */
#ifndef CALLSIGN_RAFT_FSM_HISTORY_H
#define CALLSIGN_RAFT_FSM_HISTORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/commands/command_drain.h"
#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/state_types.h"

struct history;
struct history_chunk;
struct history_copy;

enum {
    HISTORY_CHANGES_MIN = 100000,     /* number of changes that the API promises to keep */
    HISTORY_CHUNK_BYTES = 256 * 1024, /* used by the daemon; tests use smaller chunks */
    HISTORY_RING_CHUNKS = 128,        /* 32 MiB in the daemon */
    HISTORY_AUTHOR_MAX = 64,
    /* Bytes of a change with the longest texts. */
    HISTORY_ITEM_MAX = 80 + 1024 + HISTORY_AUTHOR_MAX + SINGLETON_HOST_MAX,
};

/* The limits of history_park(), in chunks. */
enum {
    HISTORY_BACKLOG_CHUNKS = 256, /* 64 MiB in the daemon */
    HISTORY_STALL_CHUNKS = 1280,  /* 320 MiB: more than the removal of the most values that fit */
};

enum history_kind {
    HISTORY_PUT,          /* `entry` is registered; `previous` is the old owner, if any */
    HISTORY_REMOVE,       /* the name of `entry` is free; `previous` is the old owner */
    HISTORY_NODE_DOWN,    /* all names of `node_id` are removed, in all environments */
    HISTORY_NODE_UP,      /* `node_id` has taken a lease and holds no names of its last one */
    HISTORY_NODE_CHANGED, /* `node_id` has another address or other attributes, and keeps its names;
                             the name of `entry` is the address */
    HISTORY_SET,          /* a value was written; the name of `entry` is its key */
    HISTORY_UNSET,        /* that value was removed */
    HISTORY_STEER,   /* the name of `entry` was moved, paused or resumed; see `with_steering` */
    HISTORY_DRAIN,   /* the name of `entry` is a host whose drain has begun or was renewed */
    HISTORY_UNDRAIN, /* that drain has ended */
};

enum history_cause {
    HISTORY_BY_REQUEST,
    HISTORY_BY_EXPIRY,      /* the lease or the drain expired */
    HISTORY_BY_INCARNATION, /* the node began a new incarnation */
    HISTORY_BY_ENVIRONMENT, /* the whole environment was removed */
    HISTORY_BY_RESTORE,
};

/* When a change was made, why, and by whom. */
struct history_stamp {
    uint64_t time_ms; /* since 1970; 0: not known */
    enum history_cause cause;
    const char *author; /* the name of a token, not NUL-terminated; borrowed */
    size_t author_len;  /* 0: there is none */
    /* The report of a release. It is kept only for REMOVE and NODE_DOWN. */
    enum singleton_outcome outcome;
    struct singleton_text reason; /* lives as long as the author */
};

struct history_change {
    enum history_kind kind;
    struct history_stamp stamp; /* its author lives as long as the name */
    uint64_t revision;
    uint64_t place; /* for history_skip_to(); never 0 */
    bool last;      /* this is the last change of its revision */
    bool has_previous;
    bool is_quiet;       /* see history_make_quiet() */
    bool node_has_names; /* `node` holds names after this change, in any environment */
    /* Set for PUT, and without an owner for REMOVE. The name is valid until the cursor moves. */
    struct entry entry;
    struct owner previous;
    uint64_t node_id;       /* the node, if the change is about a node */
    uint64_t names_removed; /* NODE_DOWN: number of removed names */
    uint64_t absent_bits;   /* NODE_DOWN: prefix_bits() that no removed name has */
    uint64_t ended_by;      /* for a departed name: its node went down at this revision or before */
    uint64_t value_at;      /* SET: for history_copy_value() */
    size_t value_size;
    uint64_t until_ms;            /* DRAIN, UNDRAIN; stamp.reason has the reason of the drain */
    enum singleton_action action; /* STEER; stamp.reason has the text of the operation */
    /* The lease of the owner (PUT) or of the node (NODE_UP, NODE_CHANGED) after this change,
     * without the number of its names. It is NULL if there is no lease. It lives as long as the
     * name. For REMOVE and NODE_DOWN, it and node_has_names are as before the change. */
    const struct node_info *node;
};

/* Remembers where one history has its copy of a lease. It does not keep the copy alive, so its
 * owner may be freed at any time. All zero: there is no copy yet. */
struct history_hint {
    struct history_copy *copy;
    uint64_t chunk; /* the number of the newest chunk that holds the copy */
};

/* Creates an empty history. `chunk_bytes` must be at least HISTORY_ITEM_MAX. */
struct history *history_new(uint64_t changes_min, size_t chunk_bytes);
/* Frees the history. NULL-safe. Cursors may be closed later. */
void history_free(struct history *h);

static inline bool history_kind_drains(enum history_kind kind)
{
    return kind == HISTORY_DRAIN || kind == HISTORY_UNDRAIN;
}

/* Whether only the audit log shows such a change. */
static inline bool history_kind_steers(enum history_kind kind)
{
    return kind == HISTORY_STEER || history_kind_drains(kind);
}

/* Each other change is about an entry, a value or a node. */
static inline bool history_is_of_name(const struct history_change *c)
{
    return c->kind == HISTORY_PUT || c->kind == HISTORY_REMOVE;
}

static inline bool history_is_of_value(const struct history_change *c)
{
    return c->kind == HISTORY_SET || c->kind == HISTORY_UNSET;
}

static inline bool history_is_of_node(const struct history_change *c)
{
    return !history_is_of_name(c) && !history_is_of_value(c) && !history_kind_steers(c->kind);
}

/* --- The thread that applies ------------------------------------------- */

/* Sets the stamp of the changes up to the next commit, or of the next restart. The author is
 * borrowed until then. */
void history_set_stamp(struct history *h, const struct history_stamp *stamp);

/* Clears the author and the cause for the following changes, which the client did not request. The
 * time stays. */
void history_forget_cause(struct history *h);

/* Records that `e` was registered. `previous` is the old owner, or NULL if the name was free.
 * Readers see a change after history_commit(). */
void history_put(struct history *h, const struct entry *e, const struct owner *previous);
/* Records that the entry `e` was removed. */
void history_remove(struct history *h, const struct entry *e, uint64_t revision);
/* Records a HISTORY_SET or HISTORY_UNSET at the revision of `v`. */
void history_change_value(struct history *h, enum history_kind kind, const struct value *v);
/* Records an operation on the name of `e`. Its revision must have no other kind of change. */
void history_steer(struct history *h, const struct entry *e, const struct singleton_operation *op,
                   uint64_t revision);
/* `kind` is HISTORY_DRAIN or HISTORY_UNDRAIN. */
void history_drain(struct history *h, enum history_kind kind, const struct drain_key *key,
                   uint64_t until_ms, uint64_t revision);
void history_node_down(struct history *h, uint64_t node_id, uint64_t names_removed,
                       uint64_t revision);
void history_node_up(struct history *h, uint64_t node_id, uint64_t revision);
void history_node_changed(struct history *h, uint64_t node_id, const char *address,
                          size_t address_len, uint64_t revision);

/* Adds a lease to the last change, which must not be committed yet. `hint` belongs to this lease:
 * the lease is copied only if no change that is kept refers to it. */
void history_add_node(struct history *h, const struct node_info *node, struct history_hint *hint);
/* Sets `absent_bits` of the last change, which must be a NODE_DOWN that is not committed yet. */
void history_add_absent_bits(struct history *h, uint64_t bits);
/* Hides the last change from cursors without `with_quiet`. It must be the only one of its revision,
 * and not committed yet. */
void history_make_quiet(struct history *h);

/* Makes the history also keep the individual names of nodes that go down (history_departed()).
 * Otherwise it has only one change for all of them. Call this before any other thread reads. */
void history_keep_departed(struct history *h);
/* Records that `e` was removed earlier, when its node went down. */
void history_depart(struct history *h, const struct entry *e);

/* Sets the mark (marks.h) that belongs to the next commit or restart. */
void history_set_mark(struct history *h, uint64_t mark);

/* Publishes the changes of a command, after which the registry is at `revision`. */
void history_commit(struct history *h, uint64_t revision);

/* The registry was replaced by one at `revision`: drops all changes. */
void history_restart(struct history *h, uint64_t revision);

/* --- Any thread ---------------------------------------------------------- */

/* The revision of the registry as of the last commit. */
uint64_t history_revision(const struct history *h);
/* Returns the history mark, or 0 if there is none. The mark forms a valid position (marks.h) with
 * any revision that was read before this call. */
uint64_t history_mark(const struct history *h);
/* Number of changes that are kept. */
uint64_t history_count(const struct history *h);
/* All changes after this revision are kept. */
uint64_t history_begin(struct history *h);

/* The last change that is not kept. */
struct history_start {
    uint64_t revision; /* history_begin() */
    uint64_t time_ms;  /* all later changes are kept; 0: not known */
    bool is_restore;
    char author[HISTORY_AUTHOR_MAX + 1]; /* the author of the restore, if is_restore */
};

void history_get_start(struct history *h, struct history_start *ret_start);

/* A history with one HISTORY_REMOVE for each name that has ended with its node, numbered from 1
 * instead of by revision. It belongs to `h`. Returns NULL if none is kept. */
struct history *history_departed(const struct history *h);

/* Whether all changes after that revision are still kept. */
bool history_holds(struct history *h, uint64_t after);

struct history_cursor {
    struct history_chunk *chunk; /* holds a reference; NULL if the cursor is closed */
    size_t at;
    uint64_t after;     /* changes up to this revision are skipped */
    bool with_quiet;    /* the reader sets it after history_seek() to get quiet changes too */
    bool with_steering; /* the reader sets it after history_seek(): see history_kind_steers() */
};

/* Opens a cursor before the first change after that revision, which may be in the future. Returns
 * false if some of these changes are no longer kept; the cursor is unchanged. */
bool history_seek(struct history *h, uint64_t after, struct history_cursor *ret_cursor);

/* Moves the cursor forward to the change with that `place`, so that a reader can continue within a
 * revision without keeping a cursor. Does nothing if the cursor is past it, or `place` is 0. */
void history_skip_to(struct history_cursor *c, uint64_t place);

enum history_next {
    HISTORY_CHANGE, /* *ret_change is the next change; the cursor moved past it */
    HISTORY_END,    /* there is no further change yet */
    HISTORY_GONE,   /* the registry was replaced (history_restart) */
};

enum history_next history_next(struct history_cursor *c, struct history_change *ret_change);

/* After HISTORY_GONE, moves the cursor to the changes that followed the restart. `ret_start` tells
 * where they begin. */
void history_pass_restart(struct history_cursor *c, struct history_start *ret_start);

/* Takes over the open cursor of a reader that may block. Only one can be parked. It is closed if it
 * keeps changes that the history has dropped, and
 *   - the reader is too slow: its unread changes exceed HISTORY_BACKLOG_CHUNKS. Removals of names
 *     and values do not count. They come in bursts, and what was there to remove limits them; or
 *   - the reader has stalled: more than HISTORY_STALL_CHUNKS were added since this call. */
void history_park(struct history *h, struct history_cursor *c);
/* Gives the parked cursor back. It may be closed. */
void history_unpark(struct history *h, struct history_cursor *ret_cursor);

/* Whether the bytes of a HISTORY_SET are still kept. */
bool history_has_value(struct history *h, const struct history_change *c);
/* Copies the c->value_size bytes of a HISTORY_SET. Returns false if they are no longer kept. */
bool history_copy_value(struct history *h, const struct history_change *c, void *ret_bytes);

/* Closes the cursor. Does nothing if it is already closed. */
void history_close(struct history_cursor *c);

#endif
