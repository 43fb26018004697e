/*
 * consensus_mark.h - the mark that a leader logs before its first write (marks.h).
 *
 * Invariants
 *   1. After the LEVEL command that introduces marks, every command that can create a
 *      revision follows a mark of the same term.
 *   2. A new leader may hold entries that it has not applied yet. It proposes nothing
 *      until it knows whether that LEVEL command is among them.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_CONSENSUS_MARK_H
#define CALLSIGN_CONSENSUS_MARK_H

#include <stdbool.h>

struct command;
struct consensus;

/* Whether this leader knows if history marks are enabled. It knows once it has applied either
 * the LEVEL command that enables them or the barrier of its term. */
bool consensus_mark_settled(const struct consensus *c);

/* Call it before `next` is added to an entry. Returns true if a history mark must precede `next`.
 * The caller then adds *ret_mark to the same entry. */
bool consensus_mark_due(struct consensus *c, const struct command *next, struct command *ret_mark);

#endif
