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
    MODEL_SPARE_RUNNING_MAX = 32768, /* the limit of running leases for a spare one */
    MODEL_SPARE_KNOWN_MAX = 65536,   /* leases, including those that have ended */
    MODEL_SPARE_PLACES = 81920,      /* with the reserve */
    MODEL_SPARE_CLIENTS = 4,         /* a client is known by the length of its name */
    MODEL_SPARE_IDS = 75000,
};

struct model_spare_lease {
    bool is_up;
    bool is_spare;
    unsigned client;
    uint64_t ended; /* the revision of its end; 0: it runs, or is not known */
};

struct model_spare {
    struct model_spare_lease *rows; /* owned; by id, and NULL before the first command */
    unsigned running;
    unsigned known;
    unsigned running_of[MODEL_SPARE_CLIENTS];
    unsigned from_reserve, forbidden; /* how often that has happened */
};

/* Whether the command takes or revokes the lease of such a node. */
bool model_spare_covers(const struct command *c);
struct verdict model_spare_apply(struct history *h, const struct command *c);

#endif
