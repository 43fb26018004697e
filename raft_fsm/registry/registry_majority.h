/*
 * registry_majority.h - decides whether a host may be switched off (docs/api/drains.md).
 *
 * A voter counts if it is ready, and its host is known, is not that host, and has no drain. The
 * host may be switched off if the voters that count are a majority. There are two exceptions:
 *
 *   - Every voter is known to be on another host, so this one does not matter.
 *   - Every voter is on this host, so the cluster was never meant to outlast it.
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_MAJORITY_H
#define CALLSIGN_RAFT_FSM_REGISTRY_MAJORITY_H

struct command_drain;
struct drains;
struct verdict;

/* Sets v->majority. For a refusal, also sets v->err, and v->name if voters are on drained hosts.
 * `wish` must have voters. */
void registry_majority_judge(const struct drains *drains, const struct command_drain *wish,
                             struct verdict *v);

#endif
