/*
 * node.h - one replica of a simulated world: a struct core, its disk, its clock, and the faults of
 * its process. A "life" of the replica is the time from a start of its process to its end.
 *
 *   DOWN    -> node_start                              -> RUNNING
 *   RUNNING -> node_crash, or a fatal error            -> DOWN; memory lost, disk kept
 *   RUNNING -> node_drain -> drained -> core closed    -> DOWN
 *   RUNNING -> node_pause                              -> RUNNING; its events are delayed
 *
 * Invariant: the core is entered only through node_run, which catches `fatal`, runs the turn, and
 * then checks the result (judge.h).
 */
#ifndef CALLSIGN_TESTS_SIM_NODE_H
#define CALLSIGN_TESTS_SIM_NODE_H

#include <setjmp.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "core/core.h"
#include "events.h"
#include "peer/net.h"
#include "rng.h"
#include "simdisk.h"
#include "simnet.h"

enum { NODE_EPOCH_MS = 1000000000 }; /* the wall clocks at the start of a run */

struct node {
    struct world *world;
    unsigned index; /* in world.nodes */
    uint64_t id;    /* index + 1 */
    bool puppet;    /* the test plays it */
    bool up;
    bool exists;                    /* it runs, or is started again after its end */
    bool joins;                     /* with an empty disk it joins a cluster and founds none */
    bool lost;                      /* the machine is gone, with its disk */
    uint64_t seen_members;          /* version of its members at the last check of its links */
    bool draining, closing, closed; /* orderly shutdown */
    unsigned life;                  /* increases with each start and each end */
    struct core *core;
    struct runtime_list *runtime_list; /* the last one that the core made; NULL: none yet */
    struct simdisk disk;
    bool is_too_old;                   /* its program does not support FEATURE_LEVEL_OLDEST */
    struct greeting greeting, adopted; /* identity.h */
    struct net net;
    struct list answered; /* requests that the core answered in this step */
    struct list received; /* puppet: received frames (struct simnet_frame) */

    /* The clock. */
    uint64_t clock_offset_ms;
    int64_t drift_ppm;
    int64_t wall_skew_ms;
    uint64_t paused_until_us, last_pause_end_us;
    uint64_t looks; /* how often clock_us was read */

    bool turn_due;
    jmp_buf escape; /* leaves the core when it calls `fatal` */
    bool inside;
    enum err fatal_err;
    char fatal_what[200];
    unsigned fatals;

    /* The last values that the judge saw in this life. */
    uint64_t judged_commit, judged_applied, judged_revision, judged_term;
    bool judged_leader;
    uint64_t guard_hits[GUARD_RULES];
    unsigned in_flight;
    enum catchup_phase phases[SIMNET_NODES_MAX]; /* of its followers */
    uint64_t restores, snapshots, duplicates, forwarded, batched;
    bool was_without_past;
};

void node_init(struct node *n, struct world *w, unsigned index);

/* Starts the process, which must be down. */
void node_start(struct node *n);
/* Like kill -9 or a power failure: only a random prefix of the queued writes reaches the disk. */
void node_crash(struct node *n);
/* Like SIGTERM. */
void node_drain(struct node *n);
/* Like SIGSTOP, and SIGCONT after `us`. */
void node_pause(struct node *n, uint64_t us);
bool node_paused(const struct node *n);

/* Calls `step` inside the core, and then runs a turn of the core. False: the process ended. */
typedef void (*node_step_cb)(struct node *n, void *arg);
bool node_run(struct node *n, node_step_cb step, void *arg);

/* Adds an event for this life of the replica. During a pause it is delayed until the end of the
 * pause. */
void node_after(struct node *n, uint64_t us, event_cb fire, void *data);
/* Adds an event like node_after(), but it also happens in a later life of the replica. */
void node_after_any(struct node *n, uint64_t us, event_cb fire, void *data);

/* How long `ms` milliseconds of the replica's clock last, in microseconds of simulated time. */
uint64_t node_clock_us(const struct node *n, uint64_t ms);
uint64_t node_now_ms(const struct node *n);

bool node_leads(const struct node *n);

#endif
