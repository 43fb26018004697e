/* Connects the modules of lunatic nodes (modstore.h) with the replicated state and the links. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "daemon/config.h"
#include "daemon/replica_internal.h"
#include "modules/modstore.h"
#include "raft_fsm/control/control.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_control.h"
#include "raft_fsm/state/origin.h"

static void wake(void *data)
{
    struct replica *r = data;

    wakeup_send(&r->requests);
}

void replica_start_modules(struct replica *r)
{
    char folder[MODFILE_PATH_MAX];
    const struct modstore_config config = {
        .service = r->service,
        .folder = folder,
        .replica_id = r->config->id,
        .bytes_max = (uint64_t)r->config->modules_max_mib << 20,
        .spare_bytes = (uint64_t)r->config->disk_low_mib << 20,
        .wake_core = wake,
        .data = r,
    };

    (void)snprintf(folder, sizeof folder, "%s/modules", r->config->data_dir);
    r->modules = modstore_start(&config);
    service_set_modules(r->service, r->modules);
}

static uint64_t newest_node(const struct control *k)
{
    if (k->runtimes.count == 0) {
        return 0;
    }
    return k->runtimes.at[k->runtimes.count - 1].id;
}

static struct modstore_view *make_view(const struct replica *r, const struct replica_modules *seen)
{
    const struct control *k = registry_control(r->core.consensus.fsm.registry);
    const size_t list_bytes = k->modules.count * sizeof k->modules.at[0];
    struct modstore_view *v = mem_zalloc(1, sizeof *v + list_bytes);
    struct member_set members;

    consensus_get_members(&r->core.consensus, &members);
    v->enabled = seen->enabled;
    v->up_to_date = seen->up_to_date;
    v->newest = seen->newest;
    for (unsigned i = 0; i < members.count && i < SERVICE_MEMBERS_MAX; i++) {
        v->members[i] = members.at[i].id;
        v->voters[i] = members.at[i].voter;
        v->members_count++;
    }
    v->bytes = k->modules.bytes;
    v->count = k->modules.count;
    if (v->count > 0) {
        memcpy(v->at, k->modules.at, list_bytes);
    }
    return v;
}

void replica_sync_modules(struct replica *r)
{
    const struct registry *registry = r->core.consensus.fsm.registry;
    const struct control *k = registry_control(registry);
    const struct replica_modules now = {
        .enabled = registry_may_serve(registry),
        .up_to_date = core_ready(&r->core),
        .newest = newest_node(k),
        .digest = k->modules.digest,
        .members = r->core.members.version,
    };
    struct replica_modules *seen = &r->seen_modules;

    if (now.enabled != seen->enabled || now.up_to_date != seen->up_to_date ||
        now.newest != seen->newest || now.digest != seen->digest || now.members != seen->members) {
        *seen = now;
        modstore_set_view(r->modules, make_view(r, &now));
    }
    modstore_send(r->modules, &r->net);
}
