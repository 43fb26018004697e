/* Parses the body of PUT /v1/txn. */
#include <string.h>

#include "consul/keys/txn.h"
#include "consul/task/fields.h"
#include "consul/task/task.h"

static bool read_verb(struct task *t, const char *name, enum txn_verb *ret_verb)
{
    static const char *const verbs[] = {
        [TXN_SET] = "set",
        [TXN_CAS] = "cas",
        [TXN_LOCK] = "lock",
        [TXN_UNLOCK] = "unlock",
        [TXN_GET] = "get",
        [TXN_GET_OR_EMPTY] = "get-or-empty",
        [TXN_GET_TREE] = "get-tree",
        [TXN_CHECK_INDEX] = "check-index",
        [TXN_CHECK_SESSION] = "check-session",
        [TXN_CHECK_NOT_EXISTS] = "check-not-exists",
        [TXN_DELETE] = "delete",
        [TXN_DELETE_TREE] = "delete-tree",
        [TXN_DELETE_CAS] = "delete-cas",
    };

    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++) {
        if (strcmp(name, verbs[i]) == 0) {
            *ret_verb = (enum txn_verb)i;
            return true;
        }
    }
    return task_fail(t, 400, "callsign does not support the KV verb \"%s\"", name);
}

static bool read_operation(struct fields element, struct txn_op *op)
{
    const struct fields kv = fields_get(element, "KV");
    struct task *t = element.task;

    (void)fields_allow(element, "KV");
    (void)fields_allow(kv, "Verb Key Value Flags Index Session");
    (void)read_verb(t, fields_string(fields_get(kv, "Verb")), &op->verb);
    op->key = fields_string(fields_get(kv, "Key"));
    op->bytes = fields_bytes(fields_get(kv, "Value"), &op->size);
    op->flags = fields_number(fields_get(kv, "Flags"));
    op->index = fields_number(fields_get(kv, "Index"));
    op->session = fields_string(fields_get(kv, "Session"));
    (void)pair_check_key(t, op->key, txn_is_of_tree(op));
    if (op->size > PAIR_SIZE_MAX) {
        return task_fail(t, 413, "Value for key \"%s\" is too large (%zu > %d bytes)", op->key,
                         op->size, PAIR_SIZE_MAX);
    }
    return !t->failed;
}

bool txn_is_of_tree(const struct txn_op *op)
{
    return op->verb == TXN_GET_TREE || op->verb == TXN_DELETE_TREE;
}

bool txn_parse(struct task *t, struct txn *ret_txn)
{
    const struct fields body = fields_parse(t, t->body, t->body_size);
    struct fields *elements;
    const size_t count = fields_elements(body, &elements);
    struct txn_op *ops;

    if (t->failed || t->body_size == 0) {
        return task_fail(t, 400, "Request decode failed: the body must be an array");
    }
    if (count > TXN_OPS_MAX) {
        return task_fail(t, 413, "Transaction contains too many operations (%zu > %d)", count,
                         TXN_OPS_MAX);
    }
    ops = task_alloc(t, count * sizeof(*ops));
    for (size_t i = 0; i < count; i++) {
        if (!read_operation(elements[i], &ops[i])) {
            return false;
        }
    }
    *ret_txn = (struct txn){.ops = ops, .count = count};
    return true;
}
