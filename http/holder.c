#include "http/holder.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "base/utf8.h"
#include "http/json.h"
#include "raft_fsm/shares.h"
#include "web/head.h"
#include "web/uri.h"

enum { SUMMARY_BYTES_MAX = 832 }; /* more than the longest host, token, reasons and durations */

static const char *const outcomes[SINGLETON_OUTCOMES] = {
    [SINGLETON_SUCCEEDED] = "succeeded",
    [SINGLETON_FAILED] = "failed",
    [SINGLETON_STOPPED] = "stopped",
};

static const char *const works[] = {
    [SERVICE_WORK_UNKNOWN] = "unknown",
    [SERVICE_WORK_PENDING] = "pending",
    [SERVICE_WORK_WORKED] = "worked",
    [SERVICE_WORK_NONE] = "none",
};

static const char *const conditions[] = {
    [SERVICE_CONDITION_FREE] = "free",         [SERVICE_CONDITION_DOWN] = "down",
    [SERVICE_CONDITION_STARTING] = "starting", [SERVICE_CONDITION_RUNNING] = "running",
    [SERVICE_CONDITION_HOLDING] = "holding",   [SERVICE_CONDITION_STOPPING] = "stopping",
    [SERVICE_CONDITION_PAUSED] = "paused",     [SERVICE_CONDITION_REGISTERED] = "registered",
};

static const struct {
    const char *name;
    const char *phrase; /* for the summary */
} causes[SINGLETON_CAUSES] = {
    [SINGLETON_NO_CAUSE] = {NULL, "running"},
    [SINGLETON_RELEASED] = {"released", "released"},
    [SINGLETON_NODE_DELETED] = {"node_deleted", "node deleted"},
    [SINGLETON_LEASE_EXPIRED] = {"lease_expired", "went silent"},
    [SINGLETON_NEW_INCARNATION] = {"new_incarnation", "restarted without a release"},
    [SINGLETON_REMOVED] = {"removed", "removed"},
    [SINGLETON_REPLACED] = {"replaced", "replaced"},
    [SINGLETON_ENVIRONMENT_REMOVED] = {"environment_removed", "environment removed"},
    [SINGLETON_RESTORE] = {"restore", "ended by a restore"},
    [SINGLETON_MOVED] = {"moved", "moved"},
    [SINGLETON_PAUSED] = {"paused", "paused"},
};

/* --- The report ---------------------------------------------------------------------- */

static enum singleton_outcome read_outcome(const char *value)
{
    for (unsigned i = SINGLETON_SUCCEEDED; i < SINGLETON_OUTCOMES; i++) {
        if (uri_equals(value, head_value_len(value), outcomes[i])) {
            return (enum singleton_outcome)i;
        }
    }
    return SINGLETON_NO_OUTCOME;
}

struct singleton_report holder_read_report(const struct head *head,
                                           char storage[SINGLETON_REASON_MAX])
{
    struct singleton_report report = {.reason.at = storage};

    if (head->outcome != NULL) {
        report.outcome = read_outcome(head->outcome);
    }
    if (head->reason != NULL) {
        report.reason.len = utf8_copy_printable(head->reason, head_value_len(head->reason), storage,
                                                SINGLETON_REASON_MAX);
    }
    if (head->duration_ms != NULL) {
        report.has_duration = decimal_parse(head->duration_ms, head_value_len(head->duration_ms),
                                            &report.duration_ms);
    }
    if (head->worked_ms != NULL && report.has_duration) {
        report.has_worked =
            decimal_parse(head->worked_ms, head_value_len(head->worked_ms), &report.worked_ms);
        report.worked_ms = MIN(report.worked_ms, report.duration_ms);
    }
    return report;
}

static bool has_header_value(const char *value, const char *expected)
{
    return value != NULL && uri_equals(value, head_value_len(value), expected);
}

struct ticket_traits holder_read_traits(const struct head *head)
{
    struct ticket_traits traits = {.is_checked = has_header_value(head->start, "checked")};

    if (has_header_value(head->role, "service")) {
        traits.role = SINGLETON_SERVICE;
    } else if (has_header_value(head->role, "job")) {
        traits.role = SINGLETON_JOB;
    }
    return traits;
}

/* --- The summary --------------------------------------------------------------------- */

