#include "command/run/job_rest.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "command/cli_state.h"
#include "command/run/job_ending.h"

enum {
    JOB_WAIT_MS = 60000,
    SHORT_WAIT_MS = 5000,
    ANNOUNCE_AFTER_MS = 1000,
    SURVEY_INTERVAL_MS = 100,
};

static bool is_main_process; /* of a container or a unit, whose other processes end with it */

void job_rest_prepare(void)
{
    /* After `callsign run ... &`, process 1 may have adopted this one from another session. */
    const bool is_adopted = getsid(0) > 1 && getsid(0) != getpid();
    const bool is_child_of_init = getppid() == 1 && !is_adopted;
    /* The systemd of a user is not process 1. */
    const char *of_unit = getenv("SYSTEMD_EXEC_PID");
    const bool is_unit = of_unit != NULL && strtol(of_unit, NULL, 10) == getpid();

    is_main_process = getpid() == 1 || is_child_of_init || is_unit;
}

static bool may_leave(const struct job_rest *r)
{
    return r->o->role == CALLSIGN_ROLE_JOB && !r->o->stops_leftovers && !is_main_process;
}

static uint64_t choose_limit_ms(const struct options *o, bool has_succeeded)
{
    if (o->role == CALLSIGN_ROLE_SERVICE || o->stops_leftovers) {
        return 0;
    }
    if (o->role == CALLSIGN_ROLE_UNSPECIFIED && !has_succeeded) {
        return SHORT_WAIT_MS;
    }
    return MAX(o->stop_timeout_ms, (uint64_t)JOB_WAIT_MS);
}

void job_rest_begin(struct job_rest *r, const struct options *o, bool has_succeeded)
{
    *r = (struct job_rest){.o = o,
                           .is_waiting = true,
                           .begin_ms = clock_now_ms(),
                           .limit_ms = choose_limit_ms(o, has_succeeded),
                           .seen.name = DESCENDANTS_UNKNOWN_NAME,
                           .seen.all = DESCENDANTS_UNKNOWN_NAME};
}

/* Returns false if no process is left. What /proc does not show may be work. */
static bool survey(struct job_rest *r, const struct descendants_guard *guard)
{
    struct descendants_survey found;

    if (!descendants_survey_job(guard, &found)) {
        return true;
    }
    if (found.name[0] == '\0') {
        return false;
    }
    r->seen = found;
    if (found.has_worker || r->o->lets_finish) {
        r->daemons_end_ms = 0;
    } else if (r->daemons_end_ms == 0 && r->cut == JOB_REST_NOT_CUT) {
        /* After an interruption, its cause may have ended the others. */
        r->daemons_end_ms = clock_now_ms() + SHORT_WAIT_MS;
    }
    return true;
}

