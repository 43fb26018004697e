/*
 * reserve.h - who may store names or values beyond their quota, with FEATURE_RESERVES.
 *
 * Each kind of write may fill the reserve only to a certain part, so that it leaves space for the
 * more urgent kinds:
 *
 *   names    2/4  a lock
 *            3/4  an environment that uses little
 *            4/4  a lock in an environment that has few
 *   values   1/4  a value that exists
 *            2/4  the same, in an environment with at most half of the quota
 *            3/4  an environment that uses little
 *            4/4  a value that exists in such an environment
 *
 * The rules for locks and values are part of the format. Threads: pure functions.
 */
#ifndef CALLSIGN_RAFT_FSM_RESERVE_H
#define CALLSIGN_RAFT_FSM_RESERVE_H

#include <stdbool.h>
#include <stdint.h>

/* All members are bytes. */
struct reserve_use {
    uint64_t quota;
    uint64_t total; /* of all environments */
    uint64_t own;   /* of the environment that writes */
};

/* The quota together with its whole reserve. */
uint64_t reserve_limit(uint64_t quota);

/* Whether a name that is no lock may be added. */
bool reserve_takes_name(const struct reserve_use *before);

/* Whether a lock may add its name. `own` counts only the locks of the environment. */
bool reserve_takes_lock(const struct reserve_use *before);

/* Whether a value may be created or, if it `exists`, may grow. */
bool reserve_takes_value(const struct reserve_use *after, bool exists);

#endif