static void say_duration(struct buf *words, uint64_t ms)
{
    const uint64_t seconds = ms / 1000;
    const uint64_t minutes = seconds / 60;

    if (seconds == 0) {
        buf_printf(words, "%" PRIu64 "ms", ms);
    } else if (minutes == 0) {
        buf_printf(words, "%" PRIu64 "s", seconds);
    } else if (minutes < 60) {
        buf_printf(words, "%" PRIu64 "m %" PRIu64 "s", minutes, seconds % 60);
    } else {
        buf_printf(words, "%" PRIu64 "h %" PRIu64 "m", minutes / 60, minutes % 60);
    }
}

static void say_text(struct buf *words, struct singleton_text text)
{
    char printable[SINGLETON_HOST_MAX];
    const size_t len = utf8_copy_printable(text.at, text.len, printable, sizeof(printable));

    buf_put(words, printable, len);
}

static void say_host(struct buf *words, const struct singleton_holder *h)
{
    if (h->host.len > 0) {
        say_text(words, h->host);
    } else {
        buf_printf(words, "node %" PRIu64, h->node_id);
    }
}

static void say_added_reason(struct buf *words, struct singleton_text reason)
{
    if (reason.len > 0) {
        buf_put_string(words, " (");
        say_text(words, reason);
        buf_put_char(words, ')');
    }
}

/* The reason comes last, because it is any text, and may itself end with a time. */
static void say_result(struct buf *words, const struct singleton_holder *h)
{
    struct singleton_text reason = h->report.reason;

    if (h->report.outcome != SINGLETON_NO_OUTCOME) {
        buf_put_string(words, outcomes[h->report.outcome]);
    } else {
        buf_put_string(words, causes[h->loss.cause].phrase);
    }
    buf_put_string(words, " on ");
    say_host(words, h);
    if (h->report.has_duration) {
        buf_put_string(words, " after ");
        say_duration(words, h->report.duration_ms);
    }
    /* "stopped by SIGTERM" continues the phrase instead of repeating its verb. */
    if (h->report.outcome == SINGLETON_STOPPED && singleton_text_begins_with(reason, "stopped ")) {
        reason.at += strlen("stopped ");
        reason.len -= strlen("stopped ");
        buf_put_string(words, ", ");
    } else if (reason.len > 0) {
        buf_put_string(words, ": ");
    }
    say_text(words, reason);
}

/* Up to release 0.9.0, `lead` ends by deleting its node without a report, just as an operator does.
 * Only another token, or a later report of the holder, shows that it was not the holder. */
static bool may_have_deleted_itself(const struct singleton_holder *h)
{
    if (h->loss.cause != SINGLETON_NODE_DELETED || singleton_report_any(&h->report)) {
        return false;
    }
    return h->by.len == 0 || h->client == 0 || h->client == shares_user_of(h->by.at, h->by.len);
}

static void say_count(struct buf *words, const struct singleton_work *work)
{
    buf_printf(words, "%" PRIu64 " short failures", (uint64_t)work->folded + 1);
    if (work->has_several_hosts) {
        buf_put_string(words, " on several hosts");
    }
    if (work->has_several_reasons) {
        buf_put_string(words, ", for different reasons");
    }
    buf_put_string(words, "; most recently, ");
}

/* A supervisor may hold the lock itself until its child takes it. Then a start is one pass, and a
 * restart is two. Other clients pass once for each restart, so the result is a lower bound. */
static uint32_t count_restarts(const struct singleton_work *work)
{
    return work->passes / 2;
}

static void say_restarts(struct buf *words, uint32_t restarts)
{
    if (restarts == 1) {
        buf_put_string(words, "restarted at least once; ");
    } else if (restarts > 1) {
        buf_printf(words, "restarted at least %" PRIu32 " times; ", restarts);
    }
}

static void say_expiry(struct buf *words, const struct service_singleton *s, unsigned index)
{
    const struct singleton_holder *h = &s->holders[index];

    say_host(words, h);
    if (h->loss.last_alive_ms == 0) {
        /* The lease is older than the leader's term, so the host may not be at fault. */
        buf_put_string(words, " was not heard from after an outage or election in the cluster");
    } else {
        buf_printf(words, " %s", causes[h->loss.cause].phrase);
    }
    say_added_reason(words, h->report.reason);
    if (index + 1 < s->holders_count && s->gaps[index + 1].is_known) {
        buf_put_string(words, "; up to ");
        say_duration(words, roundup(s->gaps[index + 1].ms, 1000));
        buf_put_string(words, " without a holder");
    }
}

