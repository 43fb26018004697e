/*
 * txn_internal.h - one attempt at a transaction: txn.c reads the keys, txn_verbs.c applies the
 * operations in memory, and txn_commit.c stores the difference.
 */
#ifndef CALLSIGN_CONSUL_TXN_INTERNAL_H
#define CALLSIGN_CONSUL_TXN_INTERNAL_H

#include "consul/keys/parts.h"
#include "consul/keys/txn.h"

struct txn_key {
    struct pair before;
    struct pair after;
    bool is_named;         /* an operation has this key, and not only its tree */
    struct txn_op *writer; /* the last operation that changed it; NULL: none */
    struct txn_op *locker; /* the last one that locked it; NULL: none */
};

/* What earlier attempts have learned. */
struct txn_limits {
    bool is_full;    /* the quota is full, so a lock reserves none for its next holder */
    bool lacks_room; /* the batch fits only without optional padding and checks */
};

struct txn_attempt {
    struct task *task;
    struct txn *txn;
    bool is_guess;                /* `before` was not read: it is cached, or assumed absent */
    struct parts_upload *uploads; /* one for each operation; they outlast the attempt */
    struct pair_list *trees;      /* one for each operation; only those of trees are set */
    struct txn_limits *limits;
    struct txn_key *keys; /* sorted */
    size_t count;
};

/* NULL: the attempt does not have this key. */
struct txn_key *txn_find_key(const struct txn_attempt *a, const char *key);

/* Returns the first operation whose tree the batch checks or, with `deletes`, removes together with
 * this key. NULL: there is none. */
const struct txn_op *txn_find_tree(const struct txn_attempt *a, const char *key, bool deletes);

/* Sets `after`, the results and the errors. */
void txn_apply(struct txn_attempt *a);

/* A conflict sets txn->refused or txn->abandoned if another attempt would not help. */
enum plan_result txn_commit(struct txn_attempt *a);

#endif
