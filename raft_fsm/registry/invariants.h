/*
 * invariants.h - checks the whole state of a registry: each index against its entries, each
 * counter, quota and digest against the contents, and each lock against its entry, its lease and
 * its waiters.
 *
 * Threads: the registry's. Memory: about 110 bytes for each environment, during the call.
 */
#ifndef CALLSIGN_RAFT_FSM_INVARIANTS_H
#define CALLSIGN_RAFT_FSM_INVARIANTS_H

struct registry;

/* Returns a static string that states the first broken invariant, or NULL if all hold. Call it
 * between commands. It changes nothing, but reads everything, so it is too slow for production. */
const char *invariants_find_broken(const struct registry *r);

#endif
