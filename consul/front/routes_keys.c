/* The routes /v1/kv/ and /v1/txn. */
#include <string.h>
#include <sys/param.h>

#include "consul/front/routes.h"
#include "consul/keys/keys.h"
#include "consul/keys/txn.h"

/* A read of "a//b" also considers "a/b". It can block on only one of these spellings, so it returns
 * this often to look at the other. */
enum { OTHER_SPELLING_MS = 2000 };

static bool has_switch(const struct task *t, const char *name)
{
    return task_parameter(t, name) != NULL;
}

/* Only slashes at the start are dropped. Transactions take "a//b" literally, so an acquire that
 * turned it into "a/b" would give their lock a second holder. */
static const char *key_of_path(const struct task *t)
{
    const char *key = task_literal_rest(t);

    return key + strspn(key, "/");
}

/* Whether the key or prefix exists. The read does not block, and may be stale if the request is. */
static bool has_keys(struct task *t, const char *key, enum keys_scope scope)
{
    const uint64_t after = t->after;
    struct pair_list list;
    bool is_read;

    t->after = 0;
    is_read = keys_get(t, key, scope == KEYS_ONE ? KEYS_ONE : KEYS_OUTLINE, &list);
    t->after = after;
    t->index = 0;
    return is_read && list.count > 0;
}

/* Consul redirects "a//b" to "a/b". Returns that key if only it exists. */
static const char *choose_spelling(struct task *t, const char *literal, enum keys_scope scope)
{
    const char *simple = t->rest;
    bool is_key = simple[0] != '\0' || scope != KEYS_ONE;

    if (strcmp(literal, simple) == 0 || !is_key || has_keys(t, literal, scope)) {
        return literal;
    }
    t->wait_ms = MIN(t->wait_ms, OTHER_SPELLING_MS);
    return has_keys(t, simple, scope) ? simple : literal;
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
    if (!pair_check_key(t, key, scope != KEYS_ONE)) {
        return;
    }
    key = choose_spelling(t, key, scope);
    if (t->failed) {
        return;
    }
    if (scope == KEYS_OUTLINE) {
        (void)keys_get_folder(t, key, task_parameter(t, "separator"), &list);
    } else {
        (void)keys_get(t, key, scope, &list);
    }
    if (t->failed) {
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

    if (!pair_check_key(t, op->key, false)) {
        return;
    }
    /* The index of a cas comes from a read, so it must meet the key that the read has chosen. */
    if (op->index != 0) {
        op->key = choose_spelling(t, op->key, KEYS_ONE);
    }
    if (t->failed || !txn_run(t, &txn)) {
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
    } else if (pair_check_key(t, op.key, true) && txn_delete_tree(t, op.key)) {
        text_put_string(&t->out, "true");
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
