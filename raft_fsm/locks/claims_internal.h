/*
 * claims_internal.h - shared by claims.c (tickets and turns) and claims_view.c (views and loading).
 */
#ifndef CALLSIGN_RAFT_FSM_CLAIMS_INTERNAL_H
#define CALLSIGN_RAFT_FSM_CLAIMS_INTERNAL_H

#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/claims.h"
#include "raft_fsm/locks/ticket_key.h"

struct claim {
    uint64_t birth;     /* must be first (registry_heap.h) */
    struct list link;   /* link in the list claims.all */
    struct claim *next; /* next ticket in the same bucket */
    enum claim_stage stage;
    uint64_t taken_by;
    struct claim_clock clock;
    uint64_t nonce;
    uint32_t ttl_ms;
    /* Must be last, because the name follows. node_id is that of the claim, process_id is the
     * number, and link is in the bucket of the node. */
    struct record record;
};

struct turn {
    uint64_t birth; /* must be first (registry_heap.h) */
    uint64_t taken_by;
    /* Must be last, because the name follows. node_id is `holder` of struct claim_turn; process_id
     * is 0. */
    struct record record;
};

static inline struct claim *claims_of_record(const struct record *r)
{
    return (struct claim *)((char *)(uintptr_t)r - offsetof(struct claim, record));
}

static inline struct turn *claims_turn_of_record(const struct record *r)
{
    return (struct turn *)((char *)(uintptr_t)r - offsetof(struct turn, record));
}

static inline bool claims_is_turn(const struct record *r)
{
    return r->process_id == 0;
}

static inline uint64_t claims_number(const struct claim *c)
{
    return c->record.process_id;
}

/* The result of a search: up to `max` tickets on one name, the first of them, and the turn. */
struct claims_search {
    const struct record_key *name;
    const struct record *turn;
    const struct record *first;
    unsigned count;
    unsigned max;
};

struct claims_search claims_search(const struct claims *k, const struct record_key *name,
                                   unsigned max);
struct claim *claims_find_number(const struct claims *k, uint64_t id);
struct list *claims_node_bucket(const struct claims *k, uint64_t node_id);
uint64_t claims_mix_made(uint64_t made);

/* Creates a ticket that is in no index yet. */
struct claim *claims_make(struct claims *k, const struct claim_info *i, uint64_t birth);
/* Adds the ticket to all indexes except the tree. */
void claims_link(struct claims *k, struct claim *c);
/* Creates a turn, which is in the digest but not yet in the tree. */
struct turn *claims_make_turn(struct claims *k, const struct claim_turn *t, uint64_t birth);
/* Sets the stage of all tickets on the name. */
void claims_mark(struct claims *k, const struct record_key *name, enum claim_stage stage);

#endif
