/*
 * The first walk measures the page, and the second one fills it. Most pages are far smaller than
 * their limit.
 */
#include "core/core_values.h"

#include <string.h>

#include "base/mem.h"
#include "raft_fsm/registry/registry.h"

struct value_paging {
    const struct registry *registry;
    const struct service_list *list;
    struct service_values *page; /* NULL in the first walk */
    char *texts;                 /* the memory for keys and contents */
    unsigned count;
    size_t bytes;
    bool more;
    unsigned examined;
    const char *last; /* the last key that was examined */
    size_t last_len;
    bool is_in_folder; /* the walk has stopped to skip the folder of `last` */
};

static void copy_value(const struct value_paging *g, const struct value *v)
{
    struct value *to = &g->page->at[g->count];
    char *text = g->texts + g->bytes;

    *to = *v;
    to->key = memcpy(text, v->key, v->key_len);
    to->bytes = NULL;
    if (!g->list->keys_only) {
        to->bytes = memcpy(text + v->key_len, v->bytes, v->size);
    }
}

/* Returns false if the page ends before the value. */
static bool add_value(struct value_paging *g, const struct value *v)
{
    const struct service_list *list = g->list;
    const size_t bytes = list->keys_only ? v->key_len : v->key_len + v->size;

    if (list->is_exact && v->key_len != list->prefix_len) {
        return false;
    }
    if (g->count == list->limit || g->bytes + bytes > list->bytes_max) {
        g->more = true;
        return false;
    }
    if (g->page != NULL) {
        copy_value(g, v);
    }
    g->count++;
    g->bytes += bytes;
    return true;
}

static void walk_keys(const struct registry *r, const struct service_lookup *lookup,
                      struct value_paging *g)
{
    for (unsigned i = 0; i < lookup->count && !g->more; i++) {
        const struct entry *key = &lookup->at[i];
        struct value v = {.key = "", .bytes = ""};

        (void)registry_find_value(r, key->env_id, key->name, key->name_len, &v);
        (void)add_value(g, &v);
    }
}

static bool is_listed(const struct value_paging *g, const struct value *v)
{
    if (g->list->linked_len == 0) {
        return true;
    }
    return registry_value_is_linked(g->registry, v, g->list->linked, g->list->linked_len);
}

static bool on_value(void *data, const struct value *v)
{
    struct value_paging *g = data;

    if (g->examined == SERVICE_VALUES_EXAMINED_MAX) {
        g->more = true;
        return false;
    }
    if (is_listed(g, v) && !add_value(g, v)) {
        return false;
    }
    g->examined++;
    g->last = v->key;
    g->last_len = v->key_len;
    g->is_in_folder = service_folder_len(g->list, v->key, v->key_len) > 0;
    return !g->is_in_folder;
}

/* Walks the values after that key and its folder, up to the first value of the next folder. */
static void walk_after(struct value_paging *g, uint64_t env_id, const char *key, size_t key_len)
{
    const size_t folder_len = service_folder_len(g->list, key, key_len);
    char folder_end[COMMAND_NAME_MAX + 1];
    struct registry_range range = {
        .env_id = env_id,
        .prefix = g->list->prefix,
        .prefix_len = g->list->prefix_len,
        .after = key,
        .after_len = key_len,
    };

    if (folder_len > 0) {
        memcpy(folder_end, key, folder_len);
        folder_end[folder_len] = '\xff'; /* above every byte of UTF-8 */
        range.after = folder_end;
        range.after_len = folder_len + 1;
    }
    g->is_in_folder = false;
    registry_walk_values(g->registry, &range, on_value, g);
}

static void walk(const struct service_request *request, struct value_paging *g)
{
    if (request->lookup != NULL) {
        walk_keys(g->registry, request->lookup, g);
        return;
    }
    walk_after(g, request->command.env_id, g->list->after, g->list->after_len);
    while (g->is_in_folder) {
        walk_after(g, request->command.env_id, g->last, g->last_len);
    }
}

struct service_values *core_values_page(const struct registry *r,
                                        const struct service_request *request)
{
    struct value_paging size = {.registry = r, .list = &request->list, .last = ""};
    struct value_paging copy = size;
    size_t texts_bytes;

    walk(request, &size);
    texts_bytes = size.bytes + size.last_len;
    copy.page = mem_alloc(sizeof *copy.page + size.count * sizeof(struct value) + texts_bytes);
    copy.texts = (char *)&copy.page->at[size.count];
    copy.page->count = size.count;
    copy.page->more = size.more;
    copy.page->last = memcpy(copy.texts + size.bytes, size.last, size.last_len);
    copy.page->last_len = size.last_len;
    if (size.count > 0) {
        walk(request, &copy);
    }
    return copy.page;
}
