#include "raft_fsm/registry/registry_control.h"

#include <string.h>

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"

/* A join tries up to ID_TRIES ids. The step between them grows, in order to get past a long run of
 * ids in use. No id is more than ID_DISTANCE_MAX above the first. */
enum { ID_TRIES = 4096, ID_DISTANCE_MAX = ID_TRIES * (ID_TRIES + 1) / 2 };

/* --- Lunatic nodes ---------------------------------------------------------------- */

/* Whether the id has a lease or names. The existence of a struct node must not decide this, because
 * each replica frees the memory of dead nodes at its own pace. */
static bool is_node(const struct registry *r, uint64_t id)
{
    const struct node *node = nodes_find(&r->nodes, id);

    return node != NULL && (node->lease != NULL || node->count > 0);
}

static bool is_up(const struct registry *r, uint64_t id)
{
    return nodes_find_running_lease(&r->nodes, id) != NULL;
}

/* The id of the next lunatic node; 0 if too many are in use. */
static uint64_t find_unused_id(const struct registry *r)
{
    uint64_t id = r->revision + 1;

    for (unsigned step = 1; step <= ID_TRIES; step++) {
        if (!is_node(r, id) && !claims_of_node(&r->claims, id)) {
            return id;
        }
        id += step;
    }
    return 0;
}

/* Forgets the oldest record with that state whose lease does not run. */
static bool forget_one(struct registry *r, enum runtime_state state)
{
    const struct runtimes *n = &r->control.runtimes;

    for (unsigned i = 0; i < n->count; i++) {
        if (n->at[i].state == state && !is_up(r, n->at[i].id)) {
            runtimes_forget(&r->control.runtimes, i);
            return true;
        }
    }
    return false;
}

/* Frees a record if the list is full. Nodes that never started are forgotten before those that did.
 * Otherwise registrations, which may be open to everyone, could evict a node that is only
 * unreachable. */
static bool make_room(struct registry *r)
{
    if (r->control.runtimes.count < RUNTIMES_MAX) {
        return true;
    }
    if (forget_one(r, RUNTIME_REMOVED)) {
        return true;
    }
    if (forget_one(r, RUNTIME_REGISTERED)) {
        return true;
    }
    return forget_one(r, RUNTIME_STARTED);
}

static void apply_join(struct registry *r, const struct command *c, struct verdict *v)
{
    struct runtime made = {.state = RUNTIME_REGISTERED};
    bool added;

    if (r->control.authority.kind == AUTHORITY_NONE) {
        v->err = ERR_PRECONDITION_FAILED;
        return;
    }
    if (r->revision >= INT64_MAX - ID_DISTANCE_MAX) {
        v->err = ERR_REVISION_EXHAUSTED;
        return;
    }
    made.id = find_unused_id(r);
    if (made.id == 0 || !make_room(r)) {
        v->err = ERR_TOO_MANY_NODES;
        return;
    }
    memcpy(made.uuid, c->control.uuid, sizeof made.uuid);
    added = runtimes_add(&r->control.runtimes, &made);
    CHECK(added);
    r->control_version++;
    r->revision = made.id;
    v->changed = true;
    v->created = true;
}

static void apply_remove(struct registry *r, const struct command *c, struct verdict *v)
{
    const struct command down = {.op = COMMAND_NODE_DOWN, .node_id = c->node_id};

    if (runtimes_find(&r->control.runtimes, c->node_id) == NULL) {
        v->err = ERR_NODE_NOT_FOUND;
    } else {
        registry_nodes_apply(r, &down, v);
    }
}

/* --- Modules ------------------------------------------------------------------------ */

static void apply_module_add(struct registry *r, const struct command *c, struct verdict *v)
{
    const struct command_control *k = &c->control;
    struct modules *m = &r->control.modules;
    const struct module *found = modules_find(m, modules_id(k->hash));
    struct module made = {.size = k->size, .used = r->revision};

    memcpy(made.hash, k->hash, sizeof made.hash);
    if (found != NULL && memcmp(found->hash, k->hash, sizeof found->hash) != 0) {
        v->err = ERR_PRECONDITION_FAILED;
    } else if (found != NULL) {
        modules_use(m, found->id, r->revision);
    } else if (k->bytes_max < m->bytes + k->size || !modules_add(m, &made)) {
        v->err = ERR_MODULES_FULL;
    } else {
        v->created = true;
    }
}

static void apply_module(struct registry *r, const struct command *c, struct verdict *v)
{
    struct modules *m = &r->control.modules;
    const struct module *found = modules_find(m, c->control.module_id);

    if (found == NULL) {
        v->err = ERR_MODULE_NOT_FOUND;
    } else if (c->op == COMMAND_MODULE_USE) {
        modules_use(m, found->id, r->revision);
    } else if ((c->flags & COMMAND_IF_REVISION) != 0 && found->used != c->if_revision) {
        v->err = ERR_PRECONDITION_FAILED;
    } else {
        modules_remove(m, found->id);
    }
}

