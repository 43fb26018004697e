/*
 * The first walk measures the page, and the second one fills it. Most pages are far smaller than
 * their limit.
 */
#include "core/core_values.h"

#include <string.h>

#include "base/mem.h"
#include "registry.h"

struct value_paging {
    const struct service_list *list;
    struct service_values *page; /* NULL in the first walk */
    char *texts;                 /* the memory for keys and contents */
    unsigned count;
    size_t bytes;
    bool more;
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

static bool on_value(void *data, const struct value *v)
{
    struct value_paging *g = data;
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
        (void)on_value(g, &v);
    }
}

static void walk(const struct registry *r, const struct service_request *request,
                 struct value_paging *g)
{
    const struct service_list *list = g->list;
    const struct registry_range range = {
        .env_id = request->command.env_id,
        .prefix = list->prefix,
        .prefix_len = list->prefix_len,
        .after = list->after,
        .after_len = list->after_len,
    };

    if (request->lookup != NULL) {
        walk_keys(r, request->lookup, g);
    } else {
        registry_walk_values(r, &range, on_value, g);
    }
}

struct service_values *core_values_page(const struct registry *r,
                                        const struct service_request *request)
{
    struct value_paging size = {.list = &request->list};
    struct value_paging copy = size;

    walk(r, request, &size);
    copy.page = mem_alloc(sizeof *copy.page + size.count * sizeof(struct value) + size.bytes);
    copy.page->count = size.count;
    copy.page->more = size.more;
    copy.texts = (char *)&copy.page->at[size.count];
    walk(r, request, &copy);
    return copy.page;
}
