#include "command/run/job_ending.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/journal.h"
#include "base/utf8.h"
#include "command/cli_state.h"
#include "command/run/signal_name.h"
#include "command/shell.h"

enum { PHRASE_BYTES = 40 };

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
    (void)decide_outcome(e, "failed", why);
}

void job_ending_note_stop(struct job_ending *e, const char *why)
{
    if (decide_outcome(e, "stopped", why)) {
        e->is_asked_to_stop = true;
    }
}

void job_ending_note_signal(struct job_ending *e, int number)
{
    char phrase[PHRASE_BYTES];

    describe_signal("stopped", number, phrase);
    if (decide_outcome(e, "stopped", phrase)) {
        e->stop_signal = number;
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

static void judge_status(struct job_ending *e, int status)
{
    char phrase[PHRASE_BYTES];

    if (WIFSIGNALED(status)) {
        describe_signal("killed", WTERMSIG(status), phrase);
    } else {
        (void)snprintf(phrase, sizeof(phrase), "exit status %d", WEXITSTATUS(status));
    }
    if (e->is_asked_to_stop && WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) {
        e->report = (struct channel_ending){.outcome = NULL};
        job_ending_note_failure(e, "killed before it had finished its stop");
    } else if (status == 0) {
        (void)decide_outcome(e, "succeeded", phrase);
    } else if (e->stop_signal == 0) {
        job_ending_note_failure(e, phrase);
    } else if (shell_status(status) != SHELL_SIGNALED + e->stop_signal) {
        append_reason(&e->report, ", then ");
        append_reason(&e->report, phrase);
    }
}

void job_ending_note_exit(struct job_ending *e, int status)
{
    char what[CALLSIGN_MESSAGE_MAX];

    judge_status(e, status);
    e->report.has_duration = true;
    e->report.duration_ms = clock_now_ms() - e->start_ms;
    if (job_ending_wants_log()) {
        (void)snprintf(what, sizeof(what), "the command %s after %.1f s", e->report.outcome,
                       (double)e->report.duration_ms / 1000);
        cli_warn(what, e->report.reason);
    }
}
