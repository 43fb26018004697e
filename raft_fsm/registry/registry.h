/*
 * registry.h - the replicated table: (environment, name) -> (node, process).
 *
 * Invariants
 *   1. Deterministic: the same commands in the same order give the same table, verdicts, revision
 *      and digest on every replica. Nothing depends on hash order, addresses or clocks.
 *   2. Each command that changes the table raises the revision by one; nothing else changes it,
 *      except a lunatic node that joins (registry_control.h). Grants of locks take one more
 *      (registry_locks.h). A revision is never used twice.
 *   3. The revision of an entry is that of its last change of owner.
 *   4. A view shows the table as it was when the view was taken, whatever is applied later.
 *   5. Log time never decreases.
 *   6. A command with an idempotency key that was used before changes nothing. It gets the verdict
 *      on the first command, or IDEMPOTENCY_MISMATCH if that was a different one.
 *
 * Threads: one applies and looks up. Any other may walk and free a view at the same time.
 * Memory: at most 1.5 GB for 10 million names of 32 bytes; allocation failure aborts. At that size
 * no call takes more than 5 ms.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_H
#define CALLSIGN_RAFT_FSM_REGISTRY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/verdict.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/state/keys.h"
#include "raft_fsm/state_types.h"

struct command;
struct history;
struct origin;
struct registry;
struct registry_view;
struct vault;

/* `hash_key` is 16 random bytes of this process, so that no client can choose names that collide.
 * They affect only the speed. */
struct registry *registry_new(const uint8_t hash_key[16]);

/* Frees the registry. NULL-safe. Takes 0.1 s with 10 million names. */
void registry_free(struct registry *r);

/* Frees a part of the registry in about 0.3 ms, for callers that must not block. Returns true if
 * there is more to free. After the first call, no other function may use the registry. */
bool registry_free_some(struct registry *r);

/* Applies one valid command, except those of a restore, at log time now_ms. Always succeeds: a
 * refusal is a verdict. The caller frees ret_verdict with verdict_clear(). */
void registry_apply(struct registry *r, const struct command *c, uint64_t now_ms,
                    struct verdict *ret_verdict);

/* Applies a COMMAND_RAISE. Returns true if the revision was raised. The registry then has no
 * history: set one, and call registry_locks_settle(). */
bool registry_raise(struct registry *r, const struct command *c, uint64_t now_ms,
                    struct verdict *ret_verdict);

/* Makes the registry append each further change to `h` (history.h), which is borrowed. If `h` is
 * NULL, changes are not recorded. The caller commits the changes. */
void registry_set_history(struct registry *r, struct history *h);

/* Looks up a name. Returns false if it is not registered. */
bool registry_find(const struct registry *r, uint64_t env_id, const char *name, size_t name_len,
                   struct owner *ret_owner);

/* Like registry_find(), but also finds a name of a dead node, until its record is freed. From then
 * on the history has it (history_depart()). */
bool registry_find_last(const struct registry *r, const struct entry *name,
                        struct owner *ret_owner);

uint64_t registry_revision(const struct registry *r);
uint64_t registry_log_time_ms(const struct registry *r);
uint64_t registry_count(const struct registry *r);
/* The number of idempotency keys that are stored. */
uint64_t registry_keys(const struct registry *r);

/* marks_current() and marks_cover() of marks.h, at the registry's revision. */
uint64_t registry_marks_current(const struct registry *r);
bool registry_marks_cover(const struct registry *r, uint64_t mark, uint64_t revision);

/* Whether the cluster uses the feature. If not, every command has the same effect as in older
 * releases. */
bool registry_has(const struct registry *r, enum feature f);
/* Level and identity of the cluster. */
const struct origin *registry_origin(const struct registry *r);
const struct vault *registry_vault(const struct registry *r);

/* Bytes of the entries in a snapshot. Beyond REGISTRY_ENTRIES_BYTES_MAX and its reserve, no name is
 * registered. Otherwise the state could become too large for a snapshot; then the log would grow
 * until the disk is full, and not even a removal would be possible. A snapshot has room for 1.5 GiB
 * (fsm.c). The rest is for values, at most 272 MiB, nodes, 108 MiB, claims, 67 MiB, locks, 36 MiB
 * and up to twice as much for the plain entries that they wait for, singletons, 42 MiB, and
 * idempotency keys. Only the keys can exceed it, after many large batches and for ten minutes. */
enum { REGISTRY_ENTRIES_BYTES_MAX = 768 << 20 };
uint64_t registry_entries_bytes(const struct registry *r);

/* Returns the quota with its reserve (reserve.h), if the cluster has one. A quota of 0 stays 0. */
uint64_t registry_add_reserve(const struct registry *r, uint64_t quota);

/* Returns false if the key has no value. *ret_value is valid until the next change. */
bool registry_find_value(const struct registry *r, uint64_t env_id, const char *key, size_t key_len,
                         struct value *ret_value);

