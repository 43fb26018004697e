#include "raft_fsm/registry/registry_nodes.h"

#include <string.h>

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/state/history.h"
#include "raft_fsm/state/prefix_bits.h"

/* --- Commands --------------------------------------------------------------- */

static bool has_lease(const struct node *node)
{
    return node != NULL && node->lease != NULL;
}

/* Returns 0 if the node is NULL or has no lease. */
static uint64_t incarnation_of(const struct node *node)
{
    return has_lease(node) ? node->lease->incarnation : 0;
}

/* Whether the node has a running lease, or holds names without any lease. */
static bool is_active(const struct node *node)
{
    if (has_lease(node)) {
        return node->lease->up;
    }
    return node != NULL && node->count > 0;
}

enum err registry_nodes_judge(const struct registry *r, uint64_t node_id, uint64_t incarnation)
{
    uint64_t present;

    if (incarnation == 0) {
        return ERR_OK;
    }
    present = incarnation_of(nodes_find(&r->nodes, node_id));
    if (incarnation > present) {
        return ERR_NODE_DOWN;
    }
    if (incarnation < present) {
        return ERR_INCARNATION_ENDED;
    }
    return ERR_OK;
}

uint64_t registry_nodes_names_changed(const struct registry *r, uint64_t node_id)
{
    const struct node *node = nodes_find(&r->nodes, node_id);

    return node != NULL ? node->names_changed : 0;
}

/* Removes all names of the node, at `revision`. */
static void end_names(struct registry *r, struct node *node, uint64_t revision)
{
    r->count -= node->count;
    r->entries_digest -= node->digest;
    nodes_end_entries(&r->nodes, node, revision);
}

/* Returns prefix_bits() that no name of the node has. */
static uint64_t find_absent_bits(const struct node *node)
{
    uint64_t present = 0;

    if (node->count > PREFIX_BITS_NAMES_MAX) {
        return 0;
    }
    for (struct list *at = node->records.next; at != &node->records; at = at->next) {
        const struct record *record = LIST_ENTRY(at, struct record, link);

        present |= prefix_bits(record->env_id, record->name, record->name_len);
    }
    return ~present;
}

/* Ends the lease, and with it the names, claims and locks of the node. */
static void end_lease(struct registry *r, struct node *node, enum lock_end end, struct verdict *v)
{
    struct nodes_terms terms = {.node_id = node->id};

    registry_locks_note_end(r, node->id, end);
    if (node->lease != NULL) {
        terms = nodes_terms_of(node->lease);
    }
    terms.up = false;
    terms.revision = r->revision + 1;
    v->removed = node->count;
    if (r->history != NULL) {
        history_node_down(r->history, node->id, node->count, terms.revision);
        history_add_absent_bits(r->history, find_absent_bits(node));
        registry_nodes_add_to_history(r, node);
    }
    v->changed = true;
    end_names(r, node, terms.revision);
    nodes_set_lease(&r->nodes, &terms);
    claims_end_node(&r->claims, node->id, terms.revision);
}

/* Removes the names and all claims of the node. The limit of claims_end_node() does not apply here,
 * because the node is up afterwards and could confirm a remaining claim. */
static void end_incarnation(struct registry *r, struct node *node, uint64_t node_id,
                            struct verdict *v)
{
    if (node != NULL && (node->count > 0 || (has_lease(node) && node->lease->up))) {
        end_lease(r, node, LOCK_END_EARLY, v);
    }
    while (claims_of_node(&r->claims, node_id)) {
        claims_end_node(&r->claims, node_id, r->revision + 1);
    }
}

static bool differ(const void *a, size_t a_len, const void *b, size_t b_len)
{
    return a_len != b_len || (a_len > 0 && memcmp(a, b, a_len) != 0);
}

static bool changes_metadata(const struct node *node, const struct nodes_terms *t)
{
    const struct nodes_terms before = nodes_terms_of(node->lease);

    return differ(before.address, before.address_len, t->address, t->address_len) ||
           differ(before.attributes, before.attributes_len, t->attributes, t->attributes_len);
}

