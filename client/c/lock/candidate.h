/*
 * candidate.h - one call of callsign_lead(): its wait, and the nodes with which it tries to lead.
 *
 * A node, whose id is random, holds the name at most once. If it may have held it without leading,
 * it is removed and the candidate begins again with another one. So a candidate in local mode
 * can wait for the end of a holder's lease.
 *
 * A restored backup or a rebuilt cluster may free the name although its leader, if it is cut off,
 * continues until its lease ends. So a candidate that notices one waits as long as a lease lasts.
 *
 * Threads: that of the call, and those of the keeper of its node. Memory: on the stack.
 */
#ifndef CALLSIGN_CLIENT_CANDIDATE_H
#define CALLSIGN_CLIENT_CANDIDATE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/keeper/keeper.h"
#include "client/c/lock/tickets.h"
#include "client/c/net/attempt.h"
#include "client/c/trouble.h"

/* The attribute of a node whose lease ends with its leadership. */
#define CANDIDATE_ATTRIBUTE "callsign.lead"
/* With the value "checked", it announces a report of the start. */
#define CANDIDATE_START_ATTRIBUTE "callsign.start"

enum { CANDIDATE_WITHDRAW_MS = 1000 }; /* timeout of requests after the wait has ended */

enum candidate_stage {
    CANDIDATE_WAITS, /* `work` does not run */
    CANDIDATE_WORKS,
    CANDIDATE_LOST, /* final, also if the keeper takes the lease again */
};

struct lead_start;

struct candidate {
    struct callsign c; /* after the first attempt, its requests end at until_ms */
    struct callsign_lead lead;
    callsign_work_cb work;
    void *data;
    const struct channel_ending *ending; /* see struct lead_task */
    void (*on_drained)(void *data);      /* see struct lead_task */
    const char *parent;                  /* borrowed: the text of struct lead_parent */
    struct channel_ending own_ending;    /* sent if `ending` is NULL */
    uint32_t poll_delay_ms;              /* see struct lead_task */
    uint64_t until_ms;
    uint64_t unanswered_node_id; /* see struct lead_task */
    struct tickets_past past;
    struct trouble trouble;           /* reports failures while the candidate waits */
    char cause[CALLSIGN_MESSAGE_MAX]; /* the error of the last request, or "" */
    bool was_drained;                 /* a drain has kept it from the free lock */
    bool was_admitted;                /* a replica has accepted a token of this candidate */
};

/* One node of the candidate. */
struct callsign_leadership {
    struct candidate *candidate;
    uint64_t node_id;
    uint64_t process_id;
    struct callsign_keeper *keeper;
    struct callsign_lock *lock; /* NULL without a lock; the keeper then has the deadline */
    struct lead_start *start;   /* borrowed; NULL unless the start is to be reported */
    struct cancel ending;       /* cancels the keeper's requests */
    _Atomic(uint64_t) token;    /* the fencing token, or 0 until the name is won */
    _Atomic(enum candidate_stage) stage;
    _Atomic(enum callsign_loss) loss; /* the first cause */
    struct trouble trouble;           /* reports failed heartbeats while `work` runs */
};

/* Tries to lead with a new node. Returns whether the name was won. The result in `a` is DONE if
 * `work` has run. */
typedef bool (*candidate_try_cb)(struct candidate *k, void *data, struct callsign_answer *a);

/* Tries again until `work` has run, the wait is over, or the cluster turns out to have no locks. */
void candidate_repeat(struct candidate *k, candidate_try_cb try_node, void *data,
                      struct callsign_answer *a);

/* Whether the same request may succeed later. */
bool candidate_may_retry(const struct candidate *k, const struct callsign_answer *a);
/* Reports the first failure of a wait that continues, and the recovery. */
void candidate_note(struct candidate *k, const struct callsign_answer *a);

/* Whether the candidate may continue to wait. From now on, its requests end with its wait. */
bool candidate_may_wait(struct candidate *k);
/* Sleeps for up to `ms`. Returns false if the candidate's wait has timed out or was cancelled. */
bool candidate_pause(struct candidate *k, uint64_t ms);

/* Registers a new node and starts its keeper. The callbacks in `owner` get `l`. Returns false after
 * an error, which it writes to `a`. Otherwise call candidate_release(). */
bool candidate_take_node(struct candidate *k, const struct keeper_owner *owner,
                         struct callsign_leadership *l, struct callsign_answer *a);
/* Calls `work`, unless the leadership is already lost; then the response says so. */
void candidate_work(struct callsign_leadership *l, struct callsign_answer *a);
/* Ends the leadership, and calls on_lost if `work` runs. Any thread may call it. */
void candidate_lose(struct callsign_leadership *l, enum callsign_loss loss);
/* Fills in the response for a node that cannot lead. Returns false. */
bool candidate_give_up(struct callsign_answer *a, const char *why);
/* Stops the keeper and removes the node, and the name with it. */
void candidate_release(struct callsign_leadership *l, struct callsign_answer *a);

#endif
