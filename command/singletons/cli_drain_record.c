/* The requests for drains, and callsign undrain. */
#include "command/singletons/cli_drain_record.h"

#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "client/c/call.h"
#include "command/singletons/cli_spelling.h"

enum {
    CHECK_MS = 2000, /* the leader may wait nearly this long for its voters */
    TIME_BYTES = 32,
    WORD_BYTES = 257,                                  /* a reason, or the name of a token */
    FAREWELL_BYTES = 4 * DRAIN_RECORD_TEXT_BYTES + 64, /* a byte may be shown as \xNN */
};

/* --- Descriptions ----------------------------------------------------------------------------- */

static void format_end(int64_t time_ms, char separator, char ret_text[TIME_BYTES])
{
    const time_t when = (time_t)(time_ms / 1000);
    struct tm parts = {.tm_year = 0};
    size_t len;

    (void)gmtime_r(&when, &parts);
    len = strftime(ret_text, TIME_BYTES, "%Y-%m-%d %H:%M:%S", &parts);
    if (len > 0) {
        *strchr(ret_text, ' ') = separator;
    }
}

void drain_record_describe(const struct options *o, const struct drain_record *d,
                           char ret_text[DRAIN_RECORD_TEXT_BYTES])
{
    char until[TIME_BYTES];

    format_end(d->until_ms, ' ', until);
    if (d->state == DRAIN_RECORD_PRESENT) {
        (void)snprintf(ret_text, DRAIN_RECORD_TEXT_BYTES,
                       "%s stays drained until %s UTC, or until 'callsign undrain'%s", o->host,
                       until, o->reason != NULL ? " with the same --reason" : "");
    } else if (d->state == DRAIN_RECORD_UNKNOWN) {
        (void)snprintf(ret_text, DRAIN_RECORD_TEXT_BYTES,
                       "it is not known whether %s is drained; 'callsign ps' shows that", o->host);
    } else if (d->others > 0) {
        (void)snprintf(ret_text, DRAIN_RECORD_TEXT_BYTES,
                       "%s has another drain; 'callsign ps' shows until when", o->host);
    } else {
        (void)snprintf(ret_text, DRAIN_RECORD_TEXT_BYTES, "%s is not drained", o->host);
    }
}

void drain_record_begin_json(struct text_buf *json, const struct options *o, const char *outcome)
{
    text_init(json, CHANNEL_BODY_MAX);
    handover_put_given(json, "{\"outcome\":", outcome);
    handover_put_given(json, ",\"host\":", o->host);
    handover_put_given(json, ",\"reason\":", o->reason);
}

void drain_record_put_until(struct text_buf *json, const struct drain_record *d)
{
    char seconds[TIME_BYTES];
    char until[2 * TIME_BYTES];

    format_end(d->until_ms, 'T', seconds);
    (void)snprintf(until, sizeof(until), "%s.%03dZ", seconds, (int)(d->until_ms % 1000));
    handover_put_given(json, ",\"until\":", until);
}

/* --- Signals ---------------------------------------------------------------------------------- */

static const int ending_signals[] = {SIGHUP, SIGINT, SIGTERM};

enum { ENDING_SIGNALS_N = sizeof(ending_signals) / sizeof(ending_signals[0]) };

/* The handler reads one line while the other is written. */
static char farewells[2][FAREWELL_BYTES];
static volatile sig_atomic_t current_farewell;
static struct sigaction former_actions[ENDING_SIGNALS_N];
static bool has_handlers;

static void on_ending_signal(int number)
{
    const char *line = farewells[current_farewell];
    const ssize_t written = write(STDERR_FILENO, line, strlen(line));

    (void)written;
    for (unsigned i = 0; i < ENDING_SIGNALS_N; i++) {
        (void)sigaction(ending_signals[i], &former_actions[i], NULL);
    }
    (void)raise(number);
}

static void install_handlers(void)
{
    const struct sigaction action = {.sa_handler = on_ending_signal};

    for (unsigned i = 0; i < ENDING_SIGNALS_N; i++) {
        (void)sigaction(ending_signals[i], NULL, &former_actions[i]);
    }
    for (unsigned i = 0; i < ENDING_SIGNALS_N; i++) {
        if (former_actions[i].sa_handler != SIG_IGN) {
            (void)sigaction(ending_signals[i], &action, NULL);
        }
    }
    has_handlers = true;
}

static void set_state(const struct options *o, struct drain_record *d,
                      enum drain_record_state state)
{
    const int next = 1 - current_farewell;
    char text[DRAIN_RECORD_TEXT_BYTES];
    struct text_buf visible;

    d->state = state;
    drain_record_describe(o, d, text);
    text_init(&visible, FAREWELL_BYTES);
    text_put_visible(&visible, text);
    (void)snprintf(farewells[next], FAREWELL_BYTES, "callsign: interrupted; %s\n",
                   text_string(&visible));
    text_fini(&visible);
    current_farewell = next;
    if (!has_handlers && state != DRAIN_RECORD_ABSENT) {
        install_handlers();
    }
}

