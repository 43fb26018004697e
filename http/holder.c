#include "http/holder.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "base/utf8.h"
#include "http/json.h"
#include "service.h"
#include "web/head.h"
#include "web/uri.h"

enum { SUMMARY_BYTES_MAX = 512 }; /* more than the longest host, token, reasons and durations */

static const char *const outcomes[SINGLETON_OUTCOMES] = {
    [SINGLETON_SUCCEEDED] = "succeeded",
    [SINGLETON_FAILED] = "failed",
    [SINGLETON_STOPPED] = "stopped",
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
    return report;
}

/* --- The summary --------------------------------------------------------------------- */

/* The cause of a holder that was asked to stop does not say how it ended, but a report does. */
static bool has_released(const struct singleton_holder *h)
{
    if (h->loss.cause == SINGLETON_MOVED || h->loss.cause == SINGLETON_PAUSED) {
        return singleton_report_any(&h->report);
    }
    return h->loss.cause == SINGLETON_RELEASED;
}

/* Finds until when a former holder is known to have worked. False if that is unknown. */
static bool find_end_of_work(const struct singleton_holder *h, uint64_t *ret_ms)
{
    const bool is_timed = h->report.has_duration && !h->held_before;

    *ret_ms = h->end_ms;
    if (h->loss.last_alive_ms != 0) {
        *ret_ms = h->loss.last_alive_ms;
    } else if (!has_released(h) && !is_timed) {
        return false; /* it may have died long before its end */
    }
    /* After an outage of the cluster, the release arrives long after the work has stopped. */
    if (is_timed && h->start_ms < *ret_ms) {
        *ret_ms = h->start_ms + MIN(h->report.duration_ms, *ret_ms - h->start_ms);
    }
    return true;
}

/* Finds for how long no holder may have worked before holders[index]. False if that is unknown. */
static bool find_gap(const struct service_singleton *s, unsigned index, uint64_t *ret_gap_ms)
{
    uint64_t from_ms;

    if (index == 0 || index >= s->holders_count || s->holders[index].held_before) {
        return false;
    }
    if (s->holders[index - 1].loss.cause == SINGLETON_RESTORE) {
        return false; /* the successor waits for its ttl after the grant */
    }
    if (!find_end_of_work(&s->holders[index - 1], &from_ms)) {
        return false;
    }
    if (s->holders[index].start_ms < from_ms) {
        return false; /* the clock has stepped back */
    }
    *ret_gap_ms = s->holders[index].start_ms - from_ms;
    return true;
}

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

static void say_release(struct buf *words, const struct singleton_holder *h)
{
    if (h->report.reason.len > 0) {
        say_text(words, h->report.reason);
    } else if (h->report.outcome != SINGLETON_NO_OUTCOME) {
        buf_put_string(words, outcomes[h->report.outcome]);
    } else {
        buf_put_string(words, causes[h->loss.cause].phrase);
    }
    buf_put_string(words, " on ");
    say_host(words, h);
    if (h->report.has_duration) {
        buf_put_string(words, ", after ");
        say_duration(words, h->report.duration_ms);
    }
}

static void say_expiry(struct buf *words, const struct service_singleton *s, unsigned index)
{
    const struct singleton_holder *h = &s->holders[index];
    uint64_t gap_ms;

    say_host(words, h);
    if (h->loss.last_alive_ms == 0) {
        /* The lease is older than the leader's term, so the host may not be at fault. */
        buf_put_string(words, " was not heard from after an outage or election in the cluster");
    } else {
        buf_printf(words, " %s", causes[h->loss.cause].phrase);
    }
    say_added_reason(words, h->report.reason);
    if (find_gap(s, index + 1, &gap_ms)) {
        buf_put_string(words, "; up to ");
        say_duration(words, roundup(gap_ms, 1000));
        buf_put_string(words, " without a holder");
    }
}

static void say_cause(struct buf *words, const struct singleton_holder *h)
{
    buf_put_string(words, causes[h->loss.cause].phrase);
    buf_put_string(words, h->loss.cause == SINGLETON_MOVED ? " from " : " on ");
    say_host(words, h);
    if (h->by.len > 0) {
        buf_put_string(words, ", by ");
        say_text(words, h->by);
    }
    say_added_reason(words, h->pause_reason);
    /* A holder that merely stopped on request can only guess at the cause. */
    if (h->report.outcome != SINGLETON_STOPPED) {
        say_added_reason(words, h->report.reason);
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
    if (h->loss.cause == SINGLETON_RELEASED) {
        say_release(&words, h);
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

void holder_put(struct buf *out, const struct service_singleton *s, unsigned index)
{
    const struct singleton_holder *h = &s->holders[index];
    uint64_t gap_ms;

    json_put_number(out, "{\"token\":", h->token);
    json_put_number(out, ",\"node_id\":", h->node_id);
    json_put_number(out, ",\"process_id\":", h->process_id);
    holder_put_place(out, h->host, h->pid);
    json_put_known_time(out, h->held_before ? ",\"held_before\":" : ",\"start\":", h->start_ms);
    if (find_gap(s, index, &gap_ms)) {
        json_put_number(out, ",\"gap_ms\":", gap_ms);
    }
    json_put_known_time(out, ",\"end\":", h->end_ms);
    if (h->loss.cause != SINGLETON_NO_CAUSE) {
        buf_put_string(out, ",\"cause\":");
        json_put_string(out, causes[h->loss.cause].name);
    }
    put_known_text(out, ",\"by\":", h->by);
    holder_put_report(out, &h->report);
    json_put_known_time(out, ",\"last_alive\":", h->loss.last_alive_ms);
    if (singleton_ended_badly(h)) {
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