/* --- Any command ---------------------------------------------------------------------- */

void registry_control_apply(struct registry *r, const struct command *c, struct verdict *v)
{
    if (!registry_has(r, FEATURE_CONTROL)) {
        v->err = ERR_PRECONDITION_FAILED;
    } else if (c->op == COMMAND_RUNTIME_JOIN) {
        apply_join(r, c, v);
    } else if (c->op == COMMAND_RUNTIME_REMOVE) {
        apply_remove(r, c, v);
    } else if (c->op == COMMAND_AUTHORITY_SET) {
        v->created = authority_set(&r->control.authority, &c->control.authority);
        if (v->created) {
            r->control_version++;
        }
    } else if (c->op == COMMAND_MODULE_ADD) {
        apply_module_add(r, c, v);
    } else {
        apply_module(r, c, v);
    }
}

/* --- Lookups ------------------------------------------------------------------------- */

const struct control *registry_control(const struct registry *r)
{
    return &r->control;
}

const struct authority_record *registry_control_authority(const struct registry *r)
{
    if (r->control.authority.kind == AUTHORITY_NONE) {
        return NULL;
    }
    return &r->control.authority;
}

const struct runtime *registry_control_runtime(const struct registry *r, uint64_t id)
{
    return runtimes_find(&r->control.runtimes, id);
}

const struct module *registry_control_module(const struct registry *r, uint64_t id)
{
    return modules_find(&r->control.modules, id);
}

uint64_t registry_control_version(const struct registry *r)
{
    return r->control_version;
}

uint64_t registry_control_oldest(const struct registry *r)
{
    const struct runtimes *n = &r->control.runtimes;

    for (unsigned i = 0; i < n->count; i++) {
        if (is_up(r, n->at[i].id)) {
            return n->at[i].id;
        }
    }
    return UINT64_MAX;
}

/* --- Loading and restoring -------------------------------------------------------------- */

static void note_revision(struct registry *r, uint64_t revision)
{
    if (revision > r->loaded_max) {
        r->loaded_max = revision;
    }
}

enum err registry_control_load_authority(struct registry *r, const struct authority_terms *t)
{
    if (!authority_terms_valid(t)) {
        return ERR_MALFORMED;
    }
    if (!authority_set(&r->control.authority, t)) {
        return ERR_MALFORMED;
    }
    return ERR_OK;
}

enum err registry_control_load_runtime(struct registry *r, const struct runtime *item)
{
    note_revision(r, item->id);
    if (!runtimes_add(&r->control.runtimes, item)) {
        return ERR_MALFORMED;
    }
    return ERR_OK;
}

enum err registry_control_load_module(struct registry *r, const struct module *item)
{
    const struct modules *m = &r->control.modules;

    if (item->size == 0 || item->size > MODULE_SIZE_MAX ||
        (m->count > 0 && m->at[m->count - 1].id >= modules_id(item->hash))) {
        return ERR_MALFORMED;
    }
    note_revision(r, item->used);
    if (!modules_add(&r->control.modules, item)) {
        return ERR_MALFORMED;
    }
    return ERR_OK;
}

/* Copies the lease of a lunatic node from `old`. A lease that had ended runs again if the backup
 * has names of the node, so that these names are removed when it expires. */
static void keep_lease(struct registry *r, const struct registry *old, uint64_t id)
{
    const struct node *before = nodes_find(&old->nodes, id);
    const struct node *now = nodes_find(&r->nodes, id);
    struct nodes_terms terms;

    if (before == NULL || before->lease == NULL || before->lease->ttl_ms == 0 ||
        !registry_nodes_have_room(r)) {
        return;
    }
    terms = nodes_terms_of(before->lease);
    terms.revision = r->revision;
    terms.up = terms.up || (now != NULL && now->count > 0);
    nodes_set_lease(&r->nodes, &terms);
}

static void keep_leases(struct registry *r, const struct registry *old)
{
    const struct runtimes *n = &r->control.runtimes;

    for (unsigned i = 0; i < n->count; i++) {
        if (n->at[i].state == RUNTIME_STARTED) {
            keep_lease(r, old, n->at[i].id);
        }
    }
}

void registry_control_keep(struct registry *r, struct registry *old)
{
    const struct control loaded = r->control;

    r->control = old->control;
    old->control = loaded;
    if (r->control.authority.kind != AUTHORITY_NONE || !registry_has(r, FEATURE_CONTROL) ||
        loaded.authority.kind == AUTHORITY_NONE) {
        keep_leases(r, old);
        return;
    }
    /* There was no authority, so there are no lunatic nodes either. */
    r->control.authority = loaded.authority;
    old->control.runtimes = r->control.runtimes;
    r->control.runtimes = loaded.runtimes;
}
