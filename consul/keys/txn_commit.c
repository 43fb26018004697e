/* Stores the outcome of a transaction in one batch, which requires that its keys are still as they
 * were read, or "guessed" without a read. Also interprets a refusal of that batch.
 *
 * Besides its value, a key may have a note (a value with its flags and holder), parts (the pieces
 * of large bytes) and, while it is held, a name. */
#include <string.h>

#include "base/check.h"
#include "consul/keys/holders.h"
#include "consul/keys/txn_internal.h"
#include "consul/sessions/session.h"
#include "consul/store/cache.h"
#include "consul/store/convoy.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

/* At a full quota, the next holder's value and note may be longer by this many bytes. */
enum { SPARE_BYTES = 128 };

static struct parts_upload *upload_of(const struct txn_attempt *a, const struct txn_key *k)
{
    return &a->uploads[k->writer - a->txn->ops];
}

/* A set or delete has the same effect whatever the old bytes are. If no other operation has its
 * key, it needs no condition on them, and writers at other gateways cannot starve it. */
static bool is_blind(const struct txn_attempt *a, const struct txn_key *k)
{
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];

        if (txn_is_of_tree(op) || (op != k->writer && strcmp(op->key, k->before.key) == 0)) {
            return false;
        }
    }
    return !a->is_guess && (k->writer->verb == TXN_SET || k->writer->verb == TXN_DELETE);
}

/* --- Trees -------------------------------------------------------------------- */

/* Whether the removal of trees must spare notes and parts, together with their keys. The parts of
 * an unfinished upload may only be removed with the value that marks it as unfinished. */
static bool keeps_linked(const struct txn_attempt *a)
{
    for (size_t i = 0; i < a->txn->count; i++) {
        if (a->is_guess || a->trees[i].has_upload) {
            return true;
        }
    }
    return false;
}

static void plan_tree_checks(const struct txn_attempt *a, struct plan_batch *plan)
{
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];
        struct callsign_range *range;

        if (!txn_is_of_tree(op)) {
            continue;
        }
        range = plan_prefix(plan, CALLSIGN_OP_CHECK_PREFIX, op->key);
        if (!a->is_guess) {
            range->count = a->trees[i].stored_count;
            range->max_revision = a->trees[i].revision;
        }
    }
}

/* A tree that was read must be unchanged. A guessed one must be empty after its removal. */
static void plan_trees(const struct txn_attempt *a, struct plan_batch *plan)
{
    const char *kept = keeps_linked(a) ? PAIR_NOTE : NULL;

    if (!a->is_guess) {
        plan_tree_checks(a, plan);
    }
    for (size_t i = 0; i < a->txn->count; i++) {
        const struct txn_op *op = &a->txn->ops[i];

        if (op->verb == TXN_DELETE_TREE) {
            plan_prefix(plan, CALLSIGN_OP_UNSET_PREFIX, op->key)->keep_linked = kept;
        }
    }
    if (a->is_guess) {
        plan_tree_checks(a, plan);
    }
}

/* Returns what is stored of the key after the removal of the trees. */
static struct pair find_remains(const struct txn_attempt *a, const struct pair *before)
{
    const bool is_linked = before->is_linked || before->note_revision != 0;

    if (txn_find_tree(a, before->key, true) == NULL || (is_linked && keeps_linked(a))) {
        return *before;
    }
    return pair_absent(before->key);
}

/* --- Keys --------------------------------------------------------------------- */

static void plan_note(const struct txn_attempt *a, struct plan_batch *plan, struct txn_key *k,
                      const struct pair *stored)
{
    struct task *t = plan->task;
    struct callsign_op *op = plan_check(plan, pair_note_key(t, stored->key), stored->note_revision);
    const char *before, *after;
    size_t spare = 0;

    if (k->writer == NULL) {
        return;
    }
    before = pair_format_note(t, stored);
    after = pair_format_note(t, &k->after);
    if (before != NULL && after != NULL && strcmp(before, after) == 0) {
        return;
    }
    if (pair_is_held(&k->after) && !a->limits->is_full) {
        spare = SPARE_BYTES;
        plan->can_shrink = true;
    }
    if (k->after.exists && !a->limits->lacks_room) {
        after = pair_pad_note(t, stored, &k->after, spare);
    }
    plan_write_string(op, after);
    k->after.note_revision = 0;
    k->after.note_size = op->value_size;
}

