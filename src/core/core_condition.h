/*
 * core_condition.h - whether the cluster can commit, and which replicas lack disk space.
 *
 * Replicas whose disks are full or hang still respond, so a known leader does not show that writes
 * succeed. Only the leader sees whether they do: a follower's log also stands still if only its own
 * disk has failed. So each replica has a condition, which its owner sends to the other members.
 *
 * Invariants
 *   1. A replica that has never sent its condition has none of the flags.
 *   2. Pauses of this process, and times without a leader, do not count towards CORE_BLOCKED_MS.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_CORE_CONDITION_H
#define CALLSIGN_CORE_CONDITION_H

#include <stdbool.h>
#include <stdint.h>

#include "consensus/consensus.h"

struct core;

/* The cluster cannot commit if its writes have been blocked for this long. */
enum { CORE_BLOCKED_MS = 10000 };
/* Shorter, so that the members know this cause by then. */
enum { CORE_HANG_MS = CORE_BLOCKED_MS / 2 };

/* The flags of a condition. They are constants of the protocol. */
enum {
    CORE_SHORT_OF_SPACE = 1, /* as the leader, the replica refuses all writes */
    CORE_DISK_FULL = 2,      /* its log may grow only into space that it has reserved */
    CORE_CANNOT_COMMIT = 4,
    CORE_DISK_HANGS = 8, /* entries have waited for its disk for CORE_HANG_MS */
};

struct core_condition_report {
    uint64_t id;
    uint8_t flags; /* 0: the record is free */
};

struct core_condition {
    struct core_condition_report reports[CONSENSUS_MEMBERS_MAX];
    bool is_disk_full; /* set by the owner */
    uint64_t blocked_ms;
    uint64_t unstored_ms; /* for how long entries have waited, and the disk has stored none */
    uint64_t turn_ms, commit_index, stored_index; /* of the last iteration */
};

/* Returns the flags of replica `id`, which may be this one. */
uint8_t core_condition_of(const struct core *c, uint64_t id);
/* Records the flags that replica `id` has sent. */
void core_condition_note(struct core *c, uint64_t id, uint8_t flags);
/* Forgets them after a link has broken, except those about space: a restart frees no disk. */
void core_condition_note_lost(struct core *c, uint64_t id);

/* Call it once per loop iteration, after core_confirm_turn(). */
void core_condition_turn(struct core *c);

/* Whether there is a leader, but writes have been blocked for CORE_BLOCKED_MS: entries wait and
 * none is committed, or each leader has been short of space. */
bool core_condition_cannot_commit(const struct core *c);

#endif
