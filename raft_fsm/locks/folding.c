#include "raft_fsm/locks/folding.h"

#include "raft_fsm/locks/singletons.h"

enum {
    SHORT_MS = 2 * 60 * 1000, /* includes the usual timeouts of a connection at the start */
    SERIES_ROWS_MAX = 5,
};

static bool is_short_failure(const struct singleton_holder *h)
{
    const enum singleton_cause cause = h->loss.cause;
    /* A supervisor of lunatic restarts a crashed child by replacing its entry. */
    const bool is_own_end = cause == SINGLETON_REPLACED || cause == SINGLETON_RELEASED ||
                            cause == SINGLETON_LEASE_EXPIRED || cause == SINGLETON_NEW_INCARNATION;

    if (!is_own_end || !singleton_ended_badly(h) || h->held_before) {
        return false;
    }
    if (h->work.is_checked && h->work.begun_ms == 0) {
        return true;
    }
    return h->end_ms >= h->start_ms && h->end_ms - h->start_ms <= SHORT_MS;
}

static bool is_same_failure(const struct singleton_holder *a, const struct singleton_holder *b)
{
    return a->loss.cause == b->loss.cause && a->report.outcome == b->report.outcome &&
           singleton_text_equals(a->report.reason, b->report.reason);
}

static struct singleton_holder merge_holders(const struct singleton_holder *earlier,
                                             const struct singleton_holder *later)
{
    struct singleton_holder merged = *later;
    struct singleton_work *w = &merged.work;

    w->folded = earlier->work.folded + 1;
    w->first_start_ms = earlier->start_ms;
    if (earlier->work.folded > 0) {
        w->first_start_ms = earlier->work.first_start_ms;
    }
    w->has_several_hosts =
        earlier->work.has_several_hosts || !singleton_text_equals(earlier->host, later->host);
    w->has_several_reasons = earlier->work.has_several_reasons || !is_same_failure(earlier, later);
    return merged;
}

void folding_apply(struct singletons *t, struct singleton *s)
{
    struct singleton_holder series[SERIES_ROWS_MAX + 1]; /* the newest first */
    unsigned rows = 0;
    bool is_repeated;

    while (rows <= SERIES_ROWS_MAX && rows < s->head.count) {
        series[rows] = singletons_holder(s, s->head.count - 1 - rows);
        if (!is_short_failure(&series[rows])) {
            break;
        }
        rows++;
    }
    if (rows < 3 || series[1].work.folded == UINT32_MAX) {
        return;
    }
    is_repeated =
        is_same_failure(&series[0], &series[1]) && is_same_failure(&series[1], &series[2]);
    if (is_repeated || rows > SERIES_ROWS_MAX) {
        const struct singleton_holder merged = merge_holders(&series[1], &series[0]);

        singletons_fold(t, s, &merged);
    }
}
