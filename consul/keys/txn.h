/*
 * txn.h - Consul's transactions on keys. Each write of a client is one.
 *
 * A transaction reads its keys, decides, and sends one batch that checks all that it has read. It
 * starts again after a conflict. The first attempt saves the read: it guesses that each key is as
 * in the cache, or else absent, and counts only if the replicas accept its batch.
 *
 * A tree, which is all keys with a prefix, is checked and removed as a whole. The guess for a
 * deleted tree is that each key is one plain value; then it is not read, and other writers cause no
 * conflict.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_TXN_H
#define CALLSIGN_CONSUL_TXN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "consul/store/pair.h"

enum { TXN_OPS_MAX = 64 };

enum txn_verb {
    TXN_SET,
    TXN_CAS,
    TXN_LOCK,
    TXN_UNLOCK,
    TXN_GET,
    TXN_GET_OR_EMPTY,
    TXN_GET_TREE,
    TXN_CHECK_INDEX,
    TXN_CHECK_SESSION,
    TXN_CHECK_NOT_EXISTS,
    TXN_DELETE,
    TXN_DELETE_TREE,
    TXN_DELETE_CAS,
};

struct txn_op {
    enum txn_verb verb;
    const char *key;
    const char *bytes;
    size_t size;
    uint64_t flags;
    uint64_t index;
    const char *session; /* only for the verbs that need one */

    /* Set by txn_run(). */
    const char *error; /* why the operation was refused; NULL: it was not */
    bool bad_session;  /* the reason is a missing or ended session */
};

struct txn {
    struct txn_op *ops;
    size_t count;
    bool is_optional; /* the caller can do without it if it is too large, or meets conflicts */

    /* Set by txn_run(). */
    bool refused;        /* an operation has an error, and nothing was changed */
    bool abandoned;      /* with is_optional: nothing was changed */
    bool has_large_tree; /* it was abandoned because a tree has too many values */
    struct pair *results;
    size_t results_count;
};

bool txn_is_of_tree(const struct txn_op *op);

/* Reads the body of the task, without I/O. Fails with 400 or 413. */
bool txn_parse(struct task *t, struct txn *ret_txn);

/* Returns true if the transaction was applied or refused. After a failure with 500, it may have
 * been applied. Fails with 413 if it needs more than one batch. */
bool txn_run(struct task *t, struct txn *txn);

/* Deletes all keys with the prefix: in one transaction if possible, and otherwise in steps. */
bool txn_delete_tree(struct task *t, const char *prefix);

#endif
