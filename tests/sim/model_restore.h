/*
 * model_restore.h - a second implementation of restoring a backup, which shares no code with the
 * state machine. It keeps the items of the backup in a list until the commit.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_RESTORE_H
#define CALLSIGN_TESTS_SIM_MODEL_RESTORE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model_nodes.h"
#include "model_singletons.h"
#include "model_steering.h"
#include "raft_fsm/commands/command.h"

struct model_restored {
    uint64_t env_id, node_id, process_id;
    char name[COMMAND_NAME_MAX];
    size_t len;
};

struct model_restore {
    bool keyed; /* the cluster has KEYED_RESTORES */
    bool open;
    unsigned drivers;
    uint64_t id, revision, names, end_ms;
    uint32_t next;
    struct model_restored *rows;
    size_t count, capacity;
    struct model_lease leases[MODEL_NODES_MAX]; /* by node */
    struct model_singleton singleton; /* a backup has at most one, with a holder without an end */
    struct model_restored singleton_name;
    struct model_pause pause; /* a backup has at most one, without author and reason */
    struct model_restored pause_name;
};

/* The state that the backup would replace. */
struct model_present {
    uint64_t revision, names, now_ms, wall_ms;
};

void model_restore_fini(struct model_restore *r);

/* Applies a command of a restore. After a successful commit, the rows and leases in `r` are those
 * of the new state, at r->revision. */
enum err model_restore_apply(struct model_restore *r, const struct command *c,
                             const struct model_present *now);

/* Whether the idempotency key of the restore stores the refusal `err`. */
bool model_restore_refuses(const struct model_restore *r, const struct command *c, enum err err);

/* Sets the time to that of the entry that is applied next. */
void model_restore_pass(struct model_restore *r, uint64_t now_ms);

#endif