/* Tells watches that a node that is up has got another address or other attributes. The history is
 * not replicated, so this needs no feature level. */
static void report_metadata(struct registry *r, const struct nodes_terms *t)
{
    if (r->history != NULL) {
        history_node_changed(r->history, t->node_id, t->address, t->address_len, t->revision);
        registry_nodes_add_to_history(r, nodes_find(&r->nodes, t->node_id));
    }
}

/* Tells watches that a node has taken a lease. Older releases have no such event, so below
 * FEATURE_INCARNATIONS only watches that follow addresses get it. They need it for the address of
 * the names that the node already holds. */
static void report_up(struct registry *r, const struct nodes_terms *t)
{
    const struct node *node = nodes_find(&r->nodes, t->node_id);
    const bool is_quiet = !registry_has(r, FEATURE_INCARNATIONS);

    if (r->history == NULL || (is_quiet && node->count == 0)) {
        return;
    }
    history_node_up(r->history, t->node_id, t->revision);
    registry_nodes_add_to_history(r, node);
    if (is_quiet) {
        history_make_quiet(r->history);
    }
}

bool registry_nodes_have_room(const struct registry *r)
{
    const unsigned limit = registry_has(r, FEATURE_RESERVES) ? NODES_PLACES : NODES_LEASES_MAX;

    return r->nodes.up_count < limit;
}

/* Whether a node that is not up can get this lease. */
static bool has_room_for(const struct registry *r, const struct nodes_terms *terms)
{
    if (registry_has(r, FEATURE_RESERVES) && nodes_reserve_takes(&r->nodes, terms)) {
        return true;
    }
    if (registry_has(r, FEATURE_SPARE_LEASES) && nodes_is_spare(terms)) {
        return r->nodes.up_count < NODES_SPARE_MAX;
    }
    return r->nodes.up_count < NODES_LEASES_MAX;
}

/* A lease that `continues` keeps its client, whoever replaces its other terms. */
static void set_client(const struct registry *r, const struct command *c, bool continues,
                       struct nodes_terms *terms)
{
    if (continues) {
        const struct nodes_terms before = nodes_terms_of(nodes_find_lease(&r->nodes, c->node_id));

        terms->client = before.client;
        terms->client_len = before.client_len;
    } else if ((c->flags & COMMAND_AUTHORED) != 0 && registry_has(r, FEATURE_CLIENTS)) {
        terms->client = c->context.name;
        terms->client_len = c->context.name_len;
    }
}

static bool has_running_revision(const struct node *node, uint64_t revision)
{
    return has_lease(node) && node->lease->up && node->lease->revision == revision;
}

/* Takes or replaces the lease. */
static void node_up(struct registry *r, const struct command *c, struct verdict *v)
{
    const struct runtime *runtime = runtimes_find(&r->control.runtimes, c->node_id);
    const bool has_incarnation = (c->flags & COMMAND_INCARNATION) != 0;
    const bool begins = has_incarnation && c->incarnation == 0;
    struct node *node = nodes_find(&r->nodes, c->node_id);
    const bool was_up = has_lease(node) && node->lease->up;
    struct nodes_terms terms = {
        .node_id = c->node_id,
        .revision = r->revision + 1,
        .incarnation = incarnation_of(node),
        .ttl_ms = c->node.ttl_ms,
        .up = true,
        .address = c->node.address,
        .address_len = c->node.address_len,
        .attributes = c->node.attributes,
        .attributes_len = c->node.attributes_len,
    };
    const bool has_new_metadata = was_up && changes_metadata(node, &terms);
    const uint32_t ttl_before_ms = registry_locks_ttl_before(r, c->node_id, was_up && !begins);

    if (runtime != NULL && runtime->state == RUNTIME_REMOVED) {
        v->err = ERR_NODE_NOT_FOUND; /* the command was sent before the node was removed */
        return;
    }
    if (has_incarnation && !begins && !was_up) {
        v->err = ERR_NODE_DOWN; /* the incarnation ended with the lease */
        return;
    }
    if ((c->flags & COMMAND_IF_REVISION) != 0 && !has_running_revision(node, c->if_revision)) {
        v->err = ERR_PRECONDITION_FAILED;
        return;
    }
    set_client(r, c, was_up && !begins, &terms);
    if (!was_up && !has_room_for(r, &terms)) {
        v->err = ERR_TOO_MANY_NODES;
        return;
    }
    nodes_make_room(&r->nodes, c->node_id, registry_has(r, FEATURE_SPARE_LEASES));
    if (runtime != NULL) {
        runtimes_raise(&r->control.runtimes, c->node_id, RUNTIME_STARTED);
        r->control_version++;
    }
    /* An incarnation ends with its lease, so the next lease begins a new incarnation. */
    if (begins || (!was_up && terms.incarnation != 0)) {
        terms.incarnation = terms.revision;
        end_incarnation(r, node, c->node_id, v);
    }
    v->created = begins || !was_up;
    nodes_store_lease(&r->nodes, &terms);
    registry_locks_note_lease(r, nodes_find(&r->nodes, c->node_id)->lease, ttl_before_ms);
    if (v->created) {
        report_up(r, &terms);
    } else if (has_new_metadata) {
        report_metadata(r, &terms);
    }
    v->changed = true;
}

