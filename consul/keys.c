#include "consul/keys.h"

#include <string.h>
#include <sys/param.h>

#include "consul/cache.h"
#include "consul/changes.h"
#include "consul/parts.h"
#include "consul/records.h"
#include "consul/session.h"
#include "consul/store.h"
#include "consul/task.h"

enum { LOOKUP_PAIRS_MAX = CALLSIGN_BATCH_MAX / 2 };

/* The pairs that need a further step. */
struct keys_selection {
    struct pair **pairs;
    size_t count;
};

struct keys_query {
    const char *key;
    enum keys_scope scope;
    struct pair_list *list;
};

static void select_pair(struct task *t, struct keys_selection *s, struct pair *p)
{
    s->pairs = task_grow(t, s->pairs, s->count, sizeof(struct pair *));
    s->pairs[s->count++] = p;
}

/* --- Values and notes --------------------------------------------------------- */

static struct pair assemble_pair(struct task *t, const char *key, const struct records_list *list)
{
    const struct records_item *value = records_find(list, key);
    const struct records_item *note = records_find(list, pair_note_key(t, key));
    struct pair p = pair_absent(key);

    if (note != NULL) {
        (void)pair_read_note(t, &p, note->bytes, note->size);
        p.note_revision = note->revision;
    }
    if (value != NULL) {
        p.bytes = value->bytes;
        p.size = value->size;
        p.value_revision = value->revision;
    } else if (p.parts == 0) {
        p.bytes = "";
    }
    /* A key stays held if another client of callsign removes its value. */
    p.exists = value != NULL || p.parts > 0 || pair_is_held(&p);
    p.modified = MAX(p.value_revision, p.note_revision);
    if (p.created == 0) {
        p.created = note != NULL ? p.note_revision : p.value_revision;
    }
    return p;
}

/* Reads up to LOOKUP_PAIRS_MAX pairs, without parts. Lowers *revision to that of the read. */
static bool look_up_pairs(struct task *t, struct pair **pairs, size_t count, uint64_t *revision)
{
    const char *keys[CALLSIGN_BATCH_MAX];
    const struct records_query query = {.kind = RECORDS_VALUES, .keys = keys, .count = 2 * count};
    struct records_list list;
    bool is_consistent;

    for (size_t i = 0; i < count; i++) {
        keys[2 * i] = pairs[i]->key;
        keys[2 * i + 1] = pair_note_key(t, pairs[i]->key);
    }
    if (!records_read(t, &query, &list)) {
        return false;
    }
    *revision = MIN(*revision, list.first_revision);
    is_consistent = list.first_revision == list.last_revision;

    for (size_t i = 0; i < count; i++) {
        /* A value and its note alone always fit in one page. */
        const struct records_query alone = {RECORDS_VALUES, &keys[2 * i], 2, true};
        struct pair *p = pairs[i];

        if (!is_consistent && !records_read(t, &alone, &list)) {
            return false;
        }
        *p = assemble_pair(t, p->key, &list);
        if (p->bytes != NULL) {
            cache_digest(p->bytes, p->size, p->digest);
        }
        cache_put_pair(t->store->pairs, p);
    }
    return true;
}

/* How many of the first pairs fit in one lookup, with their notes or their sessions. */
static size_t count_fitting(struct keys_selection s)
{
    size_t count, key_bytes = 0;

    for (count = 0; count < MIN(s.count, LOOKUP_PAIRS_MAX); count++) {
        key_bytes += 2 * strlen(s.pairs[count]->key) + sizeof(SESSION_PREFIX) + SESSION_ID_SIZE;
        if (key_bytes > RECORDS_KEY_BYTES_MAX) {
            break;
        }
    }
    return count;
}

static bool look_up_selection(struct task *t, struct keys_selection s, uint64_t *revision)
{
    while (s.count > 0) {
        const size_t count = count_fitting(s);

        if (!look_up_pairs(t, s.pairs, count, revision)) {
            return false;
        }
        s.pairs += count;
        s.count -= count;
    }
    return true;
}

/* Whether a page ends with this record, and the next one is from a later revision. */
static bool ends_page(const struct records_list *records, size_t i)
{
    if (i + 1 == records->count) {
        return records->items[i].as_of != records->last_revision;
    }
    return records->items[i].as_of != records->items[i + 1].as_of;
}

