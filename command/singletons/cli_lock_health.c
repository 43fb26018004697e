/*
 * callsign health --lock: the verdict of the alerts for locks in callsign.rules.yaml.
 *
 * It reads the same metrics. Prometheus counts the changes of the holder in its own samples; this
 * command has none, and counts them in the record of the singleton. The changes of the name count
 * if they show more: a record has only 20 rows, and other locks have none.
 */
#include <curl/curl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "command/singletons/cli_handover.h"
#include "command/singletons/cli_namesakes.h"

enum {
    /* As in the alert CallsignLockUnstable. */
    CHANGES_MAX = 5,
    WINDOW_MINUTES = 15,
    PATH_BYTES_MAX = 8192,
    RETRY_MS = 500, /* with --wait */
};

struct lock_health {
    uint64_t held;
    uint64_t frozen;
    enum cli_condition condition; /* unknown if the name is no singleton */
    bool has_pause;
    bool has_drained_standby;
    bool knows_standbys;
    uint64_t standbys;
    unsigned changes;
    time_t now; /* by the clock of the replica, because that of this machine may be wrong */
};

struct lock_verdict {
    const char *word;
    const char *why;
    enum callsign_result result;
};

/* Finds the value on the line that begins with `start`, which includes the preceding newline. */
static bool find_sample(const char *page, const char *start, uint64_t *ret_value)
{
    const char *line = strstr(page, start);
    const char *space;

    if (line == NULL) {
        return false;
    }
    line++;
    space = memrchr(line, ' ', strcspn(line, "\n"));
    if (space == NULL) {
        return false;
    }
    return decimal_parse(space + 1, strcspn(space + 1, "\n"), ret_value);
}

static bool take_samples(struct call *call, const void *data)
{
    struct lock_health *h = *(struct lock_health *const *)data;
    const char *page = text_string(&call->from->body);

    h->now = curl_getdate(call->from->date, NULL);
    if (h->now < 0) {
        h->now = time(NULL);
    }
    h->frozen = 0;
    (void)find_sample(page, "\ncallsign_locks_frozen ", &h->frozen);
    h->knows_standbys = find_sample(page, "\ncallsign_lock_standbys{", &h->standbys);
    return find_sample(page, "\ncallsign_lock_held{", &h->held);
}

static bool fetch_samples(struct cli_state *r, struct lock_health *h)
{
    struct call call;

    if (!call_check(r->c, &r->answer, NULL, 0) || !call_check_name(&r->answer, r->o->lock)) {
        return false;
    }
    if (!call_begin(&call, r->c, 0, &r->answer)) {
        return false;
    }
    call_put_text(call.target, "/metrics/locks?name=", r->o->lock);
    call_put_number(call.target, "&env_id=", r->o->env_id);
    call.is_raw = true;
    (void)call_send(&call, "GET", TRANSPORT_READ, take_samples, &h);
    return call_end(&call) == CALLSIGN_DONE;
}

static bool is_recent(const struct json_doc *doc, unsigned object, const char *member, time_t now)
{
    return now - cli_read_time(doc, object, member) < (time_t)WINDOW_MINUTES * 60;
}

/* Whether the replica still has all changes of the window. */
static bool covers_window(const struct json_doc *doc, time_t now)
{
    const unsigned since = json_doc_member(doc, 0, "since");
    uint64_t revision = 0;

    (void)json_doc_u64(doc, since, "revision", &revision);
    if (revision == 0) {
        return true;
    }
    return cli_read_time(doc, since, "time") != 0 && !is_recent(doc, since, "time", now);
}

/* A folded row has only the times of its first and last start. If the window begins between them,
 * and count_changes() cannot be exact, its starts are taken to be evenly spread. */
static uint64_t count_recent_starts(const struct json_doc *doc, unsigned row, time_t now)
{
    const time_t window_start = now - (time_t)WINDOW_MINUTES * 60;
    const time_t first = cli_read_time(doc, row, "first_start");
    const time_t last = cli_read_time(doc, row, "start");
    uint64_t count = 1;

    if (last <= window_start) {
        return 0;
    }
    if (!json_doc_u64(doc, row, "count", &count) || first > window_start) {
        return count;
    }
    if (covers_window(doc, now)) {
        return 1;
    }
    return 1 + (count - 1) * (uint64_t)(last - window_start) / (uint64_t)(last - first);
}