/* A lunatic node counts as used, because it would be removed permanently. */
static bool is_in_use(const struct registry *r, const struct node *node)
{
    if (node == NULL) {
        return false;
    }
    return node->count > 0 || claims_of_node(&r->claims, node->id) ||
           runtimes_find(&r->control.runtimes, node->id) != NULL;
}

/* Checks whether the node can be declared down. `removes` is true if the command removes a lunatic
 * node, which may never have had a lease. */
static enum err judge_down(const struct registry *r, const struct command *c,
                           const struct node *node, bool removes)
{
    const struct lock_proof tickets = registry_locks_proof(r, c->node_id);

    if (command_spares_locks(c) && lock_proof_any(&tickets)) {
        return ERR_LOCKS_HELD;
    }
    if (command_spares_names(c) && is_in_use(r, node)) {
        return ERR_PRECONDITION_FAILED;
    }
    if ((c->flags & COMMAND_IF_REVISION) != 0) {
        if (has_running_revision(node, c->if_revision)) {
            return ERR_OK;
        }
        return ERR_PRECONDITION_FAILED;
    }
    if (!has_lease(node) && (node == NULL || node->count == 0)) {
        return removes ? ERR_OK : ERR_NODE_NOT_FOUND;
    }
    if (!has_lease(node) && !registry_nodes_have_room(r)) {
        return ERR_TOO_MANY_NODES;
    }
    return ERR_OK;
}

/* Returns why the lease ends. Only the leader sets IF_REVISION, when a lease expires. */
static enum lock_end end_of(const struct command *c)
{
    if ((c->flags & COMMAND_EARLY) != 0) {
        return LOCK_END_EARLY;
    }
    if ((c->flags & COMMAND_IF_REVISION) != 0) {
        return LOCK_END_EXPIRED;
    }
    return LOCK_END_DELETED;
}

/* When a client declares a lunatic node down, the node is removed permanently. When the leader ends
 * an expired lease, the command has IF_REVISION, and the node can take a lease again. */
static void node_down(struct registry *r, const struct command *c, struct verdict *v)
{
    struct runtimes *runtimes = &r->control.runtimes;
    const bool is_runtime = runtimes_find(runtimes, c->node_id) != NULL;
    const bool removes = is_runtime && (c->flags & COMMAND_IF_REVISION) == 0;
    struct node *node = nodes_find(&r->nodes, c->node_id);

    v->err = judge_down(r, c, node, removes);
    if (v->err != ERR_OK) {
        return;
    }
    if (is_runtime) {
        r->control_version++;
    }
    if (removes) {
        runtimes_raise(runtimes, c->node_id, RUNTIME_REMOVED);
    }
    if (is_active(node)) {
        end_lease(r, node, end_of(c), v);
    }
}

