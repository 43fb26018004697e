/*
 * core_lanes.h - limits the work for clients in one iteration of the core thread.
 *
 * The work of a request is divided into steps: accepting it, looking up a name, copying a
 * page. A step is not interrupted, so that it reads one state. Steps that are due are queued
 * in lanes. In each iteration every lane gets CORE_LANE_US and at least one step; the others stay
 * queued until the next iteration, which begins as soon as the loop has polled its sockets. So the
 * time until Raft runs again does not depend on the number of requests, and expensive steps
 * delay only those of their own lane.
 *
 * Invariants
 *   1. Steps of one lane are done in the order in which they became due.
 *   2. An iteration spends at most CORE_LANE_US in a lane, plus CORE_LANE_UNSEEN short steps or
 *      one long one: a page out of SERVICE_PAGE_SCAN_MAX names takes about 0.6 ms.
 *   3. A queued request has changed nothing yet, so it may be refused.
 *
 * Threads: the core thread. Memory: the requests belong to the callers.
 */
#ifndef CALLSIGN_CORE_LANES_H
#define CALLSIGN_CORE_LANES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "service.h"

struct core;

enum {
    CORE_LANE_US = 500,
    /* Number of short steps between two clock readings; a reading takes 25 ns. */
    CORE_LANE_UNSEEN = 8,
};

struct core_lanes {
    struct list waiting[CORE_LANES]; /* the requests in each lane, linked by waiter.link */
    unsigned steps;                  /* short steps since the clock was read */
};

void core_lanes_init(struct core_lanes *l);

/* Queues `r` in `lane`, because its next step is due. */
void core_lanes_add(struct core *c, struct service_request *r, enum core_lane lane);

/* Takes `r` out of the lane it waits in. */
void core_lanes_remove(struct service_request *r);

typedef void (*core_step_cb)(struct core *c, struct service_request *r);

/* Runs the steps of one lane until its time in this iteration is used up. Requests past their
 * deadline, and reads whose client has gone, are refused instead. */
void core_lanes_run(struct core *c, enum core_lane lane, core_step_cb step);

/* Whether any step is queued: the next iteration should begin immediately. */
bool core_lanes_wait(const struct core_lanes *l);

#endif
