#include "core/gap.h"

#include <sys/param.h>

#include "core/appraisal.h"
#include "raft_fsm/commands/command_restore.h"
#include "raft_fsm/registry/registry_singletons.h"

/* The clocks of a holder and the leader may differ by this much, plus this part of the time. */
enum { DRIFT_MIN_MS = 1000, DRIFT_PART = 1000 };

/* Only a report makes a release evidence of work. A holder that has stopped during an outage of the
 * cluster releases its lock afterwards, and without a report that looks like an orderly end. */
static bool has_reported_release(const struct singleton_holder *h)
{
    const enum singleton_cause cause = h->loss.cause;
    const bool is_release =
        cause == SINGLETON_RELEASED || cause == SINGLETON_MOVED || cause == SINGLETON_PAUSED;

    return is_release && singleton_report_any(&h->report);
}

/* Whether `callsign run` has found a hang, and has not said when it began. Release 0.9.0 does not,
 * and only its reason shows the hang. */
static bool has_untimed_hang(const struct singleton_report *report)
{
    if (report->has_worked) {
        return false;
    }
    return singleton_text_begins_with(report->reason, "the health check failed") ||
           singleton_text_begins_with(report->reason, "the watchdog got no ping");
}

/* Whether the time of the holder at `index` is a part of the next gap. */
static bool may_be_idle(const struct singleton *s, unsigned index)
{
    const enum service_work work = appraisal_work(s, index);

    return work == SERVICE_WORK_PENDING || work == SERVICE_WORK_NONE;
}

/* Finds until when a former holder is known to have worked. False if that is unknown. */
static bool find_end_of_work(const struct singleton_holder *h, uint64_t *ret_ms)
{
    const struct singleton_report *report = &h->report;
    const bool is_timed = report->has_duration && !h->held_before;
    uint64_t end_ms = h->end_ms;

    if (has_untimed_hang(report) || (report->has_worked && !is_timed)) {
        return false;
    }
    if (h->loss.last_alive_ms != 0) {
        end_ms = h->loss.last_alive_ms;
    } else if (!has_reported_release(h) && !is_timed && h->work.finished_ms == 0) {
        return false; /* it may have died long before its end */
    }
    if (h->work.finished_ms != 0) {
        end_ms = MIN(end_ms, h->work.finished_ms);
    }
    /* After a hang or an outage of the cluster, the release arrives long after the last work. */
    if (is_timed && h->start_ms < end_ms) {
        const uint64_t worked_ms = report->has_worked ? report->worked_ms : report->duration_ms;

        end_ms = h->start_ms + MIN(worked_ms, end_ms - h->start_ms);
    }
    /* No work lasts until an expiry. The duration includes a freeze, as with `run` of 0.9.0. */
    if (h->loss.cause == SINGLETON_LEASE_EXPIRED && end_ms == h->end_ms) {
        return false;
    }
    *ret_ms = end_ms;
    return true;
}

/* Whether the clock has stepped back while `h` had the lock, so that its times do not compare. */
static bool has_clock_stepped(const struct singleton_holder *h)
{
    const uint64_t held_ms = h->end_ms - h->start_ms;
    const uint64_t drift_ms = DRIFT_MIN_MS + held_ms / DRIFT_PART;

    if (h->end_ms < h->start_ms) {
        return true;
    }
    /* Other holders can outlive the end of their row, or precede its start. */
    if (h->held_before || !has_reported_release(h) || h->loss.last_alive_ms != 0) {
        return false;
    }
    return h->report.has_worked && h->report.duration_ms > held_ms + drift_ms;
}

/* Whether a restore has ended `h`, or has come before the next grant, which has `next_token`. Only
 * the jump of the revision shows the second case. */
static bool precedes_restore(const struct singleton_holder *h, uint64_t next_token)
{
    const uint64_t last_revision = MAX(h->token, h->loss.revision);

    if (h->loss.cause == SINGLETON_RESTORE) {
        return true;
    }
    return next_token > last_revision + RESTORE_REVISIONS / 2;
}

/* Finds the last known work before the holder at `index`. False if there is none. */
static bool find_last_work(const struct singleton *s, unsigned index, uint64_t *ret_ms)
{
    for (unsigned i = index; i > 0; i--) {
        const struct singleton_holder h = registry_singletons_holder(s, i - 1);
        const uint64_t next_token = registry_singletons_holder(s, i).token;

        /* After a restore, the successor waits for its ttl before it works. */
        if (precedes_restore(&h, next_token) || has_clock_stepped(&h)) {
            return false;
        }
        if (!may_be_idle(s, i - 1)) {
            return find_end_of_work(&h, ret_ms);
        }
    }
    return false;
}

struct service_gap gap_before(const struct singleton *s, unsigned index)
{
    const struct singleton_holder h = registry_singletons_holder(s, index);
    const struct service_gap unknown = {.is_known = false};
    uint64_t until_ms = h.start_ms;
    uint64_t from_ms;

    if (h.work.is_checked || h.work.begun_ms != 0) {
        until_ms = h.work.begun_ms;
    }
    if (until_ms == 0 || h.held_before || may_be_idle(s, index)) {
        return unknown;
    }
    if (!find_last_work(s, index, &from_ms)) {
        return unknown;
    }
    if (h.start_ms < from_ms || until_ms < h.start_ms) {
        return unknown; /* the clock has stepped back */
    }
    return (struct service_gap){.is_known = true, .ms = until_ms - from_ms};
}
