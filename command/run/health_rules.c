#include "command/run/health_rules.h"

#include <sys/param.h>

#include "command/options/options.h"
#include "command/run/job_watchdog.h"

enum {
    PAUSE_MIN_MS = 5 * HEALTH_RULES_STEP_MS,
    /* A command that fails in its first second must not pass by a check that is always true. */
    EARLY_PAUSE_MIN_MS = 1000,
    STABLE_MS = 60000,
    REST_MIN_MS = 1000,
    REST_MAX_MS = 30000, /* the service may be down for this long after its database has returned */
};

void health_rules_advance(struct health_rules *r, uint64_t now_ms, bool was_paused)
{
    const uint64_t gap_ms = now_ms - r->seen_ms;

    r->seen_ms = now_ms;
    if (was_paused || gap_ms >= PAUSE_MIN_MS) {
        r->is_excused = true;
    } else {
        r->age_ms += gap_ms;
    }
}

bool health_rules_begin_check(struct health_rules *r)
{
    if (r->age_ms < r->checked_ms + r->o->interval_ms) {
        return false;
    }
    r->is_excused = !r->has_passed && r->age_ms < r->o->start_period_ms;
    return true;
}

enum health_rules_verdict health_rules_end_check(struct health_rules *r, bool has_passed)
{
    const bool was_failing = r->failures > 0;

    r->checked_ms = r->age_ms;
    if (has_passed) {
        r->has_passed = true;
        r->has_started = true;
        r->passed_ms = r->age_ms;
        r->failures = 0;
        return was_failing ? HEALTH_RULES_RECOVERED : HEALTH_RULES_UNCHANGED;
    }
    if (r->is_excused) {
        return HEALTH_RULES_UNCHANGED;
    }
    r->failures++;
    return r->failures < r->o->retries ? HEALTH_RULES_FAILING : HEALTH_RULES_UNHEALTHY;
}

bool health_rules_is_early_check_due(const struct health_rules *r)
{
    /* The pauses grow with the age, so even a very slow start gets few additional checks. */
    const uint64_t last_ms = MAX(r->checked_ms, r->early_ms);
    const uint64_t pause_ms = MAX(last_ms / 2, (uint64_t)EARLY_PAUSE_MIN_MS);
    const uint64_t regular_ms = r->checked_ms + r->o->interval_ms;

    if (r->has_started || r->age_ms < last_ms + pause_ms) {
        return false;
    }
    /* It gets its whole timeout: a killed check may leave a lock that fails all later ones. */
    return r->age_ms + r->o->timeout_ms <= regular_ms;
}

void health_rules_end_early_check(struct health_rules *r, bool has_passed)
{
    r->early_ms = r->age_ms;
    if (has_passed) {
        r->has_started = true;
    }
}

bool health_rules_take_pings(struct health_rules *r, const struct job_watchdog_news *news)
{
    uint64_t due_ms = r->o->start_period_ms + news->period_ms;

    r->is_watched = news->period_ms > 0;
    if (news->has_ping) {
        r->has_pinged = true;
        r->pinged_ms = r->age_ms;
        r->extended_ms = 0;
    }
    if (news->extension_ms > 0) {
        r->extended_ms = r->age_ms + news->extension_ms;
    }
    if (r->has_pinged) {
        due_ms = r->pinged_ms + news->period_ms;
    }
    return !r->is_watched || r->age_ms < MAX(due_ms, r->extended_ms);
}

bool health_rules_was_stable(const struct health_rules *r)
{
    if (options_has_check(r->o) && r->passed_ms < STABLE_MS) {
        return false;
    }
    if (r->is_watched && r->pinged_ms < STABLE_MS) {
        return false;
    }
    return r->age_ms >= STABLE_MS;
}

uint64_t health_rules_rest_ms(unsigned unhealthy_jobs)
{
    uint64_t rest_ms = REST_MIN_MS;

    for (unsigned i = 1; i < unhealthy_jobs && rest_ms < REST_MAX_MS; i++) {
        rest_ms *= 2;
    }
    return MIN(rest_ms, (uint64_t)REST_MAX_MS);
}
