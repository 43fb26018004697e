#include "model_reports.h"

#include <sys/param.h>

#include "model.h"
#include "world.h"

enum { SHORT_FAILURE_MS = 120000, UNEQUAL_ROWS_MAX = 5 };

/* --- Results ------------------------------------------------------------------------ */

static bool has_lost_lease(const struct model_holder *m)
{
    return m->loss.cause == SINGLETON_LEASE_EXPIRED || m->loss.cause == SINGLETON_NEW_INCARNATION;
}

static bool is_bad(const struct model_holder *m)
{
    const bool has_vanished = has_lost_lease(m) || m->loss.last_alive_ms != 0;

    return m->report.outcome == SINGLETON_FAILED || (has_vanished && m->finished_ms == 0);
}

/* Returns 0 if the holder has neither succeeded nor failed. */
static uint64_t time_of_result(const struct model_holder *m)
{
    if (m->report.outcome != SINGLETON_SUCCEEDED && !is_bad(m)) {
        return 0;
    }
    return m->finished_ms != 0 ? m->finished_ms : m->end_ms;
}

static bool is_unheard(const struct model_holder *m)
{
    const bool has_acted =
        m->begun_ms != 0 || m->passes > 0 || model_singletons_is_given(&m->report);
    const bool was_silent =
        m->loss.cause == SINGLETON_LEASE_EXPIRED && m->loss.last_alive_ms < m->start_ms;

    return m->is_awaited && was_silent && !has_acted;
}

bool model_reports_follows_success(const struct history *h, const struct model_singleton *s,
                                   const struct model_holder *m)
{
    bool follows = false;

    for (const struct model_holder *earlier = s->holders; earlier < m; earlier++) {
        follows =
            earlier->report.outcome == SINGLETON_SUCCEEDED || (follows && is_unheard(earlier));
    }
    return follows && m->kind == SINGLETON_JOB && h->singletons.has_missed_turns;
}

static bool has_missed_turn(const struct history *h, const struct model_singleton *s,
                            const struct model_holder *m)
{
    return model_reports_follows_success(h, s, m) && is_unheard(m);
}

void model_reports_note_result(struct history *h, struct model_singleton *s,
                               const struct model_holder *m)
{
    const bool is_success = m->report.outcome == SINGLETON_SUCCEEDED;
    const struct model_holder *newest = &s->holders[s->count - 1];
    const uint64_t time_ms = time_of_result(m);
    uint64_t *same_ms = is_success ? &s->last_success_ms : &s->last_failure_ms;
    uint64_t *opposite_ms = is_success ? &s->last_failure_ms : &s->last_success_ms;

    if (time_ms == 0 || has_missed_turn(h, s, m)) {
        return;
    }
    while (time_of_result(newest) == 0) {
        newest--;
    }
    if (newest != m) {
        h->world->seen[SEEN_RESULT_OVERTAKEN]++;
        if (*same_ms < time_ms && *same_ms < *opposite_ms) {
            *same_ms = MIN(time_ms, *opposite_ms - 1);
        }
        return;
    }
    *same_ms = time_ms;
    if (*opposite_ms >= time_ms) {
        h->world->seen[SEEN_RESULT_MOVED_BACK]++;
        *opposite_ms = time_ms - 1;
    }
}

/* --- Reports ------------------------------------------------------------------------ */

/* Returns the holder that sent `c`, if it has no end and has not reported one. */
static struct model_holder *find_reporter(struct model_singleton *s, const struct command *c)
{
    for (unsigned i = 0; i < s->count; i++) {
        struct model_holder *m = &s->holders[i];
        const bool is_over = m->end_ms != 0 || model_singletons_is_given(&m->report);

        if (m->token == c->if_revision && m->node_id == c->node_id && !is_over) {
            return m;
        }
    }
    return NULL;
}

uint64_t model_reports_apply(struct history *h, const struct command *c)
{
    const size_t name = model_name(h, c);
    const bool begins = h->singletons.report.outcome == SINGLETON_NO_OUTCOME;
    struct model_singleton *s = &h->names[name].singleton;
    struct model_holder *m = find_reporter(s, c);

    if (m == NULL || (begins && m->begun_ms != 0)) {
        h->world->seen[SEEN_REPORT_IGNORED]++;
        return 0;
    }
    if (begins) {
        h->world->seen[SEEN_WORK_BEGUN]++;
        m->begun_ms = h->singletons.time_ms;
        return 1;
    }
    h->world->seen[SEEN_WORK_FINISHED]++;
    m->finished_ms = h->singletons.time_ms;
    m->report = h->singletons.report;
    model_reports_note_result(h, s, m);
    return 1;
}

/* --- Folding ------------------------------------------------------------------------ */

static bool has_failed_soon(const struct model_holder *m)
{
    const bool is_brief = m->start_ms <= m->end_ms && m->end_ms <= m->start_ms + SHORT_FAILURE_MS;
    const bool has_never_worked = m->is_checked && m->begun_ms == 0;

    if (m->loss.cause != SINGLETON_RELEASED && m->loss.cause != SINGLETON_REPLACED &&
        !has_lost_lease(m)) {
        return false;
    }
    return is_bad(m) && !m->held_before && (is_brief || has_never_worked);
}

static bool have_ended_alike(const struct model_holder *a, const struct model_holder *b)
{
    return a->loss.cause == b->loss.cause && a->report.outcome == b->report.outcome &&
           a->report.reason == b->report.reason;
}

void model_reports_fold(struct history *h, struct model_singleton *s)
{
    struct model_holder last = s->holders[s->count - 1];
    unsigned series = 0, equal = 0;
    struct model_holder *row;

    if (has_missed_turn(h, s, &s->holders[s->count - 1])) {
        return;
    }
    for (unsigned i = 0; i < s->count; i++) {
        const struct model_holder *m = &s->holders[i];

        series = has_failed_soon(m) ? series + 1 : 0;
        equal = series > 0 && have_ended_alike(m, &last) ? equal + 1 : 0;
    }
    if (equal <= 2 && series <= UNEQUAL_ROWS_MAX) {
        return;
    }
    s->count--;
    row = &s->holders[s->count - 1];
    last.folded = row->folded + 1;
    last.first_start_ms = row->folded > 0 ? row->first_start_ms : row->start_ms;
    last.has_several_hosts = row->has_several_hosts || row->host != last.host;
    last.has_several_reasons = row->has_several_reasons || equal == 1;
    *row = last;
    h->world->seen[SEEN_FOLDED]++;
    h->world->seen[SEEN_FOLDED_HOSTS] += last.has_several_hosts;
    h->world->seen[SEEN_FOLDED_REASONS] += last.has_several_reasons;
}