static bool plan_value(struct txn_attempt *a, struct plan_batch *plan, struct txn_key *k,
                       const struct pair *stored)
{
    struct callsign_op *op = plan_check(plan, stored->key, stored->value_revision);

    if (k->writer == NULL) {
        return true;
    }
    if (is_blind(a, k)) {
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
    plan_remove_parts(plan, stored);
    return true;
}

static bool plan_key(struct txn_attempt *a, struct plan_batch *plan, struct txn_key *k)
{
    const struct pair stored = find_remains(a, &k->before);
    const bool is_checked = txn_find_tree(a, stored.key, false) != NULL;
    const bool stays_absent = stored.modified == 0 && !k->after.exists;

    if (is_checked && (k->writer == NULL || stays_absent)) {
        return true;
    }
    if (!plan_value(a, plan, k, &stored)) {
        return false;
    }
    plan_note(a, plan, k, &stored);
    /* Another client may have removed the prefix of the key during the upload. */
    if (k->writer != NULL && k->after.parts > 0 && !a->limits->lacks_room) {
        (void)plan_check(plan, pair_part_key(a->task, &k->after, 0),
                         upload_of(a, k)->first_revision);
    }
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
    if (holders_repair(a->task, &k->before, k->after.flags)) {
        return;
    }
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

        if (k->writer != NULL && k->is_named) {
            upload_of(a, k)->revision = 0;
            stamp_pair(a->task, &k->after, revision);
            cache_put_pair(a->task->store->pairs, &k->after);
        }
    }
    for (size_t i = 0; i < a->txn->results_count; i++) {
        stamp_pair(a->task, &a->txn->results[i], revision);
    }
}

/* Stops early if the batch is too large. */
static bool plan_attempt(struct txn_attempt *a, struct plan_batch *plan)
{
    plan_trees(a, plan);
    for (size_t i = 0; i < a->count && plan->count <= CALLSIGN_BATCH_MAX; i++) {
        if (!plan_key(a, plan, &a->keys[i])) {
            return false;
        }
        plan_session(plan, a->keys[i].before.session);
    }
    for (size_t i = 0; i < a->txn->count; i++) {
        if (a->txn->ops[i].verb == TXN_LOCK) {
            plan_session(plan, a->txn->ops[i].session);
        }
    }
    /* The names of the keys come last. So if one is refused as taken, all other conditions were
     * met, and the refusal is valid even if the keys were guessed. */
    for (size_t i = 0; i < a->count; i++) {
        plan_holder(plan, &a->keys[i]);
    }
    return true;
}

static void on_unmet_condition(struct txn_attempt *a, const struct callsign_op *op)
{
    uint64_t upload;

    if (op->kind == CALLSIGN_OP_PUT) {
        refuse_lock(a, op->name);
    } else if (parts_parse_key(op->name, &upload)) {
        (void)task_fail(a->task, 500, "the upload was interrupted; nothing was changed");
    } else if (!a->is_guess && pair_is_below(op->name, SESSION_HOLDER_PREFIX)) {
        (void)task_fail(a->task, 500, "invalid session: its second lease has ended");
    }
}

static void on_obstacle(struct txn_attempt *a, const struct plan_batch *plan)
{
    switch (plan->obstacle) {
    case PLAN_CHANGED:
        on_unmet_condition(a, plan->refused);
        break;
    case PLAN_FULL:
        a->limits->is_full = true;
        break;
    case PLAN_TOO_LARGE:
        a->txn->abandoned = true;
        a->txn->has_large_tree = true;
        if (!a->txn->is_optional) {
            (void)task_fail(
                a->task, 413,
                "Transaction is too large: a tree has up to %d values, and all trees twice as many",
                CALLSIGN_PREFIX_MAX);
        }
        break;
    }
}

/* Whether the batch will be smaller when the upload of another client has ended. */
static bool awaits_upload(const struct txn_attempt *a)
{
    for (size_t i = 0; i < a->txn->count; i++) {
        if (a->uploads[i].revision != 0) {
            return false;
        }
    }
    return keeps_linked(a);
}

enum plan_result txn_commit(struct txn_attempt *a)
{
    struct plan_batch plan = {.task = a->task};
    enum plan_result result;

    if (!plan_attempt(a, &plan)) {
        return PLAN_FAILED;
    }
    if (plan.count == 0) {
        return PLAN_APPLIED;
    }
    if (!plan_fits(&plan) && !a->limits->lacks_room) {
        a->limits->lacks_room = !a->is_guess && !awaits_upload(a);
        a->txn->abandoned = a->txn->is_optional;
        return PLAN_CONFLICT;
    }
    result = a->is_guess ? convoy_send(&plan) : plan_send(&plan);
    if (result == PLAN_CONFLICT) {
        on_obstacle(a, &plan);
    }
    if (result == PLAN_APPLIED) {
        record_commit(a, plan.revision);
    }
    return result;
}
