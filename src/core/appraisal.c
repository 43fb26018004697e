#include "core/appraisal.h"

#include "raft_fsm/locks/turns.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/registry/registry_singletons.h"

/* --- The work of a holder ------------------------------------------------------------ */

/* A library releases a grant in this way if its work never began. */
static bool has_declined(const struct singleton_report *report)
{
    return report->outcome == SINGLETON_STOPPED && report->has_duration && report->duration_ms == 0;
}

/* A short job can end in this way before its first poll. */
static bool has_ended_orderly(const struct singleton_holder *h)
{
    return h->loss.cause == SINGLETON_RELEASED && h->report.outcome != SINGLETON_FAILED;
}

/* Such a standby may never have got the grant. */
static bool was_silent_before_turn(const struct singleton *s, unsigned index,
                                   const struct singleton_holder *h)
{
    const bool has_acted = h->report.has_duration || h->work.passes > 0;

    if (index == 0 || h->loss.last_alive_ms == 0 || has_acted) {
        return false;
    }
    return h->loss.last_alive_ms < registry_singletons_holder(s, index - 1).end_ms;
}

enum service_work appraisal_work(const struct singleton *s, unsigned index)
{
    const struct singleton_holder h = registry_singletons_holder(s, index);
    const bool is_over = h.end_ms != 0 || h.work.finished_ms != 0;

    if (h.work.folded > 0) {
        return SERVICE_WORK_NONE; /* the gaps within its row are lost, so all its time counts */
    }
    if (h.report.has_worked || h.report.outcome == SINGLETON_SUCCEEDED) {
        return SERVICE_WORK_WORKED;
    }
    if (h.work.begun_ms != 0 && h.work.is_awaited) {
        return SERVICE_WORK_UNKNOWN; /* a sign of life only shows that it knows of its grant */
    }
    if (h.work.begun_ms != 0) {
        return SERVICE_WORK_WORKED;
    }
    if (has_declined(&h.report)) {
        return SERVICE_WORK_NONE;
    }
    if (h.work.is_awaited && has_ended_orderly(&h)) {
        return SERVICE_WORK_UNKNOWN;
    }
    if (singleton_lacks_start(&h.work)) {
        return is_over ? SERVICE_WORK_NONE : SERVICE_WORK_PENDING;
    }
    if (was_silent_before_turn(s, index, &h)) {
        return SERVICE_WORK_NONE;
    }
    return SERVICE_WORK_UNKNOWN;
}

bool appraisal_is_bad(const struct singleton *s, unsigned index)
{
    const struct singleton_holder h = registry_singletons_holder(s, index);

    return singleton_ended_badly(&h) && !turns_is_missed(s, index, &h);
}

/* --- The condition of a singleton ---------------------------------------------------- */

void appraisal_note_ticket(struct appraisal_facts *facts, const struct lock_info *ticket)
{
    if (ticket->state == LOCK_STATE_HELD) {
        facts->is_held = true;
    } else if (ticket->state == LOCK_STATE_LOST || ticket->state == LOCK_STATE_EXPIRING) {
        facts->is_blocked = true;
    }
}

/* Only a job keeps its lock after a failure on purpose. Others still end their descendants. */
static bool is_cleaning_up(const struct singleton_holder *h)
{
    const bool has_failed = h->work.finished_ms != 0 && h->report.outcome == SINGLETON_FAILED;

    return has_failed && h->work.kind != SINGLETON_JOB;
}

static enum service_condition judge_present_holder(const struct singleton *s, unsigned index)
{
    const struct singleton_holder h = registry_singletons_holder(s, index);

    if (h.loss.cause != SINGLETON_NO_CAUSE || is_cleaning_up(&h)) {
        return SERVICE_CONDITION_STOPPING;
    }
    if (h.work.finished_ms != 0) {
        return SERVICE_CONDITION_HOLDING;
    }
    if (appraisal_work(s, index) == SERVICE_WORK_PENDING) {
        return SERVICE_CONDITION_STARTING;
    }
    return SERVICE_CONDITION_RUNNING;
}

enum service_condition appraisal_condition(const struct appraisal_facts *facts)
{
    const struct singleton *s = facts->record;
    bool is_service = false;

    if (s != NULL && registry_singletons_head(s)->count > 0) {
        const unsigned index = registry_singletons_head(s)->count - 1;
        const struct singleton_holder last = registry_singletons_holder(s, index);

        if (last.end_ms == 0) {
            return judge_present_holder(s, index);
        }
        is_service = last.work.kind == SINGLETON_SERVICE;
    }
    if (facts->is_blocked) {
        return SERVICE_CONDITION_STOPPING;
    }
    if (facts->is_held && s == NULL) {
        return SERVICE_CONDITION_RUNNING;
    }
    if (facts->is_paused) {
        return SERVICE_CONDITION_PAUSED;
    }
    if (facts->has_entry) {
        return SERVICE_CONDITION_REGISTERED;
    }
    return is_service ? SERVICE_CONDITION_DOWN : SERVICE_CONDITION_FREE;
}
