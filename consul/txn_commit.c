#include <string.h>

#include "base/check.h"
#include "consul/cache.h"
#include "consul/session.h"
#include "consul/store.h"
#include "consul/task.h"
#include "consul/txn_internal.h"

static struct parts_upload *upload_of(const struct txn_attempt *a, const struct txn_key *k)
{
    return &a->uploads[k->writer - a->txn->ops];
}

/* A lone set or delete has the same effect whatever the old bytes are. Without a condition on them,
 * writers at other gateways cannot starve it. */
static bool is_blind(const struct txn_attempt *a)
{
    const enum txn_verb verb = a->txn->ops[0].verb;

    return !a->is_guess && a->txn->count == 1 && (verb == TXN_SET || verb == TXN_DELETE);
}

static void plan_note(struct plan_batch *plan, struct txn_key *k)
{
    struct task *t = plan->task;
    struct callsign_op *op =
        plan_check(plan, pair_note_key(t, k->before.key), k->before.note_revision);
    const char *before, *after;

    if (k->writer == NULL) {
        return;
    }
    before = pair_format_note(t, &k->before);
    after = pair_format_note(t, &k->after);
    if (before == NULL || after == NULL || strcmp(before, after) != 0) {
        plan_write_string(op, after);
        k->after.note_revision = 0;
    }
}

static bool plan_value(struct txn_attempt *a, struct plan_batch *plan, struct txn_key *k)
{
    struct callsign_op *op = plan_check(plan, k->before.key, k->before.value_revision);

    if (k->writer == NULL) {
        return true;
    }
    if (is_blind(a)) {
        op->if_absent = false;
        op->has_if_revision = false;
    }
    if (k->after.parts == 0) {
        plan_write(op, k->after.bytes, k->after.size);
    } else {
        plan_write(op, NULL, 0);
        if (!parts_write(a->task, &k->after, upload_of(a, k))) {
            return false;
        }
        parts_commit(plan, upload_of(a, k));
    }
    plan_remove_parts(plan, &k->before);
    return true;
}

/* Requires the session to be live. An unknown node could register a name that never ends. */
static void plan_session(struct plan_batch *plan, const char *id)
{
    const uint64_t own = session_nodes(id).own;

    if (id[0] == '\0') {
        return;
    }
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->ops[i].node_id == own) {
            return;
        }
    }
    session_plan_names(plan, CALLSIGN_OP_GET, id);
}

/* The name of a held key excludes callsign's own locks, and carries the lock delay. */
static void plan_holder(struct plan_batch *plan, const struct txn_key *k)
{
    const bool stays = strcmp(k->before.session, k->after.session) == 0;
    const char *key = k->before.key;

    if (pair_is_held(&k->before) && !stays) {
        plan_name(plan, CALLSIGN_OP_REMOVE, key, session_nodes(k->before.session).holder);
    }
    if (pair_is_held(&k->after)) {
        plan_name(plan, stays ? CALLSIGN_OP_GET : CALLSIGN_OP_PUT, key,
                  session_nodes(k->after.session).holder);
    }
}

static void refuse_lock(struct txn_attempt *a, const char *key)
{
    const struct txn_key *k = txn_find_key(a, key);

    CHECK(k != NULL && k->locker != NULL);
    k->locker->error = task_format(a->task, "failed to lock key \"%s\" due to lock delay", key);
    a->txn->refused = true;
}

/* Gives a pair that was written the indexes that a read would find. */
static void stamp_pair(struct task *t, struct pair *p, uint64_t revision)
{
    bool is_large, has_note;

    if (!p->exists || p->modified != 0) {
        return;
    }
    is_large = p->parts > 0;
    has_note = pair_format_note(t, p) != NULL;
    p->modified = revision;
    p->value_revision = is_large ? 0 : revision;
    if (has_note && p->note_revision == 0) {
        p->note_revision = revision;
    }
    if (!has_note || p->created == 0) {
        p->created = revision;
    }
}

static void record_commit(struct txn_attempt *a, uint64_t revision)
{
    for (size_t i = 0; i < a->count; i++) {
        struct txn_key *k = &a->keys[i];

        if (k->writer != NULL) {
            upload_of(a, k)->revision = 0;
            stamp_pair(a->task, &k->after, revision);
            cache_put_pair(a->task->store->pairs, &k->after);
        }
    }
    for (size_t i = 0; i < a->txn->results_count; i++) {
        stamp_pair(a->task, &a->txn->results[i], revision);
    }
}

enum plan_result txn_commit(struct txn_attempt *a)
{
    struct plan_batch plan = {.task = a->task};
    enum plan_result result;

    for (size_t i = 0; i < a->count; i++) {
        if (!plan_value(a, &plan, &a->keys[i])) {
            return PLAN_FAILED;
        }
        plan_note(&plan, &a->keys[i]);
        plan_session(&plan, a->keys[i].before.session);
    }
    for (size_t i = 0; i < a->txn->count; i++) {
        if (a->txn->ops[i].verb == TXN_LOCK) {
            plan_session(&plan, a->txn->ops[i].session);
        }
    }
    /* These come last, so if a name is taken, the guess was right. */
    for (size_t i = 0; i < a->count; i++) {
        plan_holder(&plan, &a->keys[i]);
    }
    if (a->is_guess && !plan_fits(&plan)) {
        return PLAN_CONFLICT;
    }

    result = plan_send(&plan);
    if (result == PLAN_CONFLICT && plan.refused->kind == CALLSIGN_OP_PUT) {
        refuse_lock(a, plan.refused->name);
    }
    if (result == PLAN_CONFLICT && !a->is_guess &&
        pair_is_below(plan.refused->name, SESSION_HOLDER_PREFIX)) {
        (void)task_fail(a->task, 500, "invalid session: its second lease has ended");
        return PLAN_FAILED;
    }
    if (result == PLAN_APPLIED) {
        record_commit(a, plan.revision);
    }
    return result;
}
