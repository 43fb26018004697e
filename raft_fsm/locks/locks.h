/*
 * locks.h - the table of locks: tickets on names, and the sessions that own them.
 *
 * This module only stores. registry_locks.h decides what is granted.
 *
 * A session is what one lease of a node has in the table. It can outlast the lease, so that the end
 * of a lease need not touch each ticket:
 *
 *   LIVE     the lease runs, or the node has none and only plain entries
 *   LINGERS  the lease has ended, but a holder may work for another ttl_ms. Waiters do not count
 *   ENDED    no ticket counts any more. They are removed a few at a time
 *
 * Invariants
 *   1. Each change of a ticket's token, stage or choice gives it the next version of the table.
 *      Numbers of tickets and sessions are versions too, so they rise and are never used again.
 *   2. A ticket that a view can see never changes, except for the members that views do not read.
 *   3. A node has at most one live session.
 *   4. The lists of a session are in the order of the versions, also after a snapshot was loaded.
 *
 * Threads: one changes and finds; any other may walk a view at the same time.
 * Memory: about 190 bytes and the name for each ticket, 170 bytes and the name for each name with
 * tickets, and 200 bytes for each session.
 */
#ifndef CALLSIGN_RAFT_FSM_LOCKS_H
#define CALLSIGN_RAFT_FSM_LOCKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/shares.h"
#include "raft_fsm/table/record.h"
#include "raft_fsm/table/registry_hash.h"
#include "raft_fsm/table/registry_tree.h"

struct findings;
struct lock_index;
struct registry_heap;

enum {
    /* Limit on the total weight of all tickets, at which clients are refused. Tickets of plain
     * entries may exceed it, but there are at most two of them for each name with a waiter. */
    LOCKS_MAX = 200000,
    LOCKS_WEIGHT_BYTES = 128, /* a ticket weighs 1 + name_len / LOCKS_WEIGHT_BYTES */
    LOCKS_SHARE = 2,          /* an environment may have this many times the free weight */
    LOCKS_QUEUE_MAX = 1000,   /* limit on the tickets on one name */
    LOCKS_NODE_MAX = 65536,   /* limit on the tickets of one session */
    LOCKS_ENVS_MAX = 4,       /* environments that a session keeps track of */
};

/* The numbers are part of the format. */
enum lock_stage {
    LOCK_WAITS = 0,
    LOCK_PASSED = 1, /* the ticket waits, but is passed over until its client is back */
    LOCK_HOLDS = 2,
    LOCK_LOST = 3,       /* its entry was taken away, and its holder may still work */
    LOCK_PLAIN = 4,      /* the ticket stands for an entry that is not a lock; no client knows it */
    LOCK_PLAIN_LOST = 5, /* the entry of a LOCK_PLAIN ticket was taken away */
    LOCK_STOPS = 6,      /* its client is told that it is lost, but its entry stays */
    LOCK_WITHHELD = 7,   /* it waits outside of the queue, for a drain (registry_drains.h) */
    LOCK_STAGES,
};

/* The numbers are part of the format. */
enum lock_session_state {
    LOCK_SESSION_LIVE = 0,
    LOCK_SESSION_LINGERS = 1,
    LOCK_SESSION_ENDED = 2,
    LOCK_SESSION_STATES,
};

/* What is known of the client of a session. The numbers are part of the format. */
enum lock_presence {
    LOCK_CLIENT_PRESENT = 0,
    LOCK_CLIENT_AWAY = 1,   /* its waiters are passed over */
    LOCK_CLIENT_MISSED = 2, /* one connection has ended, but it may have or open another */
    LOCK_PRESENCES,
};

/* The replicated part of a ticket. */
struct lock_terms {
    struct record_key name;
    uint64_t number; /* its place in the queue */
    uint64_t version;
    uint64_t session; /* the number of its session */
    uint64_t node_id;
    uint64_t process_id;
    uint64_t token;    /* the revision of its entry; 0 while it waits */
    uint64_t sequence; /* the highest number of a change that it has guarded, or 0 */
    enum lock_stage stage;
    bool is_chosen; /* only in LOCK_WAITS: a move has put it before all other waiters */
    struct ticket_traits traits;
};

/* The replicated part of a session. */
struct lock_session_terms {
    uint64_t node_id;
    uint64_t number;
    uint64_t incarnation;
    uint64_t news;   /* the version of the last change that its client has to be told of */
    uint32_t ttl_ms; /* the longest that a holder may count with; 0: the node has no lease */
    enum lock_session_state state;
    enum lock_presence presence;
    uint64_t client;            /* once it lingers: nodes_client_of() its lease; otherwise 0 */
    struct singleton_loss loss; /* with FEATURE_SINGLETONS: why it is not live */
};

