/* Sets and removes a key for `callsign value`, together with its note (the value with its flags and
 * holder) and its parts (the pieces of large bytes). The first attempt assumes that there is no
 * note, so a plain value takes one request. */
#include <string.h>

#include "consul/keys/parts.h"
#include "consul/keys/whole.h"
#include "consul/sessions/session.h"
#include "consul/store/cache.h"

enum { ATTEMPTS_MAX = 100 }; /* each conflict means that another writer has succeeded */

struct whole_change {
    struct whole *w;
    const struct callsign_value_change *asked;
    bool sets;
    const uint64_t *flags;
    struct pair before;
    bool has_note;
    struct pair uploaded; /* the parts of the new bytes, if they need some */
    struct parts_upload upload;
    uint64_t ended_note; /* the revision of a note whose session has ended or lost the name */
};

/* These two errors have the same messages as those of the replicas. */
static bool refuse_existing(struct whole *w)
{
    return whole_fail(w, CALLSIGN_REFUSED, "value_exists", "the key has a value already");
}

static bool refuse_missing(struct whole *w)
{
    return whole_fail(w, CALLSIGN_NOT_FOUND, "value_not_found", "the key has no value");
}

static bool check_conditions(const struct whole_change *c)
{
    const struct pair *p = &c->before;

    if (c->asked->if_absent && p->exists) {
        return refuse_existing(c->w);
    }
    if (c->asked->has_if_revision && (!p->exists || p->modified != c->asked->if_revision)) {
        return whole_fail(c->w, CALLSIGN_REFUSED, "precondition_failed",
                          "the entry is not at the revision the request requires");
    }
    return true;
}

static bool change_plainly(const struct whole_change *c)
{
    if (c->sets) {
        return callsign_value_set(c->w->store.client, c->asked, c->w->answer) == CALLSIGN_DONE;
    }
    return callsign_value_remove(c->w->store.client, c->asked, c->w->answer) == CALLSIGN_DONE;
}

static bool needs_note(const struct whole_change *c)
{
    return c->flags != NULL && (*c->flags != 0 || c->uploaded.parts > 0);
}

/* Returns the note after the change, or NULL. */
static const char *format_new_note(const struct whole_change *c)
{
    struct pair after = c->uploaded;

    if (!c->sets) {
        return NULL;
    }
    if (c->before.exists) {
        after.flags = c->before.flags;
        after.lock_index = c->before.lock_index;
        after.session = c->before.session;
        after.ephemeral = c->before.ephemeral;
        after.created = c->before.created;
        if (after.created == 0) {
            after.created = c->before.note_revision;
        }
    }
    if (c->flags != NULL) {
        after.flags = *c->flags;
    }
    return pair_format_note(&c->w->task, &after);
}

/* Whether the note need not be written. It then keeps its trailing spaces, which reserve quota. */
static bool keeps_note(const struct whole_change *c)
{
    if (!c->sets || !c->before.exists || c->before.parts > 0 || c->uploaded.parts > 0) {
        return false;
    }
    return c->flags == NULL || *c->flags == c->before.flags;
}

static void plan_new_value(const struct whole_change *c, struct plan_batch *plan)
{
    const struct callsign_value_change *asked = c->asked;
    const bool is_conditional = asked->if_absent || asked->has_if_revision;
    struct callsign_op *op;

    if (c->has_note && is_conditional) {
        op = plan_check(plan, asked->key, c->before.value_revision);
    } else {
        op = plan_add(plan, CALLSIGN_OP_CHECK, asked->key);
        op->if_absent = asked->if_absent;
        op->has_if_revision = asked->has_if_revision;
        op->if_revision = asked->if_revision;
    }
    if (c->sets && c->uploaded.parts == 0) {
        plan_write(op, asked->bytes, asked->size);
    } else {
        plan_write(op, NULL, 0);
    }
}

/* Returns the index of the operation on the note. That on the value follows it. */
static size_t plan_change(const struct whole_change *c, struct plan_batch *plan)
{
    const struct pair *p = &c->before;
    struct callsign_op *op;
    size_t note_index;

    if (c->asked->lock != NULL) {
        op = plan_add(plan, CALLSIGN_OP_GUARD, c->asked->lock);
        op->has_if_revision = true;
        op->if_revision = c->asked->token;
    }
    note_index = plan->count;
    op = plan_check(plan, pair_note_key(plan->task, p->key), p->note_revision);
    if (!keeps_note(c)) {
        plan_write_string(op, format_new_note(c));
    }
    plan_new_value(c, plan);
    plan_remove_parts(plan, p);
    if (c->uploaded.parts > 0) {
        parts_commit(plan, &c->upload);
    }
    /* The name of an ended session stays, because it carries the lock delay. */
    if (!c->sets && pair_is_held(p) && p->note_revision != c->ended_note) {
        session_plan_names(plan, CALLSIGN_OP_GET, p->session);
        plan_name(plan, CALLSIGN_OP_REMOVE, p->key, session_nodes(p->session).holder);
    }
    return note_index;
}

