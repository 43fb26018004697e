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

/* What identifies a drain; without a reason, the name of its token does too (drains.h). Neither
 * string has control characters. */
struct drain_key {
    struct singleton_text host;   /* 1 to SINGLETON_HOST_MAX bytes */
    struct singleton_text reason; /* 0 to SINGLETON_REASON_MAX bytes */
};

/* When a COMMAND_DRAIN_SET must keep the majority. The numbers are part of the format, and all but
 * the first need FEATURE_SAFE_DRAINS. */
enum drain_check { DRAIN_CHECK_IF_NEW = 0, DRAIN_CHECK_ALWAYS = 1, DRAIN_CHECK_NEVER = 2 };

/* What the leader has found out about a voter. The numbers are part of the format. */
enum drain_voter_state {
    DRAIN_VOTER_READY = 0,
    DRAIN_VOTER_UNREACHABLE = 1,
    DRAIN_VOTER_BEHIND = 2,
    DRAIN_VOTER_STOPPING = 3,
    DRAIN_VOTER_SHORT_OF_SPACE = 4,
    DRAIN_VOTER_STATES,
};

enum {
    DRAIN_VOTERS_MAX = 15,
    DRAIN_VOTERS_BYTES_MAX = DRAIN_VOTERS_MAX * (10 + SINGLETON_HOST_MAX)
};

struct drain_voter {
    uint64_t id;
    enum drain_voter_state state;
    struct singleton_text host; /* without control characters; empty if it is unknown */
};

/* All voters of the cluster, as command_drain_code_voter() has written them. */
struct drain_voters {
    const uint8_t *bytes; /* borrowed */
    size_t len;           /* 0: the leader has added none */
};

/* COMMAND_DRAIN_SET uses all members. COMMAND_DRAIN_END uses only the key, and
 * COMMAND_DRAIN_END_ALL only its host. */
struct command_drain {
    struct drain_key key;
    uint64_t time_ms; /* when a replica took the request; 1 to DRAIN_TIME_MAX_MS */
    uint64_t ttl_ms;
    bool must_exist;
    enum drain_check check;
    struct drain_voters voters;
};

bool command_drain_key_valid(const struct drain_key *key);

/* Whether the result of this command, of any family, can depend on the voters. */
bool command_drain_needs_voters(const struct command *c);

/* Reading an invalid voter marks the cursor as bad. */
void command_drain_code_voter(struct codec x, struct drain_voter *v);

/* For commands of COMMAND_FAMILY_DRAIN. */
bool command_drain_valid(const struct command *c);
void command_drain_code(struct codec x, struct command *c);

#endif
