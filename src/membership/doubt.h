/*
 * doubt.h - lets a cluster continue when a majority of its replicas has damaged logs.
 *
 * A replica is in doubt when the last write of its log is damaged and may have been acknowledged
 * (storage.h). It keeps its term, its vote and everything before that write, and does not vote
 * until it has caught up. When a majority is in doubt, there is no leader to catch up with. Then
 * the operator can accept the loss by starting every replica once with --accept-data-loss. Only
 * writes that no replica holds any more are lost; doubt.c explains why.
 *
 *   IDLE      not in doubt, or the loss is not accepted; answers the requests of others
 *   ASKING    asks the members of all reported configurations for the end of their logs, until all
 *             have responded, and each voter has persistent state or also accepts the loss
 *     -> TELLING    has all of them store the end of the best log. So whichever replica leads
 *                   next raises the revision first (consensus_must_raise())
 *   TELLING
 *     -> ACCEPTED   votes only for candidates whose log is at least as good as the best of all
 *   ACCEPTED
 *     -> IDLE       leads, or has caught up with the leader (probation.h)
 *
 * Threads: the core thread. Memory: about 6 KiB.
 */
#ifndef CALLSIGN_DOUBT_H
#define CALLSIGN_DOUBT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "membership/probation.h"

/* Twice the maximum number of members is enough, because the configurations of one cluster differ
 * by only a few members. */
enum { DOUBT_OTHERS_MAX = 2 * CONSENSUS_MEMBERS_MAX };

struct doubt_answer {
    uint64_t id;
    bool counts;   /* member of a configuration that counts */
    bool elects;   /* voter of a configuration that counts */
    bool answered; /* the fields below are valid */
    bool votes;    /* the sender has persistent state */
    bool accepts;  /* the sender is in doubt, and its operator accepts the loss */
    bool noted;    /* the sender has stored the loss */
    uint64_t term;
    uint64_t last_term; /* term of the sender's last entry */
    uint64_t last_index;
    struct member_ids members; /* the newest configuration in its log */
    bool settled;              /* the sender knows that this configuration is committed */
};

struct doubt {
    struct consensus *consensus;
    struct probation *probation;
    const struct net *net;
    uint64_t id;
    bool in_doubt;       /* the data directory says that this replica is in doubt */
    bool accepts;        /* in doubt, and started with --accept-data-loss */
    bool accepted;       /* state ACCEPTED */
    uint64_t vote_floor; /* this replica may vote only in terms above this one */
    struct log_end loss; /* what this replica tells the others; all zero before TELLING */
    /* Stores consensus->loss durably. Set by the owner, and called with probation->data. */
    enum err (*write_loss)(void *data, struct log_end loss);
    uint64_t round;
    uint64_t asked_ms;
    bool too_many; /* more members than fit into `others`: nothing is decided */
    struct member_ids own;
    unsigned others_count;
    struct doubt_answer others[DOUBT_OTHERS_MAX];
};

struct doubt_config {
    uint64_t id;
    bool in_doubt;
    bool accepts;
    uint64_t vote_floor;
    struct log_end loss; /* the last value of write_loss */
};

void doubt_init(struct doubt *d, struct probation *probation, const struct doubt_config *config);

enum err doubt_on_frame(struct doubt *d, uint64_t from, const struct frame *f);
/* Call it once per loop iteration, after probation_turn. Returns only errors of write_loss and
 * write_voter (probation.h). */
enum err doubt_turn(struct doubt *d);

/* Writes what the operator has to know in addition to probation_why, or "" if there is nothing to
 * add. */
enum service_trouble doubt_why(const struct doubt *d, char *ret_why, unsigned n);

#endif
