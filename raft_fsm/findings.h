/*
 * findings.h - collects the result of invariants_find_broken().
 *
 * Each table verifies its own indexes and sums, next to the code that maintains them. invariants.c
 * verifies the entries, and the rules between the tables.
 */
#ifndef CALLSIGN_RAFT_FSM_FINDINGS_H
#define CALLSIGN_RAFT_FSM_FINDINGS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

struct findings {
    const char *broken; /* the first invariant that did not hold, or NULL */
};

static inline void findings_expect(struct findings *f, bool holds, const char *invariant)
{
    if (!holds && f->broken == NULL) {
        f->broken = invariant;
    }
}

static inline uint64_t findings_count_links(const struct list *l)
{
    uint64_t count = 0;

    for (const struct list *at = l->next; at != l; at = at->next) {
        count++;
    }
    return count;
}

#endif
