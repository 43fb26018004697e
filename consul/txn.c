#include "consul/txn.h"

#include <stdlib.h>
#include <string.h>

#include "consul/cache.h"
#include "consul/keys.h"
#include "consul/store.h"
#include "consul/task.h"
#include "consul/txn_internal.h"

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
        }
    }
}

/* Returns false without a useful guess. An unknown key is probably new, unless it is deleted. */
static bool guess_keys(struct txn_attempt *a)
{
    if (is_one_read(a->txn) || has_verb(a->txn, GETS | 1U << TXN_DELETE_TREE)) {
        return false;
    }
    for (size_t i = 0; i < a->count; i++) {
        const bool is_known = cache_get_pair(a->task->store->pairs, a->task, &a->keys[i].before);

        if (!is_known && has_verb(a->txn, DELETES)) {
            return false;
        }
    }
    return true;
}

static bool add_tree(struct txn_attempt *a, const char *prefix, bool with_bytes)
{
    struct pair_list tree;

    if (!keys_read(a->task, prefix, with_bytes ? KEYS_TREE : KEYS_OUTLINE, &tree)) {
        return false;
    }
    if (!task_has_memory(a->task, tree.count * sizeof(*a->keys))) {
        return false;
    }
    for (size_t i = 0; i < tree.count; i++) {
        if (is_one_read(a->txn) || txn_find_key(a, tree.items[i].key) == NULL) {
            add_key(a, tree.items[i]);
        }
        if (!is_one_read(a->txn) && a->count > TXN_OPS_MAX) {
            return task_fail(a->task, 413, "Transaction is too large: it has more than %d keys",
                             TXN_OPS_MAX);
        }
    }
    return true;
}

static bool read_keys(struct txn_attempt *a)
{
    struct pair *pairs = task_alloc(a->task, a->count * sizeof(*pairs));
    const bool with_bytes = has_verb(a->txn, GETS);

    for (size_t i = 0; i < a->count; i++) {
        pairs[i] = a->keys[i].before;
    }
    if (!keys_refresh(a->task, pairs, a->count, with_bytes)) {
        return false;
    }
    for (size_t i = 0; i < a->count; i++) {
        a->keys[i].before = pairs[i];
    }
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];

        if (txn_is_of_tree(op) && !add_tree(a, op->key, with_bytes)) {
            return false;
        }
    }
    return true;
}

static int compare_keys(const void *a, const void *b)
{
    const struct txn_key *left = a, *right = b;

    return strcmp(left->before.key, right->before.key);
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
    if (a->count > 1) {
        qsort(a->keys, a->count, sizeof(*a->keys), compare_keys);
    }
    txn_apply(a);
    if (a->txn->refused || a->count == 0 || is_one_read(a->txn)) {
        return !a->is_guess;
    }
    if (txn_commit(a) == PLAN_APPLIED) {
        return true;
    }
    return a->txn->refused;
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
    const struct task_block *mark = t->blocks;
    /* After a conflict, the other verbs are usually refused, and do not try again. */
    const bool takes_turns = has_verb(txn, UNCONDITIONAL);

    if (!skip_first_revision(t)) {
        return false;
    }
    if (takes_turns && !store_lock_key(t, txn->ops[0].key)) {
        return false;
    }
    for (bool is_guess = true; !t->failed; is_guess = false) {
        struct txn_attempt a = {.task = t, .txn = txn, .is_guess = is_guess, .uploads = uploads};

        task_rewind(t, mark);
        if (try_once(&a)) {
            break;
        }
    }
    if (takes_turns) {
        store_unlock_key(t, txn->ops[0].key);
    }
    for (size_t i = 0; i < txn->count; i++) {
        parts_discard(t, txn->ops[i].key, &uploads[i]);
    }
    return !t->failed;
}
