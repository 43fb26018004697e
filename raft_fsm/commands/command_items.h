/*
 * command_items.h - the items that the commands of a restore carry, and their bytes. Snapshots have
 * the same items, and those of snapshot_items.h.
 *
 * Threads: pure functions. Memory: none of its own; names and strings that were read point into the
 * input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_ITEMS_H
#define CALLSIGN_RAFT_FSM_COMMAND_ITEMS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"

struct entry;
struct node_info;
struct value;

/* What a section of a snapshot contains. The numbers are part of the format. */
enum snapshot_kind {
    SNAPSHOT_ENTRIES = 1,
    SNAPSHOT_END = 2,
    SNAPSHOT_KEYS = 3,
    SNAPSHOT_CLAIMS_MADE = 4,
    SNAPSHOT_CLAIMS = 5,
    SNAPSHOT_CLAIM_TURNS = 6,
    SNAPSHOT_NODES = 16,
    /* The next three kinds need FEATURE_LOCKS. Backups do not contain them. */
    SNAPSHOT_LOCKS_VERSION = 20,
    SNAPSHOT_LOCK_SESSIONS = 21,
    SNAPSHOT_LOCKS = 22,
    SNAPSHOT_ORIGIN = 32,
    SNAPSHOT_MARKS = 33,
    /* With FEATURE_VALUES. It follows the level, by which older programs see that it is newer. */
    SNAPSHOT_VALUES = 40,
    SNAPSHOT_HOSTS = 43,      /* with FEATURE_KNOWN_HOSTS; not in backups */
    SNAPSHOT_SINGLETONS = 44, /* with FEATURE_SINGLETONS */
    SNAPSHOT_PAUSES = 45,     /* with FEATURE_STEERING */
    SNAPSHOT_DRAINS = 46,     /* with FEATURE_DRAINS; not in backups */
    SNAPSHOT_WRITERS = 47,    /* with FEATURE_WRITERS; not in backups */
    /* The next three kinds need FEATURE_CONTROL. Each has at most one section. */
    SNAPSHOT_AUTHORITY = 48,
    SNAPSHOT_RUNTIMES = 49,
    SNAPSHOT_MODULES = 50,
    SNAPSHOT_VAULT = 64, /* with FEATURE_VAULT; at most one section */
};

enum { SNAPSHOT_ENTRY_HEAD_BYTES = 34 }; /* size of an entry without its name */
enum { SNAPSHOT_VALUE_HEAD_BYTES = 20 }; /* size of a value without its key and its bytes */

/* Write or read one item. */
void command_code_entry(struct codec x, struct entry *e);
void command_code_node_info(struct codec x, struct node_info *i);
void command_code_value(struct codec x, struct value *v);

/* Whether a restore brings back items of that kind: entries, nodes, values, singletons, pauses,
 * the authority and lunatic nodes. */
bool command_carries_items(unsigned kind);

/* Skips one item of a kind that a restore brings back. Sets in->bad if the item is incomplete or
 * its name is not valid. */
void command_skip_item(unsigned kind, struct cursor *in);

/* Whether the bytes are one or more complete items of a kind that a restore brings back, with valid
 * names. */
bool command_items_valid(unsigned kind, const uint8_t *items, size_t n);

#endif