void registry_nodes_apply(struct registry *r, const struct command *c, struct verdict *v)
{
    if (r->revision == UINT64_MAX) {
        v->err = ERR_REVISION_EXHAUSTED;
        return;
    }
    if (c->op == COMMAND_NODE_UP) {
        node_up(r, c, v);
    } else {
        CHECK(c->op == COMMAND_NODE_DOWN);
        node_down(r, c, v);
    }
    if (v->changed) {
        r->revision++;
    }
}

/* --- Lookups ----------------------------------------------------------------- */

static struct node_info info_of(const struct node_lease *l, uint64_t names)
{
    const struct nodes_terms t = nodes_terms_of(l);

    return (struct node_info){
        .node_id = t.node_id,
        .state = t.up ? REGISTRY_NODE_UP : REGISTRY_NODE_DOWN,
        .revision = t.revision,
        .incarnation = t.incarnation,
        .ttl_ms = t.ttl_ms,
        .address = t.address,
        .address_len = t.address_len,
        .attributes = t.attributes,
        .attributes_len = t.attributes_len,
        .names = names,
        .client = t.client,
        .client_len = t.client_len,
    };
}

void registry_nodes_add_to_history(struct registry *r, const struct node *node)
{
    if (has_lease(node)) {
        const struct node_info info = info_of(node->lease, node->count);

        history_add_node(r->history, &info, &node->lease->hint);
    }
}

bool registry_nodes_find(const struct registry *r, uint64_t node_id, struct node_info *ret_info)
{
    const struct node *node = nodes_find(&r->nodes, node_id);

    if (node == NULL || (node->lease == NULL && node->count == 0)) {
        return false;
    }
    if (node->lease != NULL) {
        *ret_info = info_of(node->lease, node->count);
    } else {
        *ret_info = (struct node_info){
            .node_id = node_id, .state = REGISTRY_NODE_UNLEASED, .names = node->count};
    }
    return true;
}

bool registry_nodes_is_down(const struct registry *r, uint64_t node_id)
{
    const struct runtime *runtime = runtimes_find(&r->control.runtimes, node_id);

    return nodes_is_down(&r->nodes, node_id) ||
           (runtime != NULL && runtime->state == RUNTIME_REMOVED);
}

void registry_nodes_walk(const struct registry *r, uint64_t from, registry_nodes_visit_cb visit,
                         void *data)
{
    const struct nodes *n = &r->nodes;

    for (unsigned i = nodes_locate(n, from); i < n->leases_count; i++) {
        const struct node_lease *l = n->leases[i];
        struct node_info info = info_of(l, nodes_find(n, l->node_id)->count);

        if (!visit(data, &info)) {
            return;
        }
    }
}

struct node_clock *registry_nodes_clock(const struct registry *r, uint64_t node_id,
                                        struct node_info *ret_info)
{
    const struct node *node = nodes_find(&r->nodes, node_id);

    if (node == NULL || node->lease == NULL || !node->lease->up) {
        return NULL;
    }
    *ret_info = info_of(node->lease, node->count);
    return &node->lease->clock;
}

void registry_nodes_walk_clocks(const struct registry *r, registry_nodes_clock_cb visit, void *data)
{
    for (unsigned i = 0; i < r->nodes.leases_count; i++) {
        struct node_lease *l = r->nodes.leases[i];

        if (l->up) {
            const struct node_info info = info_of(l, 0);

            visit(data, &info, &l->clock);
        }
    }
}

uint64_t registry_nodes_version(const struct registry *r)
{
    return r->nodes.version;
}

uint64_t registry_nodes_known(const struct registry *r)
{
    return r->nodes.leases_count;
}

uint64_t registry_nodes_up(const struct registry *r)
{
    return r->nodes.up_count;
}

uint64_t registry_nodes_gone(const struct registry *r)
{
    return r->nodes.gone_count;
}

/* --- Freeing memory ------------------------------------------------------------- */

unsigned registry_nodes_reclaim(struct registry *r, unsigned records_max)
{
    unsigned n = 0;

    if (r->nodes.gone_count == 0) {
        return 0;
    }
    registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS); /* views may have been freed */
    if (registry_heap_shared(&r->heap, r->revision)) {
        return 0;
    }
    for (; n < records_max; n++) {
        struct record *record = nodes_first_gone(&r->nodes);

        if (record == NULL) {
            break;
        }
        registry_free_gone(r, record, r->revision);
    }
    return n;
}

