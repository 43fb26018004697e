/*
 * consensus_stats.h - measures how long commits, applying and snapshots take.
 *
 * No decision depends on these times, so they use the real clock in the simulation
 * as well.
 *
 * Threads: the core thread. Memory: in struct consensus_stats.
 */
#ifndef CALLSIGN_CONSENSUS_STATS_H
#define CALLSIGN_CONSENSUS_STATS_H

#include <stdint.h>

struct consensus;

uint64_t consensus_stats_now_ns(void);

/* Call it after fsm_init(), and before libraft is given the state machine. */
void consensus_stats_init(struct consensus *c);

/* Once per loop iteration: detects the start and end of snapshots. */
void consensus_stats_observe(struct consensus *c);

#endif
