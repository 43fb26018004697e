/*
 * callsign move, pause and resume.
 *
 * The cluster responds as soon as it has asked the holder to stop, and the command then polls the
 * singleton. From then on, a failure to see the end is an unknown outcome: the operation continues.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "command/cli_singleton.h"

enum {
    TEXT_BYTES_MAX = 32 << 10,
    POLL_MIN_MS = 10,
    POLL_MAX_MS = 250,
    NOTICE_FIRST_MS = 3000, /* a longer wait is explained */
    NOTICE_NEXT_MS = 30000,
    TURN_MS = 5000,      /* --from then starts the next move, so that a hung holder blocks none */
    RETRIES_MAX = 20,    /* of --from, for a holder that restarts */
    STANDBYS_LISTED = 8, /* by the route */
};

/* A move or a pause. A number that is not known is 0. */
struct handover {
    struct handover *next;
    uint64_t env_id;
    char name[CALLSIGN_NAME_MAX + 1];
    uint64_t token; /* of the holder that has to stop */
    char from[CLI_HOST_BYTES];
    bool has_choice;
    uint64_t chosen_node_id;
    bool is_pending; /* the cluster has accepted it, and its end was not seen yet */
    /* The holder afterwards. */
    uint64_t new_token;
    uint64_t new_node_id;
    char to[CLI_HOST_BYTES];
    bool has_gap;
    bool is_gap_since_request;
    uint64_t gap_ms;
};

/* Returns whether the operation has ended. If it has ended badly, sets r->answer. */
typedef bool (*handover_judge_cb)(struct cli_state *r, struct handover *h,
                                  const struct json_doc *doc, unsigned item);

static const char needs_upgrade[] =
    "move, pause and resume work only when all replicas run release 0.9.0 or later";

/* --- Requests and waiting --------------------------------------------------------------------- */

/* Prints a line that may contain names and hosts. */
__attribute__((format(printf, 2, 3))) static void say_line(FILE *out, const char *format, ...)
{
    char line[4 * CALLSIGN_MESSAGE_MAX];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    print_visible(out, line);
    (void)fputc('\n', out);
    (void)fflush(out);
}

static bool is_in_state(const struct json_doc *doc, unsigned item, const char *wanted)
{
    char state[CALLSIGN_CODE_MAX] = "";

    (void)json_doc_string(doc, item, "state", state, sizeof(state));
    return strcmp(state, wanted) == 0;
}

static uint64_t number_in(const struct json_doc *doc, unsigned object, const char *member)
{
    uint64_t number = 0;

    (void)json_doc_u64(doc, object, member, &number);
    return number;
}

static void put_given(struct text_buf *json, const char *key, const char *value)
{
    if (value != NULL) {
        text_put_string(json, key);
        text_put_json(json, value);
    }
}

static void begin_object(struct text_buf *json, const struct handover *h)
{
    text_init(json, TEXT_BYTES_MAX);
    put_given(json, "{\"name\":", h->name);
    call_put_number(json, ",\"env_id\":", h->env_id);
}

static void print_object(struct text_buf *json)
{
    text_put_string(json, "}\n");
    print_foreign_json(stdout, text_string(json));
    (void)fflush(stdout);
    text_fini(json);
}

static bool send_operation(struct cli_state *r, const struct handover *h, const char *path,
                           struct cli_body *ret_body)
{
    struct text_buf json;
    bool is_done;

    begin_object(&json, h);
    put_given(&json, ",\"to\":", r->o->to);
    put_given(&json, ",\"reason\":", r->o->reason);
    if (h->token != 0) {
        call_put_number(&json, ",\"token\":", h->token);
    }
    if (r->o->host != NULL) {
        text_put_string(&json, ",\"elsewhere\":true");
    }
    text_put_string(&json, "}");
    is_done = cli_post_keyed(r, path, text_string(&json), ret_body);
    text_fini(&json);
    return is_done;
}

