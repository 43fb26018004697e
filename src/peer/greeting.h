/*
 * greeting.h - decides whether two replicas may communicate, by what each says about its
 * cluster. This is checked before anything else that they say has an effect.
 *
 *   own          the other        may communicate
 *   identity I   identity I       yes
 *   identity I   identity J       no: different clusters, even if names, ids and addresses
 *                                 are the same
 *   identity I   none, no data    yes: it joins, or lost its disk
 *   identity I   none, but data   until the cluster is sealed: the other is a member that has
 *                                 not caught up
 *   none         none             yes: a new cluster, or the data of release 0.1.0
 *
 * The table is symmetric. A cluster seals itself when all members know the identity
 * (preamble.h). In addition, a program is refused if it does not support the feature level of
 * the cluster, or FEATURE_LEVEL_OLDEST if `own` does. For Raft, such a refusal is a partition.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_GREETING_H
#define CALLSIGN_GREETING_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command_origin.h"

struct greeting {
    unsigned level; /* feature level that the program supports (feature.h) */
    bool has_data;  /* the sender has more data than a new replica */
    bool founded;   /* `identity` is known */
    uint8_t identity[COMMAND_IDENTITY_BYTES];
};

/* Assumed for release 0.1.0, which sends no greeting, so that it gets a readable refusal. */
extern const struct greeting greeting_released;

bool greeting_same(const struct greeting *a, const struct greeting *b);

/* Returns NULL if a replica with the greeting `own`, in a cluster at `cluster_level`, may
 * communicate with one that sent `theirs`. Otherwise returns the reason, which both sides log. */
const char *greeting_judge(const struct greeting *own, unsigned cluster_level,
                           const struct greeting *theirs);

/* The results of greeting_judge(). They are constants of the protocol; see peer_hello.h. */
#define GREETING_OTHER_IDENTITY "they belong to different clusters, which were founded apart"
#define GREETING_TOO_OLD        "a program that is too old for this cluster: start a newer one"
#define GREETING_FOREIGN_DATA                                                                      \
    "data of another cluster, or too old: keep it, and join with another, empty --data-dir"

#endif
