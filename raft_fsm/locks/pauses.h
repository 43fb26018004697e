/*
 * pauses.h - the table of paused names. registry_steering.h decides what a pause means.
 *
 * Invariants
 *   1. A pause never changes; it is replaced. So views need only the root of the tree.
 *   2. There are at most PAUSES_RESTORED_MAX, and none is dropped to make room.
 *
 * Threads: one changes and finds; any other may walk a view at the same time.
 * Memory: about 320 bytes and the name for each pause, which are freed with the heap.
 */
#ifndef CALLSIGN_RAFT_FSM_PAUSES_H
#define CALLSIGN_RAFT_FSM_PAUSES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/table/registry_tree.h"

struct findings;

/* All of these are part of the format. */
enum {
    PAUSES_MAX = 1024,          /* the number at which clients are refused */
    PAUSES_SHARE = 2,           /* an environment may have this many times the free ones */
    PAUSES_RESTORED_MAX = 4096, /* limit on those of a backup plus those of the cluster */
};

struct pauses {
    struct registry_tree tree;
    uint64_t count;
    uint64_t digest;
};

void pauses_init(struct pauses *t, struct registry_heap *heap);

static inline struct record_key pauses_name(const struct singleton_pause *p)
{
    return (struct record_key){p->env_id, p->name, p->name_len};
}

const struct singleton_pause *pauses_of_record(const struct record *r);

/* These return NULL if there is no such pause. `from` is as in registry_tree_first(). */
const struct singleton_pause *pauses_find(const struct pauses *t, const struct record_key *name);
const struct singleton_pause *pauses_first(const struct pauses *t, const struct record_key *from);
const struct singleton_pause *pauses_next(const struct pauses *t, const struct singleton_pause *p);

/* Whether the table and the share of the environment have room for another pause. */
bool pauses_fit(const struct pauses *t, uint64_t env_id);

/* Adds or replaces a pause. Its strings are copied, and may be those of the replaced one. `birth`
 * is the revision of the registry before the command. */
void pauses_set(struct pauses *t, const struct singleton_pause *p, uint64_t birth);
/* The name must be paused. */
void pauses_remove(struct pauses *t, const struct record_key *name, uint64_t birth);

/* Reads and adds one pause. Returns ERR_MALFORMED if it is not valid, does not follow the last one,
 * or is one too many. */
enum err pauses_read(struct pauses *t, struct cursor *in);

/* Copies all pauses of `from`, which replace those of the same names. */
void pauses_merge(struct pauses *t, const struct pauses *from);

/* Compares all derived data with the pauses, for invariants.h. */
void pauses_verify(const struct pauses *t, struct findings *f);

#endif
