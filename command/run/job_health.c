#include "command/run/job_health.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "command/cli_state.h"
#include "command/run/cli_notify.h"
#include "command/run/job_watchdog.h"

#define SLOW_START_HINT "if the command needs more time to start, raise --health-start-period"

static void report_unhealthy(struct job_health *h, const char *why)
{
    (void)snprintf(h->why, sizeof(h->why), "%s", why);
    cli_warn("the command is unhealthy, and must exit", why);
    cli_notify_explain(why);
}

/* Returns the advice for a check that has never passed. */
static const char *advise_on_check(enum health_outcome outcome)
{
    switch (outcome) {
    case HEALTH_TIMED_OUT:
        return "if the check needs more time, raise --health-timeout; " SLOW_START_HINT;
    case HEALTH_NOT_STARTED:
        return "the check cannot be executed; install its program, or correct its path or mode";
    case HEALTH_UNTRUSTED:
        return "the certificate is not trusted for this host; use its name and add its CA to the "
               "system, or use --health-cmd with curl --cacert";
    case HEALTH_WRONG_URL:
        return "check the scheme, host and path of the URL, and that it needs no login";
    case HEALTH_PASSED:
    case HEALTH_REDIRECTED:
    case HEALTH_FAILED:
        break;
    }
    return SLOW_START_HINT;
}

static bool is_pass(enum health_outcome outcome)
{
    return outcome == HEALTH_PASSED || outcome == HEALTH_REDIRECTED;
}

static void note_early_check(struct job_health *h, const struct checker_result *result)
{
    const bool has_passed = is_pass(result->outcome);

    health_rules_end_early_check(&h->rules, has_passed);
    if (has_passed) {
        h->passed_start_ms = h->check_start_ms;
    }
}

static void describe_check(const struct job_health *h, const char *failure,
                           char ret_why[CLI_NOTIFY_DETAIL_BYTES])
{
    (void)snprintf(ret_why, CLI_NOTIFY_DETAIL_BYTES, "the health check failed (%u of %u): %s",
                   h->rules.failures, h->o->retries, failure);
}

/* Returns false if the job is unhealthy. */
static bool judge_check(struct job_health *h, const struct checker_result *result)
{
    const bool is_redirect = result->outcome == HEALTH_REDIRECTED;
    const bool has_passed = is_pass(result->outcome);
    const enum health_rules_verdict verdict = health_rules_end_check(&h->rules, has_passed);
    char why[CLI_NOTIFY_DETAIL_BYTES];

    if (has_passed) {
        h->passed_start_ms = h->check_start_ms;
    }
    if (is_redirect && !h->has_seen_redirect) {
        h->has_seen_redirect = true;
        cli_warn("warning: the health check passes only by a redirect, which is not followed",
                 "give --health-url the address that tests the service");
    }
    describe_check(h, result->why, why);
    switch (verdict) {
    case HEALTH_RULES_UNCHANGED:
        break;
    case HEALTH_RULES_RECOVERED:
        cli_warn("the health check passes again", "");
        cli_notify_explain("");
        break;
    case HEALTH_RULES_FAILING:
        cli_warn(why, "");
        cli_notify_explain(why);
        break;
    case HEALTH_RULES_UNHEALTHY:
        report_unhealthy(h, why);
        /* The output may have a password, which each reader and each backup would get. */
        if (!h->o->publishes_output) {
            describe_check(h, result->how, h->why);
        }
        if (!h->rules.has_started) {
            cli_warn("no check has passed", advise_on_check(result->outcome));
        }
        return false;
    }
    return true;
}

