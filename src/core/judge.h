/*
 * judge.h - decides whether a holder has worked, and what condition a singleton is in.
 *
 * docs/api/singletons.md has the rules as a table, which test_judge.c reads.
 *
 * Invariants
 *   1. Gaps, metrics and responses take these results, and have no rules of their own.
 *   2. Nothing is stored, so a late report can change the result for a former holder.
 *
 * Threads: the core's. Memory: none.
 */
#ifndef CALLSIGN_CORE_JUDGE_H
#define CALLSIGN_CORE_JUDGE_H

#include "service.h"

struct lock_info;
struct singleton;

/* What the registry has for one name. */
struct judge_facts {
    const struct singleton *record; /* NULL if there is none */
    bool is_held;                   /* a ticket holds the lock, and may keep it */
    bool is_blocked;                /* a ticket has lost the lock, and its process may still work */
    bool is_paused;
    bool has_entry;
};

/* `index` must be that of a holder in `s`. */
enum service_work judge_work(const struct singleton *s, unsigned index);

/* Adds one ticket of the name to the facts. */
void judge_note_ticket(struct judge_facts *facts, const struct lock_info *ticket);

enum service_condition judge_condition(const struct judge_facts *facts);

#endif
