/*
 * Copies tickets into a page. They are walked twice: most pages are short, and the first walk finds
 * the size.
 */
#include <string.h>

#include "base/mem.h"
#include "core/core_locks.h"
#include "raft_fsm/registry/registry_locks.h"
#include "service.h"

struct filling {
    struct service_locks *page; /* NULL in the first walk, which only counts */
    char *names;
    unsigned count;
    size_t names_bytes;
    bool more;
};

static bool on_ticket(void *data, const struct lock_info *i)
{
    struct filling *f = data;
    const size_t len = i->entry.name_len;

    if (f->count == SERVICE_PAGE_MAX || f->names_bytes + len > SERVICE_LOCKS_NAMES_MAX) {
        f->more = true;
        return false;
    }
    if (f->page != NULL) {
        struct lock_info *to = &f->page->at[f->count];

        *to = *i;
        to->entry.name = memcpy(f->names + f->names_bytes, i->entry.name, len);
    }
    f->count++;
    f->names_bytes += len;
    return true;
}

static void walk(const struct registry *registry, const struct service_request *r,
                 struct filling *f)
{
    const struct command *k = &r->command;
    const struct entry ticket = {k->env_id, k->name, k->name_len, {k->node_id, k->process_id, 0}};
    struct lock_info info;

    if (k->name_len == 0) {
        registry_locks_walk_node(registry, k->node_id, r->locks_after, on_ticket, f);
    } else if (r->op == SERVICE_LOCKS) {
        registry_locks_walk_name(registry, &ticket, on_ticket, f);
    } else if (registry_locks_find(registry, &ticket, &info)) {
        (void)on_ticket(f, &info);
    }
}

struct service_locks *core_locks_page(const struct registry *registry,
                                      const struct service_request *r)
{
    struct filling size = {.page = NULL};
    struct filling f = {.page = NULL};
    struct service_locks *page;

    walk(registry, r, &size);
    page = mem_zalloc(1, sizeof *page + size.count * sizeof page->at[0] + size.names_bytes);
    f.page = page;
    f.names = (char *)(page->at + size.count);
    walk(registry, r, &f);
    page->count = f.count;
    page->more = f.more;
    if (f.more) {
        page->after = page->at[f.count - 1].version;
    } else {
        page->after = registry_locks_version(registry);
    }
    if (!f.more && r->command.name_len == 0) {
        page->summary = registry_tenant_proof(registry, &r->tenant, r->command.node_id);
    }
    return page;
}