/* --- Views and restoring ---------------------------------------------------------- */

void registry_nodes_view_walk(const struct registry_view *v, registry_nodes_visit_cb visit,
                              void *data)
{
    for (unsigned i = 0; i < v->nodes.leases_count; i++) {
        struct node_info info = info_of(v->nodes.leases[i], 0);

        if (!visit(data, &info)) {
            return;
        }
    }
}

bool registry_view_find_node(const struct registry_view *v, uint64_t node_id,
                             struct node_info *ret_info)
{
    const struct node_lease *lease = nodes_view_find(&v->nodes, node_id);

    if (lease == NULL || !lease->up) {
        return false;
    }
    *ret_info = info_of(lease, 0);
    return true;
}

static bool loadable(const struct registry *r, const struct node_info *i)
{
    const struct nodes *n = &r->nodes;
    const struct node *node = nodes_find(n, i->node_id);
    const struct command_node terms = {.ttl_ms = i->ttl_ms,
                                       .address = i->address,
                                       .address_len = i->address_len,
                                       .attributes = i->attributes,
                                       .attributes_len = i->attributes_len};
    const bool down = i->state == REGISTRY_NODE_DOWN;

    if (n->leases_count == NODES_PLACES || !command_author_valid(i->client, i->client_len) ||
        (n->leases_count > 0 && n->leases[n->leases_count - 1]->node_id >= i->node_id)) {
        return false;
    }
    if (i->revision == 0 || i->incarnation > i->revision ||
        (down && node != NULL && node->count > 0)) {
        return false;
    }
    /* A node that was declared down and never had a lease has no address or attributes. */
    if (down && i->ttl_ms == 0) {
        return i->address_len == 0 && i->attributes_len == 0;
    }
    return command_node_valid(&terms);
}

enum err registry_nodes_load(struct registry *r, const struct node_info *i)
{
    const struct nodes_terms terms = {
        .node_id = i->node_id,
        .revision = i->revision,
        .incarnation = i->incarnation,
        .ttl_ms = i->ttl_ms,
        .up = i->state == REGISTRY_NODE_UP,
        .address = i->address,
        .address_len = i->address_len,
        .attributes = i->attributes,
        .attributes_len = i->attributes_len,
        .client = i->client,
        .client_len = i->client_len,
    };

    CHECK(r->revision == 0 && i->state != REGISTRY_NODE_UNLEASED);
    if (!loadable(r, i)) {
        return ERR_MALFORMED;
    }
    nodes_store_lease(&r->nodes, &terms);
    if (i->revision > r->loaded_max) {
        r->loaded_max = i->revision;
    }
    return ERR_OK;
}

/* Whether the incarnation of the node in a backup has ended. `before` is the lease in the registry
 * that the backup replaces. The numbers are not compared, as the backup may be of another cluster.
 */
static bool has_ended(const struct node_lease *before, const struct node *restored)
{
    const uint64_t incarnation = incarnation_of(restored);

    return before->incarnation != 0 && (!before->up || before->incarnation != incarnation);
}

void registry_nodes_end_runs(struct registry *r, const struct registry *old)
{
    for (unsigned i = 0; i < old->nodes.leases_count; i++) {
        struct nodes_terms terms = nodes_terms_of(old->nodes.leases[i]);
        struct node *node = nodes_find(&r->nodes, terms.node_id);

        if (node == NULL || !has_ended(old->nodes.leases[i], node)) {
            continue;
        }
        terms.up = false;
        terms.revision = r->revision;
        end_names(r, node, r->revision);
        if (has_lease(node) || registry_nodes_have_room(r)) {
            nodes_set_lease(&r->nodes, &terms);
        }
    }
}

void registry_nodes_end_claims(struct registry *r)
{
    for (unsigned i = 0; i < r->nodes.leases_count; i++) {
        if (!r->nodes.leases[i]->up) {
            claims_end_node(&r->claims, r->nodes.leases[i]->node_id, r->revision);
        }
    }
}
