#include "runtime_list.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/control/control.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_control.h"
#include "raft_fsm/registry/registry_nodes.h"

/* Describes the node with its current or last lease. The strings still point into the registry. */
static struct runtime_list_node describe_node(const struct registry *r,
                                              const struct runtime *runtime)
{
    struct runtime_list_node n = {.runtime = *runtime};
    struct node_info lease;

    if (registry_nodes_find(r, runtime->id, &lease) && lease.state != REGISTRY_NODE_UNLEASED) {
        /* A backup may have the lease of a node that was removed later. */
        n.up = lease.state == REGISTRY_NODE_UP && runtime->state != RUNTIME_REMOVED;
        n.ttl_ms = lease.ttl_ms;
        n.revision = lease.revision;
        n.address = lease.address;
        n.address_len = lease.address_len;
        n.attributes = lease.attributes;
        n.attributes_len = lease.attributes_len;
    }
    return n;
}

/* Copies the string to `*next`, and advances `*next` past the copy. */
static const void *keep_text(char **next, const void *text, size_t len)
{
    char *kept = *next;

    if (len > 0) {
        memcpy(kept, text, len);
        *next += len;
    }
    return kept;
}

_Static_assert(sizeof(struct runtime_list) == offsetof(struct runtime_list, at),
               "no padding before `at`");

struct runtime_list *runtime_list_new(const struct registry *r, bool enabled)
{
    const struct runtimes *runtimes = &registry_control(r)->runtimes;
    const struct authority_record *authority = registry_control_authority(r);
    size_t bytes = sizeof(struct runtime_list) + runtimes->count * sizeof(struct runtime_list_node);
    struct runtime_list *made = mem_zalloc(1, bytes);
    char *next;

    made->revision = registry_revision(r);
    made->enabled = enabled;
    made->count = runtimes->count;
    if (authority != NULL) {
        made->authority = *authority;
    }
    for (unsigned i = 0; i < made->count; i++) {
        made->at[i] = describe_node(r, &runtimes->at[i]);
        bytes += made->at[i].address_len + made->at[i].attributes_len;
    }
    made = mem_resize(made, 1, bytes);
    next = (char *)&made->at[made->count];
    for (unsigned i = 0; i < made->count; i++) {
        struct runtime_list_node *n = &made->at[i];

        n->address = keep_text(&next, n->address, n->address_len);
        n->attributes = keep_text(&next, n->attributes, n->attributes_len);
    }
    CHECK(next == (char *)made + bytes);
    atomic_init(&made->references, 1);
    return made;
}

struct runtime_list *runtime_list_empty(void)
{
    struct runtime_list *made = mem_zalloc(1, sizeof *made);

    atomic_init(&made->references, 1);
    return made;
}

struct runtime_list *runtime_list_hold(struct runtime_list *r)
{
    atomic_fetch_add_explicit(&r->references, 1, memory_order_relaxed);
    return r;
}

void runtime_list_release(struct runtime_list *r)
{
    if (r != NULL && atomic_fetch_sub_explicit(&r->references, 1, memory_order_acq_rel) == 1) {
        free(r);
    }
}

const struct runtime_list_node *runtime_list_find(const struct runtime_list *r, uint64_t id)
{
    unsigned low = 0, high = r->count;

    while (low < high) {
        const unsigned middle = low + (high - low) / 2;

        if (r->at[middle].runtime.id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low < r->count && r->at[low].runtime.id == id) {
        return &r->at[low];
    }
    return NULL;
}
