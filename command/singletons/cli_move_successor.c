/* Follows a move to its end: first the grant, and then the work of the direct successor. */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/call.h"
#include "command/singletons/cli_move.h"

enum {
    SETTLE_MS = 1000,           /* a program that cannot start usually exits within this time */
    FIRST_HEARTBEAT_MS = 10000, /* a long lease must not delay a move any further */
};

enum successor_state { SUCCESSOR_STARTS, SUCCESSOR_HAS_WORKED, SUCCESSOR_HAS_FAILED };

static unsigned find_newest_holder(const struct json_doc *doc, unsigned item)
{
    return json_doc_member(doc, item, json_doc_has(doc, item, "holder") ? "holder" : "last_end");
}

static void take_new_holder(struct handover *h, const struct json_doc *doc, unsigned holder)
{
    h->new_token = json_doc_number(doc, holder, "token");
    h->new_node_id = json_doc_number(doc, holder, "node_id");
    cli_read_host(doc, holder, h->to);
}

/* --- The grant -------------------------------------------------------------------------------- */

/* Whether the request had no effect, and the newer holder has to be moved instead. */
static bool has_missed_holder(const struct cli_state *r, const struct handover *h,
                              const struct json_doc *doc, unsigned newer)
{
    if (h->has_choice) {
        return false;
    }
    if (r->o->host != NULL) {
        return strcmp(h->to, h->from) == 0;
    }
    return h->new_node_id == h->node_id && json_doc_has(doc, newer, "passes");
}

static bool has_lock_passed(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                            unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    const unsigned newest = find_newest_holder(doc, item);
    char pause[CLI_PAUSE_BYTES];

    if (json_doc_number(doc, newest, "token") > h->token) {
        take_new_holder(h, doc, newest);
        h->is_missed = has_missed_holder(r, h, doc, newest);
        h->is_granted = !h->is_missed;
        if (h->is_missed) {
            handover_refuse(r, "holder_restarts", "the holder on %s keeps restarting", h->from);
        }
        return true;
    }
    if (handover_in_state(doc, item, "running")) {
        take_new_holder(h, doc, holder);
        h->is_granted = true;
        h->is_unchanged = true;
        return true;
    }
    if (cli_describe_pause(doc, item, pause)) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "name_paused", pause);
        return true;
    }
    if (holder == JSON_DOC_NONE && json_doc_number(doc, item, "standby_count") == 0) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "no_holder",
                          "the holder has stopped, but all standbys have left meanwhile, so the "
                          "singleton runs nowhere");
        return true;
    }
    return false;
}

void move_await_grant(struct cli_state *r, struct handover *h, uint64_t until_ms)
{
    h->is_missed = false;
    handover_await(r, h, until_ms, has_lock_passed);
}

/* --- The work --------------------------------------------------------------------------------- */

/* Older clients do not report when their work has stopped, so the gap counts from the request. */
static void estimate_gap(struct handover *h, const struct json_doc *doc, unsigned holder)
{
    const unsigned list = json_doc_member(doc, 0, "operations");
    const int64_t start_ms = cli_read_time_ms(doc, holder, "start");
    const int64_t working_ms = cli_read_time_ms(doc, holder, "working_since");

    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const int64_t asked_ms = cli_read_time_ms(doc, i, "time");
        char operation[CALLSIGN_CODE_MAX] = "";

        (void)json_doc_string(doc, i, "operation", operation, sizeof(operation));
        if (strcmp(operation, "move") == 0 && asked_ms != 0 && asked_ms <= start_ms) {
            h->has_gap = true;
            h->is_gap_since_request = true;
            h->gap_ms = (uint64_t)(MAX(start_ms, working_ms) - asked_ms);
        }
    }
}

/* The lock may have moved again between two polls. A row has the newest token of its passes and of
 * its folded holders, so the tokens are compared by their order. */
