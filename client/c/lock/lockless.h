/*
 * lockless.h - leads in local mode, which has no locks.
 *
 * Threads: as for a candidate, and a watcher. Memory: on the stack.
 */
#ifndef CALLSIGN_CLIENT_LOCKLESS_H
#define CALLSIGN_CLIENT_LOCKLESS_H

struct callsign_answer;
struct candidate;

/* Runs candidate_repeat() with attempts that register the name instead of locking it. */
void lockless_lead(struct candidate *k, struct callsign_answer *a);

#endif