/* Returns the key of the pair that begins with this record, or NULL. */
static const char *key_of_record(struct task *t, const struct records_list *records, size_t i)
{
    const char *stored = records->items[i].key;
    const size_t len = strcspn(stored, PAIR_NOTE);
    const char *key;

    if (len == 0 || len > PAIR_KEY_MAX || strlen(stored) > len + 1) {
        return NULL;
    }
    if (stored[len] == '\0') {
        return stored;
    }
    key = task_copy(t, stored, len);
    return records_find(records, key) == NULL ? key : NULL;
}

static bool scan_tree(struct task *t, const struct keys_query *q)
{
    const bool is_outline = q->scope == KEYS_OUTLINE;
    const struct records_query query = {
        .kind = is_outline ? RECORDS_OUTLINE : RECORDS_TREE, .keys = &q->key, .count = 1};
    struct keys_selection incomplete = {.count = 0};
    struct pair_list *list = q->list;
    struct records_list records;

    if (!records_read(t, &query, &records)) {
        return false;
    }
    if (!task_has_memory(t, records.count * sizeof(*list->items))) {
        return false;
    }
    *list = (struct pair_list){.revision = records.first_revision};
    list->items = task_alloc(t, records.count * sizeof(*list->items));
    for (size_t i = 0; i < records.count; i++) {
        const char *key = key_of_record(t, &records, i);
        struct pair *p;

        if (key == NULL || !pair_is_below(key, q->key)) {
            continue;
        }
        p = &list->items[list->count++];
        *p = assemble_pair(t, key, &records);
        if (ends_page(&records, i) || (is_outline && p->note_revision != 0)) {
            select_pair(t, &incomplete, p);
        } else if (!is_outline && p->bytes == NULL) {
            parts_join(t, p, &records);
        }
    }
    return look_up_selection(t, incomplete, &list->revision);
}

/* Reads the parts of a large value. If a write has replaced them, continues with the new value. */
static bool complete_bytes(struct task *t, struct pair *p, uint64_t *revision)
{
    while (p->bytes == NULL) {
        const uint64_t modified = p->modified;

        if (!parts_read(t, p)) {
            return false;
        }
        if (p->bytes != NULL) {
            break;
        }
        if (!look_up_pairs(t, &p, 1, revision)) {
            return false;
        }
        if (p->modified == modified) {
            return task_fail(t, 500, "a part of the key \"%s\" was removed: delete the key",
                             p->key);
        }
    }
    return true;
}

/* --- The end of sessions ------------------------------------------------------- */

/* Without the name of the key, the session does not exclude callsign's own locks. */
static bool is_orphan(struct task *t, const struct pair *p, const struct records_list *names)
{
    const struct records_item *session = records_find(names, session_name(t, p->session));
    const struct records_item *key = records_find(names, p->key);
    const struct session_nodes nodes = session_nodes(p->session);

    if (session == NULL || key == NULL) {
        return true;
    }
    return session->node_id != nodes.own || key->node_id != nodes.holder;
}

/* Selects the pairs whose session has ended, or has lost their name. */
static bool find_orphans(struct task *t, const struct pair_list *list,
                         struct keys_selection *orphans)
{
    struct keys_selection held = {.count = 0};

    for (size_t i = 0; i < list->count; i++) {
        if (pair_is_held(&list->items[i])) {
            select_pair(t, &held, &list->items[i]);
        }
    }
    while (held.count > 0) {
        const size_t count = count_fitting(held);
        const char *names[CALLSIGN_BATCH_MAX];
        const struct records_query query = {RECORDS_NAMES, names, 2 * count, false};
        struct records_list found;

        for (size_t i = 0; i < count; i++) {
            names[2 * i] = held.pairs[i]->key;
            names[2 * i + 1] = session_name(t, held.pairs[i]->session);
        }
        if (!records_read(t, &query, &found)) {
            return false;
        }
        for (size_t i = 0; i < count; i++) {
            if (is_orphan(t, held.pairs[i], &found)) {
                select_pair(t, orphans, held.pairs[i]);
            }
        }
        held.pairs += count;
        held.count -= count;
    }
    return true;
}