/* The first holder of a singleton is no change, and nor is the successor after a move. Returns the
 * number of these successors in *ret_moves. */
static unsigned count_new_holders(const struct json_doc *doc, time_t now, unsigned *ret_moves)
{
    const unsigned list = json_doc_member(doc, 0, "holders");
    uint64_t earlier = 0, changes = 0;
    /* The predecessor of the first row is unknown, and is taken to have ended in the same way. */
    bool follows_move = json_doc_equals(doc, json_doc_first(doc, list), "cause", "moved");

    *ret_moves = 0;
    (void)json_doc_u64(doc, 0, "holders_omitted", &earlier);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const uint64_t starts = earlier > 0 ? count_recent_starts(doc, i, now) : 0;

        changes += starts;
        if (starts > 0 && follows_move) {
            ++*ret_moves;
        }
        follows_move = json_doc_equals(doc, i, "cause", "moved");
        earlier++;
    }
    return (unsigned)MIN(changes - *ret_moves, UINT32_MAX);
}

/* Whether holders of the window are missing in the record, so that their moves are unknown. */
static bool has_dropped_holders(const struct json_doc *doc, time_t now)
{
    const unsigned first = json_doc_first(doc, json_doc_member(doc, 0, "holders"));

    return json_doc_number(doc, 0, "holders_omitted") > 0 && is_recent(doc, first, "start", now);
}

/* Whether the record says that the lock has passed within this node. */
static bool is_passed_lock(const struct json_doc *doc, uint64_t node_id)
{
    const unsigned list = json_doc_member(doc, 0, "holders");

    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        uint64_t holder_id = 0;

        (void)json_doc_u64(doc, i, "node_id", &holder_id);
        if (holder_id == node_id && json_doc_member(doc, i, "passes") != JSON_DOC_NONE) {
            return true;
        }
    }
    return false;
}

/* Neither the first holder nor a process that repeats its registration is a change. Nor is the
 * first pass within a node, with which a supervisor gives a new lock to its child. Further passes
 * are restarts of that child. */
static unsigned count_changes(const struct json_doc *doc, time_t now)
{
    const unsigned list = json_doc_member(doc, 0, "changes");
    const unsigned first = json_doc_first(doc, list);
    uint64_t last_node_id = 0, last_process_id = 0;
    bool was_held = false, has_passed = false;
    unsigned changes = 0;

    for (unsigned i = first; i != JSON_DOC_NONE; i = json_doc_after(doc, list, i)) {
        char event[sizeof("remove")] = "";
        uint64_t node_id = 0, process_id = 0;
        bool is_held, is_same_node, is_repeated;

        (void)json_doc_string(doc, i, "event", event, sizeof(event));
        (void)json_doc_u64(doc, i, "node_id", &node_id);
        (void)json_doc_u64(doc, i, "process_id", &process_id);
        is_held = strcmp(event, "put") == 0;
        is_same_node = was_held && node_id == last_node_id;
        is_repeated = is_same_node && process_id == last_process_id;
        if (!is_same_node) {
            has_passed = false;
        } else if (!is_repeated && !has_passed && is_passed_lock(doc, node_id)) {
            has_passed = true;
            is_repeated = true;
        }
        if (is_held && i != first && !is_repeated && is_recent(doc, i, "time", now)) {
            changes++;
        }
        was_held = is_held;
        last_node_id = node_id;
        last_process_id = process_id;
    }
    return changes;
}

static bool fetch_changes(struct cli_state *r, struct lock_health *h)
{
    struct cli_body body;
    struct text_buf path;
    bool is_done;

    text_init(&path, PATH_BYTES_MAX);
    /* More changes may not fit into JSON_DOC_NODES_MAX. */
    call_put_text(&path, "/api/history?limit=500&name=", r->o->lock);
    call_put_number(&path, "&env_id=", r->o->env_id);
    is_done = cli_fetch(r, text_string(&path), &body);
    if (is_done) {
        const unsigned remembered = count_changes(&body.doc, h->now);
        unsigned moves;

        h->changes = count_new_holders(&body.doc, h->now, &moves);
        if (remembered > h->changes + moves &&
            (moves == 0 || !has_dropped_holders(&body.doc, h->now))) {
            h->changes = remembered - moves;
        }
    }
    cli_free_body(&body);
    text_fini(&path);
    return is_done;
}

