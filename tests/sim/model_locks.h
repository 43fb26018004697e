/*
 * model_locks.h - a second implementation of locks (docs/locks.md), which shares no code with the
 * state machine. It has one list of tickets, in the order of their arrival. After each command it
 * looks at all of them: a holder whose entry has changed has lost it, and a free name is granted.
 *
 * No run reaches a limit, has more tickets than one command removes, or gives both a ticket and a
 * plain entry to a node with the attribute callsign.lead. tests/unit/raft_fsm/test_locks*.c have
 * these cases.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_LOCKS_H
#define CALLSIGN_TESTS_SIM_MODEL_LOCKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model_singletons.h"
#include "raft_fsm/commands/verdict.h"

struct command;
struct history;
struct registry;

enum model_lock_state { MODEL_LOCK_WAITING, MODEL_LOCK_HELD, MODEL_LOCK_LOST };

struct model_lock {
    size_t name;        /* index in history.names */
    struct owner owner; /* revision: the token; 0 while it waits */
    uint64_t incarnation;
    enum model_lock_state state;
    bool plain;     /* it stands for an entry that is not a lock */
    bool away;      /* it waits, and is passed over */
    bool passed;    /* it is away, and its turn has come since */
    bool withheld;  /* it waits outside of the queue, because it was drained at its turn */
    bool missed;    /* it waits, and its turn leaves the name free */
    bool chosen;    /* it waits, and a move has given it the next turn */
    bool stops;     /* it has been asked to stop, which does not take its entry */
    bool expiring;  /* it is left to a timer. If it was waiting, it has no effect any more */
    uint64_t timer; /* the number by which the leader ends it; 0: not known yet */
    uint64_t lease; /* shared by the tickets that began to expire with one lease; or 0 */
    uint64_t since_us;
    uint32_t ttl_ms; /* of the timer */
    bool has_waited; /* beyond the command that made it */
    struct ticket_traits traits;
    uint64_t client;              /* of its lease */
    struct model_loss lease_loss; /* why that has ended */
};

struct model_locks {
    bool enabled; /* the cluster has FEATURE_LOCKS; in a run, it then has level 15 or higher */
    struct model_lock *rows;
    size_t count, capacity;
    uint64_t leases_ended;
};

void model_locks_fini(struct model_locks *k);

/* The lock that has the entry of the name, and the waiter that a move has chosen; or NULL. */
struct model_lock *model_locks_find_holder(const struct history *h, size_t name);
struct model_lock *model_locks_find_chosen(const struct history *h, size_t name);

/* Whether the next grant of the name in `c` waits for a former holder or a roll call. */
bool model_locks_await_former(struct history *h, const struct command *c);
/* Whether the name has a holder, a former one or a waiter. */
bool model_locks_wanted(struct history *h, const struct command *c);

/* Applies a command about locks. */
struct verdict model_locks_apply(struct history *h, const struct command *c);

/* Ends the tickets of a node with its lease. Its holders may work for linger_ms after since_us. */
void model_locks_end_node(struct history *h, uint64_t node_id, uint32_t linger_ms,
                          uint64_t since_us);

/* Ends the expiring tickets of a node that `c` deletes. False: there were none. */
bool model_locks_end_formers(struct history *h, const struct command *c);

/* To be called after each command. The grants take one further revision. */
void model_locks_settle(struct history *h);

/* Checks that the registry has the same tickets, and learns the numbers of its timers
 * (model_locks_compare.c). */
void model_locks_compare(struct history *h, struct registry *r);

#endif