static void describe_delay(const struct cli_state *r, const struct json_doc *doc, unsigned item,
                           char ret_why[CALLSIGN_MESSAGE_MAX])
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    char host[CLI_HOST_BYTES];

    if (r->answer.result != CALLSIGN_DONE) {
        (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX,
                       "the request was accepted, but its result cannot be read: %.1000s",
                       r->answer.message);
    } else if (holder != JSON_DOC_NONE) {
        cli_read_host(doc, holder, host);
        (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX,
                       "the holder on %s was asked to stop, but has not released the lock. If it "
                       "hangs, end its process. Only if all its work has stopped: callsign node "
                       "down %" PRIu64,
                       host, number_in(doc, holder, "node_id"));
    } else {
        (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX,
                       "the request was accepted; 'callsign get' shows what the lock waits for");
    }
}

/* A holder that was killed has not saved its last checkpoint. */
static void warn_of_bad_stop(const struct handover *h, const struct json_doc *doc, unsigned item)
{
    const unsigned former = json_doc_member(doc, item, "last_end");
    char summary[CALLSIGN_MESSAGE_MAX] = "";
    bool is_bad = false;

    (void)json_doc_bool(doc, former, "bad", &is_bad);
    (void)json_doc_string(doc, former, "summary", summary, sizeof(summary));
    if (is_bad && (h->token == 0 || h->token == number_in(doc, former, "token"))) {
        say_line(stderr, "callsign: warning: the last holder of %s ended badly: %s", h->name,
                 summary);
    }
}

static uint64_t deadline_of_wait(const struct options *o)
{
    return o->has_wait ? clock_now_ms() + o->wait_ms : UINT64_MAX;
}

/* Polls at least once, and through outages. If `h` stays pending, the result is unknown. */
static void await_handover(struct cli_state *r, struct handover *h, uint64_t until_ms,
                           handover_judge_cb has_ended)
{
    uint64_t notice_ms = clock_now_ms() + NOTICE_FIRST_MS;
    uint32_t delay_ms = POLL_MIN_MS;
    char why[CALLSIGN_MESSAGE_MAX];

    for (;;) {
        struct cli_body body;
        const unsigned item = cli_fetch_singleton(r, h->env_id, h->name, &body);

        if (r->answer.result == CALLSIGN_DONE) {
            h->is_pending = !has_ended(r, h, &body.doc, item);
        }
        if (!h->is_pending) {
            warn_of_bad_stop(h, &body.doc, item);
        }
        describe_delay(r, &body.doc, item, why);
        cli_free_body(&body);
        if (!h->is_pending) {
            return;
        }
        if (r->answer.result == CALLSIGN_INVALID || clock_now_ms() >= until_ms) {
            (void)call_finish(&r->answer, CALLSIGN_UNKNOWN, "not_finished", why);
            return;
        }
        if (clock_now_ms() >= notice_ms) {
            say_line(stderr, "callsign: waiting for %s: %s", h->name, why);
            notice_ms = clock_now_ms() + NOTICE_NEXT_MS;
        }
        (void)cancel_sleep(NULL, delay_ms);
        delay_ms = MIN(2 * delay_ms, (uint32_t)POLL_MAX_MS);
    }
}

static bool begin_named(struct cli_state *r, struct handover *ret_handover)
{
    if (!call_check_name(&r->answer, r->o->name)) {
        return false;
    }
    r->needs_upgrade = needs_upgrade;
    *ret_handover = (struct handover){.env_id = r->o->env_id};
    (void)snprintf(ret_handover->name, sizeof(ret_handover->name), "%s", r->o->name);
    return true;
}

/* --- One move --------------------------------------------------------------------------------- */

static void take_former_holder(struct handover *h, const struct json_doc *doc, unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");

    h->token = number_in(doc, holder, "token");
    cli_read_host(doc, holder, h->from);
}

