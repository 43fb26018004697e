/* Applies the operations of a transaction to its keys in memory, by Consul's rules. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "consul/keys/txn_internal.h"
#include "consul/sessions/session.h"
#include "consul/store/cache.h"
#include "consul/task/task.h"

struct txn_key *txn_find_key(const struct txn_attempt *a, const char *key)
{
    for (size_t i = 0; i < a->count; i++) {
        if (strcmp(a->keys[i].before.key, key) == 0) {
            return &a->keys[i];
        }
    }
    return NULL;
}

const struct txn_op *txn_find_tree(const struct txn_attempt *a, const char *key, bool deletes)
{
    if (strcmp(key, PAIR_LOWEST) < 0) {
        return NULL;
    }
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];
        const bool has_verb = deletes ? op->verb == TXN_DELETE_TREE : txn_is_of_tree(op);

        if (has_verb && pair_is_below(key, op->key)) {
            return op;
        }
    }
    return NULL;
}

static void add_result(struct txn_attempt *a, struct pair p, bool with_bytes)
{
    struct txn *txn = a->txn;

    if (!with_bytes) {
        p.size = 0;
    }
    if (!task_has_memory(a->task, sizeof(p))) {
        return;
    }
    txn->results = task_grow(a->task, txn->results, txn->results_count, sizeof(p));
    txn->results[txn->results_count++] = p;
}

/* A key that this transaction has changed has an index that no client knows. */
static bool has_index(const struct pair *p, uint64_t index)
{
    if (!p->exists) {
        return index == 0;
    }
    return index != 0 && index == p->modified;
}

static void delete_key(struct txn_key *k, struct txn_op *op)
{
    k->after = pair_absent(k->before.key);
    k->writer = op;
}

/* Whether another client has removed or overwritten a piece of a large value. Then even equal bytes
 * must be written again. */
static bool is_torn(struct task *t, struct pair p)
{
    if (p.parts == 0 || p.value_revision != 0 || p.bytes != NULL) {
        return false;
    }
    (void)parts_read(t, &p);
    return p.bytes == NULL;
}

/* Stores `next` with the bytes and flags of the operation, unless that changes nothing. */
static void write_key(struct txn_attempt *a, struct txn_key *k, struct txn_op *op, struct pair next)
{
    const struct pair *p = &k->after;
    bool same_content, same_lock;

    next.exists = true;
    next.bytes = op->size > 0 ? op->bytes : "";
    next.size = op->size;
    next.flags = op->flags;
    next.parts = parts_count(op->size);
    next.value_cost = next.parts == 0 ? pair_value_cost(op->key, op->size) : 0;
    next.modified = 0;
    cache_digest(next.bytes, next.size, next.digest);

    same_content = p->flags == next.flags && memcmp(p->digest, next.digest, PAIR_DIGEST_SIZE) == 0;
    same_lock = p->lock_index == next.lock_index && strcmp(p->session, next.session) == 0;
    if (!p->exists || !same_content || !same_lock || is_torn(a->task, *p)) {
        k->after = next;
        k->writer = op;
    }
    add_result(a, k->after, false);
}

/* The following functions return the error of the operation in Consul's words, or NULL. */

static const char *apply_set(struct txn_attempt *a, struct txn_key *k, struct txn_op *op)
{
    struct pair next = k->after;

    if (op->verb == TXN_CAS && !has_index(&next, op->index)) {
        return task_format(a->task, "failed to set key \"%s\", index is stale", op->key);
    }
    next.lock_index = 0;
    write_key(a, k, op, next);
    return NULL;
}

static const char *apply_lock(struct txn_attempt *a, struct txn_key *k, struct txn_op *op)
{
    struct pair next = k->after;
    enum session_state state;
    struct session s;

    if (a->is_guess) {
        state = session_recall(a->task, op->session, &s);
    } else {
        state = session_find(a->task, op->session, &s);
    }
    if (state != SESSION_LIVE) {
        op->bad_session = true;
        return task_format(a->task, "invalid session \"%s\"", op->session);
    }
    if (!pair_is_held(&next)) {
        next.lock_index++;
    } else if (strcmp(next.session, op->session) != 0) {
        return task_format(a->task, "failed to lock key \"%s\", lock is already held", op->key);
    }
    next.session = op->session;
    next.ephemeral = s.ephemeral;
    k->locker = op;
    write_key(a, k, op, next);
    return NULL;
}

