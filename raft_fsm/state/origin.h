/*
 * origin.h - the part of the replicated state that describes the cluster itself: the level of
 * features that it uses (feature.def), and the identity that it got when it was bootstrapped.
 *
 * Invariants
 *   1. The level never decreases.
 *   2. The identity never changes. If two leaders propose one each, the first one counts.
 *   3. At level 1 neither the digest nor snapshots include this part, as in release 0.1.0.
 *   4. A backup that is restored changes neither.
 *
 * Threads: the registry's.
 */
#ifndef CALLSIGN_RAFT_FSM_ORIGIN_H
#define CALLSIGN_RAFT_FSM_ORIGIN_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/command_origin.h"

struct buf;
struct command;
struct cursor;

struct origin {
    unsigned level; /* 1 or more */
    bool founded;   /* `identity` is known */
    uint8_t identity[COMMAND_IDENTITY_BYTES];
    struct log_end raised; /* from the last COMMAND_RAISE, which covers all losses up to there */
};

/* Maximum size of the origin in a snapshot. */
enum { ORIGIN_BYTES = 4 + COMMAND_IDENTITY_BYTES + LOG_END_BYTES };

void origin_init(struct origin *o);
void origin_apply(struct origin *o, const struct command *c);
uint64_t origin_digest(const struct origin *o);

/* Writes or reads the item of a snapshot, which exists only above level 1. Reading returns
 * ERR_MALFORMED if the item is not valid, and ERR_VERSION if the cluster uses a level that only
 * newer programs know. */
void origin_write(const struct origin *o, struct buf *out);
enum err origin_read(struct cursor *in, struct origin *ret_origin);

#endif
