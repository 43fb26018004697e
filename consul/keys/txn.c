/* Repeats the attempts at a transaction until one decides it. The first attempt "guesses" the state
 * of the keys from the cache; the others read it. */
#include "consul/keys/txn.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "consul/keys/holders.h"
#include "consul/keys/keys.h"
#include "consul/keys/txn_internal.h"
#include "consul/store/cache.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    ATTEMPTS_MIN = 5,      /* a transaction with `is_optional` gives up after these */
    LAST_ATTEMPT_MS = 250, /* with less time, the outcome of a further one may stay unknown */
};

/* Sets of verbs. */
enum {
    GETS = 1 << TXN_GET | 1 << TXN_GET_OR_EMPTY | 1 << TXN_GET_TREE,
    CHECKS = 1 << TXN_CHECK_INDEX | 1 << TXN_CHECK_SESSION | 1 << TXN_CHECK_NOT_EXISTS,
    DELETES = 1 << TXN_DELETE | 1 << TXN_DELETE_CAS,
    UNCONDITIONAL = 1 << TXN_SET | 1 << TXN_DELETE,
};

static bool has_verb(const struct txn *txn, unsigned verbs)
{
    for (size_t i = 0; i < txn->count; i++) {
        if ((verbs & 1U << txn->ops[i].verb) != 0) {
            return true;
        }
    }
    return false;
}

/* Such a transaction needs no batch. */
static bool is_one_read(const struct txn *txn)
{
    return txn->count == 1 && has_verb(txn, GETS | CHECKS);
}

static void add_key(struct txn_attempt *a, struct pair p)
{
    a->keys = task_grow(a->task, a->keys, a->count, sizeof(*a->keys));
    a->keys[a->count++] = (struct txn_key){.before = p};
}

static void add_named_keys(struct txn_attempt *a)
{
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];

        if (!txn_is_of_tree(op) && txn_find_key(a, op->key) == NULL) {
            add_key(a, pair_absent(op->key));
            a->keys[a->count - 1].is_named = true;
        }
    }
}

/* Whether the effect of the transaction is independent of what its deleted trees contain. */
static bool ignores_trees(const struct txn_attempt *a)
{
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];
        const struct txn_op *deletion = txn_find_tree(a, op->key, true);

        if (deletion != NULL && deletion > op) {
            return false;
        }
    }
    return true;
}

/* Returns false without a useful guess. An unknown key is probably new, unless it is deleted. */
static bool guess_keys(struct txn_attempt *a)
{
    if (is_one_read(a->txn) || has_verb(a->txn, GETS) || !ignores_trees(a)) {
        return false;
    }
    for (size_t i = 0; i < a->count; i++) {
        struct pair *p = &a->keys[i].before;

        if (txn_find_tree(a, p->key, true) != NULL) {
            continue;
        }
        if (!cache_get_pair(a->task->store->pairs, a->task, p) && has_verb(a->txn, DELETES)) {
            return false;
        }
    }
    return true;
}

static bool add_tree(struct txn_attempt *a, const char *prefix, struct pair_list *tree)
{
    enum keys_scope scope = KEYS_OUTLINE;

    if (is_one_read(a->txn)) {
        scope = KEYS_SNAPSHOT;
    } else if (has_verb(a->txn, 1U << TXN_GET_TREE)) {
        scope = KEYS_TREE;
    }
    if (!keys_read(a->task, prefix, scope, tree)) {
        return false;
    }
    if (!task_has_memory(a->task, tree->count * sizeof(*a->keys))) {
        return false;
    }
    for (size_t i = 0; i < tree->count; i++) {
        add_key(a, tree->items[i]);
    }
    return true;
}

/* Whether the key was written after a tree with it was read. The check of that tree would miss
 * this if the key is deleted again. */
static bool is_newer_than_tree(const struct txn_attempt *a, const struct pair *p)
{
    const struct txn_op *op = txn_find_tree(a, p->key, false);

    return op != NULL && p->modified > a->trees[op - a->txn->ops].revision;
}

/* Returns false if the task has failed, or the keys must be read again. */
static bool read_keys(struct txn_attempt *a)
{
    const size_t named = a->count;
    struct pair *pairs = task_alloc(a->task, named * sizeof(*pairs));

    a->trees = task_alloc(a->task, a->txn->count * sizeof(*a->trees));
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];

        if (txn_is_of_tree(op) && !add_tree(a, op->key, &a->trees[i])) {
            return false;
        }
    }
    for (size_t i = 0; i < named; i++) {
        pairs[i] = a->keys[i].before;
    }
    if (!keys_refresh(a->task, pairs, named, has_verb(a->txn, GETS))) {
        return false;
    }
    for (size_t i = 0; i < named; i++) {
        a->keys[i].before = pairs[i];
    }
    for (size_t i = 0; i < a->count; i++) {
        if (is_newer_than_tree(a, &a->keys[i].before)) {
            return false;
        }
    }
    return true;
}