/* When the leader ends a session that is not live, or skips one whose client is missed.
 * Other replicas do not use it. */
struct lock_clock {
    uint64_t term; /* the Raft term in which the clock was set */
    uint64_t due_ms;
};

struct lock_session {
    struct lock_session_terms terms;
    struct list tickets;  /* all its tickets, linked by record.link */
    struct list passed;   /* its tickets in LOCK_PASSED, linked by passed_link */
    struct list withheld; /* its tickets in LOCK_WITHHELD, linked likewise */
    struct list link;     /* link in locks.closing, in locks.missed, or in neither */
    uint32_t count;
    uint32_t counts[LOCK_STAGES];
    uint64_t tokens;   /* the sum of the tokens of the tickets in LOCK_HOLDS */
    uint64_t ended_ms; /* log time from which its holders count as gone; only for metrics */
    struct lock_clock clock;
    /* The environments in which its client has had tickets since it last had none. If envs_count
     * exceeds LOCKS_ENVS_MAX, there are others. Replicas may differ in this. */
    uint64_t envs[LOCKS_ENVS_MAX];
    unsigned envs_count;
};

/* The number of waiting tickets of the session, including those that are passed over or
 * withheld. */
static inline uint32_t locks_count_waiters(const struct lock_session *s)
{
    return s->counts[LOCK_WAITS] + s->counts[LOCK_PASSED] + s->counts[LOCK_WITHHELD];
}

struct lock {
    uint64_t birth;               /* must be first (registry_heap.h) */
    struct lock_session *session; /* views must not read this */
    struct lock_index *index;     /* views must not read this */
    struct list passed_link;      /* views must not read this */
    uint64_t lost_ms;             /* log time when its entry was taken away; only for metrics */
    uint64_t number;
    uint64_t version;
    uint64_t session_number;
    uint64_t token;
    uint64_t sequence;
    enum lock_stage stage;
    bool is_chosen;
    struct ticket_traits traits;
    struct record record; /* last, because the key follows (ticket_key.h) */
};

static inline bool lock_stage_waits(enum lock_stage stage)
{
    return stage == LOCK_WAITS || stage == LOCK_PASSED || stage == LOCK_WITHHELD;
}

/* Whether the ticket is a lock that has the entry of its name as long as its session is live. */
static inline bool lock_has_entry(const struct lock *l)
{
    return l->stage == LOCK_HOLDS || l->stage == LOCK_STOPS;
}

struct locks {
    struct registry_heap *heap; /* borrowed */
    struct registry_tree tree;  /* the tickets, sorted by (env_id, name, number) */
    /* Owned. Sorted by node. The live session of a node comes first, and its other sessions follow
     * by number. */
    struct lock_session **sessions;
    unsigned sessions_count;
    unsigned sessions_capacity;
    struct list closing;  /* sessions that are not live, in any order */
    struct list missed;   /* live sessions with LOCK_CLIENT_MISSED, in any order */
    struct shares shares; /* the weight of each environment */
    uint64_t weight;
    uint64_t counts[LOCK_STAGES];
    uint64_t version;
    uint64_t digest;     /* covers the tickets and the sessions */
    struct list indexes; /* owned; one struct lock_index for each name with tickets */
    struct registry_hash indexes_by_name;
};

/* shares_init() describes `hash_key`. The tickets themselves are freed with the heap. */
struct locks *locks_new(struct registry_heap *heap, const uint8_t hash_key[16]);
void locks_free(struct locks *k);

uint64_t locks_digest(const struct locks *k);

/* --- Sessions ------------------------------------------------------------------ */

/* Both return NULL if there is no such session. */
struct lock_session *locks_find_session(const struct locks *k, uint64_t node_id, uint64_t number);
struct lock_session *locks_find_live(const struct locks *k, uint64_t node_id);
/* Returns the node's first session that is not live and has a number above `after`, or NULL. */
struct lock_session *locks_next_closing(const struct locks *k, uint64_t node_id, uint64_t after);

/* Adds a session and assigns its number; terms->number is ignored. */
struct lock_session *locks_add_session(struct locks *k, const struct lock_session_terms *terms);
/* Updates a session. Its node and number must not change, and it must not become live again. */
void locks_set_session(struct locks *k, struct lock_session *s,
                       const struct lock_session_terms *terms);
