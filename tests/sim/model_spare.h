/*
 * model_spare.h - the limits on the number of leases in the model, at which spare leases yield.
 *
 * This takes far more nodes than model_nodes.h has. They have ids of their own, and no names, locks
 * or incarnations. A world that uses them must have no other leases, and end before one expires.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_SPARE_H
#define CALLSIGN_TESTS_SIM_MODEL_SPARE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/verdict.h"

struct command;
struct history;

#define MODEL_SPARE_FIRST_ID (UINT64_C(1) << 62)

enum {
    MODEL_SPARE_RUNNING_MAX = 32768, /* no spare lease begins while this many leases run */
    MODEL_SPARE_KNOWN_MAX = 65536,   /* leases, including those that have ended */
    MODEL_SPARE_IDS = 70000,
};

struct model_spare_lease {
    bool is_up;
    bool is_spare;
    uint64_t ended; /* the revision of its end; 0: it runs, or is not known */
};

struct model_spare {
    struct model_spare_lease *rows; /* owned; by id, and NULL before the first command */
    unsigned running;
    unsigned known;
};

/* Whether the command takes or revokes the lease of such a node. */
bool model_spare_covers(const struct command *c);
struct verdict model_spare_apply(struct history *h, const struct command *c);

#endif
