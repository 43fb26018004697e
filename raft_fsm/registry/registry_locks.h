/*
 * registry_locks.h - the locks of a registry: which ticket gets a name, and when (docs/locks.md).
 *
 * A command first changes tickets and entries, and notes the names that it has touched. At its end,
 * each of these names is granted if it can be. All these grants have one further revision.
 *
 * Invariants
 *   1. A name is granted only if it has no entry of another process, and no ticket of one that
 *      blocks: one that holds or has held, and whose session has not ended.
 *   2. Between commands, each name with a waiter in LOCK_WAITS has a ticket that blocks,
 *      or one of an ended session. Removing that ticket grants the name. Or the name is reserved
 *      for its first waiter, until it is known whether its client is connected. Or it is paused.
 *   3. A ticket of a live session is in LOCK_HOLDS, LOCK_STOPS or LOCK_PLAIN exactly if the entry
 *      of its name has its node, process and token.
 *   4. A name with a waiter has no claim, unless all its waiters are withheld (registry_drains.h).
 *   5. A session ends immediately only if its node was deleted, or if its lease has expired and was
 *      never longer. In all other cases a holder may have time left, so the session lingers.
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_LOCKS_H
#define CALLSIGN_RAFT_FSM_REGISTRY_LOCKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/histogram.h"
#include "raft_fsm/state_types.h"

struct command;
struct lock_session;
struct registry;

enum {
    /* One command removes at most this many tickets of a session, or takes this many back into
     * their queues. */
    REGISTRY_LOCKS_STEP = 256,
    /* registry_locks_news_node() remembers the nodes of this many changes. */
    REGISTRY_LOCKS_NEWS_MAX = 1024,
};

/* A ticket as clients see it. */
enum lock_state {
    LOCK_STATE_WAITING,
    LOCK_STATE_HELD,
    LOCK_STATE_LOST,
    LOCK_STATE_REGISTERED,
    LOCK_STATE_EXPIRING,
};

struct lock_info {
    struct entry entry; /* owner.revision is the token; the name is borrowed */
    uint64_t version;
    uint32_t ttl_ms;
    enum lock_state state;
    bool is_away;
    bool is_chosen;  /* a move has chosen this waiter for the next grant */
    bool is_drained; /* this waiter cannot get the lock, because its host is drained */
    bool is_denied;  /* only from registry_locks_find(): also, the lock is free */
};

/* The tickets of a node's present lease. */
struct lock_proof {
    uint32_t held, waiting, lost;
    uint64_t tokens; /* the sum of the tokens of the held locks, modulo 2^64 */
};

static inline bool lock_proof_any(const struct lock_proof *p)
{
    return p->held != 0 || p->waiting != 0 || p->lost != 0;
}

struct lock_proof registry_locks_proof(const struct registry *r, uint64_t node_id);

/* The state of a node's tickets that long polls depend on. All zero if the node has no tickets. */
struct lock_standing {
    uint64_t news;    /* the version of the last grant to a waiter, or of the last loss */
    bool has_waiters; /* the node has waiting tickets that are not in LOCK_PASSED */
    bool is_away;     /* its client is missed or away, or a ticket is still passed over */
};

struct lock_standing registry_locks_standing(const struct registry *r, uint64_t node_id);

/* The version of the last change of a ticket. It is the same on all replicas. */
uint64_t registry_locks_version(const struct registry *r);

/* Finds the ticket of that name, node and process in the node's present lease. */
bool registry_locks_find(const struct registry *r, const struct entry *ticket,
                         struct lock_info *ret_info);

/* Return false to end the walk; `i` is valid during the call only. */
typedef bool (*registry_locks_visit_cb)(void *data, const struct lock_info *i);

/* Visits the tickets of the node's present lease with a version above `after`, the lowest first. */
void registry_locks_walk_node(const struct registry *r, uint64_t node_id, uint64_t after,
                              registry_locks_visit_cb visit, void *data);

/* Visits the tickets on the name of `name`: first those that block, then the waiters in their
 * order. */
void registry_locks_walk_name(const struct registry *r, const struct entry *name,
                              registry_locks_visit_cb visit, void *data);

/* Returns the number of the node's live session, or 0 if it has none. */
uint64_t registry_locks_session_number(const struct registry *r, uint64_t node_id);

/* Visits the sessions that the leader has to end (locks.h). It may change only their clocks. */
typedef void (*registry_locks_session_cb)(void *data, struct lock_session *s);
void registry_locks_walk_closing(struct registry *r, registry_locks_session_cb visit, void *data);
/* Visits the live sessions whose client is missed. `visit` may change only their clocks. */
void registry_locks_walk_missed(struct registry *r, registry_locks_session_cb visit, void *data);

/* --- Not part of the state ------------------------------------------------------- */

/* Estimates how many tickets the command would add, remove or take back into their queues. A
 * command of a few bytes can stand for hundreds, so the leader limits log entries by this too. */
unsigned registry_locks_estimate(const struct registry *r, const struct command *c);

struct lock_stats {
    /* Numbers of tickets; `blocking` counts those of former holders. */
    uint64_t held, waiting, blocking;
    uint64_t granted, lost;
    uint64_t sweeps; /* rises when an ended session has tickets left */
    struct histogram handover;
};

void registry_locks_get_stats(const struct registry *r, struct lock_stats *ret_stats);
uint64_t registry_locks_sweeps(const struct registry *r);

/* Returns a counter that rises when a session ends, or when registry_locks_standing() changes in a
 * way that a request may wait for. It rises by more than REGISTRY_LOCKS_NEWS_MAX when the registry
 * is replaced. */
uint64_t registry_locks_news(const struct registry *r);
/* Returns the node of change `number`, as registry_locks_news() counts from 0. The change must be
 * one of the last REGISTRY_LOCKS_NEWS_MAX. */
uint64_t registry_locks_news_node(const struct registry *r, uint64_t number);

/* Grants the names that a restore has freed. To be called when the new registry has its history. */
void registry_locks_settle(struct registry *r);

#endif