/* Removes and frees a session, which must have no tickets. */
void locks_remove_session(struct locks *k, struct lock_session *s);

/* --- Tickets. `birth` is the revision of the registry before the command. -------- */

static inline struct lock *locks_of_record(const struct record *r)
{
    return (struct lock *)((char *)(uintptr_t)r - offsetof(struct lock, record));
}

/* The name is borrowed from the ticket. */
struct lock_terms locks_terms_of(const struct lock *l);

/* Whether the table and the share of the environment have room for a ticket on that name. */
bool locks_fit(const struct locks *k, const struct record_key *name);

/* Adds a ticket at the end of the queue. Uses name, process_id, token, stage and traits. */
struct lock *locks_add(struct locks *k, struct lock_session *s, const struct lock_terms *terms,
                       uint64_t birth);
/* Replaces the ticket by one with the token, stage and choice of the terms, and returns that. */
struct lock *locks_change(struct locks *k, struct lock *l, const struct lock_terms *terms,
                          uint64_t birth);
/* Replaces a waiting ticket by one with these traits, and returns that. */
struct lock *locks_set_traits(struct locks *k, struct lock *l, struct ticket_traits traits,
                              uint64_t birth);
/* Replaces a ticket with an entry by one with that sequence number. Clients do not see the number,
 * so the version stays. */
void locks_set_sequence(struct locks *k, struct lock *l, uint64_t sequence, uint64_t birth);
void locks_remove(struct locks *k, struct lock *l, uint64_t birth);

/* Return false to end the walk. The table must not change meanwhile. */
typedef bool (*locks_visit_cb)(void *data, struct lock *l);

/* Visits the tickets on a name in the order of the queue. `root` is the root of the tree or of a
 * view. */
void locks_walk_name(const struct registry_node *root, const struct record_key *name,
                     locks_visit_cb visit, void *data);

/* --- The index of a name, which finds tickets without a walk of the queue --------- */

/* Some tickets on one name. The array is valid until the next call that changes the index. */
struct lock_span {
    struct lock *const *at;
    unsigned count;
};

/* Returns NULL if the name has no tickets. The index is freed with the last one. */
struct lock_index *locks_find_index(const struct locks *k, const struct record_key *name);

unsigned locks_count_tickets(const struct lock_index *x);

/* The tickets that do not wait, sorted by (stage, number). */
struct lock_span locks_find_holders(const struct lock_index *x);

/* Of the tickets of live sessions, returns the chosen one, or else the first in LOCK_WAITS, or
 * else the first in LOCK_PASSED, or else NULL. Changes the index, so that other waiters are
 * skipped only once. */
struct lock *locks_first_waiter(struct lock_index *x);

/* The tickets of a process on the name, of any session, in the order of the queue. */
struct lock_span locks_find_owned(const struct locks *k, const struct record_key *name,
                                  uint64_t node_id, uint64_t process_id);

/* --- Views and loading (locks_view.c) -------------------------------------------- */

struct locks_view {
    const struct registry_node *root;
    const struct lock_session_terms *sessions;
    unsigned sessions_count;
    uint64_t version;
    uint64_t digest; /* locks_digest() */
};

/* Bytes of memory for a view. The memory must be aligned to 8 bytes. */
size_t locks_view_bytes(const struct locks *k);
void locks_view_init(const struct locks *k, struct locks_view *view, void *memory);

/* Return false to end the walk. */
typedef bool (*locks_terms_cb)(void *data, const struct lock_terms *t);

/* Visits the tickets in the order of (env_id, name, number). */
void locks_view_walk(const struct locks_view *v, locks_terms_cb visit, void *data);

/* Whether the entry with that name and revision is a lock. */
bool locks_view_holds(const struct locks_view *v, const struct record_key *name, uint64_t token);

/* To load a snapshot, pass the version, the sessions and the tickets, each in the order of a view.
 * Then call locks_load_end(). Returns ERR_MALFORMED if the order is wrong, or an item is not
 * valid. */
enum err locks_load_version(struct locks *k, uint64_t version);
enum err locks_load_session(struct locks *k, const struct lock_session_terms *terms);
enum err locks_load(struct locks *k, const struct lock_terms *terms);
enum err locks_load_end(struct locks *k);

/* Compares all derived data with the tickets, for invariants.h. */
void locks_verify(const struct locks *k, struct findings *f);

#endif
