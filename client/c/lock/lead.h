/*
 * lead.h - callsign_lead() for a caller that leads repeatedly.
 *
 * Threads: one at a time for each task. Memory: that of the caller.
 */
#ifndef CALLSIGN_CLIENT_LEAD_H
#define CALLSIGN_CLIENT_LEAD_H

#include "client/c/lock/lead_parent.h"
#include "client/c/lock/tickets.h"
#include "client/callsign.h"

struct channel_ending;

struct lead_task {
    callsign_work_cb work;
    void *data;
    /* Sent with the release. It is zero before each call, and `work` fills it in. NULL: the ending
     * is that of callsign_lead(). */
    const struct channel_ending *ending;
    /* Called by another thread if a drain keeps an acquire from the free lock. It must not block.
     * May be NULL. */
    void (*on_drained)(void *data);
    /* Work that ends within this time needs no second connection (locker_delay_poll()). In return,
     * a removal of the name is noticed only after this time. May be 0. */
    uint32_t poll_delay_ms;
    struct lead_parent parent;
    struct tickets_past past; /* zero before the first call */
    /* After a call: the last node whose creation got no response, or 0. It has no ticket. */
    uint64_t unanswered_node_id;
};

/* As callsign_lead(), but also notices a restore during or after the last call with this task. */
enum callsign_result lead_run(struct callsign *c, const struct callsign_lead *lead,
                              struct lead_task *task, struct callsign_answer *ret_answer);

/* For how long no successor can begin. Unlike callsign_lead_left_ms(), this outlasts the removal of
 * the name, while heartbeats prove that the cluster waits for the release. Once 0, it stays 0. */
uint64_t lead_exclusive_ms(const struct callsign_leadership *l);

#endif
