/*
 * restore.h - restores a backup by commands in the log.
 *
 *     begin   creates an empty table beside the registry
 *     part    loads a part of the backup into the table
 *     commit  replaces the registry by the table, in one step
 *     abort   drops the table
 *
 * So a reader sees the whole backup or nothing of it, and no log entry takes long to apply. A
 * restore brings back the names and values, all at one new revision, and the leases that were
 * running, which start again. The cluster keeps its own claims, idempotency keys, vault and table
 * of locks, in which all locks are lost; those of the backup are not restored.
 * It gets the records of singletons and the pauses for the names that have none. The entry of a
 * paused name is not restored.
 * registry_control_keep() says what happens to lunatic nodes.
 *
 * If a client sends the same request with the same key to two replicas, both restore the backup.
 * Their commands have the same id (command_restore_id()), so each part is loaded once, whichever
 * replica sends it first, and the key gives both the same outcome.
 *
 * Invariants
 *   1. Deterministic, like the registry: the time in the log decides when a restore without
 *      progress ends.
 *   2. Until its commit, a restore changes nothing that readers see.
 *   3. The restored entries have a revision above all revisions that the registry had, here or
 *      where the backup was made, and above all that it reaches until the commit.
 *      restore_floor.h takes care of those that a lost cluster gave out after the backup.
 *   4. While a restore is open no snapshot may be taken. Snapshots do not contain the restore, so
 *      the log has to keep all of its commands.
 *   5. Repeating a part has no effect. Repeating a commit has none either, because of its key.
 *   6. The first verdict on a commit is kept under its key, also a refusal. A commit with id 0
 *      changes nothing. It asks for the verdict under the key and whether registered names prevent
 *      the restore; RESTORE_ENDED then means that there is neither, and is not kept.
 *
 * Below the level of KEYED_RESTORES (feature.def) claims and keys are removed with the table, no
 * refusal is kept, `begin` checks the guard too, and any `abort` drops the table.
 *
 * Threads: one. Memory: a second registry while a restore is open. restore_reclaim() frees the
 * registries that were replaced or dropped.
 */
#ifndef CALLSIGN_RAFT_FSM_RESTORE_H
#define CALLSIGN_RAFT_FSM_RESTORE_H

#include <stdbool.h>
#include <stdint.h>

struct command;
struct registry;
struct verdict;

enum {
    /* A restore ends if it makes no progress for this long, in log time. */
    RESTORE_IDLE_MS = 30000,
};

struct restore {
    uint8_t hash_key[16];
    struct registry *table; /* owned; NULL if no restore is open */
    uint64_t id;
    uint64_t revision; /* the revision that all restored entries get */
    uint64_t names;    /* number of names in the backup */
    uint64_t claims_made;
    uint32_t next;    /* number of the next part */
    unsigned drivers; /* number of replicas that began the restore and did not abort it */
    uint64_t end_ms;
    struct registry *dropped; /* owned; the list of registries that wait to be freed */
};

void restore_init(struct restore *s, const uint8_t hash_key[16]);
void restore_fini(struct restore *s);

/* Ends a restore without progress. To be called after each log entry. `now_ms` is the log time. */
void restore_pass(struct restore *s, uint64_t now_ms);

/* Applies a command of a restore (command_restores()) at log time now_ms. Returns true if *registry
 * was replaced by a new one, which has no history yet; then call registry_locks_settle(). The
 * caller frees ret_verdict with verdict_clear(). */
bool restore_apply(struct restore *s, struct registry **registry, const struct command *c,
                   uint64_t now_ms, struct verdict *ret_verdict);

bool restore_is_open(const struct restore *s);

/* Bytes of the names that an open restore has loaded, as registry_entries_bytes(); 0 if none is
 * open. */
uint64_t restore_entries_bytes(const struct restore *s);

/* Drops the open restore, if any, because a snapshot replaces the whole state. */
void restore_drop(struct restore *s);

/* Frees a part of the registries that were replaced or dropped, in about 0.3 ms. Returns true if
 * there is more to free. */
bool restore_reclaim(struct restore *s);

#endif
