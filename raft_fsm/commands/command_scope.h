/*
 * command_scope.h - the scope in which an idempotency key is unique, from FEATURE_KEY_SCOPES on:
 *
 *   put, remove, claim    requests in the same environment
 *   batch                 requests in the environment of its first operation
 *   confirm, abort        requests whose tokens have the same binding, because the environment of a
 *                         claim is no longer known once the claim has ended
 *   node up, node down,   requests about the same node
 *   runtime remove
 *   restore               all restores
 *
 * So a client can find out which keys another one uses only if both have the same permissions.
 *
 * Threads: a pure function.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_SCOPE_H
#define CALLSIGN_RAFT_FSM_COMMAND_SCOPE_H

#include <stdint.h>

struct command;

/* The id of the environment, or a hash if the scope is not an environment. */
uint64_t command_scope(const struct command *c);

#endif
