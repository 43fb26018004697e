/* proposal.h - a write that is to be logged. Invariant: `done` is called exactly once for each
 * submitted proposal, never inside the submitting call, unless the proposal was withdrawn
 * before. */
#ifndef CALLSIGN_PROPOSAL_H
#define CALLSIGN_PROPOSAL_H

#include <stdbool.h>

#include "base/err.h"
#include "base/list.h"
#include "consensus/relay.h"
#include "raft_fsm/commands/command.h"

struct proposal;
struct verdict;

/*
 * err ERR_OK               `v` is the state machine's command result (which may be a refusal)
 *     class DEFINITE       definitely never applied; v is NULL
 *     ERR_OUTCOME_UNKNOWN  it may have been applied or may yet be; v is NULL
 */
typedef void (*proposal_done_cb)(struct proposal *p, enum err err, const struct verdict *v);

/* Where a proposal waits, so that it can be withdrawn. */
enum proposal_place { PROPOSAL_PARKED, PROPOSAL_CONSENSUS, PROPOSAL_FORWARD };

/* What a drain waits for before it is logged (core_survey.h). */
struct proposal_survey {
    uint64_t round; /* the first one that has begun after its arrival; 0: none has */
    uint64_t index; /* the entry that the voters must store */
    uint64_t until_ms;
};

struct proposal {
    const struct command *command; /* a valid command, borrowed until `done` is called */
    proposal_done_cb done;
    bool forwarded;            /* came from another replica: must not be forwarded again */
    bool first;                /* is logged before all queued proposals */
    enum proposal_place place; /* kept by core.c */
    struct list link;          /* links the proposal into a queue until it is sent */
    struct proposal **slot;    /* the pointer to this proposal in its batch; NULL: in no batch */
    struct relay_item forward; /* used by forward.c */
    /* Set by consensus_quota.c while the proposal is queued, and logged with the command. */
    struct command_refusal refusal;
    struct proposal_survey survey;
};

#endif
