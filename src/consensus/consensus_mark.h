/*
 * consensus_mark.h - the mark that a leader logs before its first write (marks.h).
 *
 * Every command that can create a revision follows a mark of the same term.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_CONSENSUS_MARK_H
#define CALLSIGN_CONSENSUS_MARK_H

#include <stdbool.h>

struct command;
struct consensus;

/* Call it before `next` is added to an entry. Returns true if a history mark must precede `next`.
 * The caller then adds *ret_mark to the same entry. */
bool consensus_mark_due(struct consensus *c, const struct command *next, struct command *ret_mark);

#endif