/* --- Requests --------------------------------------------------------------------------------- */

/* It is used like cli_fetch(). `host` may be NULL for all. */
static bool fetch_drains(struct cli_state *r, const char *host, struct cli_body *ret_body)
{
    struct text_buf path;

    text_init(&path, HANDOVER_TEXT_MAX);
    text_put_string(&path, "/api/drains");
    if (host != NULL) {
        call_put_text(&path, "?host=", host);
    }
    if (cli_fetch(r, text_string(&path), ret_body) && !json_doc_has(&ret_body->doc, 0, "drains")) {
        cli_refuse_body(r);
    }
    text_fini(&path);
    return r->answer.result == CALLSIGN_DONE;
}

static bool is_own_drain(const struct options *o, const struct json_doc *doc, unsigned drain)
{
    char by[WORD_BYTES] = "", token_name[WORD_BYTES] = "";

    if (o->reason != NULL) {
        return json_doc_equals(doc, drain, "reason", o->reason);
    }
    (void)json_doc_string(doc, drain, "by", by, sizeof(by));
    (void)json_doc_string(doc, 0, "token_name", token_name, sizeof(token_name));
    return !json_doc_has(doc, drain, "reason") && strcmp(by, token_name) == 0;
}

static void take_drain(const struct options *o, struct drain_record *d, const struct json_doc *doc,
                       unsigned drain)
{
    const int64_t since_ms = cli_read_time_ms(doc, drain, "since");

    if (since_ms != d->since_ms) {
        d->is_created = false; /* it has ended, and another command has begun it again */
    }
    d->since_ms = since_ms;
    d->until_ms = cli_read_time_ms(doc, drain, "until");
    set_state(o, d, DRAIN_RECORD_PRESENT);
}

static void take_drains(const struct options *o, struct drain_record *d, const struct json_doc *doc)
{
    const unsigned list = json_doc_member(doc, 0, "drains");
    const int64_t now_ms = cli_read_time_ms(doc, 0, "now");
    unsigned own = JSON_DOC_NONE;

    d->others = 0;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        if (is_own_drain(o, doc, i)) {
            own = i;
        } else {
            d->others++;
        }
    }
    if (own == JSON_DOC_NONE) {
        d->left_ms = 0;
        set_state(o, d, DRAIN_RECORD_ABSENT);
        return;
    }
    take_drain(o, d, doc, own);
    d->left_ms = (uint64_t)MAX(d->until_ms - now_ms, 0);
}

bool drain_record_read(struct cli_state *r, struct drain_record *d)
{
    struct cli_body body;
    const bool is_read = fetch_drains(r, r->o->host, &body);

    if (is_read) {
        take_drains(r->o, d, &body.doc);
    }
    cli_free_body(&body);
    return is_read;
}

static bool post_drain(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms,
                       bool must_exist, bool is_checked)
{
    struct text_buf json;
    struct cli_body body;

    text_init(&json, HANDOVER_TEXT_MAX);
    handover_put_given(&json, "{\"host\":", r->o->host);
    handover_put_given(&json, ",\"reason\":", r->o->reason);
    call_put_number(&json, ",\"ttl_ms\":", ttl_ms);
    if (is_checked) {
        text_put_string(&json, r->o->force ? ",\"force\":true" : ",\"check\":true");
    }
    text_put_string(&json, must_exist ? ",\"existing\":true}" : "}");
    if (cli_post_held(r, "/api/drains", text_string(&json), is_checked ? CHECK_MS : 0, &body)) {
        take_drain(r->o, d, &body.doc, json_doc_member(&body.doc, 0, "drain"));
        d->left_ms = ttl_ms;
        d->lacks_majority = json_doc_equals(&body.doc, 0, "majority", "impossible");
        if (json_doc_flag(&body.doc, 0, "created")) {
            d->is_created = true;
        }
    }
    cli_free_body(&body);
    text_fini(&json);
    return r->answer.result == CALLSIGN_DONE;
}

bool drain_record_begin(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms)
{
    const enum drain_record_state former = d->state;

    set_state(r->o, d, DRAIN_RECORD_UNKNOWN);
    if (post_drain(r, d, ttl_ms, false, true)) {
        return true;
    }
    if (r->answer.result != CALLSIGN_UNKNOWN) {
        set_state(r->o, d, former);
    }
    return false;
}

static bool renew_drain(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms,
                        bool is_checked)
{
    if (post_drain(r, d, ttl_ms, true, is_checked)) {
        return true;
    }
    if (strcmp(r->answer.code, "drain_not_found") != 0) {
        return false;
    }
    set_state(r->o, d, DRAIN_RECORD_ABSENT);
    (void)call_finish(&r->answer, CALLSIGN_DONE, "", "");
    return true;
}

