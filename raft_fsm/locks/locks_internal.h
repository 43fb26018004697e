/*
 * locks_internal.h - shared by locks.c (tickets and sessions) and locks_view.c (views and loading).
 */
#ifndef CALLSIGN_RAFT_FSM_LOCKS_INTERNAL_H
#define CALLSIGN_RAFT_FSM_LOCKS_INTERNAL_H

#include "raft_fsm/locks/locks.h"

/* Orders the sessions of a node: the live one, then the others by their numbers. */
uint64_t locks_rank(const struct lock_session_terms *t);

/* Adds a session with exactly these terms. */
struct lock_session *locks_make_session(struct locks *k, const struct lock_session_terms *terms);

/* Creates a ticket with exactly these terms. It is counted, but not in the tree or a session. */
struct lock *locks_make(struct locks *k, const struct lock_terms *terms, uint64_t birth);

/* Adds the ticket to the index of its name. */
void locks_index_ticket(struct locks *k, struct lock *l);

/* Adds the ticket to the end of the session's lists. */
void locks_link(struct lock_session *s, struct lock *l);

#endif
