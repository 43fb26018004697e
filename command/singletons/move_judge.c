#include "command/singletons/move_judge.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
    SETTLE_MS = 1000,         /* a program that cannot start usually exits within this time */
    HEARTBEAT_WAIT_MS = 5000, /* a long lease must not delay a move any further */
};

/* --- The grant -------------------------------------------------------------------------------- */

/* Whether the request had no effect, and the newer holder has to be moved instead. */
static bool has_missed_holder(const struct move_former *former, const struct move_holder *newer)
{
    if (former->has_successor) {
        return false;
    }
    if (former->must_leave_host) {
        return strcmp(newer->host, former->host) == 0;
    }
    return newer->node_id == former->node_id && newer->has_passed_lock;
}

enum move_state move_judge_grant(const struct move_former *former, const struct move_item *item)
{
    const struct move_holder *newest = move_facts_newest_holder(item);

    if (newest->token > former->token) {
        return has_missed_holder(former, newest) ? MOVE_MISSED : MOVE_GRANTED;
    }
    if (move_facts_is_running(item)) {
        return MOVE_GRANTED; /* the holder is on the wanted host */
    }
    if (item->is_paused) {
        return MOVE_PAUSED;
    }
    if (item->holder.token == 0 && item->standby_count == item->drained_count) {
        return MOVE_VACANT;
    }
    return MOVE_STOPPING;
}

/* --- The start -------------------------------------------------------------------------------- */

/* A job can take a turn at the lock of a service, and inherits that kind. The record does not say
 * whether a kind is inherited, but a ticket that announces its start also gives its role. */
bool move_judge_is_own_service(const struct move_evidence *e)
{
    if (e->lease->is_shared && e->successor->is_checked) {
        return e->item->is_service;
    }
    return e->lease->is_service;
}

/* Whether a holder that should have run on has ended by itself. */
static bool has_service_quit(const struct move_evidence *e)
{
    if (e->successor->end != MOVE_END_OTHER) {
        return false;
    }
    if (e->successor->has_succeeded) {
        return move_judge_is_own_service(e);
    }
    return e->item->is_service;
}

static bool has_successor_failed(const struct move_evidence *e)
{
    const struct move_holder *successor = e->successor;

    if (successor->token == 0 || successor->is_bad) {
        return true;
    }
    return successor->work == CLI_WORK_NONE || has_service_quit(e);
}

/* A process that exits without a release leaves no trace until its lease expires. Only a heartbeat
 * shows that it has survived its start. */
static enum move_state judge_heartbeats(const struct move_evidence *e)
{
    const struct move_lease *lease = e->lease;
    const int64_t since_ms = MAX(e->successor->start_ms, e->successor->working_since_ms);
    const uint64_t age_ms = (uint64_t)llabs(e->item->now_ms - since_ms); /* clocks can step back */

    if (age_ms < SETTLE_MS) {
        return MOVE_AWAITS_HEARTBEAT;
    }
    if (lease->state == MOVE_LEASE_FORBIDDEN) {
        return MOVE_UNREADABLE;
    }
    if (lease->state == MOVE_LEASE_UNKNOWN || move_facts_is_overdue(lease)) {
        return MOVE_AWAITS_HEARTBEAT;
    }
    if (lease->silent_ms < age_ms - SETTLE_MS) {
        return MOVE_ALIVE;
    }
    if (lease->interval_ms - lease->silent_ms > HEARTBEAT_WAIT_MS) {
        return MOVE_NOT_DUE;
    }
    return MOVE_AWAITS_HEARTBEAT;
}

/* A holder that was there before the move may have died since its report. An actor reports when its
 * init has returned, but many defer the rest of their start, and can still fail in it. */
static enum move_state judge_reporter(const struct move_evidence *e)
{
    const bool is_silent = e->lease->state == MOVE_LEASE_UNKNOWN || move_facts_is_overdue(e->lease);

    if (e->is_unchanged && is_silent) {
        return MOVE_AWAITS_HEARTBEAT;
    }
    if (e->lease->is_shared && judge_heartbeats(e) == MOVE_AWAITS_HEARTBEAT) {
        return MOVE_AWAITS_HEARTBEAT;
    }
    return MOVE_WORKED;
}

bool move_judge_has_declined(const struct move_evidence *e)
{
    const struct move_holder *successor = e->successor;

    if (!e->lease->is_shared || successor->is_bad) {
        return false;
    }
    return successor->work == CLI_WORK_NONE && successor->end == MOVE_END_OTHER;
}

enum move_state move_judge_start(const struct move_evidence *e)
{
    const struct move_holder *successor = e->successor;
    const bool has_reported = successor->is_checked && successor->work == CLI_WORK_WORKED;

    if (has_successor_failed(e)) {
        return MOVE_FAILED;
    }
    if (successor->has_succeeded) {
        return MOVE_WORKED;
    }
    if (!e->item->is_recorded) {
        return MOVE_UNRECORDED;
    }
    if (successor->work == CLI_WORK_PENDING) {
        return successor->is_checked ? MOVE_AWAITS_REPORT : MOVE_AWAITS_SIGN;
    }
    if (successor->end != MOVE_END_NONE) {
        return has_reported ? MOVE_WORKED : MOVE_ENDED;
    }
    if (has_reported) {
        return judge_reporter(e);
    }
    return judge_heartbeats(e);
}

const struct move_holder *move_judge_find_late_failure(const struct move_item *item, uint64_t token,
                                                       bool is_service)
{
    const struct move_holder *ended = item->holder.is_bad ? &item->holder : &item->last_end;
    const bool should_run = item->is_service && !item->is_paused;
    const bool is_idle = item->holder.token == 0 || item->condition == CLI_CONDITION_STARTING;

    if (ended->token < token) {
        return NULL;
    }
    if (ended->is_bad) {
        return ended;
    }
    if (ended->has_succeeded && !is_service) {
        return NULL;
    }
    return should_run && is_idle ? ended : NULL;
}

bool move_judge_is_success(enum move_state state)
{
    switch (state) {
    case MOVE_WORKED:
    case MOVE_ALIVE:
    case MOVE_NOT_DUE:
    case MOVE_ENDED:
    case MOVE_UNREADABLE:
    case MOVE_UNRECORDED:
    case MOVE_NOT_AWAITED:
        return true;
    case MOVE_PLANNED:
    case MOVE_STOPPING:
    case MOVE_MISSED:
    case MOVE_PAUSED:
    case MOVE_VACANT:
    case MOVE_GRANTED:
    case MOVE_AWAITS_REPORT:
    case MOVE_AWAITS_SIGN:
    case MOVE_AWAITS_HEARTBEAT:
    case MOVE_FAILED:
        break;
    }
    return false;
}