/* Returns false if the job is unhealthy. */
static bool judge_pings(struct job_health *h)
{
    const struct job_watchdog_news news = job_watchdog_take();
    char why[CLI_NOTIFY_DETAIL_BYTES];

    if (news.has_ping) {
        h->pinged_ms = h->stepped_ms;
    }
    h->stepped_ms = h->rules.seen_ms;
    if (news.has_trigger) {
        report_unhealthy(h, "the command sent WATCHDOG=trigger");
        return false;
    }
    if (health_rules_take_pings(&h->rules, &news)) {
        return true;
    }
    (void)snprintf(why, sizeof(why), "the watchdog got no ping for %g s",
                   (double)news.period_ms / 1000);
    report_unhealthy(h, why);
    if (!h->rules.has_pinged) {
        cli_warn("the command has never sent WATCHDOG=1", SLOW_START_HINT);
    }
    if (!news.knows_watchdog && getenv("WATCHDOG_PID") != NULL) {
        cli_warn("a program behind a wrapper does not ping while WATCHDOG_PID names that wrapper",
                 "use exec there, or add UnsetEnvironment=WATCHDOG_PID to the unit");
    }
    return false;
}

/* Returns the kind of check that has ended, or JOB_HEALTH_IDLE if there is no result. */
static enum job_health_check take_result(struct job_health *h, struct checker_result *ret_result)
{
    const enum job_health_check check = h->check;

    if (!options_has_check(h->o) || !checker_receive(&h->checker, ret_result)) {
        return JOB_HEALTH_IDLE;
    }
    h->check = JOB_HEALTH_IDLE;
    return check;
}

static bool judge_job(struct job_health *h, bool was_paused)
{
    struct checker_result result;
    const enum job_health_check ended = take_result(h, &result);

    /* Read the clock after the result, so that any pause during that check is noticed. */
    health_rules_advance(&h->rules, clock_now_ms(), was_paused);
    if (job_health_is_broken(h)) {
        report_unhealthy(h, "the process " CHECKER_NAME " has exited");
        return false;
    }
    if (ended == JOB_HEALTH_CHECKING_EARLY) {
        note_early_check(h, &result);
    }
    if (ended == JOB_HEALTH_CHECKING && !judge_check(h, &result)) {
        return false;
    }
    return judge_pings(h);
}

static void begin_check(struct job_health *h, enum job_health_check check)
{
    h->check = check;
    h->check_start_ms = h->rules.seen_ms;
    checker_begin(&h->checker, h->token);
}

static void schedule_checks(struct job_health *h)
{
    if (h->check != JOB_HEALTH_IDLE) {
        return;
    }
    if (health_rules_begin_check(&h->rules)) {
        begin_check(h, JOB_HEALTH_CHECKING);
    } else if (health_rules_is_early_check_due(&h->rules)) {
        begin_check(h, JOB_HEALTH_CHECKING_EARLY);
    }
}

void job_health_begin(struct job_health *h, uint64_t token)
{
    h->rules = (struct health_rules){.o = h->o, .seen_ms = clock_now_ms()};
    h->token = token;
    h->stepped_ms = h->rules.seen_ms;
    job_watchdog_reset();
    cli_notify_explain("");
}

bool job_health_step(struct job_health *h, bool was_paused)
{
    if (!judge_job(h, was_paused)) {
        h->unhealthy_jobs++;
        return false;
    }
    if (health_rules_was_stable(&h->rules)) {
        h->unhealthy_jobs = 0;
    }
    if (options_has_check(h->o)) {
        schedule_checks(h);
    }
    return true;
}

bool job_health_find_proof(const struct job_health *h, uint64_t *ret_ms)
{
    uint64_t proof_ms = h->rules.seen_ms;

    if (options_has_check(h->o)) {
        if (!h->rules.has_started) {
            return false;
        }
        proof_ms = h->passed_start_ms;
    }
    if (h->rules.is_watched) {
        if (!h->rules.has_pinged) {
            return false;
        }
        proof_ms = MIN(proof_ms, h->pinged_ms);
    }
    *ret_ms = proof_ms;
    return true;
}

void job_health_end(struct job_health *h)
{
    if (h->check == JOB_HEALTH_CHECKING || h->check == JOB_HEALTH_CHECKING_EARLY) {
        h->check = JOB_HEALTH_CANCELLED;
        checker_cancel(&h->checker);
    }
}

bool job_health_is_broken(const struct job_health *h)
{
    return options_has_check(h->o) && h->checker.fd < 0;
}
