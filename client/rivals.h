/*
 * rivals.h - the holders of a name that a candidate has seen, and whether they may still work.
 *
 * A holder whose name was removed or replaced does not know that at first. So a candidate that has
 * won the name waits, for each holder that it saw, until
 *
 *   - its node is down: its lease was released or has expired; or
 *   - one lease of it has passed, if its node was not made by callsign_lead() and may live on, or
 *     if the cluster has forgotten its node.
 *
 * A holder without a lease is not waited for.
 *
 * Threads: one. Memory: the last RIVALS_MAX holders.
 */
#ifndef CALLSIGN_CLIENT_RIVALS_H
#define CALLSIGN_CLIENT_RIVALS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct callsign;

/* The attribute of a node whose lease ends with its leadership. */
#define RIVALS_ATTRIBUTE "callsign.lead"

enum { RIVALS_MAX = 16 };

struct rival {
    uint64_t node_id;
    uint32_t ttl_ms; /* of its lease; 0: none is known */
};

struct rivals {
    struct rival at[RIVALS_MAX];
    size_t count;
};

/* Notes a holder, and reads its node. Returns the mark of that answer; 0: there is none. */
uint64_t rivals_note(struct rivals *r, struct callsign *c, uint64_t node_id);

/* Whether none works any more. `won_ms`: none has had the name since then. False also if the
 * cluster does not answer. */
bool rivals_have_ended(struct rivals *r, struct callsign *c, uint64_t won_ms);

#endif
