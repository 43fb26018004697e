/*
 * probation.h - keeps a replica without persistent state from voting until this is safe.
 *
 * A replica with a new data directory has no persistent state. It may belong to a new cluster, or
 * its disk may have been lost or wiped. In the second case it may have forgotten earlier votes and
 * acknowledgements. If it voted again, acknowledged writes could be lost. So at first such a
 * replica does not vote, does not ask for votes, does not confirm its term, and lets no Raft
 * message pass. probation.c explains why this is safe.
 *
 *   FORMING   lets no message pass; asks all other voters what they hold
 *     -> VOTING     all others are pristine too: the cluster is new. Not for a replica that joins,
 *                   because its cluster exists already. The operator may have to confirm it
 *     -> REJOINING  all have answered, and enough of them have persistent state to hold everything
 *                   that was committed
 *   REJOINING accepts entries from leaders that cannot be outdated. One of two voters, without
 *             which there is no majority, also votes for candidates that hold everything committed
 *     -> VOTING     has caught up with a leader that has applied the barrier of its term
 *   VOTING    a full member; this state is written to the data directory
 *
 * At first the other voters are those in the replica's own log. If the log has no configuration,
 * they are those that the operator names (--initial-cluster, --join). The responses then name the
 * current voters (census.h). A replica that joins an existing cluster goes through the same states,
 * although it has never voted, because it looks the same as one whose disk was wiped.
 *
 * Threads: the core thread.
 */
#ifndef CALLSIGN_PROBATION_H
#define CALLSIGN_PROBATION_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "consensus/consensus.h"
#include "membership/census.h"
#include "service.h"

struct consent;
struct frame;
struct net;
struct raftio_gate;

enum { PROBATION_WHY_MAX = 192 };

enum probation_state { PROBATION_FORMING, PROBATION_REJOINING, PROBATION_VOTING };

struct probation {
    struct consensus *consensus;
    const struct consent *consent;
    const struct net *net;
    uint64_t id;
    enum probation_state state;
    uint64_t (*now_ms)(void *data);
    /* Makes the end of the probation durable: from now on this replica votes in terms above
     * vote_floor. After an error the process must end. */
    enum err (*write_voter)(void *data, uint64_t vote_floor);
    /* Makes the identity of the cluster durable, if it has one. Returns false if that is not
     * possible yet. May be NULL. */
    bool (*store_identity)(void *data);
    void *data;
    unsigned retry_ms;
    uint64_t round;
    uint64_t asked_ms;
    bool joining;            /* this replica joins an existing cluster */
    bool needs_confirmation; /* a new cluster waits for probation_confirm() */
    bool has_identity;       /* the data directory has the identity of a cluster */
    struct census census;
    struct member_set learned; /* the members that the responses name */
    /* This replica votes before it has caught up, because the others cannot elect a leader
     * alone. */
    bool needed;
    uint64_t floor;        /* highest term that the others know */
    uint64_t target_term;  /* term of the leader to catch up with */
    uint64_t target_index; /* last index of that leader's log; 0: not known yet */
    /* As the leader: the members that reported the end of their probation since the last probe. */
    uint64_t passed[CONSENSUS_MEMBERS_MAX];
    unsigned passed_count;
};

void probation_init(struct probation *p, struct consensus *consensus, const struct consent *consent,
                    const struct net *net, unsigned retry_ms);
/* What the data directory and the options say about this replica. */
struct probation_start {
    bool voter; /* this replica votes, in terms above vote_floor */
    uint64_t vote_floor;
    bool joining;
    bool needs_confirmation;
    const uint64_t *voters; /* ids that the operator named; may include this replica */
    unsigned voters_count;
};

/* Sets the gate. Call it before consensus_start. */
void probation_begin(struct probation *p, const struct probation_start *start);
/* Call it after consensus_start, when the log is known. The only voter of a new cluster votes from
 * here on, unless it is in doubt (doubt.h). Returns the same errors as probation_turn. */
enum err probation_resume(struct probation *p, bool in_doubt);

enum err probation_on_frame(struct probation *p, uint64_t from, const struct frame *f);
/* Asks the other replicas, and changes the state when their responses allow it. Call it once per
 * loop iteration. Returns only errors of write_voter. */
enum err probation_turn(struct probation *p);

/* Whether another replica has responded that it is not pristine. */
bool probation_has_found_data(const struct probation *p);
/* Whether all voters are pristine, and this replica waits only for probation_confirm(). */
bool probation_awaits_confirmation(const struct probation *p);
/* Ends that wait, and the probation. After an error of write_voter, the wait continues. */
enum err probation_confirm(struct probation *p);

/* In FORMING, when the operator accepts a loss of data (doubt.h): continues as REJOINING, with the
 * gate `accepted`. */
void probation_accept(struct probation *p, const struct raftio_gate *accepted);
/* Ends the probation. Call it after probation_accept, once consensus_leads_for_sure() is true.
 * Returns the same errors as probation_turn. */
enum err probation_lead(struct probation *p, uint64_t vote_floor);

bool probation_over(const struct probation *p);
/* As the leader: whether standby `id` has recently reported that its probation is over. */
bool probation_has_passed(const struct probation *p, uint64_t id);
/* Writes one sentence that says why the probation is not over; "" if it is. */
enum service_trouble probation_why(const struct probation *p, char *ret_why, unsigned n);

#endif