static int compare_keys(const void *a, const void *b)
{
    const struct txn_key *left = a, *right = b;
    const int order = strcmp(left->before.key, right->before.key);

    return order != 0 ? order : right->is_named - left->is_named;
}

/* Sorts the keys, and keeps one of each. That is the named one, because it has a digest. */
static void merge_keys(struct txn_attempt *a)
{
    size_t kept = 1;

    if (a->count <= 1) {
        return;
    }
    qsort(a->keys, a->count, sizeof(*a->keys), compare_keys);
    for (size_t i = 1; i < a->count; i++) {
        struct pair *last = &a->keys[kept - 1].before;

        if (strcmp(last->key, a->keys[i].before.key) == 0) {
            last->is_linked |= a->keys[i].before.is_linked;
        } else {
            a->keys[kept++] = a->keys[i];
        }
    }
    a->count = kept;
}

/* A holder must be able to release a key even if another client has removed the value that records
 * the holder. Returns whether to try again. */
static bool repair_unlocks(struct txn_attempt *a)
{
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];
        const struct pair *p;

        if (op->verb != TXN_UNLOCK || op->error == NULL) {
            continue;
        }
        p = &txn_find_key(a, op->key)->before;
        if (!pair_is_held(p) && holders_repair(a->task, p, op->flags)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the attempt has decided the transaction. */
static bool try_once(struct txn_attempt *a)
{
    bool has_keys;

    add_named_keys(a);
    has_keys = a->is_guess ? guess_keys(a) : read_keys(a);
    if (!has_keys) {
        return false;
    }
    merge_keys(a);
    txn_apply(a);
    if (a->txn->refused || is_one_read(a->txn)) {
        return !a->is_guess && !repair_unlocks(a);
    }
    if (txn_commit(a) == PLAN_APPLIED) {
        return true;
    }
    return a->txn->refused || a->txn->abandoned;
}

static void try_until_decided(struct task *t, struct txn *txn, struct parts_upload *uploads)
{
    const uint64_t end_ms = t->deadline_ms - LAST_ATTEMPT_MS;
    const struct task_block *mark = t->blocks;
    struct txn_limits limits = {.is_full = false};

    for (unsigned attempts = 1; !t->failed; attempts++) {
        struct txn_attempt a = {.task = t,
                                .txn = txn,
                                .is_guess = attempts == 1,
                                .uploads = uploads,
                                .limits = &limits};

        task_rewind(t, mark);
        if (try_once(&a)) {
            return;
        }
        if (attempts >= ATTEMPTS_MIN && txn->is_optional) {
            txn->abandoned = true;
            return;
        }
        if (attempts >= ATTEMPTS_MIN && clock_now_ms() >= end_ms) {
            (void)task_fail(
                t, 500, "other clients wrote the keys during each attempt; nothing was changed");
        }
    }
}

/* Returns the key for which this transaction queues behind the gateway's other writers, or NULL.
 * Only set and delete queue: after a conflict, the other verbs are usually refused, and do not try
 * again. */
static const char *find_contended_key(const struct txn *txn)
{
    for (size_t i = 0; i < txn->count; i++) {
        if ((UNCONDITIONAL & 1U << txn->ops[i].verb) != 0) {
            return txn->ops[i].key;
        }
    }
    return NULL;
}

/* Consul gives no key the index 1, which clients take for "nothing yet". */
static bool skip_first_revision(struct task *t)
{
    struct pair_list list;

    if (t->store->has_revision) {
        return true;
    }
    if (!keys_read(t, PAIR_HIDDEN, KEYS_ONE, &list)) {
        return false;
    }
    if (list.revision == 0 && !plan_first_revision(t)) {
        return false;
    }
    t->store->has_revision = true;
    return true;
}

bool txn_run(struct task *t, struct txn *txn)
{
    struct parts_upload *uploads = task_alloc(t, txn->count * sizeof(*uploads));
    const char *contended = find_contended_key(txn);
    struct store_turn turn;

    if (!skip_first_revision(t)) {
        return false;
    }
    if (contended != NULL && !store_lock_key(t, contended, &turn)) {
        return false;
    }
    try_until_decided(t, txn, uploads);
    if (contended != NULL) {
        store_unlock_key(t, &turn);
    }
    for (size_t i = 0; i < txn->count; i++) {
        parts_discard(t, txn->ops[i].key, &uploads[i]);
    }
    return !t->failed;
}