static bool has_reason(const struct callsign_answer *a, const char *reason)
{
    return a->result == CALLSIGN_REFUSED && strncmp(a->message, reason, strlen(reason)) == 0;
}

/* Gives a batch that has changed nothing the error of a single request. */
static void explain_rejection(const struct whole_change *c)
{
    const struct callsign_answer *a = c->w->answer;

    if (c->has_note || needs_note(c) || strcmp(a->code, "sequence_too_low") == 0) {
        return;
    }
    if (has_reason(a, "value_exists")) {
        (void)refuse_existing(c->w);
    } else {
        (void)change_plainly(c);
    }
}

/* Returns false after a conflict. Otherwise the answer is final. */
static bool attempt_change(struct whole_change *c)
{
    static struct callsign_op_result results[CALLSIGN_BATCH_MAX];
    struct plan_batch plan = {.task = &c->w->task};
    const size_t note_index = plan_change(c, &plan);
    const struct callsign_batch batch = {.ops = plan.ops, .ops_count = plan.count};
    struct callsign_answer *a = c->w->answer;
    size_t refused = 0;
    bool is_conflict;

    if (callsign_batch(c->w->store.client, &batch, results, &refused, a) == CALLSIGN_DONE) {
        const bool had_value = results[note_index + 1].has_entry;

        c->upload.revision = 0;
        if (!c->sets && !had_value && c->before.parts == 0 && !pair_is_held(&c->before)) {
            (void)refuse_missing(c->w);
        }
        return true;
    }
    if (a->result == CALLSIGN_UNKNOWN || a->result == CALLSIGN_UNAVAILABLE) {
        return true;
    }
    if (a->result == CALLSIGN_REFUSED && plan.ops[refused].has_if_owner) {
        c->ended_note = c->before.note_revision;
        return false;
    }
    is_conflict = has_reason(a, "value_") || has_reason(a, "precondition_failed");
    if (is_conflict && (refused == note_index || (refused == note_index + 1 && c->has_note))) {
        return false;
    }
    explain_rejection(c);
    return true;
}

static bool apply_change(struct whole_change *c)
{
    struct whole *w = c->w;

    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        if (attempt_change(c)) {
            return w->answer->result == CALLSIGN_DONE;
        }
        if (!whole_look_up(w, &c->before, &c->has_note)) {
            return false;
        }
        if (c->has_note && !check_conditions(c)) {
            return false;
        }
        if (c->has_note || c->before.note_revision == 0) {
            continue;
        }
        if (needs_note(c)) {
            return whole_fail(w, CALLSIGN_REFUSED, "value_exists",
                              "the gateway needs this key followed by U+001F, which has a value");
        }
        return change_plainly(c);
    }
    return whole_fail(w, CALLSIGN_UNAVAILABLE, "precondition_failed",
                      "a gateway has changed the key during each attempt");
}

static bool upload_bytes(struct whole_change *c)
{
    struct task *t = &c->w->task;
    struct pair *p = &c->uploaded;

    p->bytes = c->asked->bytes;
    p->size = c->asked->size;
    p->parts = parts_count(p->size);
    if (p->parts == 0) {
        return true;
    }
    cache_digest(p->bytes, p->size, p->digest);
    task_extend(t);
    if (!parts_write(t, p, &c->upload)) {
        return whole_fail(c->w, CALLSIGN_FAILED, "upload_failed",
                          task_format(t, "the parts of the gateway's key were not stored (%s)",
                                      text_string(&t->out)));
    }
    return true;
}

static bool run_change(struct whole_change *c)
{
    struct task *t = &c->w->task;
    const struct task_block *mark = t->blocks;
    bool done = false;

    if (!whole_may_have_note(c->asked->key)) {
        return change_plainly(c);
    }
    c->before = pair_absent(c->asked->key);
    c->uploaded = c->before;
    if (c->flags == NULL || upload_bytes(c)) {
        done = apply_change(c);
    }
    task_extend(t);
    parts_discard(t, c->asked->key, &c->upload);
    task_rewind(t, mark);
    return done;
}

bool whole_set(struct whole *w, const struct callsign_value_change *change, const uint64_t *flags)
{
    struct whole_change c = {.w = w, .asked = change, .sets = true, .flags = flags};

    return run_change(&c);
}

bool whole_remove(struct whole *w, const struct callsign_value_change *change)
{
    struct whole_change c = {.w = w, .asked = change};

    return run_change(&c);
}