static void take_new_holder(struct handover *h, const struct json_doc *doc, unsigned holder)
{
    h->new_token = number_in(doc, holder, "token");
    h->new_node_id = number_in(doc, holder, "node_id");
    cli_read_host(doc, holder, h->to);
    h->is_gap_since_request = false;
    if (h->new_token != h->token) {
        h->has_gap = json_doc_u64(doc, holder, "gap_ms", &h->gap_ms);
    }
}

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

/* Finds the direct successor, because the lock may have moved again between two polls. */
static void consult_history(const struct cli_state *r, struct handover *h)
{
    struct cli_state own = {.c = r->c, .o = r->o}; /* a failure does not change the result */
    struct cli_body body;
    struct text_buf path;
    unsigned list, holder;

    text_init(&path, TEXT_BYTES_MAX);
    call_put_text(&path, "/api/history?limit=1&name=", h->name);
    call_put_number(&path, "&env_id=", h->env_id);
    (void)cli_fetch(&own, text_string(&path), &body);
    list = json_doc_member(&body.doc, 0, "holders");
    holder = json_doc_first(&body.doc, list);
    while (holder != JSON_DOC_NONE && number_in(&body.doc, holder, "token") <= h->token) {
        holder = json_doc_after(&body.doc, list, holder);
    }
    if (holder != JSON_DOC_NONE) {
        take_new_holder(h, &body.doc, holder);
        if (!h->has_gap && !cli_lacks_work(&body.doc, holder)) {
            estimate_gap(h, &body.doc, holder);
        }
    }
    cli_free_body(&body);
    text_fini(&path);
}

/* Whether a request of --from had no effect, because the host had a newer holder by then. */
static bool has_missed_holder(const struct cli_state *r, const struct handover *h)
{
    if (r->o->host == NULL || h->has_choice) {
        return false;
    }
    return h->new_token > h->token && strcmp(h->to, h->from) == 0;
}

static bool has_move_ended(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                           unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    unsigned newest = holder;
    char pause[CLI_PAUSE_BYTES];

    if (holder == JSON_DOC_NONE) {
        newest = json_doc_member(doc, item, "last_end");
    }
    if (number_in(doc, newest, "token") > h->token) {
        take_new_holder(h, doc, newest);
        if (!has_missed_holder(r, h)) {
            consult_history(r, h);
        }
        return true;
    }
    if (is_in_state(doc, item, "running")) { /* it was on the wanted host already */
        take_new_holder(h, doc, holder);
        return true;
    }
    if (cli_describe_pause(doc, item, pause)) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "name_paused", pause);
        return true;
    }
    if (holder == JSON_DOC_NONE && number_in(doc, item, "standby_count") == 0) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "no_holder",
                          "the holder has stopped, but all standbys have left meanwhile, so the "
                          "singleton runs nowhere");
        return true;
    }
    return false;
}

static void request_move(struct cli_state *r, struct handover *h)
{
    struct cli_body body;

    h->is_pending = send_operation(r, h, "/api/singletons/move", &body);
    if (h->is_pending) {
        const unsigned chosen = json_doc_member(&body.doc, 0, "to");

        h->has_choice = json_doc_u64(&body.doc, chosen, "node_id", &h->chosen_node_id);
        if (h->token == 0) {
            h->token = number_in(&body.doc, 0, "token");
        }
    }
    cli_free_body(&body);
}

/* Adds the hosts to the refusal no_standby. */
static void list_hosts(struct cli_state *r, const struct handover *h, const struct json_doc *doc,
                       unsigned item)
{
    struct text_buf text;

    text_init(&text, TEXT_BYTES_MAX);
    text_put_string(&text, "no connected standby waits");
    if (r->o->to != NULL) {
        text_put_string(&text, " on ");
        text_put_string(&text, r->o->to);
    }
    text_put_string(&text, ", so nothing was changed");
    if (h->from[0] != '\0') {
        text_put_string(&text, "; holder: ");
        text_put_string(&text, h->from);
    }
    if (number_in(doc, item, "standby_count") > 0) {
        text_put_string(&text, "; standbys: ");
        cli_put_standbys(&text, doc, item, STANDBYS_LISTED);
    }
    (void)call_finish(&r->answer, CALLSIGN_REFUSED, "no_standby", text_string(&text));
    text_fini(&text);
}

