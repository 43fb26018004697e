/*
 * registry_identity.h - gives a copy of the state another identity (origin.h).
 *
 * Threads: the registry's.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_IDENTITY_H
#define CALLSIGN_RAFT_FSM_REGISTRY_IDENTITY_H

#include "raft_fsm/commands/command_origin.h"

struct registry;

/* Replaces the identity, if the state has one. No log entry repeats this, so the registry may only
 * become the first snapshot of a new cluster. */
void registry_identity_replace(struct registry *r, const uint8_t identity[COMMAND_IDENTITY_BYTES]);

#endif
