/*
 * core_space.h - keeps a replica from leading whose disk is short of space, does not answer, or is
 * much slower than those of the others.
 *
 * Threads: the core thread.
 */
#ifndef CALLSIGN_CORE_SPACE_H
#define CALLSIGN_CORE_SPACE_H

#include <stdbool.h>
#include <stdint.h>

#include "membership/members.h"

struct core;

/* Sets whether the local disk is short of space. As leader the replica then refuses writes with
 * ERR_DISK_LOW and offers its leadership to a voter with more space. */
void core_space_set(struct core *c, bool is_short);
/* The space of replica `id`, which may be this one. */
enum members_space core_space_of(const struct core *c, uint64_t id);

/* Transfers leadership if the disk is full, stalled or slow, and after core_leave(). Call it
 * once per loop iteration. */
void core_space_turn(struct core *c);

#endif
