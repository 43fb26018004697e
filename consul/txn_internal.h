/*
 * txn_internal.h - one attempt at a transaction: txn.c reads the keys, txn_verbs.c applies the
 * operations in memory, and txn_commit.c stores the difference.
 */
#ifndef CALLSIGN_CONSUL_TXN_INTERNAL_H
#define CALLSIGN_CONSUL_TXN_INTERNAL_H

#include "consul/parts.h"
#include "consul/txn.h"

struct txn_key {
    struct pair before;
    struct pair after;
    struct txn_op *writer; /* the last operation that changed it; NULL: none */
    struct txn_op *locker; /* the last one that locked it; NULL: none */
};

struct txn_attempt {
    struct task *task;
    struct txn *txn;
    bool is_guess;                /* `before` is from the cache */
    struct parts_upload *uploads; /* one for each operation; they outlast the attempt */
    struct txn_key *keys;         /* sorted */
    size_t count;
};

/* NULL: the attempt does not have this key. */
struct txn_key *txn_find_key(const struct txn_attempt *a, const char *key);

/* Sets `after`, the results and the errors. */
void txn_apply(struct txn_attempt *a);

/* A conflict sets txn->refused if another attempt would not help. */
enum plan_result txn_commit(struct txn_attempt *a);

#endif
