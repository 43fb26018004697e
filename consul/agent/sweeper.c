#include "consul/agent/sweeper.h"

#include <sys/param.h>

#include "base/clock.h"
#include "consul/catalog/catalog_expiry.h"
#include "consul/catalog/catalog_store.h"
#include "consul/keys/litter.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    PAUSE_FACTOR = 200, /* the pause after a sweep, relative to its duration */
    PAUSE_MAX_MS = 10000,
};

/* Tries to become the one gateway that sweeps. An empty cluster gets no sweeper, whose name would
 * make it refuse a restore. */
static bool take_office(struct sweeper *s, struct task *t)
{
    struct plan_batch plan = {.task = t};

    if (clock_now_ms() < s->next_ms || !catalog_store_has_values(t)) {
        return false;
    }
    s->session = (struct session){.name = "sweeper", .internal = true};
    if (!session_create(t, &s->session)) {
        s->next_ms = clock_now_ms() + PAUSE_MAX_MS; /* the token may not allow leases */
        return false;
    }
    session_plan_names(&plan, CALLSIGN_OP_GET, s->session.id);
    plan_name(&plan, CALLSIGN_OP_PUT, SWEEPER_NAME, session_nodes(s->session.id).own);
    return plan_send(&plan) == PLAN_APPLIED;
}

static bool keep_office(struct sweeper *s, struct task *t, const struct records_list *name)
{
    struct session renewed;

    if (name->count == 0) {
        return take_office(s, t);
    }
    if (name->items[0].node_id != session_nodes(s->session.id).own) {
        return false;
    }
    return session_renew(t, s->session.id, &renewed) == SESSION_LIVE;
}

static void sweep_if_due(struct sweeper *s, struct task *t)
{
    const char *name = SWEEPER_NAME;
    const struct records_query query = {.kind = RECORDS_NAMES, .keys = &name, .count = 1};
    uint64_t *oldest = &s->revisions[s->ticks % SWEEPER_AGE_TICKS];
    struct litter_sweep sweep = {.task = t, .old_revision = *oldest};
    uint64_t begun_ms, pause_ms;
    bool is_clean;
    struct records_list found;

    if (!records_read(t, &query, &found)) {
        return;
    }
    *oldest = found.last_revision;
    s->ticks++;
    /* A gateway that ends soon after its start would keep the others from sweeping. */
    if (s->ticks == 1 || !keep_office(s, t, &found)) {
        return;
    }
    is_clean = found.last_revision == s->clean_revision;
    if (clock_now_ms() < s->next_ms || (is_clean && !s->has_dead_entries)) {
        return;
    }
    begun_ms = clock_now_ms();
    if (!is_clean) {
        litter_remove(&sweep);
    }
    task_extend(t);
    s->has_dead_entries = catalog_expiry_run(t);
    pause_ms = (clock_now_ms() - begun_ms) * PAUSE_FACTOR;
    if (!t->failed && !sweep.has_found) {
        s->clean_revision = found.last_revision;
    }
    s->next_ms = clock_now_ms() + MIN(pause_ms, PAUSE_MAX_MS);
}

void sweeper_tick(struct sweeper *s, struct task *t)
{
    if (s->switches != t->store->switches) {
        *s = (struct sweeper){.switches = t->store->switches};
    }
    sweep_if_due(s, t);
}
