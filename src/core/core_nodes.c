#include <sys/param.h>

#include "core/core.h"
#include "core/core_internal.h"
#include "core/core_nodelist.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_nodes.h"

/* --- Heartbeats ---------------------------------------------------------------- */

static void answer_tenant(struct core *c, struct service_request *r)
{
    r->ask.locks = registry_tenant_proof(c->consensus.fsm.registry, &r->tenant, r->ask.node_id);
    core_answer(c, r, ERR_OK);
}

/* Whether this replica has the leader's summary. Tokens only rise, so it then has the same held
 * locks. This is always true on the leader. */
static bool has_same_proof(const struct core *c, const struct lease_ask *a)
{
    const struct lock_proof own = registry_locks_proof(c->consensus.fsm.registry, a->node_id);

    return own.held == a->locks.held && own.tokens == a->locks.tokens &&
           own.waiting == a->locks.waiting && own.lost == a->locks.lost;
}

/* A new connection costs each side about a millisecond. A few do not delay other heartbeats. */
uint32_t core_spread_ms(const struct core *c)
{
    enum { LEASES_MIN = 200, MS_PER_LEASE = 2, SPREAD_MAX_MS = 4000 };
    const uint64_t leases = registry_nodes_up(c->consensus.fsm.registry);

    if (leases < LEASES_MIN) {
        return 0;
    }
    return (uint32_t)MIN(leases * MS_PER_LEASE, SPREAD_MAX_MS);
}

/* The leader sums up all environments. For a token that is bound to some, the summary comes from
 * the state of this replica, which may have to catch up first. */
static void on_beat(struct lease_ask *a, enum err err)
{
    struct service_request *r = LIST_ENTRY(a, struct service_request, ask);
    struct core *c = r->core;

    /* The leader's revision, which this replica may not have applied yet. */
    r->revision = a->revision;
    r->spread_ms = core_spread_ms(c);
    if (err != ERR_OK || r->tenant.envs_count == 0 || !lock_proof_any(&a->locks)) {
        core_answer(c, r, err);
    } else if (has_same_proof(c, a)) {
        answer_tenant(c, r);
    } else {
        r->waiter.from = 0;
        readgate_submit(&c->readgate, &r->waiter);
    }
}

/* With own-leases: whether this replica knows the lease, and that it is one of the client. */
static bool knows_own_lease(const struct core *c, const struct service_request *r)
{
    const struct registry *registry = c->consensus.fsm.registry;
    struct node_info lease;

    return registry_nodes_clock(registry, r->ask.node_id, &lease) != NULL &&
           !registry_tenant_is_foreign(registry, &r->tenant, r->ask.node_id);
}

void core_nodes_caught_up(struct core *c, struct service_request *r)
{
    const struct registry *registry = c->consensus.fsm.registry;
    struct node_info lease;
    const bool is_up = registry_nodes_clock(registry, r->ask.node_id, &lease) != NULL;

    if (registry_tenant_is_foreign(registry, &r->tenant, r->ask.node_id)) {
        core_answer(c, r, ERR_FORBIDDEN);
        return;
    }
    if (r->checks_client) {
        r->checks_client = false;
        leases_submit(&c->leases, &r->ask);
        return;
    }
    if (!is_up || lease.revision > r->ask.revision) {
        /* The renewed lease has ended or was replaced, so the heartbeat begins again. */
        core_lanes_add(c, r, CORE_LANE_BEAT);
        return;
    }
    r->revision = registry_revision(registry);
    answer_tenant(c, r);
}

void core_nodes_beat(struct core *c, struct service_request *r)
{
    r->ask = (struct lease_ask){
        .node_id = r->command.node_id,
        .incarnation = r->command.incarnation,
        .renew = true,
        .arrived_ms = c->env.now_ms(c->env.data),
        .done = on_beat,
    };
    list_init(&r->ask.item.link);
    r->checks_client = r->tenant.client != 0 && !knows_own_lease(c, r);
    if (r->checks_client) {
        r->waiter.from = 0;
        readgate_submit(&c->readgate, &r->waiter);
    } else {
        leases_submit(&c->leases, &r->ask);
    }
}

/* --- Pages ------------------------------------------------------------------------ */

static void finish(struct core *c, struct service_request *r)
{
    const bool is_missing = r->list.by_node && r->nodes->count == 0;

    core_answer(c, r, is_missing ? ERR_NODE_NOT_FOUND : ERR_OK);
}

static void on_left(struct lease_ask *a, enum err err)
{
    struct service_node *node = LIST_ENTRY(a, struct service_node, ask);
    struct service_nodes *page = node->page;

    /* The remaining time is unknown if the lease has ended or no leader responded. */
    node->left_known = err == ERR_OK;
    node->left_ms = a->left_ms;
    page->open--;
    if (page->open == 0) {
        finish(page->request->core, page->request);
    }
}

static void ask_leader(struct core *c, struct service_nodes *page)
{
    uint64_t now_ms = c->env.now_ms(c->env.data);

    for (unsigned i = 0; i < page->count; i++) {
        struct service_node *node = &page->at[i];

        if (node->info.state == REGISTRY_NODE_UP) {
            node->page = page;
            node->ask = (struct lease_ask){
                .node_id = node->info.node_id, .arrived_ms = now_ms, .done = on_left};
            list_init(&node->ask.item.link);
            page->open++;
            leases_submit(&c->leases, &node->ask);
        }
    }
}

void core_nodes_read(struct core *c, struct service_request *r)
{
    struct service_nodes *page;
    bool leads = consensus_leads_for_sure(&c->consensus);

    page = core_nodelist(c->consensus.fsm.registry, &r->list);
    page->request = r;
    r->nodes = page;
    r->revision = registry_revision(c->consensus.fsm.registry);
    if (leads) {
        for (unsigned i = 0; i < page->count; i++) {
            page->at[i].left_known =
                leases_left(&c->leases, page->at[i].info.node_id, &page->at[i].left_ms);
        }
    } else if (r->consistency == SERVICE_LINEARIZABLE) {
        ask_leader(c, page);
    }
    if (page->open == 0) {
        finish(c, r);
    }
}

bool core_nodes_take_back(struct service_request *r)
{
    if (r->nodes == NULL) {
        return false;
    }
    for (unsigned i = 0; i < r->nodes->count; i++) {
        struct service_node *node = &r->nodes->at[i];

        if (node->page != NULL) {
            leases_take_back(&node->ask);
        }
    }
    r->nodes->open = 0;
    return true;
}
