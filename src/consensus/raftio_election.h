/*
 * raftio_election.h - starts a pre-vote earlier than libraft's random timer would.
 *
 * In libraft a follower refuses its vote until its own timer has expired, so an election waits for
 * the later of two random times between one and two election timeouts. Here a follower gives its
 * leader up at a fixed time, and the voters then try one after the other. A pre-vote succeeds only
 * if a majority has lost the leader, and it changes no term. A leader that is still alive is
 * accepted again with its next message. Safety never depends on timers.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_RAFTIO_ELECTION_H
#define CALLSIGN_RAFTIO_ELECTION_H

#include <raft.h>
#include <stdint.h>

struct raftio;

/* Call it when the connection from `id` was lost. If `id` is the leader, this replica forgets its
 * leader immediately. */
void raftio_election_link_lost(struct raftio *x, uint64_t id);

/* Call it when a message of the leader has arrived. */
void raftio_election_heard(struct raftio *x, raft_time now_ms);

/* Suspends early elections after a pause of this process, because the leader may be delayed in the
 * same way. */
void raftio_election_paused(struct raftio *x, raft_time now_ms);

/* Call it before each tick. Forgets the leader after one election timeout of silence, if its
 * messages had been regular. On a busy machine or a network that loses packets, libraft's timer
 * decides. */
void raftio_election_tick(struct raftio *x, raft_time now_ms);

/* The cluster is new, so there is no leader to wait for: only the random part of the election
 * timeout remains. */
void raftio_election_founded(struct raftio *x);

#endif
