/* An entry of the catalog is stored as a live value, a note (a value that names the session of its
 * gateway), a name that this session owns, and a kept copy, which outlasts the session. */
#include "consul/catalog/catalog_store.h"

#include <string.h>

#include "consul/catalog/catalog_entry.h"
#include "consul/keys/keys.h"
#include "consul/sessions/session.h"
#include "consul/store/records.h"
#include "consul/task/task.h"

/* The separator keeps the first page small. */
bool catalog_store_has_values(struct task *t)
{
    const char *all = "";
    const struct records_query query = {
        .kind = RECORDS_OUTLINE, .keys = &all, .count = 1, .separator = "/", .limit = 1};
    struct records_list found;

    return records_read(t, &query, &found) && found.count > 0;
}

uint64_t catalog_store_revision(struct task *t)
{
    const char *name = CATALOG_ROOT;
    const struct records_query query = {.kind = RECORDS_NAMES, .keys = &name, .count = 1};
    struct records_list found;

    return records_read(t, &query, &found) ? found.last_revision : 0;
}

bool catalog_store_outline(struct task *t, const char *prefix, struct records_list *ret_list)
{
    const struct records_query query = {.kind = RECORDS_OUTLINE, .keys = &prefix, .count = 1};

    return records_read(t, &query, ret_list);
}

/* Leaves out the entries whose value or note another program has removed. */
bool catalog_store_read_live(struct task *t, const char *prefix, struct pair_list *ret_live)
{
    size_t count = 0;

    if (!keys_read(t, prefix, KEYS_TREE, ret_live)) {
        return false;
    }
    for (size_t i = 0; i < ret_live->count; i++) {
        if (pair_is_held(&ret_live->items[i]) && ret_live->items[i].size > 0) {
            ret_live->items[count++] = ret_live->items[i];
        }
    }
    ret_live->count = count;
    return true;
}

/* Reads the kept copies of the entries that are not in `live`, which is sorted. */
static bool read_other_copies(struct task *t, const char *prefix, const struct pair_list *live,
                              struct records_list *ret_copies)
{
    struct records_query query = {.kind = RECORDS_VALUES};
    struct records_list kept;
    const char **keys;
    size_t at = 0;

    if (!catalog_store_outline(t, catalog_entry_kept_key(t, prefix), &kept)) {
        return false;
    }
    keys = task_alloc(t, kept.count * sizeof *keys);
    for (size_t i = 0; i < kept.count; i++) {
        const char *key = catalog_entry_live_key(t, kept.items[i].key);

        while (at < live->count && strcmp(live->items[at].key, key) < 0) {
            at++;
        }
        if (at == live->count || strcmp(live->items[at].key, key) != 0) {
            keys[query.count++] = kept.items[i].key;
        }
    }
    query.keys = keys;
    return records_read_all(t, &query, ret_copies);
}

/* The copies are read last, so an entry that is deregistered meanwhile does not appear as dead. */
bool catalog_store_read(struct task *t, const char *prefix, struct pair_list *ret_list)
{
    struct pair_list live, all = {.count = 0};
    struct records_list copies;

    if (!catalog_store_read_live(t, prefix, &live) ||
        !read_other_copies(t, prefix, &live, &copies)) {
        return false;
    }
    all.revision = live.revision;
    all.items = task_alloc(t, (live.count + copies.count) * sizeof *all.items);
    for (size_t i = 0; i < live.count; i++) {
        all.items[all.count++] = live.items[i];
    }
    for (size_t i = 0; i < copies.count; i++) {
        const struct records_item *copy = &copies.items[i];
        struct pair p = pair_absent(catalog_entry_live_key(t, copy->key));

        p.bytes = copy->bytes;
        p.size = copy->size;
        /* A live gateway may have registered it during this read. */
        p.exists = copy->revision > live.revision && !catalog_entry_has_death(copy->bytes);
        all.items[all.count++] = p;
    }
    *ret_list = all;
    return true;
}

/* Adds the copy and the entry to the batch, and sends it. The entry comes last, so the watchers
 * that it wakes have seen the whole revision. */
static bool send_entry(struct plan_batch *plan, const struct pair *entry, bool has_changed)
{
    struct task *t = plan->task;
    const size_t copy_at = plan->count;
    enum plan_result result;

    plan_write(plan_add(plan, CALLSIGN_OP_SET, catalog_entry_kept_key(t, entry->key)), entry->bytes,
               entry->size);
    plan_write(plan_add(plan, CALLSIGN_OP_SET, entry->key), entry->bytes, entry->size);
    plan->can_shrink = true;
    result = plan_send(plan);
    if (result == PLAN_CONFLICT && plan->obstacle == PLAN_FULL) {
        if (!has_changed) {
            return true;
        }
        plan->ops[copy_at].kind = CALLSIGN_OP_UNSET;
        plan->ops[copy_at].value = NULL;
        plan->ops[copy_at].value_size = 0;
        plan->can_shrink = false;
        result = plan_send(plan);
    }
    if (result != PLAN_APPLIED) {
        return task_fail(t, 500, "its key is held, or the session has ended");
    }
    return true;
}

bool catalog_store_take(struct task *t, const struct pair *entry, const struct pair *stored,
                        const char *session)
{
    const struct pair held = {.session = session, .ephemeral = true, .lock_index = 1};
    const struct records_query query = {.kind = RECORDS_NAMES, .keys = &entry->key, .count = 1};
    struct plan_batch plan = {.task = t};
    struct records_list name;

    /* The name can outlast the note, if another program removes values. */
    if (!records_read(t, &query, &name)) {
        return false;
    }
    session_plan_names(&plan, CALLSIGN_OP_GET, session);
    if (name.count > 0) {
        plan_name(&plan, CALLSIGN_OP_REMOVE, entry->key, name.items[0].node_id);
    }
    plan_name(&plan, CALLSIGN_OP_PUT, entry->key, session_nodes(session).holder);
    plan_write_string(plan_check(&plan, pair_note_key(t, entry->key), stored->note_revision),
                      pair_format_note(t, &held));
    return send_entry(&plan, entry, true);
}

bool catalog_store_update(struct task *t, const struct pair *entry, const char *session,
                          bool has_changed)
{
    struct plan_batch plan = {.task = t};

    plan_name(&plan, CALLSIGN_OP_GET, entry->key, session_nodes(session).holder);
    return send_entry(&plan, entry, has_changed);
}

bool catalog_store_remove(struct task *t, struct pair_selection entries)
{
    struct plan_batch plan = {.task = t};
    bool is_complete = !t->failed;

    for (size_t i = 0; i < entries.count; i++) {
        const struct pair *p = entries.pairs[i];

        if (pair_is_held(p)) {
            plan_name(&plan, CALLSIGN_OP_REMOVE, p->key, session_nodes(p->session).holder);
            plan_add(&plan, CALLSIGN_OP_UNSET, pair_note_key(t, p->key));
        } else {
            plan_check(&plan, pair_note_key(t, p->key), 0);
        }
        plan_add(&plan, CALLSIGN_OP_UNSET, p->key);
        plan_add(&plan, CALLSIGN_OP_UNSET, catalog_entry_kept_key(t, p->key));
        if (plan.count >= PLAN_OPS_SAFE || i + 1 == entries.count) {
            if (plan_send(&plan) != PLAN_APPLIED) {
                is_complete = false;
            }
            plan = (struct plan_batch){.task = t};
        }
    }
    return is_complete;
}
