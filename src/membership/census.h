/*
 * census.h - decides which replicas have to answer before a replica without persistent state
 * continues (probation.h). The logs of the replicas may end in different configurations.
 *
 * Each response contains two configurations: the newest one in the log of the sender, and the
 * newest one that the sender knows to be committed. These configurations count:
 *   - the newest one that any response reports as committed;
 *   - each newer one that is in the log of a member of a configuration that counts.
 * All voters of these configurations have to answer. If this replica is a voter in one of them, it
 * may have forgotten a vote or an acknowledgement, and all other members have to answer too.
 *
 * Usually a majority of the voters must still have persistent state. If there are two voters, the
 * other one is enough if it is a witness: it has noted on its disk that it holds everything
 * (consent.h).
 *
 * Invariant: if census_complete() and census_suffices(), then the newest configuration that was
 * committed when this replica lost its persistent state counts. census.c explains why.
 *
 * Threads: the core thread. Memory: about 25 KiB.
 */
#ifndef CALLSIGN_CENSUS_H
#define CALLSIGN_CENSUS_H

#include <stdbool.h>
#include <stdint.h>

#include "consensus/consensus.h"

/* Twice the maximum number of members is enough, because the configurations of one cluster differ
 * by only a few members. */
enum { CENSUS_MAX = 2 * CONSENSUS_MEMBERS_MAX };

struct census_answer {
    bool pristine;     /* the sender's disk holds only what the bootstrap wrote */
    bool without_past; /* the sender is on probation too */
    /* The sender holds all that was committed while it was one of two voters (consent.h). */
    bool whole;
    uint64_t term;
    /* Position of the sender's last stored entry; 0: not reported. */
    uint64_t stored_term, stored_index;
    struct member_set newest;    /* the sender's newest configuration; index 0: none */
    struct member_set committed; /* the newest that it knows to be committed; index 0: none */
};

struct census_row {
    uint64_t id;
    bool named; /* the operator or the local log names this member, so it is always asked */
    char address[CONSENSUS_ADDRESS_MAX]; /* "": no response has named an address */
    bool counts;                         /* member of a configuration that counts */
    bool votes;                          /* voter of a configuration that counts */
    bool answered;                       /* the fields below are valid */
    bool pristine, without_past, whole;
    uint64_t term;
    uint64_t stored_term, stored_index;
    struct member_ids newest;
};

struct census {
    uint64_t self;
    bool self_votes; /* this replica is a voter of a configuration that counts */
    bool too_many;   /* more members than rows: the census is never complete */
    struct member_ids committed;
    unsigned count;
    struct census_row rows[CENSUS_MAX]; /* the other replicas */
};

/* Begins a census in which no replica has to answer yet. */
void census_init(struct census *c, uint64_t self, bool self_votes);
/* Adds a voter that counts until a response reports a committed configuration. */
void census_name(struct census *c, uint64_t id);

/* Stores the response of `from` in place of its last one. */
void census_take(struct census *c, uint64_t from, const struct census_answer *a);

/* Whether `r` has to answer and has not done so yet. */
bool census_waits_for(const struct census *c, const struct census_row *r);
/* Whether all replicas that have to answer have done so, and one has reported a committed
 * configuration. */
bool census_complete(const struct census *c);
/* Whether all asked replicas have answered, and none is or was in a cluster. */
bool census_finds_no_cluster(const struct census *c);
/* Whether, in each configuration that counts, the voters with persistent state hold everything that
 * was ever committed. */
bool census_suffices(const struct census *c);
/* Whether the census suffices, and a configuration that counts has only two voters, so that no
 * leader can be elected without this replica. */
bool census_is_needed(const struct census *c);
/* The last entry of the best log, in Raft's order, among the voters with persistent state. */
void census_get_best(const struct census *c, uint64_t *ret_term, uint64_t *ret_index);
/* Returns the voter with the best log, or 0 if no voter has persistent state. */
uint64_t census_get_best_id(const struct census *c);

/* Returns the other members according to the responses, with their addresses. */
void census_get_members(const struct census *c, struct member_set *ret_set);

#endif
