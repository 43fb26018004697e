#include "command/run/job_ending.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/journal.h"
#include "base/utf8.h"
#include "command/cli_state.h"
#include "command/run/signal_name.h"
#include "command/shell.h"

enum { PHRASE_BYTES = 64 };

static const char FAILED[] = "failed";
static const char STOPPED[] = "stopped";
static const char SUCCEEDED[] = "succeeded";

static void describe_signal(const char *verb, int number, char ret_phrase[PHRASE_BYTES])
{
    const char *name = signal_name_of(number);

    if (name != NULL) {
        (void)snprintf(ret_phrase, PHRASE_BYTES, "%s by %s", verb, name);
    } else {
        (void)snprintf(ret_phrase, PHRASE_BYTES, "%s by signal %d", verb, number);
    }
}

/* The output of a health check can have any bytes, and an invalid header would fail the release. */
static void append_reason(struct channel_ending *report, const char *text)
{
    size_t len = strlen(report->reason);

    len += utf8_copy_printable(text, strlen(text), report->reason + len, CHANNEL_REASON_MAX - len);
    report->reason[len] = '\0';
}

/* Returns whether this is the first cause. */
static bool decide_outcome(struct job_ending *e, const char *outcome, const char *why)
{
    if (e->report.outcome != NULL) {
        return false;
    }
    e->report.outcome = outcome;
    append_reason(&e->report, why);
    return true;
}

/* A pipe or file may belong to cron, which mails any output, or to a script that reads it. */
bool job_ending_wants_log(void)
{
    return isatty(STDERR_FILENO) || journal_is_stderr();
}

void job_ending_note_failure(struct job_ending *e, const char *why)
{
    (void)decide_outcome(e, FAILED, why);
}

void job_ending_note_stop(struct job_ending *e, const char *why)
{
    (void)decide_outcome(e, STOPPED, why);
}

void job_ending_note_signal(struct job_ending *e, int number)
{
    char phrase[PHRASE_BYTES];

    describe_signal("stopped", number, phrase);
    if (decide_outcome(e, STOPPED, phrase)) {
        e->got_signal = number;
    }
}

void job_ending_note_start(struct job_ending *e, const char *name, uint64_t token)
{
    char what[CALLSIGN_MESSAGE_MAX];

    e->start_ms = clock_now_ms();
    if (job_ending_wants_log()) {
        (void)snprintf(what, sizeof(what), "got the lock '%.80s' with token %" PRIu64, name, token);
        cli_warn(what, "starting the command");
    }
}

void job_ending_note_work(struct job_ending *e, uint64_t when_ms)
{
    e->report.has_worked = true;
    e->report.worked_ms = MAX(when_ms, e->start_ms) - e->start_ms;
}

static void append_event(struct job_ending *e, const char *phrase)
{
    append_reason(&e->report, ", then ");
    append_reason(&e->report, phrase);
}

/* Turns a stop or a success into a failure. */
static void fail_afterwards(struct job_ending *e, const char *phrase)
{
    if (e->report.outcome != FAILED) {
        e->report.outcome = FAILED;
        append_event(e, phrase);
    }
}

static void judge_status(struct job_ending *e, int status, int stop_signal)
{
    /* A shell reports the signal of its child in its exit status, and a JVM its own. */
    const int number = shell_status(status) - SHELL_SIGNALED;
    const bool is_by_request = number > 0 && (number == stop_signal || number == e->got_signal);
    char phrase[PHRASE_BYTES];

    if (WIFSIGNALED(status)) {
        describe_signal("killed", WTERMSIG(status), phrase);
    } else {
        (void)snprintf(phrase, sizeof(phrase), "exit status %d", WEXITSTATUS(status));
    }
    if (status == 0) {
        (void)decide_outcome(e, SUCCEEDED, phrase);
    } else if (e->report.outcome == NULL) {
        job_ending_note_failure(e, phrase);
    } else if (number == SIGKILL && e->kill == JOB_ENDING_KILLED_COMMAND) {
        return; /* job_ending_finish() explains it */
    } else if (number == SIGKILL || shell_is_crash(number)) {
        fail_afterwards(e, phrase);
    } else if (!is_by_request && e->report.outcome != FAILED) {
        append_event(e, phrase);
    }
}

void job_ending_note_exit(struct job_ending *e, int status, int stop_signal)
{
    judge_status(e, status, stop_signal);
    e->report.has_duration = true;
    e->report.duration_ms = clock_now_ms() - e->start_ms;
}

void job_ending_note_overrun(struct job_ending *e, const char *why)
{
    if (!decide_outcome(e, FAILED, why)) {
        fail_afterwards(e, why);
    }
}

bool job_ending_is_success(const struct job_ending *e)
{
    return e->report.outcome == SUCCEEDED;
}

void job_ending_note_rest(struct job_ending *e, const char *name, const char *fate)
{
    if (job_ending_is_success(e)) {
        append_event(e, name);
        append_reason(&e->report, " ");
        append_reason(&e->report, fate);
    }
}

void job_ending_note_left(struct job_ending *e, const char *phrase)
{
    append_reason(&e->report, ", ");
    append_reason(&e->report, phrase);
}

void job_ending_note_leftovers(struct job_ending *e)
{
    if (e->report.outcome == FAILED) {
        append_reason(&e->report, JOB_ENDING_LEFTOVERS);
    }
}

void job_ending_withdraw_success(struct job_ending *e, bool is_failure)
{
    if (job_ending_is_success(e)) {
        e->report.outcome = is_failure ? FAILED : STOPPED;
    }
}

void job_ending_note_crash(struct job_ending *e, int number)
{
    if (e->report.outcome != NULL && e->crash_signal == 0) {
        e->crash_signal = number;
    }
}

bool job_ending_find_failed_exit(const struct job_ending *e, uint64_t *ret_ms)
{
    if (!e->report.has_duration || e->report.outcome != FAILED) {
        return false;
    }
    *ret_ms = e->start_ms + e->report.duration_ms;
    return true;
}

static void judge_kill(struct job_ending *e)
{
    switch (e->kill) {
    case JOB_ENDING_NO_KILL:
        break;
    case JOB_ENDING_KILLED_COMMAND:
        fail_afterwards(e, "killed before it had finished its stop");
        break;
    case JOB_ENDING_KILLED_REST:
        fail_afterwards(e, "a remaining process had to be killed");
        break;
    case JOB_ENDING_KILL_DENIED:
        if (!job_ending_is_success(e)) {
            fail_afterwards(e, "a process ran too long and could not be killed");
        } else if (e->has_killed_rest) {
            fail_afterwards(e, "a remaining process had to be killed");
        } else {
            append_event(e, "a process could not be killed, and ended later");
        }
        break;
    }
}

void job_ending_finish(struct job_ending *e)
{
    char what[CALLSIGN_MESSAGE_MAX];

    if (e->crash_signal != 0) {
        char phrase[PHRASE_BYTES];

        describe_signal("a remaining process was killed", e->crash_signal, phrase);
        fail_afterwards(e, phrase);
    }
    judge_kill(e);
    if (job_ending_wants_log()) {
        (void)snprintf(what, sizeof(what), "the command %s after %.1f s", e->report.outcome,
                       (double)e->report.duration_ms / 1000);
        cli_warn(what, e->report.reason);
    }
}
