/* Follows a move to its end: first the grant, and then the start of the direct successor. */
#include <stdio.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "command/singletons/cli_move.h"
#include "command/singletons/move_plan.h"

static void take_new_holder(struct move *m, const struct move_holder *holder)
{
    m->new_token = holder->token;
    m->new_node_id = holder->node_id;
    (void)snprintf(m->to, sizeof(m->to), "%s", holder->host);
}

/* --- The grant -------------------------------------------------------------------------------- */

static bool has_lock_passed(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                            unsigned index)
{
    struct move *m = (struct move *)h;
    const struct move_former former = {.token = h->token,
                                       .node_id = m->node_id,
                                       .host = m->from,
                                       .must_leave_host = r->o->host != NULL,
                                       .has_successor = m->has_choice};
    struct move_item item;

    move_facts_read_item(doc, index, &item);
    m->state = move_judge_grant(&former, &item);
    take_new_holder(m, move_facts_newest_holder(&item));
    if (m->state == MOVE_GRANTED) {
        m->is_unchanged = m->new_token <= h->token;
    } else if (m->state == MOVE_MISSED) {
        handover_refuse(r, "holder_restarts", "the holder on %s keeps restarting", m->from);
    } else if (m->state == MOVE_PAUSED) {
        handover_refuse(r, "name_paused", "%s", item.pause);
    } else if (m->state == MOVE_VACANT) {
        handover_refuse(r, "no_holder",
                        "the holder has stopped, but all standbys have left meanwhile%s, so the "
                        "singleton runs nowhere",
                        item.drained_count > 0 ? " or are drained" : "");
    }
    return m->state != MOVE_STOPPING;
}

void move_await_grant(struct cli_state *r, struct move *m, uint64_t until_ms)
{
    handover_await(r, &m->handover, until_ms, has_lock_passed);
}

/* --- The start -------------------------------------------------------------------------------- */

static void take_gap(struct move *m, const struct move_holder *successor,
                     const struct json_doc *history)
{
    const bool lacks_work = successor->work == CLI_WORK_PENDING || successor->work == CLI_WORK_NONE;
    const int64_t asked_ms = move_facts_find_request(history, successor->start_ms);

    m->gap = MOVE_GAP_UNKNOWN;
    if (m->is_unchanged || lacks_work) {
        return;
    }
    if (successor->has_gap) {
        m->gap = MOVE_GAP_MEASURED;
        m->gap_ms = successor->gap_ms;
    } else if (asked_ms != 0 && asked_ms >= m->former_start_ms) {
        /* The former holder has not reported when its work stopped. */
        m->gap = MOVE_GAP_SINCE_REQUEST;
        m->gap_ms = (uint64_t)(MAX(successor->start_ms, successor->working_since_ms) - asked_ms);
    }
}

/* The lock may have moved again between two polls, so the successor comes from the history. */
static bool fetch_successor(struct cli_state *r, struct move *m, const struct move_item *item,
                            struct move_holder *ret_successor)
{
    const struct handover *h = &m->handover;
    const uint64_t token_min = m->is_unchanged ? h->token : MAX(h->token, m->declined_token) + 1;
    struct cli_body history;
    const bool is_read = handover_fetch_history(r, h->env_id, h->name, &history);

    if (is_read) {
        if (!move_facts_find_row(&history.doc, token_min, ret_successor)) {
            *ret_successor = item->holder;
        }
        take_new_holder(m, ret_successor);
        take_gap(m, ret_successor, &history.doc);
    }
    cli_free_body(&history);
    return is_read;
}

/* The silence of a lease that was read a moment ago may have lasted until now. */
static struct move_lease fetch_lease(const struct cli_state *r, struct move_nodes *known,
                                     uint64_t node_id)
{
    const struct move_node *node = move_read_node(r, known, node_id);
    struct move_lease lease = node->lease;

    lease.silent_ms += clock_now_ms() - node->read_ms;
    return lease;
}

static const char *describe_place(const struct move_item *item)
{
    switch (item->condition) {
    case CLI_CONDITION_STARTING:
        return "is starting on ";
    case CLI_CONDITION_RUNNING:
        return "runs on ";
    case CLI_CONDITION_HOLDING:
        return "has ended, and holds its lock on ";
    case CLI_CONDITION_STOPPING:
        return "is stopping on ";
    case CLI_CONDITION_PAUSED:
        return "is paused";
    case CLI_CONDITION_FREE:
    case CLI_CONDITION_DOWN:
    case CLI_CONDITION_REGISTERED:
    case CLI_CONDITION_UNKNOWN:
        break;
    }
    return item->holder.token != 0 ? "is held on " : "runs nowhere";
}

