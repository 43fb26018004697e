#include "raft_fsm/locks/turns.h"

#include "raft_fsm/locks/singletons.h"

static bool is_unheard_waiter(const struct singleton_holder *h,
                              const struct singleton_holder *predecessor)
{
    /* A checked holder is never awaited, so only the time of its grant shows that it has waited. */
    const bool has_waited = h->work.is_awaited || h->start_ms == predecessor->end_ms;
    const bool has_acted = singleton_report_any(&h->report) || h->work.passes > 0;

    if (!has_waited || has_acted || !singleton_lacks_start(&h->work)) {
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
        struct singleton_holder predecessor;

        if (earlier.report.outcome == SINGLETON_SUCCEEDED) {
            return true;
        }
        if (i == 1) {
            return false;
        }
        predecessor = singletons_holder(s, i - 2);
        if (!is_unheard_waiter(&earlier, &predecessor)) {
            return false;
        }
    }
    return false;
}

bool turns_is_missed(const struct singleton *s, unsigned index, const struct singleton_holder *h)
{
    struct singleton_holder predecessor;

    if (!turns_follows_success(s, index, h)) {
        return false;
    }
    predecessor = singletons_holder(s, index - 1);
    return is_unheard_waiter(h, &predecessor);
}