/* Whether the value is linked by that string (values_link.h). */
bool registry_value_is_linked(const struct registry *r, const struct value *v, const char *link,
                              size_t link_len);

/* The number of values, and how much of their quota they take (values.h). */
uint64_t registry_values_count(const struct registry *r);
uint64_t registry_values_bytes(const struct registry *r);

/* Bytes of memory for the entries and their indexes, including what views keep. */
uint64_t registry_memory_bytes(const struct registry *r);

/* A digest of the whole state, updated with each change in O(1). Equal states have equal digests on
 * every machine. Replicas compare them to detect differences. */
uint64_t registry_digest(const struct registry *r);

/* Return false to end the walk. `e` is valid during the call only. */
typedef bool (*registry_visit_cb)(void *data, const struct entry *e);

/* Entries of one environment in byte order of their names: those that begin with `prefix` and come
 * after `after`. Either may be NULL with length 0, which selects all. */
struct registry_range {
    uint64_t env_id;
    const char *prefix;
    size_t prefix_len;
    const char *after;
    size_t after_len;
    bool gone_too; /* also visit records of dead nodes that are not freed yet, with
                      owner.revision 0, so that the visitor can limit the work */
};

/* Visits the entries of the range. Cost: O(log n + visited). */
void registry_walk(const struct registry *r, const struct registry_range *range,
                   registry_visit_cb visit, void *data);

/* Visits the values of the range, like registry_walk(). */
typedef bool (*registry_value_cb)(void *data, const struct value *v);
void registry_walk_values(const struct registry *r, const struct registry_range *range,
                          registry_value_cb visit, void *data);

/* A view of the current table (invariant 4). Takes microseconds at any size. It keeps the memory of
 * replaced entries. Once it is freed, each further change frees a few of them. */
struct registry_view *registry_view_new(struct registry *r);

/* Adds a reference, which needs its own registry_view_free(). Any thread with a reference may call
 * this. */
void registry_view_hold(struct registry_view *v);

/* Drops a reference to the view, in any thread and even after registry_free(). NULL-safe. Takes
 * constant time, except for the last view of a registry that was freed. */
void registry_view_free(struct registry_view *v);

/* Number of views in use. Each makes changes a little slower. */
unsigned registry_views(const struct registry *r);

uint64_t registry_view_revision(const struct registry_view *v);
uint64_t registry_view_log_time_ms(const struct registry_view *v);
uint64_t registry_view_count(const struct registry_view *v);
uint64_t registry_view_digest(const struct registry_view *v);
const struct vault *registry_view_vault(const struct registry_view *v);

/* Visits all entries in the order of (env_id, name). Any thread may call this. */
void registry_view_walk(const struct registry_view *v, registry_visit_cb visit, void *data);

/* Like registry_walk(), but for a view. Any thread may call this. */
void registry_view_walk_range(const struct registry_view *v, const struct registry_range *range,
                              registry_visit_cb visit, void *data);
void registry_view_walk_values(const struct registry_view *v, const struct registry_range *range,
                               registry_value_cb visit, void *data);

/* Finds the lease of a node, and sets `names` to 0. Returns false if no lease was running. The
 * strings live as long as the view. Any thread may call this. */
bool registry_view_find_node(const struct registry_view *v, uint64_t node_id,
                             struct node_info *ret_info);

/* Count or visit the idempotency keys, the oldest first. Any thread may call these functions. */
uint64_t registry_view_keys(const struct registry_view *v);
void registry_view_walk_keys(const struct registry_view *v, keys_visit_cb visit, void *data);

/* Whether the cluster has FEATURE_LEVEL_OLDEST. Code that serves clients can then rely on all
 * features up to that level. */
bool registry_may_serve(const struct registry *r);

/* Whether all members of the cluster can decode a command of a client. Returns false if some have
 * to be upgraded first. */
bool registry_permits(const struct registry *r, const struct command *c);

/* Returns about the most values that the operations of `c` on prefixes visit, also if it is
 * refused. `pending_bytes` is the size of the commands up to and including `c` that are not applied
 * yet. */
unsigned registry_estimate_prefixes(const struct registry *r, const struct command *c,
                                    size_t pending_bytes);

/* To load a snapshot, pass all entries and values in rising order of (env_id, name), and finally
 * the counters. Returns ERR_MALFORMED if the order is wrong, a name is not valid, or a revision is
 * above `revision`. */
enum err registry_load_entry(struct registry *r, const struct entry *e);
enum err registry_load_value(struct registry *r, const struct value *v);
enum err registry_load_end(struct registry *r, uint64_t revision, uint64_t log_time_ms);

/* To be called when `r`, which was loaded, replaces `old`. Continues its counters of changes, so
 * that callers of registry_claims_changes() and registry_nodes_version() notice the change. */
void registry_succeed(struct registry *r, const struct registry *old);

#endif
