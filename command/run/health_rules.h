/*
 * health_rules.h - decides when the command of `callsign run` is checked, when it is unhealthy, and
 * how long its host then rests. It has no clock and no I/O.
 *
 * Invariants
 *   1. All times are ages of the job. The age stands still while `callsign run` is paused.
 *   2. A check that overlaps a pause cannot fail, because the command may have been paused too.
 *   3. The check and the watchdog each have a start period, which ends with their first success.
 *   4. Early checks only find the start of the work. They affect no verdict, no start period, and
 *      not the times of the regular checks.
 *
 * Threads: one. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_HEALTH_RULES_H
#define CALLSIGN_COMMAND_RUN_HEALTH_RULES_H

#include <stdbool.h>
#include <stdint.h>

struct job_watchdog_news;
struct options_health;

enum { HEALTH_RULES_STEP_MS = 100 }; /* the longest wait between calls of health_rules_advance() */

/* For each job, the caller sets the first two members, and clears the others. */
struct health_rules {
    const struct options_health *o;
    uint64_t seen_ms; /* the time of the caller's clock at which `age_ms` was right */
    uint64_t age_ms;

    bool has_passed;
    bool is_excused;     /* a failure of the running check does not count */
    unsigned failures;   /* in a row */
    uint64_t checked_ms; /* when the last check ended */
    uint64_t passed_ms;

    bool has_started;  /* an early or a regular check has passed */
    uint64_t early_ms; /* when the last early check ended */

    bool is_watched;
    bool has_pinged;
    uint64_t pinged_ms;
    uint64_t extended_ms; /* no ping is needed before this age */
};

enum health_rules_verdict {
    HEALTH_RULES_UNCHANGED,
    HEALTH_RULES_RECOVERED,
    HEALTH_RULES_FAILING, /* a failure was counted, but there are retries left */
    HEALTH_RULES_UNHEALTHY,
};

/* Updates the age. A long gap since the last call is a pause, even without `was_paused`. */
void health_rules_advance(struct health_rules *r, uint64_t now_ms, bool was_paused);

/* Returns whether a regular check is due. If so, the caller runs it, and reports its end. */
bool health_rules_begin_check(struct health_rules *r);
enum health_rules_verdict health_rules_end_check(struct health_rules *r, bool has_passed);

/* The same for an early check. */
bool health_rules_is_early_check_due(const struct health_rules *r);
void health_rules_end_early_check(struct health_rules *r, bool has_passed);

/* Takes the news of the watchdog. Returns false if a ping is overdue. */
bool health_rules_take_pings(struct health_rules *r, const struct job_watchdog_news *news);

/* Whether the job was healthy so long after its start that earlier failures no longer count. */
bool health_rules_was_stable(const struct health_rules *r);
/* Returns the rest after that many unhealthy jobs in a row, which must be at least one. */
uint64_t health_rules_rest_ms(unsigned unhealthy_jobs);

#endif
