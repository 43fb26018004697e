#include "base/mem.h"
#include "core/core.h"
#include "core/core_internal.h"
#include "core/core_list.h"
#include "core/core_nodelist.h"
#include "core/core_singletons.h"
#include "core/core_values.h"
#include "raft_fsm/registry/registry.h"

static uint64_t now(const struct core *c)
{
    return c->env.now_ms(c->env.data);
}

static struct registry *registry(const struct core *c)
{
    return c->consensus.fsm.registry;
}

/* --- Looking up ------------------------------------------------------------------ */

static void look_up_many(struct core *c, struct service_request *r)
{
    for (unsigned i = 0; i < r->lookup->count; i++) {
        struct entry *e = &r->lookup->at[i];

        if (!registry_find(registry(c), e->env_id, e->name, e->name_len, &e->owner)) {
            e->owner.revision = 0;
        }
    }
    if (r->list.by_node) {
        r->nodes = core_nodelist_holders(registry(c), r->lookup);
    }
}

static void look_up(struct core *c, struct service_request *r)
{
    const struct command *k = &r->command;
    bool found = true;

    r->staleness_ms = core_staleness_ms(c);
    /* After a start the registry is that of the last snapshot, or empty: only a leader knows how
     * much of the log is committed. */
    if (r->consistency == SERVICE_STALE && !c->was_caught_up) {
        core_answer(c, r, ERR_NOT_CAUGHT_UP);
        return;
    }
    if (r->op == SERVICE_NODES) {
        core_nodes_read(c, r);
        return;
    }
    if (r->op == SERVICE_LOCKS || r->op == SERVICE_LOCKS_WAIT) {
        core_locks_read(c, r);
        return;
    }
    if (r->op == SERVICE_WATCH) {
        if (!core_view_serve(&c->view, registry(c), c->consensus.fsm.history, now(c), r)) {
            core_answer(c, r, ERR_OVERLOADED);
            return;
        }
    } else if (r->op == SERVICE_LIST) {
        r->page = core_list(registry(c), k->env_id, &r->list);
    } else if (r->op == SERVICE_VALUES) {
        r->values = core_values_page(registry(c), r);
    } else if (r->op == SERVICE_ENVS) {
        r->environments = mem_alloc(sizeof *r->environments);
        registry_environments_list(registry(c), k->env_id, r->list.limit, r->environments);
    } else if (r->op == SERVICE_CENSUS) {
        core_locks_census(registry(c), r->census);
    } else if (r->op == SERVICE_SINGLETONS) {
        r->singletons = core_singletons_page(registry(c), r);
    } else if (r->op == SERVICE_LAST) {
        const struct entry name = {.env_id = k->env_id, .name = k->name, .name_len = k->name_len};

        found = registry_find_last(registry(c), &name, &r->found);
        r->singletons = core_singletons_find(registry(c), &name);
    } else if (r->lookup != NULL) {
        look_up_many(c, r);
    } else if (r->op != SERVICE_CATCH_UP) {
        found = registry_find(registry(c), k->env_id, k->name, k->name_len, &r->found);
        if (found && r->list.by_node) {
            r->list.node_id = r->found.node_id;
            r->nodes = core_nodelist(registry(c), &r->list);
        }
    }
    r->revision = registry_revision(registry(c));
    core_answer(c, r, found ? ERR_OK : ERR_PROCESS_NOT_FOUND);
}

/* Answers once `at_least` is applied here. */
static void look_up_from(struct core *c, struct service_request *r)
{
    if (registry_revision(registry(c)) >= r->at_least) {
        look_up(c, r);
    } else {
        r->consistency = SERVICE_AT_LEAST; /* the gate is passed: only the revision is missing */
        list_push_back(&c->catching, &r->waiter.link);
    }
}

/* Everything committed before the request came is applied here, so a position that is unknown
 * or ahead belongs to another history. */
static void look_up_confirmed(struct core *c, struct service_request *r)
{
    r->is_foreign = !registry_marks_cover(registry(c), r->mark, r->at_least);
    if (r->is_foreign) {
        look_up(c, r);
    } else {
        look_up_from(c, r);
    }
}

/* Executes a read when its lane runs. */
static void serve(struct core *c, struct service_request *r)
{
    switch (r->consistency) {
    case SERVICE_STALE:
        look_up(c, r);
        break;
    case SERVICE_AT_LEAST:
        look_up_from(c, r);
        break;
    default:
        look_up_confirmed(c, r);
        break;
    }
}

/* --- Waiting --------------------------------------------------------------------- */

void core_reads_open(struct core *c, struct service_request *r)
{
    const bool is_filtered = r->op == SERVICE_LIST && (r->list.by_node || r->list.unleased);
    enum core_lane lane = CORE_LANE_LOOKUP;

    if (is_filtered || r->op == SERVICE_CENSUS || r->op == SERVICE_SINGLETONS) {
        lane = CORE_LANE_SCAN;
    } else if (r->op == SERVICE_LIST || r->op == SERVICE_WATCH || r->op == SERVICE_ENVS ||
               r->op == SERVICE_LOCKS || (r->op == SERVICE_NODES && !r->list.by_node) ||
               (r->op == SERVICE_VALUES && !r->list.is_exact)) {
        lane = CORE_LANE_PAGE;
    }
    core_lanes_add(c, r, lane);
}

void core_reads_begin(struct core *c, struct service_request *r)
{
    r->waiter.from = 0;
    if (r->consistency == SERVICE_AT_LEAST &&
        !registry_marks_cover(registry(c), r->mark, r->at_least)) {
        r->consistency = SERVICE_LINEARIZABLE;
    }
    if (r->consistency != SERVICE_LINEARIZABLE) {
        c->stats.reads_local++;
        core_reads_open(c, r);
        return;
    }
    c->stats.reads_linearizable++;
    if (consensus_leader(&c->consensus) == 0 && core_leader_wait_expired(c)) {
        core_answer(c, r, ERR_NO_LEADER);
    } else {
        readgate_submit(&c->readgate, &r->waiter);
    }
}

/* Queues the reads whose revision was applied since the last iteration. */
static void open_caught_up(struct core *c)
{
    uint64_t revision = registry_revision(registry(c));
    struct list *link = c->catching.next;

    if (revision == c->seen_revision) {
        return;
    }
    c->seen_revision = revision;
    while (link != &c->catching) {
        struct service_request *r = LIST_ENTRY(link, struct service_request, waiter.link);

        link = link->next;
        if (r->at_least <= revision) {
            list_remove(&r->waiter.link);
            core_reads_open(c, r);
        }
    }
}

void core_reads_turn(struct core *c)
{
    open_caught_up(c);
    core_lanes_run(c, CORE_LANE_LOOKUP, serve);
    core_lanes_run(c, CORE_LANE_PAGE, serve);
    core_lanes_run(c, CORE_LANE_SCAN, serve);
}