/* The metrics show neither a pause that waits for the holder, nor a drained standby. */
static bool fetch_condition(struct cli_state *r, struct lock_health *h)
{
    struct cli_body body;
    const unsigned item = cli_fetch_singleton(r, r->o->env_id, r->o->lock, &body);

    h->condition = cli_read_condition(&body.doc, item);
    h->has_pause = json_doc_has(&body.doc, item, "pause");
    h->has_drained_standby = json_doc_number(&body.doc, item, "drained_count") > 0;
    cli_free_body(&body);
    return r->answer.result == CALLSIGN_DONE;
}

static const char *explain_no_holder(const struct lock_health *h)
{
    if (h->has_drained_standby) {
        return "no process holds the lock, and a standby's host is drained";
    }
    return "no process holds the lock";
}

static const char *explain_no_standby(const struct lock_health *h)
{
    if (h->has_drained_standby) {
        return "no connected process waits for the lock, except on drained hosts";
    }
    return "no connected process waits for the lock";
}

/* The most urgent problem comes first. If the state is not known, the verdict has no word. */
static struct lock_verdict judge_lock(struct cli_state *r, struct lock_health *h)
{
    if (!fetch_samples(r, h) || !fetch_changes(r, h) || !fetch_condition(r, h)) {
        return (struct lock_verdict){.result = r->answer.result};
    }
    if (h->frozen != 0) {
        return (struct lock_verdict){
            "no_quorum", "the cluster cannot commit, so it is unknown whether a holder lives",
            CALLSIGN_UNAVAILABLE};
    }
    if (h->condition == CLI_CONDITION_STOPPING && h->has_pause) {
        return (struct lock_verdict){"stopping", "a pause waits for the holder to stop",
                                     CALLSIGN_REFUSED};
    }
    if (h->condition == CLI_CONDITION_PAUSED) {
        return (struct lock_verdict){"paused", "'callsign ps' shows by whom, and why",
                                     CALLSIGN_DONE};
    }
    /* The condition is newer than the samples. */
    if (h->held == 0 || h->condition == CLI_CONDITION_DOWN || h->condition == CLI_CONDITION_FREE) {
        return (struct lock_verdict){"no_holder", explain_no_holder(h), CALLSIGN_NOT_FOUND};
    }
    if (h->changes > CHANGES_MAX) {
        return (struct lock_verdict){"unstable", "the holder keeps changing", CALLSIGN_REFUSED};
    }
    if (h->condition == CLI_CONDITION_STOPPING) {
        return (struct lock_verdict){"stopping", "the holder must stop, and has not done so yet",
                                     CALLSIGN_REFUSED};
    }
    if (h->condition == CLI_CONDITION_STARTING) {
        return (struct lock_verdict){"starting", "the holder has not begun its work yet",
                                     CALLSIGN_REFUSED};
    }
    if (h->knows_standbys && h->standbys == 0) {
        return (struct lock_verdict){"no_standby", explain_no_standby(h), CALLSIGN_REFUSED};
    }
    return (struct lock_verdict){"ok", "", CALLSIGN_DONE};
}

static void print_lock_json(const struct lock_verdict *verdict, const struct lock_health *h)
{
    (void)printf("{\"health\":\"%s\",\"standbys\":", verdict->word);
    if (h->knows_standbys) {
        (void)printf("%" PRIu64, h->standbys);
    } else {
        (void)fputs("null", stdout);
    }
    (void)printf(",\"changes\":%u}\n", h->changes);
}

static bool may_improve(enum callsign_result result)
{
    return result == CALLSIGN_NOT_FOUND || result == CALLSIGN_REFUSED ||
           result == CALLSIGN_UNAVAILABLE;
}

enum callsign_result cli_lock_health(struct cli_state *r)
{
    const uint64_t until_ms = clock_now_ms() + r->o->wait_ms;
    struct lock_health h = {.held = 0};
    struct lock_verdict verdict = judge_lock(r, &h);

    while (may_improve(verdict.result) && clock_now_ms() < until_ms) {
        (void)cancel_sleep(NULL, RETRY_MS);
        verdict = judge_lock(r, &h);
    }
    if (verdict.word == NULL) {
        return cli_fail(r);
    }
    if (r->form == PRINT_JSON) {
        print_lock_json(&verdict, &h);
    } else {
        print_health(stdout, verdict.word, verdict.why);
    }
    if (h.held == 0) {
        namesakes_mention(r, r->o->lock);
    }
    return verdict.result;
}
