/*
 * upkeep.h - the gateway's periodic jobs. It renews the sessions of its node that have no TTL,
 * discards unfinished uploads of large values, cleans up after ended sessions and dead gateways,
 * and notices an outage for the blocked reads and for the operator.
 *
 * Threads: any, and one for each job, so that none delays another. Memory: 40 KiB.
 */
#ifndef CALLSIGN_CONSUL_UPKEEP_H
#define CALLSIGN_CONSUL_UPKEEP_H

#include <stdbool.h>

/* Abandoned sessions without a TTL never end, and must not use up the nodes of the cluster. */
enum { UPKEEP_SESSIONS_MAX = 1024 };

struct store;
struct upkeep;

/* Also continues the sessions of an earlier gateway with the same node name. */
struct upkeep *upkeep_start(struct store *store);
void upkeep_stop(struct upkeep *u);

/* Renews the session until it ends. Returns false if there are too many. */
bool upkeep_keep(struct upkeep *u, const char *id);
bool upkeep_is_full(struct upkeep *u);
void upkeep_forget(struct upkeep *u, const char *id);

#endif
