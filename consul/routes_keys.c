#include <string.h>

#include "consul/keys.h"
#include "consul/plan.h"
#include "consul/routes.h"
#include "consul/txn.h"

static bool has_switch(const struct task *t, const char *name)
{
    return task_parameter(t, name) != NULL;
}

/* Consul redirects a path with further slashes to the one without them. */
static const char *key_of_path(const struct task *t)
{
    return t->rest + strspn(t->rest, "/");
}

/* Each key is cut after the first separator that follows the prefix. */
static void put_key_names(struct task *t, const struct pair_list *list, const char *prefix)
{
    const char *separator = task_parameter(t, "separator");
    const char *previous = "";

    text_put_string(&t->out, "[");
    for (size_t i = 0; i < list->count; i++) {
        const char *key = list->items[i].key;
        const char *cut = NULL;

        if (separator != NULL && separator[0] != '\0') {
            cut = strstr(key + strlen(prefix), separator);
        }
        if (cut != NULL) {
            key = task_copy(t, key, (size_t)(cut - key) + strlen(separator));
        }
        if (strcmp(key, previous) != 0) {
            task_put_comma(t);
            text_put_json(&t->out, key);
        }
        previous = key;
    }
    text_put_string(&t->out, "]");
}

static void put_pairs(struct task *t, const struct pair_list *list)
{
    text_put_string(&t->out, "[");
    for (size_t i = 0; i < list->count; i++) {
        task_put_comma(t);
        pair_put(t, &list->items[i]);
    }
    text_put_string(&t->out, "]");
}

static void get_keys(struct task *t, void *data)
{
    const char *key = key_of_path(t);
    enum keys_scope scope = KEYS_ONE;
    struct pair_list list;

    (void)data;
    if (has_switch(t, "keys")) {
        scope = KEYS_OUTLINE;
    } else if (has_switch(t, "recurse")) {
        scope = KEYS_TREE;
    }
    if (!pair_check_key(t, key, scope != KEYS_ONE) || !keys_get(t, key, scope, &list)) {
        return;
    }
    if (scope == KEYS_OUTLINE && (list.count > 0 || key[0] == '\0')) {
        put_key_names(t, &list, key);
    } else if (list.count == 0) {
        t->status = 404;
    } else if (scope == KEYS_ONE && has_switch(t, "raw")) {
        t->content_type = "text/plain";
        text_put(&t->out, list.items[0].bytes, list.items[0].size);
    } else {
        put_pairs(t, &list);
    }
}

static void run_operation(struct task *t, struct txn_op *op)
{
    struct txn txn = {.ops = op, .count = 1};

    if (!pair_check_key(t, op->key, false) || !txn_run(t, &txn)) {
        return;
    }
    if (op->bad_session) {
        (void)task_fail(t, 500, "%s", op->error);
    } else {
        text_put_string(&t->out, txn.refused ? "false" : "true");
    }
}

static void put_key(struct task *t, void *data)
{
    struct txn_op op = {
        .verb = TXN_SET, .key = key_of_path(t), .bytes = t->body, .size = t->body_size};
    unsigned conditions = 0;

    (void)data;
    op.flags = task_number(t, "flags");
    if (has_switch(t, "cas")) {
        op.verb = TXN_CAS;
        op.index = task_number(t, "cas");
        conditions++;
    }
    if (has_switch(t, "acquire")) {
        op.verb = TXN_LOCK;
        op.session = task_parameter(t, "acquire");
        conditions++;
    }
    if (has_switch(t, "release")) {
        op.verb = TXN_UNLOCK;
        op.session = task_parameter(t, "release");
        conditions++;
    }
    if (conditions > 1) {
        (void)task_fail(t, 400, "Conflicting flags: use only one of cas, acquire and release");
    } else if (op.size > PAIR_SIZE_MAX) {
        (void)task_fail(t, 413, "Request body(%zu bytes) too large, max size: %d bytes", op.size,
                        PAIR_SIZE_MAX);
    } else {
        run_operation(t, &op);
    }
}

/* Deletes as many of the pairs as fit in one batch, and returns their number. */
static size_t delete_some(struct task *t, const struct pair *pairs, size_t count)
{
    const struct task_block *mark = t->blocks;
    struct txn txn = {.ops = task_alloc(t, TXN_OPS_MAX * sizeof(*txn.ops))};
    size_t batch_ops = 0;

    while (txn.count < count) {
        const struct pair *p = &pairs[txn.count];

        batch_ops += 2 + p->parts; /* with the value and the note */
        if (pair_is_held(p)) {
            batch_ops += 3; /* its name, and those of the session */
        }
        if (batch_ops > PLAN_OPS_SAFE) {
            break;
        }
        txn.ops[txn.count++] = (struct txn_op){.verb = TXN_DELETE, .key = p->key};
    }
    (void)txn_run(t, &txn);
    task_rewind(t, mark);
    return txn.count;
}

static void delete_tree(struct task *t, const char *prefix)
{
    struct pair_list list;
    size_t done = 0;

    if (!pair_check_key(t, prefix, true) || !keys_read(t, prefix, KEYS_OUTLINE, &list)) {
        return;
    }
    while (done < list.count && !t->failed) {
        task_extend(t);
        done += delete_some(t, list.items + done, list.count - done);
    }
    text_put_string(&t->out, "true");
}

static void delete_keys(struct task *t, void *data)
{
    struct txn_op op = {.verb = TXN_DELETE, .key = key_of_path(t)};

    (void)data;
    if (has_switch(t, "cas")) {
        op.verb = TXN_DELETE_CAS;
        op.index = task_number(t, "cas");
    }
    if (!has_switch(t, "recurse")) {
        run_operation(t, &op);
    } else if (op.verb == TXN_DELETE_CAS) {
        (void)task_fail(t, 400, "Conflicting flags: use only one of cas and recurse");
    } else {
        delete_tree(t, op.key);
    }
}

static void put_errors(struct task *t, const struct txn *txn)
{
    text_put_string(&t->out, "{\"Results\":null,\"Errors\":[");
    for (size_t i = 0; i < txn->count; i++) {
        if (txn->ops[i].error != NULL) {
            task_put_comma(t);
            task_put_number(t, "{\"OpIndex\":", i);
            task_put_string(t, ",\"What\":", txn->ops[i].error);
            text_put_string(&t->out, "}");
        }
    }
    text_put_string(&t->out, "]}");
}

static void put_txn(struct task *t, void *data)
{
    struct txn txn;

    (void)data;
    if (!txn_parse(t, &txn) || !txn_run(t, &txn)) {
        return;
    }
    t->index = 1; /* clients expect the headers of a read, but cannot block on a transaction */
    if (txn.refused) {
        t->status = 409;
        put_errors(t, &txn);
        return;
    }
    text_put_string(&t->out, "{\"Results\":[");
    for (size_t i = 0; i < txn.results_count; i++) {
        task_put_comma(t);
        text_put_string(&t->out, "{\"KV\":");
        pair_put(t, &txn.results[i]);
        text_put_string(&t->out, "}");
    }
    text_put_string(&t->out, "],\"Errors\":null}");
}

const struct task_route routes_of_keys[] = {
    {"GET", "kv/", "recurse keys separator raw", get_keys},
    {"PUT", "kv/", "flags cas acquire release", put_key},
    {"DELETE", "kv/", "cas recurse", delete_keys},
    {"PUT", "txn", "", put_txn},
    {.method = NULL},
};
