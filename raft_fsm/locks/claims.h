/*
 * claims.h - claims decide which client starts the process that will be registered under a name.
 *
 * Each request for a claim gets a ticket. The tickets on one name form a queue in the order of
 * their numbers. One of them holds the claim, the others wait. When the holder's ticket ends:
 *
 *   without FEATURE_CLAIM_OFFERS  the ticket with the lowest number holds the claim
 *   with it                       that ticket is offered the claim (CLAIM_OFFERED). It holds the
 *                                 claim once the replica of its client has taken it (claims_take).
 *                                 If that takes too long, because the client or its replica has
 *                                 gone, the claim is offered to all tickets (claims_open).
 *
 * Normally the lowest ticket holds the claim. In all other cases the name has a "turn": a record
 * that says which ticket holds the claim or is offered it.
 *
 * Invariants
 *   1. A name that is registered has no tickets.
 *   2. Numbers rise and are never used again.
 *   3. At most one ticket on a name holds the claim; without a turn it is the lowest.
 *   4. The fields of tickets and turns that views read never change. A changed turn is a new one.
 *   5. Deterministic, without a clock. The leader ends an expired claim by a command. It measures
 *      the time in `clock`, which is not part of the replicated state.
 *
 * Threads: one changes and finds; any other may walk a view at the same time.
 * Memory: about 120 bytes and the name for each of up to CLAIMS_MAX tickets, 60 bytes and the name
 * for each turn, and 320 KiB for the indexes, from the first ticket on.
 */
#ifndef CALLSIGN_RAFT_FSM_CLAIMS_H
#define CALLSIGN_RAFT_FSM_CLAIMS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "raft_fsm/shares.h"
#include "raft_fsm/table/record.h"
#include "raft_fsm/table/registry_tree.h"

struct findings;
struct registry_heap;

enum {
    CLAIMS_MAX = 65536, /* limit on the total number of tickets */
    CLAIMS_SHARE = 2,   /* an environment may have this many tickets per free one */
    /* Limit on the tickets on one name, because one command may have to end all of them. */
    CLAIMS_QUEUE_MAX = 512,
    CLAIMS_NODE_MAX = 1024, /* tickets of a node that end in the command that declares it down */
};

enum claim_stage {
    CLAIM_WAITS,
    CLAIM_OFFERED, /* only this ticket may take the claim */
    CLAIM_OPEN,    /* any ticket on the name may take it, also a new one */
    CLAIM_HOLDS,
};

/* When the leader ends a ticket; all zero on other replicas. */
struct claim_clock {
    uint64_t term; /* the Raft term in which the clock was set */
    uint64_t end_ms;
    uint64_t offer_end_ms; /* when the stage CLAIM_OFFERED ends; 0 if there is no offer */
    uint64_t taken_by;     /* copied from claim_info; the clock restarts when that changes */
    bool holds;
};

/* A ticket as other modules see it. `name` is borrowed. */
struct claim_info {
    uint64_t id;
    uint64_t nonce;
    uint64_t env_id;
    uint64_t node_id;
    uint32_t ttl_ms;
    const char *name;
    size_t name_len;
    enum claim_stage stage;
    /* In stage CLAIM_HOLDS, the argument `by` of claims_take(). It is negated if another replica
     * had taken the claim before, and 0 if the claim was not taken by claims_take(). */
    uint64_t taken_by;
};

/* A turn as snapshots contain it. `name` is borrowed. */
struct claim_turn {
    uint64_t env_id;
    /* The number of the ticket that holds the claim. It is 0 if the claim is offered to the lowest
     * ticket, and CLAIM_TURN_OPEN if it is offered to all tickets. */
    uint64_t holder;
    uint64_t taken_by; /* claim_info.taken_by of the holder */
    const char *name;
    size_t name_len;
};

#define CLAIM_TURN_OPEN UINT64_MAX

struct claim;

struct claims {
    struct registry_heap *heap; /* borrowed */
    struct registry_tree tree;  /* tickets and turns, sorted by (env_id, name, number) */
    /* Owned hash table of the tickets by number. It is NULL until the first ticket is added. */
    struct claim **buckets;
    /* Owned hash table of the tickets by node. Each bucket is sorted by number. */
    struct list *by_node;
    struct list all;      /* all tickets, sorted by number */
    struct shares shares; /* number of tickets in each environment */
    uint64_t count;
    uint64_t made;    /* the highest ticket number so far */
    uint64_t changes; /* rises when a ticket is added or removed, or a turn changes */
    uint64_t digest;
    bool offers; /* FEATURE_CLAIM_OFFERS; set by the registry before each command */
    const struct record *last_turn; /* the last turn that was loaded from a snapshot */
};

