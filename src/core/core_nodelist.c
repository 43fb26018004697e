#include "core/core_nodelist.h"

#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/shares.h"

/* One page skips at most this many nodes that fail the filter, which takes about 1 ms. */
enum { SKIPPED_MAX = 8192 };

struct node_paging {
    struct service_nodes *page;
    const struct service_list *list;
    unsigned skipped;
    char *texts; /* where the next text is copied to */
    size_t texts_left;
};

static const void *keep(struct node_paging *g, const void *text, size_t len)
{
    void *kept = g->texts;

    if (len > 0) {
        memcpy(kept, text, len);
    }
    g->texts += len;
    g->texts_left -= len;
    return kept;
}

static bool passes_filter(const struct service_list *list, const struct node_info *i)
{
    if (list->by_state && i->state != list->state) {
        return false;
    }
    return !list->by_client || list->client == shares_user_of(i->client, i->client_len);
}

static bool on_node(void *data, const struct node_info *i)
{
    struct node_paging *g = data;
    struct service_nodes *page = g->page;
    struct service_node *to = &page->at[page->count];
    const bool is_wanted = passes_filter(g->list, i);
    const bool fits =
        page->count < g->list->limit && i->address_len + i->attributes_len <= g->texts_left;

    if (!is_wanted && g->skipped < SKIPPED_MAX) {
        g->skipped++;
        return true;
    }
    if (!is_wanted || !fits) {
        page->more = true;
        page->next = i->node_id;
        return false;
    }
    page->count++;
    to->info = *i;
    to->info.client = NULL;
    to->info.client_len = 0;
    to->info.address = keep(g, i->address, i->address_len);
    to->info.attributes = keep(g, i->attributes, i->attributes_len);
    list_init(&to->ask.item.link);
    return true;
}

static void allocate_page(struct node_paging *g, size_t texts)
{
    const unsigned limit = g->list->limit;

    g->page = mem_zalloc(1, sizeof *g->page + limit * sizeof g->page->at[0] + texts);
    g->texts = (char *)(g->page->at + limit);
    g->texts_left = texts;
}

struct service_nodes *core_nodelist_holders(const struct registry *r,
                                            const struct service_lookup *lookup)
{
    const struct service_list list = {.limit = lookup->count};
    struct node_paging g = {.list = &list};
    struct node_info info;

    allocate_page(&g, (size_t)list.limit * SERVICE_NODE_TEXT_MAX);
    for (unsigned i = 0; i < lookup->count; i++) {
        const struct owner *owner = &lookup->at[i].owner;

        if (owner->revision != 0) {
            const bool is_known = registry_nodes_find(r, owner->node_id, &info);

            CHECK(is_known);
            on_node(&g, &info);
        }
    }
    return g.page;
}

struct service_nodes *core_nodelist(const struct registry *r, const struct service_list *list)
{
    size_t texts = (size_t)list->limit * SERVICE_NODE_TEXT_MAX;
    struct node_paging g = {.list = list};
    struct node_info info;

    CHECK(list->limit > 0 && list->limit <= SERVICE_PAGE_MAX);
    allocate_page(&g, MIN(texts, SERVICE_PAGE_NAMES_MAX));
    if (!list->by_node) {
        registry_nodes_walk(r, list->node_id, on_node, &g);
    } else if (registry_nodes_find(r, list->node_id, &info)) {
        on_node(&g, &info);
    }
    return g.page;
}