static void say_author(struct buf *words, const struct singleton_holder *h)
{
    if (h->by.len > 0) {
        buf_put_string(words, ", by ");
        say_text(words, h->by);
    }
}

/* Returns "exit status 3" of "stopped by SIGTERM, then exit status 3", or else nothing. */
static struct singleton_text find_sequel(struct singleton_text reason)
{
    static const char mark[] = ", then ";
    const char *found = NULL;

    if (reason.len > 0) {
        found = memmem(reason.at, reason.len, mark, strlen(mark));
    }
    if (found == NULL) {
        return (struct singleton_text){.len = 0};
    }
    found += strlen(mark);
    return (struct singleton_text){found, (size_t)(reason.at + reason.len - found)};
}

static void say_cause(struct buf *words, const struct singleton_holder *h)
{
    buf_put_string(words, causes[h->loss.cause].phrase);
    buf_put_string(words, h->loss.cause == SINGLETON_MOVED ? " from " : " on ");
    say_host(words, h);
    say_author(words, h);
    say_added_reason(words, h->pause_reason);
    /* A holder that merely stopped on request can only guess at the cause. */
    if (h->report.outcome != SINGLETON_STOPPED) {
        say_added_reason(words, h->report.reason);
    } else {
        say_added_reason(words, find_sequel(h->report.reason));
    }
    if (h->loss.last_alive_ms != 0) {
        buf_put_string(words, "; it went silent without a release");
    }
}

static void put_summary(struct buf *out, const struct service_singleton *s, unsigned index)
{
    const struct singleton_holder *h = &s->holders[index];
    struct buf words;

    buf_init(&words, SUMMARY_BYTES_MAX);
    if (h->work.folded > 0) {
        say_count(&words, &h->work);
    }
    say_restarts(&words, count_restarts(&h->work));
    if (h->loss.cause == SINGLETON_RELEASED || h->work.finished_ms != 0) {
        say_result(&words, h);
    } else if (h->loss.cause == SINGLETON_NO_CAUSE &&
               s->appraisals[index].work == SERVICE_WORK_PENDING) {
        buf_put_string(&words, "starting on ");
        say_host(&words, h);
    } else if (h->loss.cause == SINGLETON_REPLACED && h->report.outcome == SINGLETON_FAILED) {
        say_result(&words, h); /* the replacement may only be the restart after this failure */
        buf_put_string(&words, "; ");
        buf_put_string(&words, causes[h->loss.cause].phrase);
        say_author(&words, h);
    } else if (may_have_deleted_itself(h)) {
        buf_put_string(&words, "ended on ");
        say_host(&words, h);
        buf_put_string(&words, " without saying why (node deleted, possibly by the holder itself)");
    } else if (h->loss.cause == SINGLETON_LEASE_EXPIRED) {
        say_expiry(&words, s, index);
    } else {
        say_cause(&words, h);
    }
    buf_put_string(out, ",\"summary\":");
    json_put_text(out, (const char *)words.data, words.len);
    buf_fini(&words);
}

/* --- JSON ---------------------------------------------------------------------------- */

const char *holder_work_name(enum service_work work)
{
    return works[work];
}

const char *holder_condition_name(enum service_condition condition)
{
    return conditions[condition];
}

static void put_known_text(struct buf *out, const char *before, struct singleton_text text)
{
    if (text.len > 0) {
        buf_put_string(out, before);
        json_put_text(out, text.at, text.len);
    }
}

void holder_put_place(struct buf *out, struct singleton_text host, struct singleton_text pid)
{
    put_known_text(out, ",\"host\":", host);
    put_known_text(out, ",\"pid\":", pid);
}

void holder_put_report(struct buf *out, const struct singleton_report *report)
{
    if (report->outcome != SINGLETON_NO_OUTCOME) {
        buf_put_string(out, ",\"outcome\":");
        json_put_string(out, outcomes[report->outcome]);
    }
    put_known_text(out, ",\"reason\":", report->reason);
    if (report->has_duration) {
        json_put_number(out, ",\"duration_ms\":", report->duration_ms);
    }
}

