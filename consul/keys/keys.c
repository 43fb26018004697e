#include "consul/keys/keys.h"

#include <string.h>
#include <sys/param.h>

#include "client/callsign.h"
#include "consul/keys/changes.h"
#include "consul/keys/holders.h"
#include "consul/keys/indexes.h"
#include "consul/keys/keys_internal.h"
#include "consul/sessions/session.h"
#include "consul/task/task.h"

static bool refresh_list(struct task *t, struct pair_list *list, bool with_bytes)
{
    const struct pair_selection all = keys_select_all(t, list->items, list->count);
    struct pair_selection orphans;

    list->revision = UINT64_MAX;
    if (!keys_look_up(t, all, &list->revision)) {
        return false;
    }
    orphans = holders_find_orphans(t, all);
    if (!keys_settle(t, orphans)) {
        return false;
    }
    /* The result must be from one revision, at which the keys of ended sessions are free. */
    if (orphans.count > 0 && !t->is_stale) {
        list->revision = UINT64_MAX;
        (void)keys_look_up(t, all, &list->revision);
    }
    if (with_bytes) {
        (void)keys_complete_bytes(t, all);
    }
    return !t->failed;
}

bool keys_refresh(struct task *t, struct pair *pairs, size_t count, bool with_bytes)
{
    struct pair_list list = {.items = pairs, .count = count};

    return refresh_list(t, &list, with_bytes);
}

static bool run_query(struct task *t, const struct keys_query *q)
{
    struct pair_list *list = q->list;
    size_t existing = 0;

    if (q->scope == KEYS_ONE) {
        *list = (struct pair_list){.items = task_alloc(t, sizeof(*list->items)), .count = 1};
        list->items[0] = pair_absent(q->key);
        (void)refresh_list(t, list, true);
    } else {
        (void)keys_read_tree(t, q);
    }
    if (t->failed) {
        return false;
    }
    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].exists) {
            list->items[existing++] = list->items[i];
        }
    }
    list->count = existing;
    return true;
}

bool keys_read(struct task *t, const char *key, enum keys_scope scope, struct pair_list *ret_list)
{
    const struct keys_query query = {.key = key, .scope = scope, .list = ret_list};

    return run_query(t, &query);
}

static bool view_keys(struct task *t, void *data, struct changes_view *view)
{
    const struct keys_query *q = data;

    if (!run_query(t, q)) {
        return false;
    }
    view->key = q->key;
    view->is_prefix = q->scope != KEYS_ONE;
    view->separator = q->separator;
    view->revision = q->list->revision;
    view->nodes = task_alloc(t, 2 * q->list->count * sizeof(*view->nodes));
    for (size_t i = 0; i < q->list->count; i++) {
        const struct pair *p = &q->list->items[i];

        view->modified = MAX(view->modified, p->modified);
        indexes_mix(&view->fingerprint, p->key, p->value_revision);
        indexes_mix(&view->fingerprint, "", p->note_revision);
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
    struct keys_query query = {.key = key, .scope = scope, .list = ret_list};

    return changes_read(t, &query, view_keys);
}

bool keys_get_folder(struct task *t, const char *prefix, const char *separator,
                     struct pair_list *ret_list)
{
    struct keys_query query = {.key = prefix, .scope = KEYS_OUTLINE, .list = ret_list};
    const size_t len = separator != NULL ? strlen(separator) : 0;

    if (len > 0 && len <= CALLSIGN_SEPARATOR_MAX && text_is_line(separator)) {
        query.separator = separator;
    }
    return changes_read(t, &query, view_keys);
}
