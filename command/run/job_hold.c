#include "command/run/job_hold.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "client/c/lock/candidate.h"
#include "command/run/job_ending.h"
#include "command/singletons/cli_singleton.h"

enum { RETRY_MS = 200 };

/* What the record says about a grant. Times are those of the cluster, and 0 if unknown. */
struct job_hold_record {
    int64_t grant_ms;
    int64_t run_ms; /* the start of the last run that has finished, unless its name was removed */
    char summary[CALLSIGN_MESSAGE_MAX]; /* of that run */
};

/* Only a run that has begun a hold counts, because others may be other jobs that share the lock. It
 * has `finished`. A run that was stopped can have failed too, but its reason begins with that. */
static bool has_run_finished(const struct json_doc *doc, unsigned row)
{
    char reason[CHANNEL_REASON_MAX + 1] = "";

    if (!json_doc_has(doc, row, "finished") || json_doc_equals(doc, row, "outcome", "stopped")) {
        return false;
    }
    (void)json_doc_string(doc, row, "reason", reason, sizeof(reason));
    return strncmp(reason, "stopped ", strlen("stopped ")) != 0 &&
           strstr(reason, JOB_ENDING_LEFTOVERS) == NULL;
}

static void read_record(const struct json_doc *doc, uint64_t token, struct job_hold_record *record)
{
    const unsigned list = json_doc_member(doc, 0, "holders");

    *record = (struct job_hold_record){.grant_ms = 0};
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const int64_t start_ms = cli_read_time_ms(doc, i, "start");

        if (json_doc_number(doc, i, "token") == token) {
            record->grant_ms = start_ms;
        } else if (has_run_finished(doc, i)) {
            record->run_ms = json_doc_equals(doc, i, "cause", "removed") ? 0 : start_ms;
            (void)json_doc_string(doc, i, "summary", record->summary, sizeof(record->summary));
        }
    }
}

static void fetch_record(struct callsign *c, const struct callsign_leadership *l,
                         struct job_hold_record *record, struct callsign_answer *answer)
{
    const struct callsign_lead *lead = &l->candidate->lead;
    struct call call;

    *answer = (struct callsign_answer){.result = CALLSIGN_DONE};
    if (!call_begin(&call, c, 0, answer)) {
        return;
    }
    call_put_number(call.target, "/api/history?limit=1&env_id=", lead->env_id);
    call_put_text(call.target, "&name=", lead->name);
    if (call_send(&call, "GET", TRANSPORT_READ, NULL, NULL) == CALLSIGN_DONE) {
        read_record(&call.from->doc, callsign_lead_token(l), record);
    }
    (void)call_end(&call);
}

/* The other hosts give up while this one has the lock, so it waits through an outage whatever its
 * --wait is. A read that fails for longer than a lease that is being renewed is no outage. Returns
 * false if the lock is lost or `c` is cancelled. */
static bool await_record(struct callsign *c, const struct callsign_leadership *l,
                         struct job_hold_record *record, struct callsign_answer *answer)
{
    const uint32_t ttl_ms = keeper_ttl_ms(l->keeper);
    const uint64_t until_ms = clock_now_ms() + ttl_ms;

    do {
        bool may_recover;

        fetch_record(c, l, record, answer);
        may_recover = answer->result == CALLSIGN_UNAVAILABLE && clock_now_ms() < until_ms;
        /* With little of the lease left, the command would be stopped right after its start. */
        if (!may_recover && callsign_lead_left_ms(l) > ttl_ms / 2) {
            return !cancel_is_set(c->cancel);
        }
    } while (callsign_lead_left_ms(l) > 0 && cancel_sleep(c->cancel, RETRY_MS));
    return false;
}

/* A run can lie in the future after the clock has stepped back. It must not block the job for as
 * long as the clock was wrong. */
static bool is_within_hold(const struct job_hold_record *record, uint64_t hold_ms)
{
    return record->run_ms != 0 && (uint64_t)llabs(record->grant_ms - record->run_ms) < hold_ms;
}

/* The cluster does not record a holder that ends in this way: see turns_is_skipped(). */
static void skip_turn(const char *why, struct channel_ending *ret_ending)
{
    *ret_ending = (struct channel_ending){.outcome = "stopped", .has_duration = true};
    (void)snprintf(ret_ending->reason, sizeof(ret_ending->reason), "skipped: %s", why);
}

static void refuse_repetition(const struct job_hold_record *record, struct callsign_answer *answer)
{
    char message[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(
        message, sizeof(message),
        "the job has already run within --hold (%.160s); omit that option to run it again",
        record->summary);
    (void)call_finish(answer, CALLSIGN_REFUSED, "name_taken", message);
}

bool job_hold_admits(struct callsign *c, const struct callsign_leadership *l, uint64_t hold_ms,
                     struct job_hold *ret_hold, struct channel_ending *ret_ending)
{
    const uint64_t granted_ms = clock_now_ms();
    struct job_hold_record record = {.grant_ms = 0};
    struct callsign_answer answer;

    if (!await_record(c, l, &record, &answer)) {
        *ret_hold = (struct job_hold){.end_ms = granted_ms};
        (void)call_finish(&ret_hold->refusal, CALLSIGN_UNAVAILABLE, "node_down",
                          "the name was lost before it was known whether the job has already run");
        skip_turn("it was not known whether the job had already run", ret_ending);
        return false;
    }
    if (record.grant_ms == 0) {
        cli_warn("warning: starting the job, although it may have run within --hold",
                 answer.result == CALLSIGN_DONE ? "the cluster has no record of the name"
                                                : answer.message);
        return true;
    }
    if (!is_within_hold(&record, hold_ms)) {
        return true;
    }
    *ret_hold = (struct job_hold){.end_ms = granted_ms + hold_ms +
                                            (uint64_t)(record.run_ms - record.grant_ms)};
    refuse_repetition(&record, &ret_hold->refusal);
    skip_turn("the job has already run", ret_ending);
    return false;
}