/* Returns the name, and any other environment than the command's. Valid until the next call. */
static const char *label_of(const struct cli_state *r, const struct handover *h)
{
    static char label[CALLSIGN_MESSAGE_MAX];

    if (h->env_id == r->o->env_id) {
        return h->name;
    }
    (void)snprintf(label, sizeof(label), "%s (environment %" PRIu64 ")", h->name, h->env_id);
    return label;
}

static void print_move_json(const struct handover *h, const char *outcome)
{
    struct text_buf json;

    begin_object(&json, h);
    put_given(&json, ",\"outcome\":", outcome);
    put_given(&json, ",\"from\":", h->from);
    put_given(&json, ",\"to\":", h->to);
    call_put_number(&json, ",\"node_id\":", h->new_node_id);
    call_put_number(&json, ",\"token\":", h->new_token);
    if (h->is_gap_since_request) {
        call_put_number(&json, ",\"since_request_ms\":", h->gap_ms);
    } else if (h->has_gap) {
        call_put_number(&json, ",\"gap_ms\":", h->gap_ms);
    }
    print_object(&json);
}

/* Prints a move that has ended with a holder. Returns the exit status. */
static enum callsign_result report_move(const struct cli_state *r, const struct handover *h)
{
    const bool has_moved = h->new_token != h->token;
    const bool is_other_host = r->o->to != NULL && strcmp(r->o->to, h->to) != 0;
    const bool is_other_node = h->has_choice && h->chosen_node_id != h->new_node_id;
    const char *outcome = has_moved ? "moved" : "unchanged";
    char gap[CLI_GAP_BYTES] = "unknown";

    if (has_moved && (is_other_host || is_other_node)) {
        outcome = "moved_elsewhere";
        cli_warn(label_of(r, h), is_other_node ? "the chosen standby has left, so the queue went on"
                                               : "another change of the holder came first");
    }
    if (h->has_gap) {
        cli_format_gap(h->gap_ms, gap);
    }
    if (r->form == PRINT_JSON) {
        print_move_json(h, outcome);
    } else if (has_moved) {
        say_line(stdout, "%s moved from %s to %s; token %" PRIu64 ", gap %s%s", label_of(r, h),
                 h->from[0] != '\0' ? h->from : "its holder", h->to, h->new_token, gap,
                 h->is_gap_since_request ? " since the request" : "");
    } else {
        say_line(stdout, "%s already runs on %s", label_of(r, h), h->to);
    }
    return is_other_host ? CALLSIGN_REFUSED : CALLSIGN_DONE;
}

static enum callsign_result move_named(struct cli_state *r)
{
    struct cli_body body;
    struct handover h;
    unsigned item;

