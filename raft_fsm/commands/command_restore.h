/*
 * command_restore.h - the members of commands that restore a backup (restore.h), and their bytes.
 *
 * Threads: pure functions. Memory: none of its own; the decoded items point
 * into the input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_RESTORE_H
#define CALLSIGN_RAFT_FSM_COMMAND_RESTORE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"

struct command;

/* Bytes of the items in one part: about a thousand names, which take half a millisecond to load.
 * The longest item, a value, has 33 KiB. */
enum { COMMAND_RESTORE_ITEMS_MAX = 64 * 1024 };

enum {
    /* A restore raises the revision by at least this much. That leaves enough revisions for the
     * writes until the commit, and people notice the jump. Keepers of libcallsign detect a restore
     * by the jump, so the value must not become smaller. */
    RESTORE_REVISIONS = 1000000000,
};

struct command_restore {
    /* The result of command_restore_id(). A COMMIT with id 0 only asks for the outcome
     * (restore.h). */
    uint64_t id;
    uint32_t number; /* PART: index of the part, from 0; COMMIT: number of parts */
    uint8_t kind;    /* PART: enum snapshot_kind of the items */
    union {
        struct {               /* BEGIN: the counters of the backup */
            uint64_t revision; /* the replica may choose a higher one (restore_floor.h) */
            uint64_t names;
            uint64_t claims_made; /* the highest number of a claim */
        };
        struct { /* PART: whole items as in a snapshot; borrowed */
            const uint8_t *items;
            size_t items_len; /* 1 to COMMAND_RESTORE_ITEMS_MAX */
        };
        uint64_t digest; /* COMMIT: of the backup, plus the bound of the operator */
    };
};

/* The id for the restore that the commit `c` completes. It is computed from the key and the backup,
 * so all replicas that got the same request compute the same id. It is never 0. */
uint64_t command_restore_id(const struct command *c);

/* Whether the members of `c`, a command of a restore, are valid. */
bool command_restore_valid(const struct command *c);
/* Writes or reads the members, without validating the input. */
void command_restore_code(struct codec x, struct command *c);

#endif
