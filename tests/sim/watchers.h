/*
 * watchers.h - clients that follow the changes on a replica. When they lose the replica, they
 * continue at their position on another one.
 *
 * A position is checked as the core does it (look_up_confirmed() in core_reads.c): a replica
 * that does not know the position first applies everything that was committed when the watcher
 * connected. Only a watcher from the time before old disks were restored may then be told that its
 * history is a different one.
 *
 * Each watcher keeps a table that contains only the changes it received, or the current entries if
 * the replica no longer has the changes it missed. After each revision the table must be equal to
 * the model (model.h) at that revision. This proves that the stream has no gaps and no duplicates,
 * and is in order. The path from there through HTTP is tested on daemons (tests/chaos,
 * test_watch.py).
 *
 * The watchers have their own random numbers, and nothing else in a world depends on them.
 */
#ifndef CALLSIGN_TESTS_SIM_WATCHERS_H
#define CALLSIGN_TESTS_SIM_WATCHERS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/registry/registry.h"
#include "rng.h"

struct node;
struct sim_cursor;
struct world;

enum { WATCHERS = 3 };

/* A name as a watcher knows it. */
struct watched {
    uint64_t env_id;
    char *name;
    size_t len;
    bool held;
    bool touched; /* changed by the revision that is being read */
    struct owner owner;
};

struct watcher {
    struct node *at; /* the replica that it follows; NULL: none */
    unsigned life;   /* node.life of `at` when the watcher connected */
    struct sim_cursor *cursor;
    bool began;
    bool foreign;       /* from another world (rewind.h), and not accepted by a replica here yet */
    uint64_t revision;  /* the table contains all changes up to this revision */
    uint64_t mark;      /* mark of that revision (marks.h) */
    struct node *asked; /* the replica that still has to check the position; NULL: none */
    unsigned asked_life;
    uint64_t asked_index; /* commit index when the watcher connected */
    struct watched *rows;
    size_t count, capacity;
};

struct watchers {
    struct rng rng;
    struct watcher at[WATCHERS];
};

void watchers_init(struct world *w);
void watchers_fini(struct world *w);

/* Call it after each step of a replica. */
void watchers_step(struct world *w, struct node *n);

/* Replaces the watchers of `to` by those of `from`, which lose their replicas. */
void watchers_move(struct world *from, struct world *to);

/* Call it at the end of a run. */
void watchers_check_end(struct world *w);

#endif
