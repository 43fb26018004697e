#include "core/core_list.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_nodes.h"

struct name_paging {
    const struct registry *registry;
    const struct service_list *list;
    struct service_page *page;
    char *texts; /* where the next name or address is copied to */
    size_t texts_left;
    unsigned looked_at;
};

static bool is_unleased(const struct registry *r, uint64_t node_id)
{
    struct node_info info;

    return registry_nodes_find(r, node_id, &info) && info.state == REGISTRY_NODE_UNLEASED;
}

static bool wanted(const struct name_paging *g, const struct entry *e)
{
    const struct service_list *list = g->list;

    return e->owner.revision != 0 && (!list->by_node || e->owner.node_id == list->node_id) &&
           (!list->unleased || is_unleased(g->registry, e->owner.node_id));
}

static struct service_address address_of(const struct name_paging *g, uint64_t node_id)
{
    struct service_address address = {.text = "", .attributes = ""};
    struct node_info info;

    if (!g->list->with_addresses || !registry_nodes_find(g->registry, node_id, &info)) {
        return address;
    }
    if (info.address_len > 0) {
        address.text = info.address;
        address.len = info.address_len;
    }
    if (g->list->with_attributes && info.attributes_len > 0) {
        address.attributes = info.attributes;
        address.attributes_len = info.attributes_len;
    }
    return address;
}

static const char *keep_text(struct name_paging *g, const char *text, size_t len)
{
    const char *copy = memcpy(g->texts, text, len);

    g->texts += len;
    g->texts_left -= len;
    return copy;
}

/* Appends the entry to the page. Returns false if the page is full. */
static bool add(struct name_paging *g, const struct entry *e)
{
    struct service_page *page = g->page;
    struct service_address address = address_of(g, e->owner.node_id);
    const size_t bytes = e->name_len + address.len + address.attributes_len;

    if (page->count == g->list->limit || bytes > g->texts_left) {
        return false;
    }
    page->entries[page->count] = *e;
    page->entries[page->count].name = keep_text(g, e->name, e->name_len);
    if (page->addresses != NULL) {
        address.text = keep_text(g, address.text, address.len);
        address.attributes = keep_text(g, address.attributes, address.attributes_len);
        page->addresses[page->count] = address;
    }
    page->count++;
    return true;
}

static bool on_entry(void *data, const struct entry *e)
{
    struct name_paging *g = data;
    struct service_page *page = g->page;

    if (g->looked_at == SERVICE_PAGE_SCAN_MAX || (wanted(g, e) && !add(g, e))) {
        page->more = true;
        return false;
    }
    g->looked_at++;
    memcpy(page->next, e->name, e->name_len);
    page->next_len = e->name_len;
    return true;
}

struct service_page *core_list(const struct registry *r, uint64_t env_id,
                               const struct service_list *list)
{
    const struct registry_range range = {
        .env_id = env_id,
        .prefix = list->prefix,
        .prefix_len = list->prefix_len,
        .after = list->after,
        .after_len = list->after_len,
        .gone_too = true,
    };
    const size_t bytes = service_page_bytes(list);
    struct name_paging g = {.registry = r, .list = list};

    CHECK(list->limit > 0 && list->limit <= SERVICE_PAGE_MAX);
    g.page = mem_alloc(bytes);
    g.page->count = 0;
    g.page->more = false;
    g.page->next_len = 0;
    g.page->addresses = NULL;
    if (list->with_addresses) {
        g.page->addresses = (void *)&g.page->entries[list->limit];
    }
    g.texts_left = service_page_texts_bytes(list);
    g.texts = (char *)g.page + bytes - g.texts_left;
    registry_walk(r, &range, on_entry, &g);
    return g.page;
}
