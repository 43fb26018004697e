/*
 * The waits of a drill, and its verdict.
 *
 * A slow recovery is the program's fault only if the machine and the cluster were fast enough. Time
 * counts as starved if a round was slow, or if a probe got too little CPU or could not write.
 */
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/clock.h"
#include "command/drill/drill_internal.h"

enum {
    OBSERVE_MS = 100,
    ROUND_SLOW_MS = 500,
    PROBE_MS = 3000,
    PROBE_CPU_MS = 40, /* more than the advantage that the scheduler gives a waking process */
    PROBE_SLOWDOWN_MAX = 6,
    PROBE_WRITE_MS = 1500,
    WITHIN_DEFAULT_MS = 30000,
    WITHIN_SPARE_MS = 10000,
};

static uint64_t cpu_time_ms(void)
{
    struct timespec used = {0};

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000 + (uint64_t)used.tv_nsec / 1000000;
}

/* A process that mostly sleeps runs on time even on an overloaded machine, so this computes. */
static bool has_cpu(void)
{
    const uint64_t deadline_ms = clock_now_ms() + (uint64_t)PROBE_CPU_MS * PROBE_SLOWDOWN_MAX;
    const uint64_t wanted_ms = cpu_time_ms() + PROBE_CPU_MS;

    while (clock_now_ms() < deadline_ms) {
        if (cpu_time_ms() >= wanted_ms) {
            return true;
        }
    }
    return false;
}

/* Detects a slow or full disk, in an environment that the program does not see. */
static bool can_write(const struct drill *d)
{
    const struct callsign_value_change change = {
        .env_id = ~d->o.env_id, .key = "drill", .bytes = "", .timeout_ms = PROBE_WRITE_MS};
    struct callsign_answer answer;

    return d->is_outage || callsign_value_set(d->s->client, &change, &answer) == CALLSIGN_DONE;
}

static bool is_machine_fast(const struct drill *d)
{
    return has_cpu() && can_write(d);
}

/* --- The verdict -------------------------------------------------------------------- */

void drill_give_up(struct drill *d, const char *format, ...)
{
    va_list args;

    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    d->verdict = DRILL_NO_VERDICT;
    va_start(args, format);
    (void)vsnprintf(d->finding.message, sizeof(d->finding.message), format, args);
    va_end(args);
}

bool drill_was_starved(const struct drill *d)
{
    return d->starved_ms > (clock_now_ms() - d->expected_ms) / 4;
}

static bool depends_on_time(enum judge_rule rule)
{
    switch (rule) {
    case JUDGE_NO_RULE:
    case JUDGE_OVERLAP:
    case JUDGE_POSITION:
    case JUDGE_EXIT:
    case JUDGE_REMOVAL:
        return false;
    case JUDGE_ZOMBIE:
    case JUDGE_STALL:
    case JUDGE_VIEW:
    case JUDGE_STOP:
    case JUDGE_ORPHAN:
        break;
    }
    return true;
}

/* Whether a correct program may have broken the rule, because it ran too slowly. */
static bool is_excused(const struct drill *d, enum judge_rule rule)
{
    if (!depends_on_time(rule)) {
        return false;
    }
    if (drill_was_starved(d)) {
        return true;
    }
    for (int attempt = 0; attempt < 2; attempt++) {
        if (is_machine_fast(d)) {
            return false;
        }
    }
    return true;
}

void drill_convict(struct drill *d, const struct drill_name *name,
                   const struct judge_finding *finding)
{
    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    if (is_excused(d, finding->rule)) {
        drill_give_up(d, "the machine is overloaded, which may explain this: %s", finding->message);
        return;
    }
    d->verdict = DRILL_FAILED;
    d->finding = *finding;
    d->accused = name;
}

/* Cites the last step, and for the rule "view" what the instances have seen. */
static void cite_last_lines(const struct drill_name *lock, struct judge_finding *finding)
{
    const struct judge_term *newest = judge_newest(&lock->judge);

    for (unsigned i = 0; finding->rule == JUDGE_VIEW && i < DRILL_INSTANCES; i++) {
        judge_cite(finding, &lock->sees[i]);
    }
    if (newest != NULL && finding->rule != JUDGE_EXIT) {
        judge_cite(finding, &newest->last_work);
    }
}

void drill_fail(struct drill *d, enum judge_rule rule, const char *format, ...)
{
    struct judge_finding finding = {.rule = rule};
    va_list args;

    va_start(args, format);
    (void)vsnprintf(finding.message, sizeof(finding.message), format, args);
    va_end(args);
    if (rule == JUDGE_STALL) {
        drill_check_ports(d, d->expected_ms);
    }
    if (d->lock != NULL) {
        cite_last_lines(d->lock, &finding);
    }
    drill_convict(d, d->lock, &finding);
}

void drill_take_findings(struct drill *d)
{
    for (unsigned i = 0; i < d->names_count; i++) {
        const struct drill_name *name = d->names[i];

        if (name->is_registered && name->judge.finding.rule != JUDGE_NO_RULE) {
            drill_convict(d, name, &name->judge.finding);
        }
    }
}

/* --- Waits -------------------------------------------------------------------------- */

static void run_round(struct drill *d)
{
    const uint64_t last_ms = d->round_ms;

    if (!sandbox_wait(d->s, UINT64_MAX, "")) {
        drill_give_up(d, "the drill was interrupted");
        return;
    }
    if (!d->is_outage && clock_now_ms() >= d->observed_ms + OBSERVE_MS) {
        drill_observe(d);
        d->observed_ms = clock_now_ms();
    }
    d->round++;
    d->round_ms = clock_now_ms();
    d->is_round_slow = d->round_ms - last_ms >= ROUND_SLOW_MS;
    if (d->is_round_slow) {
        d->starved_ms += d->round_ms - last_ms;
    }
    for (unsigned i = 0; i < DRILL_INSTANCES; i++) {
        drill_follow(d, i);
        drill_check_removals(d, i);
    }
    drill_take_findings(d);
}

bool drill_until(struct drill *d, drill_condition_cb holds, const void *data, uint64_t ms)
{
    const uint64_t deadline_ms = clock_now_ms() + ms;

    while (d->verdict == DRILL_RUNNING) {
        if (holds != NULL && holds(d, data)) {
            return true;
        }
        if (d->round_ms >= deadline_ms) {
            break;
        }
        run_round(d);
    }
    return false;
}

void drill_pass_time(struct drill *d, uint64_t ms)
{
    (void)drill_until(d, NULL, NULL, ms);
}

/* After an outage, the cluster begins all leases again, so a recovery can take two of them. */
uint64_t drill_within_ms(const struct drill *d)
{
    if (d->o.within_ms != 0) {
        return d->o.within_ms;
    }
    return MAX((uint64_t)WITHIN_DEFAULT_MS, UINT64_C(2) * d->ttl_ms + WITHIN_SPARE_MS);
}

bool drill_expect(struct drill *d, drill_condition_cb holds, const void *data)
{
    d->expected_ms = clock_now_ms();
    d->round_ms = d->expected_ms;
    d->starved_ms = 0;
    while (d->round_ms < d->expected_ms + drill_within_ms(d)) {
        const uint64_t left_ms = d->expected_ms + drill_within_ms(d) - d->round_ms;

        if (drill_until(d, holds, data, MIN(left_ms, (uint64_t)PROBE_MS))) {
            return true;
        }
        if (d->verdict != DRILL_RUNNING) {
            break;
        }
        if (!is_machine_fast(d)) {
            d->starved_ms += PROBE_MS;
        }
    }
    return false;
}
