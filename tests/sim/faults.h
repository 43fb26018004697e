/*
 * faults.h - injects faults into a simulated world.
 */
#ifndef CALLSIGN_TESTS_SIM_FAULTS_H
#define CALLSIGN_TESTS_SIM_FAULTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct node;
struct world;

#define FAULTS(X)                                                                                  \
    X(CRASH, "crash")         /* of one replica, or of all together */                             \
    X(WIPE, "wipe")           /* a disk is lost */                                                 \
    X(SLOW, "slow")           /* a disk is slow */                                                 \
    X(ERROR, "error")         /* a disk fails a write */                                           \
    X(PARTITION, "partition") /* complete, also of the leader alone */                             \
    X(ONE_WAY, "oneway")      /* one direction or one connection is cut */                         \
    X(RESET, "reset")         /* of connections */                                                 \
    X(LOSS, "loss")           /* of single frames */                                               \
    X(DOUBLE, "double")       /* frames arrive twice */                                            \
    X(REORDER, "reorder")     /* frames overtake others */                                         \
    X(DELAY, "delay")         /* single long delays of a link */                                   \
    X(OVERLOAD, "overload")   /* short queues */                                                   \
    X(PAUSE, "pause")         /* of a process */                                                   \
    X(CLOCK, "clock")         /* drift, and jumps of wall clocks */                                \
    X(TRANSFER, "transfer")   /* of leadership */                                                  \
    X(DRAIN, "drain")         /* orderly shutdown */                                               \
    X(MEMBERS, "members")     /* replicas are added and removed (operator.h) */                    \
    X(LATE_TURN, "lateturn")  /* one turn for several events */                                    \
    X(DOUBT, "doubt")         /* all crash, and most logs are damaged at the end */                \
    X(CATCHUP, "catchup")     /* followers catch up slowly, and are interrupted */                 \
    X(HALF, "half")           /* one of two voters loses its disk (losses.h) */

enum fault {
#define X(NAME, TEXT) FAULT_##NAME,
    FAULTS(X)
#undef X
        FAULT_N
};

/* The faults from which every cluster recovers. */
#define FAULTS_ALL ((UINT32_C(1) << FAULT_HALF) - 1)

struct faults {
    bool on;
    bool restarts;          /* replicas that stop by themselves are started again */
    bool half_lost;         /* FAULT_HALF has happened, so no other disk is lost */
    size_t queue_bytes_max; /* value without FAULT_OVERLOAD */
};

/* Parses a list like "crash,wipe", or "all" or "none". False: it contains an unknown name. */
bool faults_parse(const char *text, uint32_t *ret_faults);
const char *faults_name(enum fault f);

/* An event in which `n` crashes. */
void faults_on_trap(struct world *w, struct node *n, void *data);

/* `follower` has entered a phase of catching up. Soon one of the two may crash, or the leader may
 * change. */
void faults_on_catchup(struct node *leader, struct node *follower);

/* Begins to inject faults at random times. */
void faults_begin(struct world *w);
/* A replica has stopped by itself. It is started again after some time. */
void faults_down(struct node *n);
/* Ends all faults, except pauses that have begun, and starts all replicas that are down. */
void faults_heal(struct world *w);

#endif
