/*
 * gap.h - for how long a singleton may have done no work before one of its holders.
 *
 * A hangs, B never passes a check, and C starts slowly. Only C has a gap, and it covers all three:
 *
 *     A ====works====|--hangs--|  B --fails--|  C --starts--|====works====>
 *                    last passed check                      first passed check
 *                    |<--------------- the gap ------------>|
 *
 * Invariants
 *   1. A gap begins at evidence of work, so it may be too long. Without evidence, it is unknown.
 *   2. Gaps are not stored, because a late report can move the end of an earlier holder's work.
 *
 * Threads: the core's. Memory: none.
 */
#ifndef CALLSIGN_CORE_GAP_H
#define CALLSIGN_CORE_GAP_H

#include "service.h"

struct singleton;

/* `index` must be that of a holder in `s`. */
struct service_gap gap_before(const struct singleton *s, unsigned index);

#endif
