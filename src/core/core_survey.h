/*
 * core_survey.h - knows the hosts of the members, and as the leader finds out which voters are
 * ready before it logs a drain. registry_majority.h decides what follows from that.
 *
 * Invariants
 *   1. A voter is logged as ready only if, after the drain has reached this leader, it has said so
 *      and has stored an entry that was not committed before. Earlier contacts never count, so a
 *      new leader needs no special case.
 *   2. A drain waits until all voters are ready or, after a moment, enough of them. It waits at
 *      most CORE_SURVEY_MS, and at most half of the timeout of requests.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_CORE_SURVEY_H
#define CALLSIGN_CORE_SURVEY_H

#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "consensus/consensus.h"
#include "raft_fsm/commands/command_drain.h"

struct core;
struct core_config;
struct frame;

enum { CORE_SURVEY_MS = 1500 };

/* What a member has last said about itself. */
struct core_survey_report {
    uint64_t id; /* 0: the record is free */
    uint64_t round;
    enum drain_voter_state state;
    char host[SINGLETON_HOST_MAX + 1];
};

struct core_survey {
    char host[SINGLETON_HOST_MAX + 1]; /* of this replica */
    struct core_survey_report reports[CONSENSUS_MEMBERS_MAX];
    uint64_t round; /* the newest; it begins at random, so that a restart repeats none */
    uint64_t next_round_ms;
    unsigned wait_ms;  /* invariant 2 */
    struct buf voters; /* the bytes of consensus.voters */
};

void core_survey_init(struct core *c, const struct core_config *config);
void core_survey_fini(struct core *c);

/* Returns the host of member `id`, which may be this replica. It is empty if it is unknown. */
struct singleton_text core_survey_host_of(const struct core *c, uint64_t id);
/* Records the host that member `id` has sent. An invalid one counts as unknown. */
void core_survey_note_host(struct core *c, uint64_t id, struct singleton_text host);

/* Handles FRAME_SURVEY and FRAME_SURVEY_RESULT. Errors: ERR_MALFORMED. */
enum err core_survey_on_frame(struct core *c, uint64_t from, const struct frame *f);
/* Call it when the link to or from `id` was lost. */
void core_survey_link_down(struct core *c, uint64_t id);

/* Once per iteration, after the new requests have begun. */
void core_survey_turn(struct core *c);

#endif