/* Says why, and where the singleton is now. */
static void refuse_successor(struct cli_state *r, const struct move_holder *successor,
                             const struct move_item *item)
{
    const char *why = successor->summary[0] != '\0' ? successor->summary : "its record is gone";

    handover_refuse(r, "successor_failed",
                    "the successor does not work (%s); the singleton now %s%s", why,
                    describe_place(item), item->holder.host);
}

/* Whether the holder in `item` has followed `declined`, and is in a place that the move accepts. */
static bool has_substitute(const struct options *o, const struct move *m,
                           const struct move_holder *declined, const struct move_item *item)
{
    const struct move_holder *next = &item->holder;
    const bool needs_target = o->command != OPTIONS_DRAIN; /* a drain only has to empty its host */
    const struct move_terms terms = {.from = o->host, .to = needs_target ? o->to : NULL};

    if (m->is_unchanged || next->token <= declined->token || next->node_id == m->node_id) {
        return false;
    }
    return move_plan_accepts_host(&terms, next->host);
}

/* Updates the state. Returns false, and leaves it unchanged, if the cluster cannot be read. */
static bool poll_successor(struct cli_state *r, struct move *m, struct move_nodes *known)
{
    struct move_item item;
    struct move_holder successor;
    struct move_lease lease = {.state = MOVE_LEASE_UNKNOWN};
    const struct move_evidence evidence = {
        .item = &item, .successor = &successor, .lease = &lease, .is_unchanged = m->is_unchanged};
    enum move_state state;

    if (!move_fetch_item(r, m, &item)) {
        return false;
    }
    if (!fetch_successor(r, m, &item, &successor)) {
        return false;
    }
    if (successor.token != 0) {
        lease = fetch_lease(r, known, successor.node_id);
    }
    m->is_service = move_judge_is_own_service(&evidence);
    state = move_judge_start(&evidence);
    if (state == MOVE_FAILED) {
        /* The item is older than the history, and may not show that end yet. */
        if (!move_fetch_item(r, m, &item)) {
            return false;
        }
        if (move_judge_has_declined(&evidence) && has_substitute(r->o, m, &successor, &item)) {
            m->declined_token = successor.token;
            take_new_holder(m, &item.holder);
            state = MOVE_AWAITS_REPORT;
        } else {
            refuse_successor(r, &successor, &item);
        }
    }
    m->state = state;
    return true;
}

static void describe_start(const struct move *m, char ret_why[CALLSIGN_MESSAGE_MAX])
{
    const char *lack = "its next heartbeat has not arrived";

    if (m->state == MOVE_AWAITS_REPORT) {
        lack = "has not reported the start of its work";
    } else if (m->state == MOVE_AWAITS_SIGN) {
        lack = "has shown no sign of life";
    }
    (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX, "%s has the lock, but %s yet", m->to, lack);
}

struct move_limits move_begin_limits(const struct options *o, uint64_t until_ms)
{
    struct move_limits limits = {.outage_ms = until_ms, .start_ms = UINT64_MAX};

    if (o->has_start_wait) {
        limits.start_ms = clock_now_ms() + o->start_wait_ms;
    }
    return limits;
}

bool move_await_start(struct cli_state *r, struct move *m, struct move_nodes *known,
                      const struct move_limits *limits)
{
    const bool skips_wait = r->o->has_start_wait && r->o->start_wait_ms == 0;
    struct handover_pace pace;
    char why[CALLSIGN_MESSAGE_MAX];

    handover_pace_init(&pace);
    for (;;) {
        const bool is_read = poll_successor(r, m, known);
        uint64_t until_ms = limits->start_ms;

        if (m->state == MOVE_FAILED || move_judge_is_success(m->state)) {
            return true;
        }
        if (is_read && skips_wait) {
            m->state = MOVE_NOT_AWAITED;
            return true;
        }
        if (is_read) {
            describe_start(m, why);
        } else {
            handover_describe_outage(r, why);
            until_ms = MIN(until_ms, limits->outage_ms);
        }
        if (r->answer.result == CALLSIGN_INVALID || clock_now_ms() >= until_ms) {
            (void)call_finish(&r->answer, CALLSIGN_UNKNOWN, "not_finished", why);
            return is_read;
        }
        handover_pace_sleep(&pace, &m->handover, why);
    }
}

void move_check_again(struct cli_state *r, struct move *m, const struct move_item *item)
{
    const struct move_holder *failed =
        move_judge_find_late_failure(item, m->new_token, m->is_service);

    if (failed != NULL) {
        m->state = MOVE_FAILED;
        refuse_successor(r, failed, item);
    }
}
