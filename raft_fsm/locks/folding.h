/*
 * folding.h - keeps a crash loop from displacing its own cause in the record of a singleton.
 *
 * A service is killed for lack of memory, and then fails at each of 30 starts. That takes 3 rows:
 *
 *     killed by SIGKILL | exit status 1 | exit status 1, 29 times
 *
 * The first of equal short failures keeps its row, and the further ones share the next. Reasons may
 * also alternate between hosts, or contain a time. So from its fifth row on, a series takes no
 * more.
 *
 * These rules are part of the format (FEATURE_REPORTS).
 *
 * Threads and memory: as singletons.h.
 */
#ifndef CALLSIGN_RAFT_FSM_FOLDING_H
#define CALLSIGN_RAFT_FSM_FOLDING_H

struct singleton;
struct singletons;

/* Call this when the last holder has ended. `s` must be from singletons_edit(). */
void folding_apply(struct singletons *t, struct singleton *s);

#endif
