/*
 * command_drain.h - the drain of a host, and its bytes in commands and snapshots
 * (docs/internals/protocol.md).
 *
 * Times are those of the cluster (src/trust/clocks.h), in ms since 1970.
 *
 * Threads: pure functions. Memory: none of its own; strings that were read point into the input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_DRAIN_H
#define CALLSIGN_RAFT_FSM_COMMAND_DRAIN_H

#include <stdbool.h>
#include <stdint.h>

#include "base/codec.h"
#include "raft_fsm/commands/command_singleton.h"

struct command;

/* All of these are part of the format. */
#define DRAIN_TTL_MIN_MS  UINT64_C(1000)
#define DRAIN_TTL_MAX_MS  (UINT64_C(30) * 24 * 3600 * 1000)
#define DRAIN_TIME_MAX_MS (UINT64_C(1) << 48)

/* What identifies a drain. Neither string has control characters. */
struct drain_key {
    struct singleton_text host;   /* 1 to SINGLETON_HOST_MAX bytes */
    struct singleton_text reason; /* 0 to SINGLETON_REASON_MAX bytes */
};

/* COMMAND_DRAIN_SET uses all members, and COMMAND_DRAIN_END only the key. */
struct command_drain {
    struct drain_key key;
    uint64_t time_ms; /* when a replica took the request; 1 to DRAIN_TIME_MAX_MS */
    uint64_t ttl_ms;
    bool must_exist;
};

bool command_drain_key_valid(const struct drain_key *key);

/* For commands of COMMAND_FAMILY_DRAIN. */
bool command_drain_valid(const struct command *c);
void command_drain_code(struct codec x, struct command *c);

#endif
