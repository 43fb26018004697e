/*
 * keys.h - reads of Consul's keys. They are linearizable unless the task has `is_stale`.
 *
 * A read first releases or deletes the keys whose session has ended, or has lost the name that
 * locks them. A prefix is read in pages; each key is from one revision.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_KEYS_H
#define CALLSIGN_CONSUL_KEYS_H

#include <stdbool.h>

#include "consul/store/pair.h"

enum keys_scope {
    KEYS_ONE,
    KEYS_TREE,     /* all keys with this prefix */
    KEYS_OUTLINE,  /* all keys with this prefix, without their bytes */
    KEYS_SNAPSHOT, /* a tree at one revision, whatever its size */
};

/* Reads for a client, and sets t->index. While nothing has changed after t->after, blocks for up to
 * t->wait_ms. */
bool keys_get(struct task *t, const char *key, enum keys_scope scope, struct pair_list *ret_list);

/* Reads like keys_get() with KEYS_OUTLINE. With a `separator`, the list may have only one key of
 * each folder. */
bool keys_get_folder(struct task *t, const char *prefix, const char *separator,
                     struct pair_list *ret_list);

/* Reads without blocking. */
bool keys_read(struct task *t, const char *key, enum keys_scope scope, struct pair_list *ret_list);

/* Replaces each pair by the current state of its key, which may be absent. */
bool keys_refresh(struct task *t, struct pair *pairs, size_t count, bool with_bytes);

#endif