    if (!begin_named(r, &h)) {
        return cli_fail(r);
    }
    item = cli_fetch_singleton(r, h.env_id, h.name, &body);
    if (r->answer.result == CALLSIGN_DONE) {
        take_former_holder(&h, &body.doc, item);
        request_move(r, &h);
    }
    if (strcmp(r->answer.code, "no_standby") == 0) {
        list_hosts(r, &h, &body.doc, item);
    }
    cli_free_body(&body);
    if (h.is_pending) {
        await_handover(r, &h, deadline_of_wait(r->o), has_move_ended);
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    return report_move(r, &h);
}

/* --- All singletons of a host ----------------------------------------------------------------- */

struct drain {
    struct handover *first, **tail; /* owned: the moves to try */
    unsigned count;
    bool is_host_known;
    bool has_begun; /* a request may have changed something */
    enum callsign_result result;
};

/* An unknown outcome hides every other result. Otherwise the first failure counts. */
static void note_result(struct drain *d, enum callsign_result result)
{
    if (d->result == CALLSIGN_DONE || result == CALLSIGN_UNKNOWN) {
        d->result = result;
    }
}

static void report_other(const struct cli_state *r, const struct handover *h, const char *outcome,
                         const char *message)
{
    struct text_buf json;

    if (r->form != PRINT_JSON) {
        say_line(stdout, "%s: %s", label_of(r, h), message);
        return;
    }
    begin_object(&json, h);
    put_given(&json, ",\"outcome\":", outcome);
    print_put_member(&json, ",\"message\":", message);
    print_object(&json);
}

/* A standby that the response does not list may be on another host. */
static bool may_move_away(const struct json_doc *doc, unsigned item, const char *from)
{
    const unsigned list = json_doc_member(doc, item, "standbys");

    if (json_doc_member(doc, item, "pause") != JSON_DOC_NONE) {
        return false;
    }
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char host[CLI_HOST_BYTES];
        bool is_connected = true;

        cli_read_host(doc, i, host);
        (void)json_doc_bool(doc, i, "connected", &is_connected);
        if (is_connected && strcmp(host, from) != 0) {
            return true;
        }
    }
    return number_in(doc, item, "standby_count") > STANDBYS_LISTED;
}

/* Returns whether the holder is on the host of --from. */
static bool read_resident(const struct cli_state *r, const struct json_doc *doc, unsigned item,
                          struct handover *ret_handover)
{
    *ret_handover = (struct handover){.env_id = number_in(doc, item, "env_id")};
    (void)json_doc_string(doc, item, "name", ret_handover->name, sizeof(ret_handover->name));
    take_former_holder(ret_handover, doc, item);
    return strcmp(ret_handover->from, r->o->host) == 0;
}

static void take_movable(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct drain *d = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        struct handover h, *copy;

        d->is_host_known = true;
        if (!read_resident(r, doc, i, &h) || !may_move_away(doc, i, h.from)) {
            continue;
        }
        copy = malloc(sizeof(*copy));
        if (copy == NULL) {
            (void)call_finish(&r->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
            return;
        }
        *copy = h;
        *d->tail = copy;
        d->tail = &copy->next;
        d->count++;
    }
}

static void take_remaining(struct cli_state *r, const struct cli_body *page, bool first)
{
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const bool may_move = may_move_away(doc, i, r->o->host);
        const char *why = "remains on the host";
        struct handover h;

        if (!read_resident(r, doc, i, &h)) {
            continue;
        }
        if (r->o->dry_run && may_move) {
            report_other(r, &h, "would_move", "would move");
            continue;
        }
        if (is_in_state(doc, i, "stopping")) {
            why = "remains until its holder has stopped";
        } else if (!may_move) {
            why = "remains, because no other host has a connected standby";
        }
        report_other(r, &h, "remains", why);
        note_result(r->page_data, CALLSIGN_REFUSED);
    }
}

static void report_step(const struct cli_state *r, struct drain *d, const struct handover *h)
{
    const enum callsign_result result = r->answer.result;

    if (result == CALLSIGN_DONE) {
        (void)report_move(r, h);
    } else if (result != CALLSIGN_NOT_FOUND) { /* otherwise the holder has ended by itself */
        report_other(r, h, callsign_result_name(result), r->answer.message);
        note_result(d, result == CALLSIGN_UNKNOWN ? CALLSIGN_UNKNOWN : CALLSIGN_REFUSED);
    }
}

static void attempt_move(struct cli_state *r, struct handover *h, uint64_t until_ms)
{
    request_move(r, h);
    while (r->answer.result == CALLSIGN_UNAVAILABLE && clock_now_ms() < until_ms) {
        cli_warn("waiting for the cluster", r->answer.message);
        (void)cancel_sleep(NULL, POLL_MAX_MS);
        request_move(r, h);
    }
    if (h->is_pending) {
        const uint64_t turn_end_ms = clock_now_ms() + TURN_MS;

        await_handover(r, h, MIN(until_ms, turn_end_ms), has_move_ended);
    }
}