static unsigned find_successor(const struct handover *h, const struct json_doc *history)
{
    const uint64_t token_min = h->is_unchanged ? h->token : h->token + 1;
    const unsigned list = json_doc_member(history, 0, "holders");
    unsigned row = json_doc_first(history, list);

    while (row != JSON_DOC_NONE && json_doc_number(history, row, "token") < token_min) {
        row = json_doc_after(history, list, row);
    }
    return row;
}

/* A short job can end before its first check or poll. */
static bool has_job_run(const struct json_doc *doc, unsigned row)
{
    if (json_doc_equals(doc, row, "outcome", "succeeded")) {
        return true;
    }
    if (json_doc_flag(doc, row, "checked")) {
        return false;
    }
    if (json_doc_has(doc, row, "outcome")) {
        return json_doc_number(doc, row, "duration_ms") > 0;
    }
    return json_doc_equals(doc, row, "cause", "released");
}

static bool has_ended_unasked(const struct json_doc *doc, unsigned row)
{
    return json_doc_has(doc, row, "cause") && !json_doc_equals(doc, row, "cause", "moved") &&
           !json_doc_equals(doc, row, "cause", "paused");
}

/* Whether a holder that works according to its row must still be watched. */
static bool is_in_doubt(const struct cli_state *r, struct handover *h, const struct json_doc *doc,
                        unsigned row, int64_t now_ms)
{
    const int64_t working_ms = cli_read_time_ms(doc, row, "working_since");
    const uint64_t held_ms = (uint64_t)llabs(now_ms - cli_read_time_ms(doc, row, "start"));
    struct move_heartbeats known = {.count = 0};
    const struct move_node *node;

    if (json_doc_has(doc, row, "end") || json_doc_has(doc, row, "finished")) {
        return false;
    }
    if (json_doc_flag(doc, row, "awaited") && llabs(now_ms - working_ms) < SETTLE_MS) {
        return true;
    }
    if (working_ms != 0 && !h->is_unchanged) {
        return false;
    }

    /* This move has not caused its grant, so only its heartbeats show that it lives. */
    node = move_read_heartbeat(r, &known, h->new_node_id);
    if (known.is_forbidden) {
        return false;
    }
    if (!node->is_up || node->overdue_since_ms != 0) {
        return true;
    }
    if (working_ms != 0) {
        return false;
    }
    if (node->silent_ms < held_ms) {
        /* An election or a restore also renews a lease, so a new holder needs a second renewal. */
        const bool is_renewed_again = node->silent_ms < h->silent_ms;

        h->silent_ms = node->silent_ms;
        return !is_renewed_again && held_ms < FIRST_HEARTBEAT_MS;
    }
    if (held_ms < FIRST_HEARTBEAT_MS) {
        return true;
    }
    cli_warn(h->name, "the holder has sent no heartbeat since its grant, but none is due yet");
    return false;
}

static enum successor_state judge_successor(const struct json_doc *doc, unsigned row,
                                            bool is_service)
{
    const bool needs_proof =
        json_doc_flag(doc, row, "checked") || json_doc_flag(doc, row, "awaited");

    if (row == JSON_DOC_NONE || json_doc_flag(doc, row, "bad")) {
        return SUCCESSOR_HAS_FAILED;
    }
    if (is_service && has_ended_unasked(doc, row)) {
        return SUCCESSOR_HAS_FAILED;
    }
    if (!needs_proof || json_doc_has(doc, row, "working_since")) {
        return SUCCESSOR_HAS_WORKED;
    }
    if (!json_doc_has(doc, row, "cause") && !json_doc_has(doc, row, "finished")) {
        return SUCCESSOR_STARTS;
    }
    if (!is_service && has_job_run(doc, row)) {
        return SUCCESSOR_HAS_WORKED;
    }
    return SUCCESSOR_HAS_FAILED;
}

