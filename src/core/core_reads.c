#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/registry/registry.h"

static struct registry *registry(const struct core *c)
{
    return c->consensus.fsm.registry;
}

/* --- Looking up ------------------------------------------------------------------ */

static void look_up(struct core *c, struct service_request *r)
{
    r->staleness_ms = core_staleness_ms(c);
    /* After a start the registry is that of the last snapshot, or empty: only a leader knows how
     * much of the log is committed. */
    if ((r->consistency == SERVICE_STALE && !c->was_caught_up) || !core_has_level_for(c, r)) {
        core_answer(c, r, ERR_NOT_CAUGHT_UP);
        return;
    }
    core_kinds_serve(c, r);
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
    core_lanes_add(c, r, core_kinds_lane(r));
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