static void put_work(struct buf *out, const struct singleton_holder *h)
{
    const struct singleton_work *work = &h->work;

    if (work->is_checked) {
        buf_put_string(out, ",\"checked\":true");
    }
    if (work->is_awaited) {
        buf_put_string(out, ",\"awaited\":true");
    }
    json_put_known_time(out, ",\"working_since\":", work->begun_ms);
    if (h->report.has_worked) {
        json_put_number(out, ",\"worked_ms\":", h->report.worked_ms);
    }
    json_put_known_time(out, ",\"finished\":", work->finished_ms);
    if (work->passes > 0) {
        json_put_number(out, ",\"passes\":", work->passes);
    }
    if (count_restarts(work) > 0) {
        json_put_number(out, ",\"restarts\":", count_restarts(work));
    }
    if (work->folded > 0) {
        json_put_number(out, ",\"count\":", (uint64_t)work->folded + 1);
        json_put_known_time(out, ",\"first_start\":", work->first_start_ms);
    }
    if (work->has_several_hosts) {
        buf_put_string(out, ",\"several_hosts\":true");
    }
    if (work->has_several_reasons) {
        buf_put_string(out, ",\"several_reasons\":true");
    }
}

void holder_put(struct buf *out, const struct service_singleton *s, unsigned index)
{
    const struct singleton_holder *h = &s->holders[index];

    json_put_number(out, "{\"token\":", h->token);
    json_put_number(out, ",\"node_id\":", h->node_id);
    json_put_number(out, ",\"process_id\":", h->process_id);
    holder_put_place(out, h->host, h->pid);
    json_put_known_time(out, h->held_before ? ",\"held_before\":" : ",\"start\":", h->start_ms);
    if (s->gaps[index].is_known) {
        json_put_number(out, ",\"gap_ms\":", s->gaps[index].ms);
    }
    json_put_known_time(out, ",\"end\":", h->end_ms);
    if (h->loss.cause != SINGLETON_NO_CAUSE) {
        buf_put_string(out, ",\"cause\":");
        json_put_string(out, causes[h->loss.cause].name);
    }
    put_known_text(out, ",\"by\":", h->by);
    holder_put_report(out, &h->report);
    buf_put_string(out, ",\"work\":");
    json_put_string(out, holder_work_name(s->appraisals[index].work));
    put_work(out, h);
    json_put_known_time(out, ",\"last_alive\":", h->loss.last_alive_ms);
    if (s->appraisals[index].is_bad) {
        buf_put_string(out, ",\"bad\":true");
    }
    put_summary(out, s, index);
    buf_put_char(out, '}');
}

/* --- Operations ---------------------------------------------------------------------- */

const char *holder_action_name(enum singleton_action action)
{
    static const char *const names[] = {
        [SINGLETON_MOVE] = "move", [SINGLETON_PAUSE] = "pause", [SINGLETON_RESUME] = "resume"};

    return names[action];
}

void holder_put_action_text(struct buf *out, enum singleton_action action,
                            struct singleton_text text)
{
    put_known_text(out, action == SINGLETON_MOVE ? ",\"to\":" : ",\"reason\":", text);
}

static void put_operation_members(struct buf *out, const struct singleton_operation *op)
{
    buf_put_string(out, "\"time\":");
    json_put_time(out, op->time_ms);
    put_known_text(out, ",\"by\":", op->by);
    holder_put_action_text(out, op->action, op->text);
}

void holder_put_pause(struct buf *out, const struct singleton_operation *op)
{
    buf_put_char(out, '{');
    put_operation_members(out, op);
    buf_put_char(out, '}');
}

void holder_put_operations(struct buf *out, const struct singleton_operations *ops)
{
    buf_put_char(out, '[');
    for (unsigned i = 0; i < ops->count; i++) {
        if (i > 0) {
            buf_put_char(out, ',');
        }
        buf_printf(out, "{\"operation\":\"%s\",", holder_action_name(ops->at[i].action));
        put_operation_members(out, &ops->at[i]);
        buf_put_char(out, '}');
    }
    buf_put_char(out, ']');
}

void holder_put_token_name(struct buf *out, const struct command_context *author)
{
    if (author->name_len > 0) {
        buf_put_string(out, ",\"token_name\":\"");
        buf_put(out, author->name, author->name_len);
        buf_put_char(out, '"');
    }
}