/* Says why, and where the singleton is now. */
static void refuse_successor(struct cli_state *r, const char *summary, const struct json_doc *doc,
                             unsigned item)
{
    const char *state = "runs on ";
    char host[CLI_HOST_BYTES];

    cli_read_host(doc, json_doc_member(doc, item, "holder"), host);
    if (host[0] == '\0') {
        state = json_doc_has(doc, item, "pause") ? "is paused" : "runs nowhere";
    } else if (handover_in_state(doc, item, "stopping")) {
        state = "is stopping on ";
    } else if (json_doc_equals(doc, item, "phase", "starting")) {
        state = "is starting on ";
    } else if (json_doc_equals(doc, item, "phase", "holding")) {
        state = "has ended, and holds its lock on ";
    }
    handover_refuse(r, "successor_failed",
                    "the successor does not work (%s); the singleton now %s%s", summary, state,
                    host);
}

static void take_gap(struct handover *h, const struct json_doc *doc, unsigned row)
{
    if (h->is_unchanged) {
        return;
    }
    h->is_gap_since_request = false;
    h->has_gap = json_doc_u64(doc, row, "gap_ms", &h->gap_ms);
    if (!h->has_gap && !cli_lacks_work(doc, row)) {
        estimate_gap(h, doc, row);
    }
}

static bool has_start_ended(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                            unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    char summary[CALLSIGN_MESSAGE_MAX] = "its record is gone";
    struct cli_body history;
    const struct json_doc *rows = &history.doc;
    enum successor_state state;
    unsigned row;

    if (!handover_fetch_history(r, h->env_id, h->name, &history)) {
        cli_free_body(&history);
        return false;
    }
    row = find_successor(h, rows);
    if (row == JSON_DOC_NONE) {
        rows = doc;
        row = holder;
    }
    take_new_holder(h, rows, row);
    take_gap(h, rows, row);
    (void)json_doc_string(rows, row, "summary", summary, sizeof(summary));
    state = judge_successor(rows, row, json_doc_equals(doc, item, "kind", "service"));
    if (state == SUCCESSOR_HAS_WORKED && json_doc_flag(doc, 0, "reports") &&
        is_in_doubt(r, h, rows, row, cli_read_time_ms(doc, 0, "now"))) {
        state = SUCCESSOR_STARTS;
    }
    cli_free_body(&history);

    h->is_unproven = !json_doc_flag(doc, 0, "reports") || json_doc_flag(doc, item, "unrecorded");
    h->has_worked = state == SUCCESSOR_HAS_WORKED;
    if (state == SUCCESSOR_HAS_FAILED) {
        /* The item is older than the history, and may not show that end yet. */
        struct cli_body present;
        const unsigned now = cli_fetch_singleton(r, h->env_id, h->name, &present);
        const bool is_read = r->answer.result == CALLSIGN_DONE;

        if (is_read) {
            refuse_successor(r, summary, &present.doc, now);
        }
        cli_free_body(&present);
        return is_read;
    }
    return h->has_worked;
}

void move_await_work(struct cli_state *r, struct handover *h, uint64_t until_ms)
{
    h->is_pending = true;
    handover_await(r, h, until_ms, has_start_ended);
}

void move_check_again(struct cli_state *r, const struct handover *h, const struct json_doc *doc,
                      unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    const bool should_run =
        json_doc_equals(doc, item, "kind", "service") && !json_doc_has(doc, item, "pause");
    const bool is_idle = holder == JSON_DOC_NONE || json_doc_equals(doc, item, "phase", "starting");
    unsigned ended = json_doc_member(doc, item, "last_end");
    char summary[CALLSIGN_MESSAGE_MAX] = "";

    if (json_doc_flag(doc, holder, "bad")) {
        ended = holder;
    }
    if (json_doc_number(doc, ended, "token") < h->new_token) {
        return;
    }
    if (json_doc_flag(doc, ended, "bad") || (should_run && is_idle)) {
        (void)json_doc_string(doc, ended, "summary", summary, sizeof(summary));
        refuse_successor(r, summary, doc, item);
    }
}

void move_warn_unproven(void)
{
    print_say(stderr, "callsign: warning: it is not known whether a successor works: that needs "
                      "release 0.10.0 on all replicas, and a record of the singleton");
}
