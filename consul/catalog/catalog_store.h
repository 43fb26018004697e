/*
 * catalog_store.h - reads and writes the entries of the catalog.
 *
 * A live entry is a key that its gateway's session holds; its "note" is the value that names this
 * session. Its "kept copy" outlasts the session, and then stands for the dead instance or node.
 *
 * Invariants
 *   1. A live entry and its copy are written in one batch, which requires a live session.
 *   2. A write that changes more than the checks also writes the note of the live entry. So a
 *      watcher can tell from the keys alone that only checks have changed.
 *   3. A removal takes effect only if the entry still has the holder that was read, or still none.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_CATALOG_STORE_H
#define CALLSIGN_CONSUL_CATALOG_STORE_H

#include "consul/store/pair.h"

struct records_list;

/* Whether the environment has any value, of the catalog or not. */
bool catalog_store_has_values(struct task *t);

/* The current revision of the cluster, or 0 if the task has failed. */
uint64_t catalog_store_revision(struct task *t);

/* Lists the keys and revisions of the values with this prefix. */
bool catalog_store_outline(struct task *t, const char *prefix, struct records_list *ret_list);

/* Reads the entries whose live keys have this prefix, in no order. A dead entry has its live key,
 * no session, and the bytes of its copy; its `exists` is false. */
bool catalog_store_read(struct task *t, const char *prefix, struct pair_list *ret_list);

/* Reads only the live entries, sorted by key. The number of dead ones does not affect its cost. */
bool catalog_store_read_live(struct task *t, const char *prefix, struct pair_list *ret_live);

/* Replaces `stored` by the entry, and lets the session hold it. A full quota omits the copy. */
bool catalog_store_take(struct task *t, const struct pair *entry, const struct pair *stored,
                        const char *session);

/* Writes an entry that the session holds, and in which at most the checks have changed. At a full
 * quota, an entry that `has_changed` loses its copy, and any other is left as it is. */
bool catalog_store_update(struct task *t, const struct pair *entry, const char *session,
                          bool has_changed);

/* Removes entries with their copies. Returns false if the task has failed, or some remain because
 * their holder has changed. */
bool catalog_store_remove(struct task *t, struct pair_selection entries);

#endif
