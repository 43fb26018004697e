/*
 * registry_control.h - the lunatic nodes of a registry, with their authority and modules
 * (control.h).
 *
 * Commands about them must not be proposed below the level of FEATURE_CONTROL, because older
 * members cannot decode them. If one is, it is refused with PRECONDITION_FAILED.
 *
 *   RUNTIME_JOIN    `revision` of the verdict is the id of the node. Ids that are in use as nodes
 *                   are skipped, so the revision may rise by more than one.
 *                   PRECONDITION_FAILED: no authority is set. TOO_MANY_NODES: RUNTIMES_MAX run, or
 *                   too many ids are in use. REVISION_EXHAUSTED
 *   RUNTIME_REMOVE  as NODE_DOWN without a condition, which removes a lunatic node for good.
 *                   NODE_NOT_FOUND: it is not a lunatic node
 *   AUTHORITY_SET   `created`: it is set; otherwise there was one before, which stays
 *   MODULE_ADD      `created`: it is new; otherwise as MODULE_USE. MODULES_FULL;
 *                   PRECONDITION_FAILED: another module has the same id
 *   MODULE_USE      only necessary if `used` is below the id of the node. MODULE_NOT_FOUND
 *   MODULE_REMOVE   MODULE_NOT_FOUND; PRECONDITION_FAILED: it was used after `if_revision`
 *
 * All can be retried without an idempotency key: a second RUNTIME_JOIN only leaves a
 * record that no node uses, and the others are idempotent.
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_CONTROL_H
#define CALLSIGN_RAFT_FSM_REGISTRY_CONTROL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/control/authority.h"
#include "raft_fsm/control/modules.h"
#include "raft_fsm/control/runtimes.h"

struct command;
struct control;
struct registry;
struct verdict;

/* Carries out a command about lunatic nodes; for registry_apply(). */
void registry_control_apply(struct registry *r, const struct command *c, struct verdict *v);

/* Returns the authority, the lunatic nodes and the modules. Valid until the next command. */
const struct control *registry_control(const struct registry *r);
/* Each returns NULL if there is no such item. The pointer is valid until the next command. */
const struct authority_record *registry_control_authority(const struct registry *r);
const struct runtime *registry_control_runtime(const struct registry *r, uint64_t id);
const struct module *registry_control_module(const struct registry *r, uint64_t id);

/* Returns a number that changes whenever the authority, a lunatic node or its lease changes. */
uint64_t registry_control_version(const struct registry *r);

/* The lowest id of a lunatic node whose lease runs; UINT64_MAX if there is none. */
uint64_t registry_control_oldest(const struct registry *r);

/* These functions load the items of a snapshot, each kind in rising order of the ids. They return
 * ERR_MALFORMED if the order is wrong, there are too many items, or an item is not valid. */
enum err registry_control_load_authority(struct registry *r, const struct authority_terms *t);
enum err registry_control_load_runtime(struct registry *r, const struct runtime *item);
enum err registry_control_load_module(struct registry *r, const struct module *item);

/*
 * To be called when `r`, which was loaded from a backup, replaces `old`. The cluster keeps its
 * authority, its lunatic nodes and their leases, because these nodes never register again. Only a
 * cluster without an authority gets that of the backup, with the nodes whose tokens need it.
 * Modules are those of the cluster, because a backup has no files.
 */
void registry_control_keep(struct registry *r, struct registry *old);

#endif
