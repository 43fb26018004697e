/*
 * consensus_heap.h - memory for libraft.
 *
 * libraft 0.15 does not initialise the contents of a barrier and the padding of a
 * configuration, and both are written to disk and sent to the other replicas. So
 * new memory is cleared: no private data leaks, and equal entries have equal bytes.
 */
#ifndef CALLSIGN_CONSENSUS_HEAP_H
#define CALLSIGN_CONSENSUS_HEAP_H

/* Installs the allocator for the whole process. Call it before the first raft_init(). */
void consensus_heap_set(void);

#endif
