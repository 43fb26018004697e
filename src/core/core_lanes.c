#include "core/core_lanes.h"

#include "base/check.h"
#include "core/core.h"
#include "core/core_internal.h"

void core_lanes_init(struct core_lanes *l)
{
    for (unsigned i = 0; i < CORE_LANES; i++) {
        list_init(&l->waiting[i]);
    }
    l->steps = 0;
}

void core_lanes_add(struct core *c, struct service_request *r, enum core_lane lane)
{
    CHECK(lane != CORE_LANE_NONE && r->lane == CORE_LANE_NONE);
    r->lane = lane;
    list_push_back(&c->lanes.waiting[lane], &r->waiter.link);
}

void core_lanes_remove(struct service_request *r)
{
    CHECK(r->lane != CORE_LANE_NONE);
    r->lane = CORE_LANE_NONE;
    list_remove(&r->waiter.link);
}

bool core_lanes_wait(const struct core_lanes *l)
{
    for (unsigned i = 0; i < CORE_LANES; i++) {
        if (!list_empty(&l->waiting[i])) {
            return true;
        }
    }
    return false;
}

/* Whether the request has timed out, or is a read whose client has disconnected. */
static bool is_abandoned(const struct core *c, const struct service_request *r)
{
    if (!service_op_reports(r->op) && c->env.now_ms(c->env.data) >= r->deadline_ms) {
        return true;
    }
    return service_op_class(r->op) == SERVICE_CLASS_READ &&
           atomic_load_explicit(&r->gone, memory_order_relaxed);
}

/* Whether to read the clock after this step. */
static bool is_due(struct core_lanes *l, enum core_lane lane)
{
    bool is_short = lane == CORE_LANE_BEAT || lane == CORE_LANE_NEW || lane == CORE_LANE_LOOKUP;

    l->steps++;
    if (is_short && l->steps < CORE_LANE_UNSEEN) {
        return false;
    }
    l->steps = 0;
    return true;
}

void core_lanes_run(struct core *c, enum core_lane lane, core_step_cb step)
{
    struct core_lanes *l = &c->lanes;
    struct list *waiting = &l->waiting[lane];
    uint64_t began_us;

    if (list_empty(waiting)) {
        return;
    }
    began_us = c->env.clock_us(c->env.data);
    do {
        struct service_request *r = LIST_ENTRY(waiting->next, struct service_request, waiter.link);

        core_lanes_remove(r);
        if (is_abandoned(c, r)) {
            core_answer(c, r, ERR_OVERLOADED);
        } else {
            step(c, r);
        }
    } while (!list_empty(waiting) &&
             !(is_due(l, lane) && c->env.clock_us(c->env.data) - began_us >= CORE_LANE_US));
}
