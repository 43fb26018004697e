#include "raft_fsm/locks/turns.h"

#include "raft_fsm/locks/singletons.h"

/* A checked holder is never awaited. Its polls are not recorded, so it may have run unnoticed. */
static bool is_unheard_waiter(const struct singleton_holder *h)
{
    const bool has_acted = singleton_report_any(&h->report) || h->work.passes > 0;

    if (!h->work.is_awaited || h->work.begun_ms != 0 || has_acted) {
        return false;
    }
    return h->loss.cause == SINGLETON_LEASE_EXPIRED && h->loss.last_alive_ms < h->start_ms;
}

bool turns_follows_success(const struct singleton *s, unsigned index,
                           const struct singleton_holder *h)
{
    if (h->work.kind != SINGLETON_JOB) {
        return false;
    }
    for (unsigned i = index; i > 0; i--) {
        const struct singleton_holder earlier = singletons_holder(s, i - 1);

        if (earlier.report.outcome == SINGLETON_SUCCEEDED) {
            return true;
        }
        if (!is_unheard_waiter(&earlier)) {
            return false;
        }
    }
    return false;
}

bool turns_is_missed(const struct singleton *s, unsigned index, const struct singleton_holder *h)
{
    return is_unheard_waiter(h) && turns_follows_success(s, index, h);
}

bool turns_is_skipped(const struct singleton_holder *h)
{
    const struct singleton_report *report = &h->report;

    if (report->outcome != SINGLETON_STOPPED || !report->has_duration || report->duration_ms != 0) {
        return false;
    }
    return singleton_text_begins_with(report->reason, "skipped:");
}
