/*
 * appraisal.h - decides whether a holder has worked, and what condition a singleton is in.
 *
 * docs/api/singletons.md has the rules as a table, which test_appraisal.c reads.
 *
 * Invariants
 *   1. Gaps, metrics and responses take these results, and have no rules of their own.
 *   2. Nothing is stored, so a late report can change the result for a former holder.
 *
 * Threads: the core's. Memory: none.
 */
#ifndef CALLSIGN_CORE_APPRAISAL_H
#define CALLSIGN_CORE_APPRAISAL_H

#include "service.h"

struct lock_info;
struct singleton;

/* What the registry has for one name. */
struct appraisal_facts {
    const struct singleton *record; /* NULL if there is none */
    bool is_held;                   /* a ticket holds the lock, and may keep it */
    bool is_blocked;                /* a ticket has lost the lock, and its process may still work */
    bool is_paused;
    bool has_entry;
};

/* `index` must be that of a holder in `s`. */
enum service_work appraisal_work(const struct singleton *s, unsigned index);
/* Whether its end counts as a failure. */
bool appraisal_is_bad(const struct singleton *s, unsigned index);

/* Adds one ticket of the name to the facts. */
void appraisal_note_ticket(struct appraisal_facts *facts, const struct lock_info *ticket);

enum service_condition appraisal_condition(const struct appraisal_facts *facts);

#endif