/* Deletes or releases the key. Its name stays until the lock delay is over. */
static void plan_settlement(struct plan_batch *plan, const struct pair *p)
{
    struct callsign_op *op = plan_check(plan, p->key, p->value_revision);
    struct pair released = *p;
    const char *note = NULL;

    if (p->ephemeral) {
        plan_write(op, NULL, 0);
        plan_remove_parts(plan, p);
    } else {
        released.session = "";
        note = pair_format_note(plan->task, &released);
        if (note == NULL) {
            note = "{}"; /* its revision raises the index of the key */
        }
    }
    op = plan_check(plan, pair_note_key(plan->task, p->key), p->note_revision);
    plan_write_string(op, note);
}

/* Stops at a conflict, which means that another reader does the same, or the key has changed. */
static void settle_orphans(struct task *t, struct keys_selection orphans)
{
    size_t i = 0;

    while (i < orphans.count) {
        struct plan_batch plan = {.task = t};

        while (i < orphans.count && plan.count + 2 + PAIR_PARTS_MAX <= PLAN_OPS_SAFE) {
            plan_settlement(&plan, orphans.pairs[i++]);
        }
        if (plan_send(&plan) != PLAN_APPLIED) {
            return;
        }
        task_extend(t);
    }
}

/* Returns false if the task has failed, or the pairs must be read again. */
static bool complete_pairs(struct task *t, struct pair_list *list, bool with_bytes)
{
    struct keys_selection orphans = {.count = 0};

    for (size_t i = 0; with_bytes && i < list->count; i++) {
        if (!complete_bytes(t, &list->items[i], &list->revision)) {
            return false;
        }
    }
    if (!find_orphans(t, list, &orphans)) {
        return false;
    }
    settle_orphans(t, orphans);
    return orphans.count == 0 && !t->failed;
}

/* --- Reads -------------------------------------------------------------------- */

static bool refresh_list(struct task *t, struct pair_list *list, bool with_bytes)
{
    struct keys_selection all = {.count = 0};

    for (size_t i = 0; i < list->count; i++) {
        select_pair(t, &all, &list->items[i]);
    }
    while (!t->failed) {
        list->revision = UINT64_MAX;
        if (look_up_selection(t, all, &list->revision) && complete_pairs(t, list, with_bytes)) {
            return true;
        }
    }
    return false;
}

bool keys_refresh(struct task *t, struct pair *pairs, size_t count, bool with_bytes)
{
    struct pair_list list = {.items = pairs, .count = count};

    return refresh_list(t, &list, with_bytes);
}

bool keys_read(struct task *t, const char *key, enum keys_scope scope, struct pair_list *ret_list)
{
    const struct task_block *mark = t->blocks;
    struct pair_list list = {.count = 0};
    const struct keys_query query = {key, scope, &list};

    if (scope == KEYS_ONE) {
        list.items = task_alloc(t, sizeof(*list.items));
        list.items[list.count++] = pair_absent(key);
        (void)refresh_list(t, &list, true);
    } else {
        while (scan_tree(t, &query) && !complete_pairs(t, &list, scope == KEYS_TREE)) {
            task_rewind(t, mark);
        }
    }
    if (t->failed) {
        return false;
    }
    *ret_list = (struct pair_list){.items = list.items, .revision = list.revision};
    for (size_t i = 0; i < list.count; i++) {
        if (list.items[i].exists) {
            ret_list->items[ret_list->count++] = list.items[i];
        }
    }
    return true;
}

static bool view_keys(struct task *t, void *data, struct changes_view *view)
{
    const struct keys_query *q = data;

    if (!keys_read(t, q->key, q->scope, q->list)) {
        return false;
    }
    view->key = q->key;
    view->is_prefix = q->scope != KEYS_ONE;
    view->revision = q->list->revision;
    view->nodes = task_alloc(t, 2 * q->list->count * sizeof(*view->nodes));
    for (size_t i = 0; i < q->list->count; i++) {
        const struct pair *p = &q->list->items[i];

        view->modified = MAX(view->modified, p->modified);
        if (pair_is_held(p)) {
            const struct session_nodes nodes = session_nodes(p->session);

            view->nodes[view->nodes_count++] = nodes.own;
            view->nodes[view->nodes_count++] = nodes.holder;
        }
    }
    return true;
}

bool keys_get(struct task *t, const char *key, enum keys_scope scope, struct pair_list *ret_list)
{
    struct keys_query query = {key, scope, ret_list};

    return changes_read(t, &query, view_keys);
}
