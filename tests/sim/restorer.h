/*
 * restorer.h - restores backups in a simulated world. Each step is sent to any replica, and sent
 * again while its outcome is unknown. Some restores are given up in the middle, and some are
 * refused because names exist.
 *
 * A client whose answer was lost sends its request again, with its idempotency key, perhaps while
 * another replica still works on the first one. Then two drivers take the same steps. All clients
 * must be told the same outcome.
 */
#ifndef CALLSIGN_TESTS_SIM_RESTORER_H
#define CALLSIGN_TESTS_SIM_RESTORER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "rng.h"

struct world;

enum { RESTORER_DRIVERS = 2 };

/* The work of one replica that received a request. */
struct restorer_driver {
    uint64_t id;    /* id of the request; 0: none */
    unsigned step;  /* the next step */
    unsigned stops; /* the step at which the restore is given up */
    bool asked;     /* the step was submitted */
    bool done;      /* the step has ended, with the result below */
    bool replayed;
    enum err err;
};

struct restorer {
    struct rng rng;
    struct restorer_driver drivers[RESTORER_DRIVERS];
    uint64_t last;          /* id of the last request */
    bool keyed;             /* the idempotency key stores every outcome */
    uint64_t last_unpaused; /* the last request that began before the cluster had pauses */
    bool outcome_known;     /* a client was told `outcome` */
    enum err outcome;
};

void restorer_init(struct world *w);
/* Begins to restore backups, until the clients are done. */
void restorer_begin(struct world *w);

#endif
