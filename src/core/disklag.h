/*
 * disklag.h - notices that the disk of the leader is consistently much slower than those of the
 * other voters. Each commit waits for that disk, although they could form a majority without it.
 *
 * One entry at a time is followed, until this disk has it. The others are measured with the network
 * between them, so a transfer of leadership that this causes always shortens commits. The next
 * leader cannot see the reverse, so leadership does not move back and forth.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_DISKLAG_H
#define CALLSIGN_DISKLAG_H

#include <stdbool.h>
#include <stdint.h>

/* Indexes in the log of a leader. */
struct disklag_sight {
    uint64_t now_ms;
    uint64_t stored; /* index of the newest entry on the leader's disk */
    uint64_t others; /* index of the newest entry that a majority without this replica has */
};

/* A new disklag is all zeros. */
struct disklag {
    uint64_t index; /* index of the entry that is being timed; 0: none */
    uint64_t began_ms;
    bool others_have;
    uint64_t others_ms; /* how long the other voters took to store it */
    unsigned slow;      /* entries in a row for which this disk was much slower */
    uint64_t slow_since_ms;
};

/* Starts timing an entry that was just submitted, unless another entry is being timed. */
void disklag_follow(struct disklag *d, uint64_t index, uint64_t now_ms);

/* Call it once per loop iteration. Returns true if another replica should lead. */
bool disklag_turn(struct disklag *d, const struct disklag_sight *s);

#endif
