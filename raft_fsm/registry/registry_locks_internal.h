/*
 * registry_locks_internal.h - how the rest of the registry tells the locks of its changes, and what
 * registry_locks*.c share:
 *
 *   registry_locks.c           queues, grants, and entries that are taken away
 *   registry_locks_sessions.c  what follows from changes of leases
 *   registry_locks_commands.c  acquire and release
 *   registry_locks_read.c      reading
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_LOCKS_INTERNAL_H
#define CALLSIGN_RAFT_FSM_REGISTRY_LOCKS_INTERNAL_H

#include "base/buf.h"
#include "raft_fsm/locks/locks.h"
#include "raft_fsm/registry/registry_locks.h"

struct command;
struct node_lease;
struct verdict;

/* Limit on the bytes in a list of names. The names of all tickets together are shorter. */
enum { REGISTRY_LOCKS_NAMES_BYTES_MAX = 1 << 30 };

/* Working data of the locks, which is not part of the replicated state. */
struct registry_locking {
    struct buf due;    /* names that the present command has touched */
    uint64_t answered; /* the command's result reports tickets above this number */
    uint64_t news_count;
    uint64_t news_nodes[REGISTRY_LOCKS_NEWS_MAX]; /* a ring with the nodes of the last changes */
    struct lock_stats stats;
};

/* --- For the rest of the registry ---------------------------------------------- */

/* Applies a command for which command_locks() is true. */
void registry_locks_apply(struct registry *r, const struct command *c, struct verdict *v);

/* Call this before a command other than COMMAND_LOCKS puts or removes the name. */
void registry_locks_note_change(struct registry *r, const struct record_key *name,
                                const struct singleton_loss *loss);

/* Whether the name waits for a former holder, or is free although it is the turn of a waiter. */
bool registry_locks_await_former(const struct registry *r, const struct record_key *name);
/* Whether a ticket blocks the name or waits for it. */
bool registry_locks_want(const struct registry *r, const struct record_key *name);

enum lock_end {
    LOCK_END_DELETED, /* a client deleted the node, which implies that its work has stopped */
    LOCK_END_EXPIRED,
    LOCK_END_EARLY,
};

/* Call this before the node's names are removed and its lease, if any, ends. */
void registry_locks_note_end(struct registry *r, uint64_t node_id, enum lock_end end);

/* Whether `c` deletes a node in a way that also releases the locks of its earlier leases. Call this
 * before the command is applied. */
bool registry_locks_releases_formers(const struct registry *r, const struct command *c);
/* Releases those locks, after the command was applied with the result `v`. If there were any, the
 * command succeeds even if the lease that it names is gone. */
void registry_locks_release_formers(struct registry *r, const struct command *c, struct verdict *v);

/* Returns the ttl_ms that a client may still count with when the node gets a lease, or 0.
 * `continues` is true if that lease replaces a running one of the same incarnation. */
uint32_t registry_locks_ttl_before(const struct registry *r, uint64_t node_id, bool continues);

/* Call this after a node has got a lease. */
void registry_locks_note_lease(struct registry *r, const struct node_lease *lease,
                               uint32_t ttl_before_ms);

/* Call this when `r` was loaded from a backup, and has taken over the table of locks from `old`. */
void registry_locks_note_restore(struct registry *r, const struct registry *old);

/* Whether the loaded sessions fit the loaded leases. */
bool registry_locks_are_loadable(const struct registry *r);

/* --- Queues (registry_locks.c) ---------------------------------------------------- */

/* A summary of the tickets on a name. Tickets that only wait for their removal are included in
 * `count` alone. */
struct lock_queue {
    unsigned count;
    unsigned formers;    /* former holders: tickets that block but do not own the entry */
    struct lock *waiter; /* locks_first_waiter(), so it may be one that is passed over */
    struct lock *holder; /* the ticket that has the entry, which may be plain or stop */
    struct lock *timer;  /* the last ticket in LOCK_PLAIN_LOST whose session lingers */
    struct lock *stray;  /* a ticket in LOCK_PLAIN_LOST whose live session also has real locks */
};

struct lock_queue registry_locks_queue(const struct registry *r, const struct record_key *name);

static inline bool lock_is_live(const struct lock *l)
{
    return l->session->terms.state == LOCK_SESSION_LIVE;
}

static inline bool lock_is_waiter(const struct lock *l)
{
    return lock_stage_waits(l->stage);
}

static inline bool lock_is_plain(const struct lock *l)
{
    return l->stage == LOCK_PLAIN || l->stage == LOCK_PLAIN_LOST;
}

static inline bool lock_blocks(const struct lock *l)
{
    return !lock_is_waiter(l) && l->session->terms.state != LOCK_SESSION_ENDED;
}

/* Whether a name stays free when it is the turn of this session. A grant to a dead client would
 * block the name until the lease expires. One command must be able to grant all reserved names, so
 * a session with more waiters gets its grants. */
static inline bool lock_session_reserves(const struct lock_session *s)
{
    return s->terms.presence == LOCK_CLIENT_MISSED && locks_count_waiters(s) <= REGISTRY_LOCKS_STEP;
}

/* The ticket of that process in the live session of the node, or NULL. */
struct lock *registry_locks_find_own(const struct registry *r, const struct entry *ticket);

/* Notes that the name may be granted at the end of the command. */
void registry_locks_touch(struct registry *r, const struct record_key *name);

/* Replaces the ticket by one in that stage, and returns it. */
struct lock *registry_locks_set_stage(struct registry *r, struct lock *l, enum lock_stage stage);

/* Removes the ticket, but not its entry, and touches its name. Its session may be freed. */
void registry_locks_drop(struct registry *r, struct lock *l);

/* Registers the name for a waiting ticket, at the next revision. */
void registry_locks_grant(struct registry *r, struct lock *l);

/* Grants the touched names. The revision must include all earlier changes of the command. */
void registry_locks_grant_touched(struct registry *r);

/* --- Sessions (registry_locks_sessions.c) ------------------------------------------ */

/* Finds or creates the live session of a node that is not down. */
struct lock_session *registry_locks_open_session(struct registry *r, uint64_t node_id);

/* Frees the session if it is no longer needed. */
void registry_locks_tidy_session(struct registry *r, struct lock_session *s);

/* Call this before an acquire that names the node's present incarnation. Its client does not count
 * with the ttl_ms of an earlier one. */
void registry_locks_forget_ttl(struct registry *r, uint64_t node_id);

/* Records the last change of the ticket as news for the client of its session. */
void registry_locks_tell(struct registry *r, const struct lock *l);

/* Marks the node's client as connected, and takes some passed tickets back into their queues. */
void registry_locks_come_back(struct registry *r, uint64_t node_id);

/* Applies a command about locks that names only a node or a session. */
void registry_locks_apply_to_session(struct registry *r, const struct command *c);

/* Whether the session has former holders that a client can release. */
bool registry_locks_has_formers(const struct lock_session *s);

#endif