static void warn_of_rest(const char *names, const char *fate)
{
    char what[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(what, sizeof(what), "the command has exited and left %s running", names);
    cli_warn(what, fate);
}

/* In a terminal, a silent minute would look like a hang. */
static void announce(struct job_rest *r)
{
    if (r->is_announced || !job_ending_wants_log()) {
        return;
    }
    r->is_announced = true;
    warn_of_rest(r->seen.name, "waiting for it");
}

uint64_t job_rest_step(struct job_rest *r, const struct descendants_guard *guard)
{
    if (r->is_leaving) {
        return SURVEY_INTERVAL_MS;
    }
    r->is_empty = !survey(r, guard);

    const uint64_t now_ms = clock_now_ms();
    const uint64_t end_ms =
        job_rest_has_only_daemons(r) ? r->daemons_end_ms : r->begin_ms + r->limit_ms;

    if (r->limit_ms == 0 || r->cut != JOB_REST_NOT_CUT) {
        return 0;
    }
    if (now_ms >= end_ms && may_leave(r)) {
        r->is_leaving = true;
        return SURVEY_INTERVAL_MS;
    }
    if (now_ms >= end_ms) {
        r->cut = JOB_REST_EXPIRED;
        return 0;
    }
    if (now_ms >= r->begin_ms + ANNOUNCE_AFTER_MS) {
        announce(r);
    }
    return MIN(end_ms - now_ms, (uint64_t)SURVEY_INTERVAL_MS);
}

bool job_rest_interrupt(struct job_rest *r, enum job_rest_cut cut)
{
    if (r->is_waiting && r->limit_ms > 0 && r->cut == JOB_REST_NOT_CUT) {
        r->cut = cut;
    }
    return r->is_waiting;
}

bool job_rest_has_only_daemons(const struct job_rest *r)
{
    return r->daemons_end_ms != 0;
}

bool job_rest_is_unfinished(const struct job_rest *r)
{
    return r->cut != JOB_REST_NOT_CUT && !job_rest_has_only_daemons(r);
}

static void report_unfinished(const struct job_rest *r, struct job_ending *ending)
{
    static const char *const fates[] = {[JOB_REST_REQUESTED] = "was interrupted",
                                        [JOB_REST_FAULT] = "was interrupted by a fault",
                                        [JOB_REST_EXPIRED] = "did not finish in time"};
    const bool has_expired = r->cut == JOB_REST_EXPIRED;
    char what[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(what, sizeof(what), "the command %s left %s running",
                   job_ending_is_success(ending) ? "itself succeeded, but" : "failed, and",
                   r->seen.name);
    /* --stop-leftovers is no advice for an unknown job: it also stops the rest of a pipeline. */
    cli_warn(what, has_expired ? "stopping it, because it has not finished in time; if it would "
                                 "never exit, let the job stop it (docs/jobs.md)"
                               : "stopping it, because the wait for it was interrupted");
    job_ending_note_rest(ending, r->seen.name, fates[r->cut]);
    job_ending_withdraw_success(ending, r->cut != JOB_REST_REQUESTED);
}

/* Whether a command without a role loses daemons that it has started on purpose. */
static bool stops_unexpected_daemons(const struct job_rest *r)
{
    return r->o->role == CALLSIGN_ROLE_UNSPECIFIED && r->cut == JOB_REST_EXPIRED && !r->is_empty &&
           r->seen.daemons[0] != '\0';
}

void job_rest_end(struct job_rest *r, struct job_ending *ending)
{
    r->is_waiting = false;
    if (stops_unexpected_daemons(r)) {
        warn_of_rest(r->seen.daemons, "stopping each daemon; a service must stay in the "
                                      "foreground, and only a job may leave one (docs/jobs.md)");
    }
    if (job_rest_is_unfinished(r)) {
        report_unfinished(r, ending);
        return;
    }
    if (r->is_empty) {
        return;
    }
    job_ending_note_rest(ending, r->seen.name, "was asked to stop");
    /* A job gets no message, because cron would mail it after each run. */
    if (r->o->role == CALLSIGN_ROLE_SERVICE && !r->o->stops_leftovers &&
        job_ending_is_success(ending)) {
        warn_of_rest(r->seen.name, "stopping it; a service must stay in the foreground");
    }
}

/* The first call freezes the reason, because another thread may be sending it. */
static void note_names(struct job_rest *r, struct job_ending *ending, const char *before,
                       const char *after)
{
    char phrase[2 * DESCENDANTS_LIST_BYTES];

    if (!r->is_noted) {
        r->is_noted = true;
        (void)snprintf(phrase, sizeof(phrase), "%s %s %s", before, r->seen.all, after);
        job_ending_note_left(ending, phrase);
    }
}

void job_rest_note_early(struct job_rest *r, struct job_ending *ending)
{
    if (r->is_waiting && may_leave(r)) {
        note_names(r, ending, "with", "still running at that time");
    }
}

void job_rest_leave(struct job_rest *r, struct job_ending *ending)
{
    /* Daemons get no message, because cron would mail it after each restart of a server. */
    if (!job_rest_has_only_daemons(r)) {
        warn_of_rest(r->seen.all, "the wait is over; that work continues without the lock");
    }
    note_names(r, ending, "and left", "running");
    r->is_waiting = false;
    r->cut = JOB_REST_NOT_CUT; /* an interruption has come too late to stop anything */
}