/* The holder may have restarted since the listing: a one-for-all supervisor restarts the siblings
 * of a moved child. During such a restart, the name is briefly a plain entry. */
static void move_resident(struct cli_state *r, struct handover *h, uint64_t until_ms)
{
    attempt_move(r, h, until_ms);
    for (unsigned retries = 0; retries < RETRIES_MAX; retries++) {
        if (has_missed_holder(r, h)) {
            h->token = h->new_token;
        } else if (strcmp(r->answer.code, "not_a_lock") == 0 && clock_now_ms() < until_ms) {
            (void)cancel_sleep(NULL, POLL_MAX_MS);
        } else {
            return;
        }
        attempt_move(r, h, until_ms);
    }
}

/* Moves one at a time, so that the other hosts do not start everything at the same moment. */
static void move_each(struct cli_state *r, struct drain *d)
{
    const uint64_t until_ms = deadline_of_wait(r->o);
    unsigned number = 0;

    for (struct handover *h = d->first; h != NULL; h = h->next) {
        number++;
        say_line(stderr, "callsign: moving %u of %u: %s", number, d->count, label_of(r, h));
        d->has_begun = true;
        move_resident(r, h, until_ms);
        if (!h->is_pending) {
            report_step(r, d, h);
        }
        if (r->answer.result == CALLSIGN_UNAVAILABLE) {
            break;
        }
    }
    for (struct handover *h = d->first; h != NULL; h = h->next) {
        if (h->is_pending) {
            await_handover(r, h, until_ms, has_move_ended);
            report_step(r, d, h);
        }
    }
}

/* Names the scope, because singletons of other environments may still run on the host. */
static void report_empty_host(const struct options *o)
{
    const char *verb = o->dry_run ? "would remain" : "remains";

    if (o->has_env) {
        say_line(stdout, "no singleton %s on %s in environment %" PRIu64, verb, o->host, o->env_id);
    } else {
        say_line(stdout, "no singleton %s on %s in the environments that you may read", verb,
                 o->host);
    }
}

static enum callsign_result move_from_host(struct cli_state *r)
{
    struct drain d = {.tail = &d.first, .result = CALLSIGN_DONE};

    r->needs_upgrade = needs_upgrade;
    r->page_data = &d;
    if (cli_fetch_singletons(r, take_movable) == CALLSIGN_DONE) {
        if (!r->o->dry_run) {
            move_each(r, &d);
        }
        (void)cli_fetch_singletons(r, take_remaining);
    }
    r->page_data = NULL;
    while (d.first != NULL) {
        struct handover *h = d.first;

        d.first = h->next;
        free(h);
    }

    if (r->answer.result != CALLSIGN_DONE) {
        if (d.has_begun) {
            r->answer.result = CALLSIGN_UNKNOWN;
        }
        return cli_fail(r);
    }
    if (!d.is_host_known) {
        cli_warn(r->o->host, "no singleton runs or waits there; 'callsign ps' shows the hosts");
    } else if (d.result == CALLSIGN_DONE && r->form != PRINT_JSON) {
        report_empty_host(r->o);
    }
    return d.result;
}

enum callsign_result cli_move(struct cli_state *r)
{
    if (r->o->host != NULL) {
        return move_from_host(r);
    }
    return move_named(r);
}

/* --- pause and resume ------------------------------------------------------------------------- */

static bool has_holder_stopped(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                               unsigned item)
{
    if (json_doc_member(doc, item, "pause") == JSON_DOC_NONE) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "resumed",
                          "the name was paused, but has been resumed meanwhile");
        return true;
    }
    if (!is_in_state(doc, item, "paused")) {
        return false;
    }
    /* After a typing error, the real service still runs. */
    if (json_doc_member(doc, item, "last_end") == JSON_DOC_NONE) {
        say_line(stderr, "callsign: warning: %s has no recorded holder in environment %" PRIu64,
                 h->name, h->env_id);
    }
    return true;
}

