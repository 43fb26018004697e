/*
 * The columns `lane` and `serve` of SERVICE_KINDS (service.h), and their short functions.
 *
 * A function of the column `serve` answers the request, or hands it to a part of the core that
 * answers it later.
 */
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "core/core.h"
#include "core/core_internal.h"
#include "core/core_list.h"
#include "core/core_nodelist.h"
#include "core/core_singletons.h"
#include "core/core_values.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_hosts.h"

struct core_kind {
    enum core_lane (*lane)(const struct service_request *r);
    core_step_cb serve;
};

static struct registry *registry(const struct core *c)
{
    return c->consensus.fsm.registry;
}

/* --- Lanes ----------------------------------------------------------------------- */

static enum core_lane lookup_lane(const struct service_request *r)
{
    (void)r;
    return CORE_LANE_LOOKUP;
}

static enum core_lane page_lane(const struct service_request *r)
{
    (void)r;
    return CORE_LANE_PAGE;
}

static enum core_lane scan_lane(const struct service_request *r)
{
    (void)r;
    return CORE_LANE_SCAN;
}

static enum core_lane list_lane(const struct service_request *r)
{
    const bool is_filtered = r->list.by_node || r->list.unleased;

    return is_filtered ? CORE_LANE_SCAN : CORE_LANE_PAGE;
}

static enum core_lane values_lane(const struct service_request *r)
{
    return r->list.is_exact ? CORE_LANE_LOOKUP : CORE_LANE_PAGE;
}

static enum core_lane nodes_lane(const struct service_request *r)
{
    return r->list.by_node ? CORE_LANE_LOOKUP : CORE_LANE_PAGE;
}

/* --- Reads ----------------------------------------------------------------------- */

/* Answers with the revision of the state that was read. */
static void answer_read(struct core *c, struct service_request *r, enum err e)
{
    r->revision = registry_revision(registry(c));
    core_answer(c, r, e);
}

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

static void read_names(struct core *c, struct service_request *r)
{
    const struct command *k = &r->command;

    if (r->lookup != NULL) {
        look_up_many(c, r);
        answer_read(c, r, ERR_OK);
        return;
    }
    if (!registry_find(registry(c), k->env_id, k->name, k->name_len, &r->found)) {
        answer_read(c, r, ERR_PROCESS_NOT_FOUND);
        return;
    }
    if (r->list.by_node) {
        r->list.node_id = r->found.node_id;
        r->nodes = core_nodelist(registry(c), &r->list);
    }
    answer_read(c, r, ERR_OK);
}

static void read_list(struct core *c, struct service_request *r)
{
    r->page = core_list(registry(c), r->command.env_id, &r->list);
    answer_read(c, r, ERR_OK);
}

static void read_values(struct core *c, struct service_request *r)
{
    r->values = core_values_page(registry(c), r);
    answer_read(c, r, ERR_OK);
}

static void read_view(struct core *c, struct service_request *r)
{
    const uint64_t now_ms = c->env.now_ms(c->env.data);

    if (!core_view_serve(&c->view, registry(c), c->consensus.fsm.history, now_ms, r)) {
        core_answer(c, r, ERR_OVERLOADED);
        return;
    }
    answer_read(c, r, ERR_OK);
}

static void read_environments(struct core *c, struct service_request *r)
{
    r->environments = mem_alloc(sizeof *r->environments);
    registry_environments_list(registry(c), r->command.env_id, r->list.limit, r->environments);
    answer_read(c, r, ERR_OK);
}

static void read_history(struct core *c, struct service_request *r)
{
    const struct command *k = &r->command;
    const struct entry name = {.env_id = k->env_id, .name = k->name, .name_len = k->name_len};
    const bool found = registry_find_last(registry(c), &name, &r->found);

    r->singletons = core_singletons_find(registry(c), &name);
    answer_read(c, r, found ? ERR_OK : ERR_PROCESS_NOT_FOUND);
}

static void read_nothing(struct core *c, struct service_request *r)
{
    answer_read(c, r, ERR_OK);
}

static void read_lock_metrics(struct core *c, struct service_request *r)
{
    core_lock_metrics(registry(c), r->lock_metrics);
    r->lock_metrics->is_frozen = core_condition_cannot_commit(c);
    answer_read(c, r, ERR_OK);
}

static void read_singletons(struct core *c, struct service_request *r)
{
    const struct singleton_text host = {r->list.host, r->list.host_len};

    r->singletons = core_singletons_page(registry(c), r);
    r->drains = core_drains_copy(registry(c), host, SERVICE_PAGE_DRAINS_MAX);
    answer_read(c, r, ERR_OK);
}

static void read_hosts(struct core *c, struct service_request *r)
{
    const struct singleton_text host = {r->list.host, r->list.host_len};
    const uint64_t now_ms = MAX(c->env.time_ms(c->env.data), 1);

    if (host.len > 0) {
        r->hosts = registry_hosts_find(registry(c), host, now_ms);
    } else {
        r->hosts = registry_hosts_list(registry(c), now_ms);
    }
    answer_read(c, r, ERR_OK);
}

static void read_drains(struct core *c, struct service_request *r)
{
    const struct singleton_text host = {r->list.host, r->list.host_len};

    r->drains = core_drains_copy(registry(c), host, DRAINS_MAX);
    answer_read(c, r, ERR_OK);
}

/* --- Changes --------------------------------------------------------------------- */

static void change_members(struct core *c, struct service_request *r)
{
    members_submit(&c->members, r);
}

/* --- The table ------------------------------------------------------------------- */

static const struct core_kind kinds[] = {
#define KIND(op, class, lane, serve, expire, bytes) [op] = {lane, serve},
    SERVICE_KINDS(KIND)
#undef KIND
};

enum core_lane core_kinds_lane(const struct service_request *r)
{
    CHECK(kinds[r->op].lane != NULL);
    return kinds[r->op].lane(r);
}

void core_kinds_serve(struct core *c, struct service_request *r)
{
    kinds[r->op].serve(c, r);
}
