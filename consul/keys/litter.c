/* One sweep over the notes (values with a key's flags and holder) and parts (pieces of large
 * values). It removes those that no key uses, and frees the keys of ended sessions. */
#include "consul/keys/litter.h"

#include <string.h>

#include "consul/keys/holders.h"
#include "consul/keys/keys_internal.h"
#include "consul/keys/parts.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    PENDING_VALUES = 1000,
    LONG_NOTE_SIZE = 90, /* a shorter note has neither a holder nor an upload */
};

/* Whether a stored value is the key itself, its note, or one of its parts. */
static bool belongs_to(const char *stored, const char *key)
{
    const size_t len = strcspn(key, PAIR_NOTE);

    return strcspn(stored, PAIR_NOTE) == len && strncmp(stored, key, len) == 0;
}

/* Returns the pair of each pending record, or NULL for foreign ones. Selects the pairs whose notes
 * must be read: they may have a holder or parts, or their key is gone. */
static struct pair **assemble_pending(struct litter_sweep *s, struct pair_selection *suspects)
{
    struct task *t = s->task;
    struct pair **owners = task_alloc(t, s->pending.count * sizeof(struct pair *));
    struct pair *p = NULL;

    for (size_t i = 0; i < s->pending.count; i++) {
        const char *stored = s->pending.items[i].key;
        const size_t len = strcspn(stored, PAIR_NOTE);

        if (len == 0 || len > PAIR_KEY_MAX) {
            continue;
        }
        if (p == NULL || !belongs_to(stored, p->key)) {
            p = task_alloc(t, sizeof(*p));
            *p = keys_assemble(t, task_copy(t, stored, len), &s->pending);
            if (p->note_size >= LONG_NOTE_SIZE || (p->note_revision != 0 && !p->exists)) {
                pair_select(t, suspects, p);
            }
        }
        owners[i] = p;
    }
    return owners;
}

static void remove_unused_parts(struct litter_sweep *s, struct pair *const *owners)
{
    uint64_t previous = 0;

    for (size_t i = 0; i < s->pending.count; i++) {
        const struct records_item *part = &s->pending.items[i];
        uint64_t upload;

        if (owners[i] == NULL || !parts_parse_key(part->key, &upload)) {
            continue;
        }
        /* Each upload has a full part. Without one, these are another client's own values. */
        if (part->size != CALLSIGN_VALUE_MAX) {
            continue;
        }
        if (upload == owners[i]->upload || upload == previous) {
            continue;
        }
        previous = upload;
        s->has_found = true;
        if (part->revision <= s->old_revision) {
            task_extend(s->task);
            parts_remove_unused(s->task, owners[i], upload);
        }
    }
}

/* Another client has set the value of a large key, which hides its parts. */
static void remove_hidden_parts(struct task *t, const struct pair *p)
{
    struct plan_batch plan = {.task = t};
    struct pair small = *p;
    struct callsign_op *note;

    small.parts = 0;
    (void)plan_check(&plan, p->key, p->value_revision);
    note = plan_check(&plan, pair_note_key(t, p->key), p->note_revision);
    plan_write_string(note, pair_pad_note(t, p, &small, 0));
    plan_remove_parts(&plan, p);
    task_extend(t);
    (void)plan_send(&plan);
}

/* Removes the notes of deleted keys. During a lock delay, which the key's name shows, the note
 * stays, because it reserves quota for the next holder. */
static void remove_notes(struct task *t, struct pair_selection absent)
{
    const char **names = task_alloc(t, absent.count * sizeof(*names));
    const struct records_query query = {
        .kind = RECORDS_NAMES, .keys = names, .count = absent.count};
    struct plan_batch plan = {.task = t};
    struct records_list taken;

    for (size_t i = 0; i < absent.count; i++) {
        names[i] = absent.pairs[i]->key;
    }
    if (!records_read_all(t, &query, &taken)) {
        return;
    }
    for (size_t i = 0; i < absent.count; i++) {
        const struct pair *p = absent.pairs[i];

        if (records_find(&taken, p->key) == NULL) {
            (void)plan_check(&plan, p->key, 0);
            plan_write(plan_check(&plan, pair_note_key(t, p->key), p->note_revision), NULL, 0);
        }
        if (plan.count >= PLAN_OPS_SAFE || (plan.count > 0 && i + 1 == absent.count)) {
            task_extend(t);
            (void)plan_send(&plan);
            plan = (struct plan_batch){.task = t};
        }
    }
}

static void sweep_pending(struct litter_sweep *s)
{
    struct pair_selection suspects = {.count = 0}, absent = {.count = 0};
    struct pair **owners = assemble_pending(s, &suspects);
    struct task *t = s->task;

    task_extend(t);
    if (!keys_look_up_notes(t, suspects)) {
        return;
    }
    (void)keys_settle(t, holders_find_orphans(t, suspects));
    remove_unused_parts(s, owners);
    for (size_t i = 0; i < suspects.count; i++) {
        struct pair *p = suspects.pairs[i];

        if (p->parts > 0 && p->value_revision != 0) {
            remove_hidden_parts(t, p);
        }
        if (p->exists || !p->has_own_note) {
            continue;
        }
        s->has_found = true;
        if (p->note_revision <= s->old_revision) {
            pair_select(t, &absent, p);
        }
    }
    remove_notes(t, absent);
}

static bool on_linked_value(void *data, const struct callsign_value_item *value)
{
    const struct records_item item = {
        .key = value->key, .size = value->size, .revision = value->revision};
    struct litter_sweep *s = data;
    const size_t count = s->pending.count;

    if (count >= PENDING_VALUES && !belongs_to(value->key, s->pending.items[count - 1].key)) {
        sweep_pending(s);
        task_rewind(s->task, s->mark);
        s->pending = (struct records_list){.count = 0};
    }
    return records_append(s->task, &s->pending, item);
}

void litter_remove(struct litter_sweep *s)
{
    struct task *t = s->task;
    const struct callsign_value_list list = {
        .env_id = t->store->env_id, .keys_only = true, .linked = PAIR_NOTE};
    struct callsign_answer answer;

    s->mark = t->blocks;
    if (store_enter(t) == 0) {
        return;
    }
    (void)callsign_value_list(t->store->client, &list, on_linked_value, s, &answer);
    if (store_leave(t, &answer)) {
        sweep_pending(s);
    }
}
