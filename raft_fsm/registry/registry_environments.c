/*
 * The shares count the records in the tree. Those of dead nodes are in it until they are freed
 * (registry_nodes.h), and are subtracted here.
 */
#include "raft_fsm/registry/registry_environments.h"

#include <stdlib.h>

#include "base/list.h"
#include "raft_fsm/commands/command_items.h"
#include "raft_fsm/registry/registry_internal.h"

/* Records of dead nodes are subtracted only up to this number, which takes half a millisecond. */
enum { GONE_MAX = 10000 };

/* --- Counting ------------------------------------------------------------------- */

void registry_environments_settle(struct registry *r)
{
    shares_add(&r->environments, r->counted_env, (uint64_t)r->counted_change);
    shares_add(&r->environments_bytes, r->counted_env, (uint64_t)r->counted_bytes);
    r->counted_change = 0;
    r->counted_bytes = 0;
}

/* Consecutive changes of one environment are added up first, because updating its share costs as
 * much as a lookup. Most clusters have one environment, and snapshots are sorted by environment. */
void registry_environments_count(struct registry *r, const struct record_key *key, int change)
{
    if (key->env_id != r->counted_env) {
        registry_environments_settle(r);
    }
    r->counted_env = key->env_id;
    r->counted_change += change;
    r->counted_bytes += change * (int64_t)(SNAPSHOT_ENTRY_HEAD_BYTES + key->name_len);
}

uint64_t registry_environments_bytes(const struct registry *r, uint64_t env_id)
{
    const uint64_t bytes = shares_of(&r->environments_bytes, env_id).count;

    if (env_id == r->counted_env) {
        return bytes + (uint64_t)r->counted_bytes;
    }
    return bytes;
}

static uint64_t records_of(const struct registry *r, uint64_t env_id)
{
    uint64_t count = shares_of(&r->environments, env_id).count;

    if (env_id == r->counted_env) {
        return count + (uint64_t)r->counted_change;
    }
    return count;
}

uint64_t registry_environments_names(const struct registry *r, uint64_t env_id)
{
    uint64_t count = records_of(r, env_id);

    if (count <= r->nodes.gone_count) {
        return 0;
    }
    return count - r->nodes.gone_count;
}

/* --- Listing -------------------------------------------------------------------- */

/* Moves *id to the next environment that has records or values. Returns false if there is none. */
static bool find_from(const struct registry *r, uint64_t *id)
{
    const struct record_key key = {*id, "", 0};
    const struct record *first = registry_tree_first(&r->tree, &key);
    const struct record *value = registry_tree_first(&r->values.tree, &key);

    if (first == NULL || (value != NULL && value->env_id < first->env_id)) {
        first = value;
    }
    if (first != NULL) {
        *id = first->env_id;
    }
    return first != NULL;
}

static int compare_ids(const void *a, const void *b)
{
    const struct registry_environment *x = a;
    const struct registry_environment *y = b;

    if (x->env_id == y->env_id) {
        return 0;
    }
    return x->env_id < y->env_id ? -1 : 1;
}

static void subtract(struct registry_environments *page, const struct node *node)
{
    for (const struct list *at = node->gone.next; at != &node->gone; at = at->next) {
        const struct registry_environment key = {
            .env_id = LIST_ENTRY(at, const struct record, link)->env_id};
        struct registry_environment *found =
            bsearch(&key, page->at, page->count, sizeof key, compare_ids);

        if (found != NULL) {
            found->names--;
        }
    }
}

static void leave_out_gone(const struct registry *r, struct registry_environments *page)
{
    const struct list *gone_nodes = &r->nodes.gone_nodes;
    unsigned kept = 0;

    for (const struct list *at = gone_nodes->next; at != gone_nodes; at = at->next) {
        subtract(page, LIST_ENTRY(at, const struct node, gone_link));
    }
    for (unsigned i = 0; i < page->count; i++) {
        if (page->at[i].names > 0 || page->at[i].values > 0) {
            page->at[kept++] = page->at[i];
        }
    }
    page->count = kept;
}

void registry_environments_list(const struct registry *r, uint64_t from, unsigned limit,
                                struct registry_environments *ret)
{
    ret->count = 0;
    ret->unleased = r->nodes.unleased;
    ret->next = from;
    ret->more = find_from(r, &ret->next);
    while (ret->more && ret->count < limit) {
        ret->at[ret->count++] = (struct registry_environment){
            .env_id = ret->next,
            .names = records_of(r, ret->next),
            .values = shares_of(&r->values.environments, ret->next).count,
        };
        ret->more = ret->next < UINT64_MAX;
        ret->next++;
        if (ret->more) {
            ret->more = find_from(r, &ret->next);
        }
    }
    if (r->nodes.gone_count <= GONE_MAX) {
        leave_out_gone(r, ret);
    }
}