static const char *apply_unlock(struct txn_attempt *a, struct txn_key *k, struct txn_op *op)
{
    struct pair next = k->after;

    if (strcmp(next.session, op->session) != 0) {
        return task_format(
            a->task, "failed to unlock key \"%s\", lock isn't held, or is held by another session",
            op->key);
    }
    next.session = "";
    write_key(a, k, op, next);
    return NULL;
}

static const char *apply_read(struct txn_attempt *a, const struct pair *p, const struct txn_op *op)
{
    struct task *t = a->task;

    if (!p->exists && op->verb != TXN_GET_OR_EMPTY) {
        return task_format(t, "key \"%s\" doesn't exist", op->key);
    }
    if (op->verb == TXN_CHECK_INDEX && !has_index(p, op->index)) {
        return task_format(
            t, "failed index check for key \"%s\", current modify index %" PRIu64 " != %" PRIu64,
            op->key, p->modified, op->index);
    }
    if (op->verb == TXN_CHECK_SESSION && strcmp(p->session, op->session) != 0) {
        return task_format(t,
                           "failed session check for key \"%s\", current session \"%s\" != \"%s\"",
                           op->key, p->session, op->session);
    }
    add_result(a, *p, op->verb == TXN_GET || op->verb == TXN_GET_OR_EMPTY);
    return NULL;
}

static const char *apply_delete(struct txn_attempt *a, struct txn_key *k, struct txn_op *op)
{
    if (op->verb == TXN_DELETE_CAS && k->after.exists && !has_index(&k->after, op->index)) {
        return task_format(a->task, "failed to delete key \"%s\", index is stale", op->key);
    }
    delete_key(k, op);
    return NULL;
}

static const char *apply_tree(struct txn_attempt *a, struct txn_op *op)
{
    for (size_t i = 0; i < a->count; i++) {
        struct txn_key *k = &a->keys[i];

        if (!k->after.exists || !pair_is_below(k->after.key, op->key)) {
            continue;
        }
        if (op->verb == TXN_GET_TREE) {
            add_result(a, k->after, true);
        } else {
            delete_key(k, op);
        }
    }
    return NULL;
}

static const char *apply_operation(struct txn_attempt *a, struct txn_op *op)
{
    struct txn_key *k = txn_find_key(a, op->key);

    CHECK(k != NULL || op->verb == TXN_GET_TREE || op->verb == TXN_DELETE_TREE);
    op->bad_session = (op->verb == TXN_LOCK || op->verb == TXN_UNLOCK) && op->session[0] == '\0';
    if (op->bad_session) {
        return "missing session";
    }
    switch (op->verb) {
    case TXN_SET:
    case TXN_CAS:
        return apply_set(a, k, op);
    case TXN_LOCK:
        return apply_lock(a, k, op);
    case TXN_UNLOCK:
        return apply_unlock(a, k, op);
    case TXN_GET:
    case TXN_GET_OR_EMPTY:
    case TXN_CHECK_INDEX:
    case TXN_CHECK_SESSION:
        return apply_read(a, &k->after, op);
    case TXN_DELETE:
    case TXN_DELETE_CAS:
        return apply_delete(a, k, op);
    case TXN_GET_TREE:
    case TXN_DELETE_TREE:
        return apply_tree(a, op);
    case TXN_CHECK_NOT_EXISTS:
        if (k->after.exists) {
            return task_format(a->task, "key \"%s\" exists", op->key);
        }
        break;
    }
    return NULL;
}

void txn_apply(struct txn_attempt *a)
{
    struct txn *txn = a->txn;

    txn->refused = false;
    txn->results = NULL;
    txn->results_count = 0;
    for (size_t i = 0; i < a->count; i++) {
        struct txn_key *k = &a->keys[i];

        k->after = k->before.exists ? k->before : pair_absent(k->before.key);
    }
    for (size_t i = 0; i < txn->count; i++) {
        txn->ops[i].error = apply_operation(a, &txn->ops[i]);
        if (txn->ops[i].error != NULL) {
            txn->refused = true;
        }
    }
}
