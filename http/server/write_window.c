#include "http/server/write_window.h"

#include <sys/param.h>

#include "raft_fsm/commands/command.h"

enum {
    OPERATION_COST = 128,
    PREFIXES_COST = 8 << 10,
    COST_MIN = 2 << 10, /* the limit of connections is enough for smaller writes */
    WINDOW_MIN = 64 << 10,
    WIDENING_MAX = 2 << 20,
    STEP_DIVISOR = 4, /* the window changes by up to a quarter in each round trip */
    SLOWDOWN_MAX = 4, /* it narrows if a write takes longer than this factor and the slack allow */
    SLACK_US = 2000,
    /* Enough for the 64 writes that a Go client has in flight, with the guards of their batches. */
    CHECKPOINTS_COST_MAX = 64 * (COST_MIN + OPERATION_COST),
};

size_t write_window_cost(const struct command *c)
{
    size_t cost;

    if (!command_is_batch(c->op)) {
        return 0;
    }
    cost = c->ops.len + (size_t)c->ops.count * OPERATION_COST;
    if (command_has_prefixes(c)) {
        cost += PREFIXES_COST;
    }
    return cost < COST_MIN ? 0 : cost;
}

bool write_window_is_open(const struct write_window *w)
{
    return w->used < WINDOW_MIN + w->widening;
}

void write_window_enter(struct write_window *w, size_t cost)
{
    w->used += cost;
}

void write_window_leave(struct write_window *w, size_t cost, uint64_t duration_us)
{
    const size_t step = cost / STEP_DIVISOR;

    w->used -= cost;
    if (w->widening == 0 || duration_us < w->least_us) {
        w->least_us = duration_us;
    }
    if (duration_us <= SLOWDOWN_MAX * w->least_us + SLACK_US) {
        w->widening = MIN(w->widening + step, (size_t)WIDENING_MAX);
    } else {
        w->widening -= MIN(step, w->widening);
    }
}

bool write_window_takes_checkpoints(const struct write_window *w, const struct command *c)
{
    const size_t cost = write_window_cost(c);

    if (command_has_prefixes(c)) {
        return false;
    }
    if (cost >= (size_t)c->ops.count * COST_MIN) {
        return false;
    }
    return w->checkpoints + cost <= CHECKPOINTS_COST_MAX;
}

void write_window_enter_checkpoints(struct write_window *w, size_t cost)
{
    w->checkpoints += cost;
}

void write_window_leave_checkpoints(struct write_window *w, size_t cost)
{
    w->checkpoints -= cost;
}