/* Returns whether the request has changed something. */
static bool switch_pause(struct cli_state *r, const struct handover *h, const char *path)
{
    struct cli_body body;
    bool is_changed = false;

    if (send_operation(r, h, path, &body) && !json_doc_bool(&body.doc, 0, "changed", &is_changed)) {
        cli_refuse_body(r);
        r->answer.result = CALLSIGN_UNKNOWN;
    }
    cli_free_body(&body);
    return is_changed;
}

static enum callsign_result finish_switch(const struct cli_state *r, bool is_changed,
                                          const char *done)
{
    if (r->answer.result == CALLSIGN_DONE && r->form == PRINT_JSON) {
        (void)printf("{\"outcome\":\"done\",\"changed\":%s}\n", is_changed ? "true" : "false");
        return CALLSIGN_DONE;
    }
    return cli_finish(r, "%s", done);
}

/* The environments in which a name has had a holder. */
struct namesakes {
    bool is_here;
    bool is_elsewhere;
    uint64_t other_env_id;
};

static void take_namesakes(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct namesakes *n = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const uint64_t env_id = number_in(doc, i, "env_id");
        const bool has_run = json_doc_member(doc, i, "holder") != JSON_DOC_NONE ||
                             json_doc_member(doc, i, "last_end") != JSON_DOC_NONE;

        if (!has_run) {
            continue;
        }
        if (env_id == r->o->env_id) {
            n->is_here = true;
        } else {
            n->is_elsewhere = true;
            n->other_env_id = env_id;
        }
    }
}

/* `ps` shows all environments, so --env is easy to forget. The real service would then continue. */
static bool check_pause_environment(struct cli_state *r)
{
    struct namesakes n = {.is_here = false};
    char why[CALLSIGN_MESSAGE_MAX];

    if (r->o->has_env) {
        return true;
    }
    r->page_data = &n;
    (void)cli_fetch_singletons(r, take_namesakes);
    r->page_data = NULL;
    if (r->answer.result == CALLSIGN_DONE && n.is_elsewhere && !n.is_here) {
        (void)snprintf(why, sizeof(why),
                       "this singleton is known in environment %" PRIu64 ", but not in %" PRIu64
                       ", so nothing was changed; choose one with --env",
                       n.other_env_id, r->o->env_id);
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "other_environment", why);
    } else if (r->answer.result == CALLSIGN_DONE && n.is_elsewhere) {
        say_line(stderr,
                 "callsign: warning: %s is also known in environment %" PRIu64
                 "; without --env, this pauses it only in %" PRIu64,
                 r->o->name, n.other_env_id, r->o->env_id);
    }
    return r->answer.result == CALLSIGN_DONE;
}

enum callsign_result cli_pause(struct cli_state *r)
{
    struct handover h;
    bool is_changed;

    if (!begin_named(r, &h)) {
        return cli_fail(r);
    }
    if (!check_pause_environment(r)) {
        return cli_fail(r);
    }
    is_changed = switch_pause(r, &h, "/api/singletons/pause");
    if (r->answer.result == CALLSIGN_DONE) {
        h.is_pending = true;
        await_handover(r, &h, deadline_of_wait(r->o), has_holder_stopped);
    }
    return finish_switch(r, is_changed, "paused: it has no holder until 'callsign resume'");
}

enum callsign_result cli_resume(struct cli_state *r)
{
    struct handover h;
    bool is_changed;

    if (!begin_named(r, &h)) {
        return cli_fail(r);
    }
    is_changed = switch_pause(r, &h, "/api/singletons/resume");
    if (r->answer.result == CALLSIGN_DONE && !is_changed) {
        say_line(stderr, "callsign: warning: %s was not paused in environment %" PRIu64, h.name,
                 h.env_id);
    }
    return finish_switch(r, is_changed, is_changed ? "resumed" : "nothing was changed");
}