struct claims_view {
    const struct registry_node *root;
    uint64_t made;
};

/* shares_init() describes `hash_key`. */
void claims_init(struct claims *k, struct registry_heap *heap, const uint8_t hash_key[16]);
/* Frees the indexes. The tickets themselves are freed with the heap. */
void claims_fini(struct claims *k);

/* Exchanges the contents of `a` and `b`, including their heaps. */
void claims_swap(struct claims *a, struct claims *b);

/* Whether the name is claimed: a ticket holds, or is offered the claim. */
bool claims_claimed(const struct claims *k, const struct record_key *name);
/* Whether the name is claimed, and that node does not hold the claim. */
bool claims_exclude(const struct claims *k, const struct record_key *name, uint64_t node_id);
/* Number of tickets on that name. */
unsigned claims_on(const struct claims *k, const struct record_key *name);

/* Whether there is room for another ticket in that environment. With `fair` an environment may have
 * at most CLAIMS_SHARE times as many tickets as are free, so environments with few tickets always
 * get one. */
bool claims_fit(const struct claims *k, uint64_t env_id, bool fair);

/* The ticket with that number and nonce, or NULL. */
struct claim *claims_find(const struct claims *k, uint64_t id, uint64_t nonce);
void claims_info(const struct claim *c, struct claim_info *ret_info);

/* Adds a ticket at the end of the name's queue. It holds the claim if the name was not claimed.
 * i->id, stage and taken_by are ignored. `birth` is the revision of the registry. The caller has
 * checked claims_fit(). */
struct claim *claims_add(struct claims *k, const struct claim_info *i, uint64_t birth);

/* Gives the claim to the ticket if it may take it. If it holds the claim already, the replica with
 * the number `by`, not 0, takes the ticket over. Returns false if another ticket has the claim. */
bool claims_take(struct claims *k, struct claim *c, uint64_t by, uint64_t revision);

/* Offers the claim to all tickets on the name, because the client of this ticket did not get it. If
 * `by` is 0, the claim must be offered to this ticket alone. Otherwise the ticket must hold the
 * claim, and `by` must be the number of its last claims_take(). Returns false if this condition is
 * not met. */
bool claims_open(struct claims *k, struct claim *c, uint64_t by, uint64_t revision);

/* Removes the ticket; if it held the claim, the next one in the queue gets it. */
void claims_end(struct claims *k, struct claim *c, uint64_t revision);

/* Removes all tickets on that name. */
void claims_end_all(struct claims *k, const struct record_key *name, uint64_t revision);

/* Whether that node has a ticket. */
bool claims_of_node(const struct claims *k, uint64_t node_id);

/* Removes the tickets of a node that went down, at most the CLAIMS_NODE_MAX with the lowest
 * numbers. */
void claims_end_node(struct claims *k, uint64_t node_id, uint64_t revision);

/* Visits each ticket with the clock that the leader keeps for it. */
typedef void (*claims_clock_cb)(void *data, const struct claim_info *i, struct claim_clock *clock);
void claims_walk_clocks(struct claims *k, claims_clock_cb visit, void *data);

struct claims_view claims_view(const struct claims *k);

/* Return false to end the walk. */
typedef bool (*claims_visit_cb)(void *data, const struct claim_info *i);

/* Visits the tickets in the order of (env_id, name, number). `stage` and `taken_by` are not set. */
void claims_walk(const struct claims_view *v, claims_visit_cb visit, void *data);

/* Return false to end the walk. */
typedef bool (*claims_turn_cb)(void *data, const struct claim_turn *t);

/* Visits the turns in the order of (env_id, name). */
void claims_walk_turns(const struct claims_view *v, claims_turn_cb visit, void *data);

/* These functions load a snapshot. Pass all tickets in the order of claims_walk(), then all turns
 * in the order of claims_walk_turns(), then call claims_load_end(). They return ERR_MALFORMED if
 * there are too many items, the order is wrong, or an item is not valid. */
enum err claims_load(struct claims *k, const struct claim_info *i);
enum err claims_load_turn(struct claims *k, const struct claim_turn *t);
enum err claims_load_end(struct claims *k, uint64_t made);

/* Compares all derived data with the tickets, for invariants.h. */
void claims_verify(const struct claims *k, struct findings *f);

#endif
