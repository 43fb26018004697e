/*
 * world.h - simulates a whole cluster in one process. Time, disks, links and clients are simulated,
 * and one seed decides everything that happens.
 *
 * The replicas are real: each is a struct core (src/core/core.h) with everything below it,
 * including libraft, on a simulated disk (simdisk.h), simulated links (simnet.h) and a simulated
 * clock. No part of their code is replaced.
 *
 *     faults.h   injects faults
 *     operator.h adds and removes replicas
 *     restorer.h restores backups
 *     clients.h  reads and writes
 *     history.h  records what was applied and what was answered
 *     watchers.h follows the changes
 *     holders.h  checks the guarantees of locks
 *     windup.h   checks that their waiters are served in the end
 *     judge.h    checks what must be true after every step
 *     rewind.h   puts old images of all disks back
 *
 * Threads: one. Memory: a crashed replica does not free its memory, as a crashed process does not.
 * A program that runs many seeds forks for each of them.
 */
#ifndef CALLSIGN_TESTS_SIM_WORLD_H
#define CALLSIGN_TESTS_SIM_WORLD_H

#include <stdbool.h>
#include <stdint.h>

#include "clients.h"
#include "coverage.h"
#include "events.h"
#include "faults.h"
#include "history.h"
#include "holders.h"
#include "judge.h"
#include "node.h"
#include "operator.h"
#include "restorer.h"
#include "rng.h"
#include "simnet.h"
#include "watchers.h"
#include "windup.h"

enum {
    WORLD_REPLICAS_MAX = 7,
    WORLD_WHY_MAX = 400,
    WORLD_OPS_SECONDS_MAX = 600, /* simulated time in which all requests are submitted */
};

/* clang-format off */
#define MS(n)      ((uint64_t)(n) * 1000)
#define SECONDS(n) ((uint64_t)(n) * 1000000)
/* clang-format on */

struct world_options {
    uint64_t seed;
    unsigned replicas; /* in the first configuration */
    unsigned ops;      /* number of client requests */
    uint32_t off;      /* bit n: rule n of the guard (raftio_guard.h) is off */
    uint32_t faults;   /* bits of enum fault */
    unsigned verbose;  /* 1: print events; 2: also each frame */
    uint32_t puppets;  /* bit i: the test plays the i-th replica */
    bool lacks_level;  /* with puppets: the cluster stays at its first level */
};

/* The parameters of a world. They are drawn from the seed, or set by a directed test. */
struct world_tuning {
    unsigned election_timeout_ms, heartbeat_ms;
    unsigned snapshot_threshold, snapshot_trailing;
    uint64_t log_bytes_max;
    uint64_t latency_us, jitter_us; /* of a link */
    uint64_t disk_us;               /* of a write */
    uint64_t fault_gap_us;          /* average time between faults */
    uint64_t calm_us;               /* before the first fault */
    uint64_t op_gap_us;             /* between requests */
    uint64_t ops_begin_us;          /* time of the first request */
    unsigned burst_max;             /* most requests submitted together */
    unsigned names;                 /* number of names */
    bool long_names;                /* names have about 1000 bytes */
    size_t queue_bytes_max;         /* of a connection */
    uint64_t late_turn_per_mille;
    uint64_t snapshot_error_per_mille;
    bool slow_transfers;   /* links have a limited rate, and snapshots take long */
    bool drift;            /* monotonic clocks run up to a tenth too fast or slow */
    bool has_old_programs; /* some starts of replicas are with a program that is too old */
};

struct world {
    struct world_options options;
    struct world_tuning tuning;
    unsigned size; /* number of replicas, including those that may be added later */
    struct rng rng;
    uint64_t now_us;
    uint64_t steps;
    uint64_t trace; /* a hash of everything that happened, in order */
    struct events events;
    struct node nodes[WORLD_REPLICAS_MAX];
    struct simnet net;
    struct history history;
    struct judge judge;
    struct clients clients;
    struct holders holders;
    struct windup windup;
    struct faults faults;
    struct operator operator;
    struct restorer restorer;
    struct watchers watchers;
    struct member_set members; /* the newest configuration that any replica knows to be committed */
    uint64_t seen[COVERAGE_N];
    uint64_t healed_us; /* when the faults ended; 0: not yet */
    uint64_t whole_us;  /* time from healed_us until everything worked again */
    bool failed;
    /* Log entries may have ids that the model cannot store, so it does not follow them. */
    bool has_forged_frames;
    char why[WORLD_WHY_MAX];
};

/* Draws the tuning, and creates disks and links. No replica runs yet. */
void world_init(struct world *w, const struct world_options *options);
void world_fini(struct world *w);

/* Starts every replica that is no puppet. */
void world_start(struct world *w);

/* Executes one event. False: a check failed, or there are no more events. */
bool world_step(struct world *w);
/* Runs until `until` returns true, and then returns true. False: at_most_us passed before. */
bool world_run(struct world *w, uint64_t at_most_us, bool (*until)(struct world *w, void *data),
               void *data);
void world_pass(struct world *w, uint64_t us);

/* Starts replicas, clients and faults. */
void world_begin(struct world *w);
/* After world_begin: executes the whole run. Faults happen, are ended, and the cluster must work
 * again. True: no check failed. */
bool world_torture(struct world *w);

/* Calls `fire` after this time, without a node. */
void world_after(struct world *w, uint64_t us, event_cb fire, void *data);

void world_fail(struct world *w, const char *format, ...) __attribute__((format(printf, 2, 3)));
void world_trace(struct world *w, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* The leader of the highest term, or NULL. */
struct node *world_leader(struct world *w);

#endif
