/*
 * preamble.h - proposes the commands that a leader writes into the log before those of clients:
 * the level of features that all members understand (feature.def), the identity of the cluster,
 * and after a loss of data the raise of its revision (doubt.h).
 *
 * The leader proposes level n only if all of these hold:
 *   1. Every member of the newest configuration, voter or not, has sent this process a greeting
 *      with level n or more (greeting.h). A member without a greeting counts as
 *      FEATURE_LEVEL_OLDEST, because it is refused with an older program.
 *   2. No change of the members is under way. A member that is added later sends its greeting
 *      before it receives the log, and is refused if it does not understand n.
 *   3. If n includes SEALED, every member, including this one, has the identity on its disk.
 * Levels never decrease. Older programs are refused as soon as the level is proposed, not only when
 * it is applied, because a leader may send them the entry at any moment.
 *
 * A new cluster begins at level 1 too, and requests of clients wait until it may serve (core.h).
 *
 * Threads: the core thread. Memory: about 2 KiB.
 */
#ifndef CALLSIGN_PREAMBLE_H
#define CALLSIGN_PREAMBLE_H

#include <stdbool.h>
#include <stdint.h>

#include "consensus/consensus.h"
#include "consensus/proposal.h"
#include "peer/greeting.h"
#include "raft_fsm/commands/command.h"

/* A command that the leader itself proposes. */
struct preamble_entry {
    struct proposal proposal;
    struct command command;
    bool busy; /* proposed, and the result is not known yet */
};

struct preamble_member {
    uint64_t id; /* 0 if the row is free */
    struct greeting greeting;
};

struct preamble {
    struct consensus *consensus;
    struct preamble_member members[2 * CONSENSUS_MEMBERS_MAX];
    uint8_t identity[COMMAND_IDENTITY_BYTES]; /* proposed if the cluster has none yet */
    struct preamble_entry level, found, raise;
    uint64_t (*time_ms)(void *data); /* the time of the cluster. Set by the owner */
    void *data;
    uint64_t used_revision; /* one that a lost cluster has used, or 0. Set by the owner */
    /* The log time of the state that survived a loss, before a LEVEL command advanced it; or 0. */
    uint64_t survived_ms;
};

/* `identity` is random. The cluster adopts it if this replica becomes the first leader. */
void preamble_init(struct preamble *p, struct consensus *consensus,
                   const uint8_t identity[COMMAND_IDENTITY_BYTES]);
/* Stores the last greeting of replica `id`, or that of this replica after a change. */
void preamble_note(struct preamble *p, uint64_t id, const struct greeting *g);
/* Returns the last greeting of `id`; NULL: none yet. */
const struct greeting *preamble_find(const struct preamble *p, uint64_t id);
/* The level that another replica must understand to connect. */
unsigned preamble_level(const struct preamble *p);
/* Whether all members understand a higher level than the one that is applied here. */
bool preamble_is_due(const struct preamble *p);
/* Proposes the commands that are missing. Call it in each iteration of the core, before its queue
 * is flushed. */
void preamble_turn(struct preamble *p);

#endif