bool drain_record_renew(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms)
{
    return renew_drain(r, d, ttl_ms, false);
}

bool drain_record_confirm(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms)
{
    return renew_drain(r, d, ttl_ms, true);
}

bool drain_record_risks_majority(const struct cli_state *r)
{
    return strcmp(r->answer.code, "majority_at_risk") == 0;
}

bool drain_record_end(struct cli_state *r, struct drain_record *d, bool *ret_has_ended)
{
    const enum drain_record_state former = d->state;
    struct text_buf path;
    struct cli_body body;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_text(&path, "/api/drains?host=", r->o->host);
    if (r->o->reason != NULL) {
        call_put_text(&path, "&reason=", r->o->reason);
    }
    text_put_string(&path, r->o->all ? "&all=true" : "");
    set_state(r->o, d, DRAIN_RECORD_UNKNOWN);
    if (cli_delete_keyed(r, text_string(&path), &body)) {
        *ret_has_ended = json_doc_flag(&body.doc, 0, "ended");
        set_state(r->o, d, DRAIN_RECORD_ABSENT);
    } else if (r->answer.result != CALLSIGN_UNKNOWN) {
        set_state(r->o, d, former);
    }
    cli_free_body(&body);
    text_fini(&path);
    return r->answer.result == CALLSIGN_DONE;
}

/* --- callsign undrain ------------------------------------------------------------------------- */

static void warn_of_drain(const char *host, const struct json_doc *doc, unsigned drain)
{
    char by[WORD_BYTES] = CLI_UNNAMED_AUTHOR;
    char reason[WORD_BYTES] = "no reason was given";
    char until[TIME_BYTES];

    (void)json_doc_string(doc, drain, "by", by, sizeof(by));
    (void)json_doc_string(doc, drain, "reason", reason, sizeof(reason));
    format_end(cli_read_time_ms(doc, drain, "until"), ' ', until);
    print_say(stderr, "callsign: warning: %s is still drained by %s until %s UTC: %s", host, by,
              until, reason);
}

/* Warns of the drains of the host under any spelling, and appends them as a member. Returns their
 * number. */
static unsigned report_drains(const struct options *o, const struct json_doc *doc,
                              struct text_buf *json)
{
    const unsigned list = json_doc_member(doc, 0, "drains");
    unsigned count = 0;

    text_put_string(json, ",\"remaining\":[");
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char host[CLI_HOST_BYTES];

        cli_read_host(doc, i, host);
        if (!cli_spelling_is_similar(host, o->host)) {
            continue;
        }
        warn_of_drain(host, doc, i);
        text_put_string(json, count > 0 ? ",{" : "{");
        text_put(json, doc->nodes[i].text.raw, doc->nodes[i].text.raw_len);
        text_put_string(json, "}");
        count++;
    }
    text_put_string(json, "]");
    return count;
}

/* The operator would believe that the host is back in service. */
static void refuse_undrain(struct cli_state *r)
{
    (void)call_finish(&r->answer, CALLSIGN_NOT_FOUND, "drain_not_found",
                      "no drain was ended, and another one remains: give its host and --reason "
                      "exactly, or --all for all drains of a host");
}

enum callsign_result cli_undrain(struct cli_state *r)
{
    struct drain_record d = {.state = DRAIN_RECORD_UNKNOWN};
    struct text_buf json;
    struct cli_body body;
    bool has_ended = false;
    bool is_free = false;

    if (!drain_record_end(r, &d, &has_ended)) {
        return cli_fail(r);
    }
    set_state(r->o, &d, DRAIN_RECORD_UNKNOWN); /* the other drains have not been read */
    drain_record_begin_json(&json, r->o, "done");
    text_put_string(&json, has_ended ? ",\"changed\":true" : ",\"changed\":false");
    if (fetch_drains(r, NULL, &body)) {
        is_free = report_drains(r->o, &body.doc, &json) == 0;
    } else if (has_ended) {
        cli_warn("it is not known whether another drain remains", r->answer.message);
    }
    cli_free_body(&body);
    if (!has_ended && !is_free) {
        text_fini(&json);
        if (r->answer.result == CALLSIGN_DONE) {
            refuse_undrain(r);
        }
        return cli_fail(r);
    }
    if (!has_ended) {
        print_say(stderr, "callsign: warning: %s was not drained", r->o->host);
    }
    if (r->form == PRINT_JSON) {
        handover_print_json(&json);
        return CALLSIGN_DONE;
    }
    text_fini(&json);
    if (r->form == PRINT_TABLE) {
        print_say(stdout, "%s%s", has_ended ? "the drain has ended" : "nothing was changed",
                  is_free ? "; singletons may start on the host" : "");
    }
    return CALLSIGN_DONE;
}
