/*
 * snapshot_items.h - the items of a snapshot (snapshot.c) that a restore leaves out, and their
 * bytes. command_items.h has the others.
 *
 * Threads: pure functions. Memory: none of its own; names, keys and results that were read
 * point into the input.
 */
#ifndef CALLSIGN_RAFT_FSM_SNAPSHOT_ITEMS_H
#define CALLSIGN_RAFT_FSM_SNAPSHOT_ITEMS_H

#include "base/codec.h"
#include "raft_fsm/commands/command_items.h"

struct claim_info;
struct claim_turn;
struct keys_entry;
struct lock_session_terms;
struct lock_terms;

/* Bytes of an item without its variable-length fields. */
enum {
    SNAPSHOT_KEY_HEAD_BYTES = 35,
    SNAPSHOT_CLAIM_HEAD_BYTES = 38,
    SNAPSHOT_CLAIM_TURN_HEAD_BYTES = 26,
    SNAPSHOT_LOCK_SESSION_BYTES = 63, /* with a client and a loss */
    SNAPSHOT_LOCK_HEAD_BYTES = 67,    /* with a sequence number */
};

/* Write or read one item. */
void snapshot_code_key(struct codec x, struct keys_entry *e);
void snapshot_code_claim(struct codec x, struct claim_info *i);
void snapshot_code_claim_turn(struct codec x, struct claim_turn *t);
void snapshot_code_lock_session(struct codec x, struct lock_session_terms *t);
void snapshot_code_lock(struct codec x, struct lock_terms *t);

#endif
