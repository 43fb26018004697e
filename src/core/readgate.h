/*
 * readgate.h - batched linearizable reads, without a write to the log.
 *
 * When `ready` is called for a read, the state of this replica contains every write that any
 * replica answered before the read was submitted. readgate.c explains why.
 *
 * Threads: the core thread. Memory: the callers own the waiters.
 */
#ifndef CALLSIGN_READGATE_H
#define CALLSIGN_READGATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "service.h"

struct consensus;
struct frame;
struct net;

enum {
    READGATE_VOTERS_MAX = 16,
    READGATE_REMOTE_MAX = 1024,
    /* A leader begins a round at least this often, however long the responses take: the gate does
     * so while a round is open, and core_confirm.c otherwise. */
    READGATE_CONFIRM_MS = 250,
};

struct readgate_stats {
    uint64_t confirmations; /* rounds in which a majority confirmed the leader */
    uint64_t questions;     /* requests of followers that this replica answered */
};

struct readgate {
    struct consensus *consensus;
    const struct net *net;
    uint64_t id; /* id of this replica */
    uint64_t (*now_ms)(void *data);
    void *clock;                                          /* argument for now_ms() */
    void (*ready)(void *data, struct readgate_waiter *w); /* must not submit a read */
    void (*confirmed)(void *data); /* a majority has confirmed a round of this leader */
    void *data;                    /* argument for ready() and confirmed() */
    unsigned retry_ms;
    bool no_answers; /* this replica is on probation (probation.h) and does not confirm its term */

    struct list pending;    /* waiters for the next round */
    struct list confirming; /* waiters for the open rounds, oldest first */
    struct list applying;   /* confirmed waiters whose `index` is not applied yet */
    unsigned remote;        /* waiters of other replicas */

    /* Rounds are requests to the voters or to the leader. Those after `ended` are open. */
    /* Number of the newest round. The first number is random, so that the numbers differ from those
     * before a restart. */
    uint64_t round;
    uint64_t ended;
    uint64_t round_began_ms; /* when the newest round began */

    /* State of a leader. */
    uint64_t round_term;
    struct {
        uint64_t id; /* 0 if the slot is free */
        uint64_t round;
    } yes[READGATE_VOTERS_MAX]; /* the newest round that a voter has confirmed */

    /* State of a follower. */
    uint64_t asked;          /* the leader that was asked; 0: none */
    uint64_t round_asked_ms; /* when the newest round was last sent */
    uint64_t refused_ms;     /* when a replica last answered that it does not lead */
    struct readgate_stats stats;
};

void readgate_init(struct readgate *g, struct consensus *consensus, const struct net *net,
                   uint64_t id, unsigned retry_ms);

/* readgate_turn calls `ready` when the read may be answered, unless w->link is removed before. */
void readgate_submit(struct readgate *g, struct readgate_waiter *w);

enum err readgate_on_frame(struct readgate *g, uint64_t from, const struct frame *f);
/* Call it when the link to or from `id` was lost. */
void readgate_link_down(struct readgate *g, uint64_t id);

/* Begins rounds, and calls `ready` for reads that may be answered. Call it once per loop iteration.
 * Returns true if it must be called again in a millisecond, even if nothing happens. */
bool readgate_turn(struct readgate *g);

/* Refuses the requests of other replicas. The waiters of this replica still belong to their
 * callers. */
void readgate_fini(struct readgate *g);

#endif
