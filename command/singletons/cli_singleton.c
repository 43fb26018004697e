/* The records of singletons: callsign ps, callsign forget, and the holders in callsign history. */
#include "command/singletons/cli_singleton.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/call.h"
#include "command/print_sheet.h"
#include "command/singletons/cli_spelling.h"

enum {
    PATH_BYTES_MAX = 8192,
    CELL_BYTES = CALLSIGN_NAME_MAX + 1,
    SHORT_BYTES = 64, /* a number, a time or a duration, with a few words */
    PAGE_ITEMS = 64,  /* long items end a page early, so it fits in JSON_DOC_NODES_MAX nodes */
    DRAINS_BYTES_MAX = 1 << 20,
    STANDBYS_SHOWN = 3,
    ENV_COLUMN = 1,
    STALE_MS = 3000, /* a connected replica is up to date more often; as in the console */
};

static const char *const work_names[] = {
    [CLI_WORK_UNKNOWN] = "unknown",
    [CLI_WORK_PENDING] = "pending",
    [CLI_WORK_WORKED] = "worked",
    [CLI_WORK_NONE] = "none",
};

static const char *const condition_names[] = {
    [CLI_CONDITION_UNKNOWN] = "unknown",
    [CLI_CONDITION_FREE] = "free",
    [CLI_CONDITION_DOWN] = "down",
    [CLI_CONDITION_STARTING] = "starting",
    [CLI_CONDITION_RUNNING] = "running",
    [CLI_CONDITION_HOLDING] = "holding",
    [CLI_CONDITION_STOPPING] = "stopping",
    [CLI_CONDITION_PAUSED] = "paused",
    [CLI_CONDITION_REGISTERED] = "registered",
};

/* --- Work and condition ----------------------------------------------------------------------- */

enum cli_work cli_read_work(const struct json_doc *doc, unsigned holder)
{
    for (unsigned i = 0; i < sizeof(work_names) / sizeof(work_names[0]); i++) {
        if (json_doc_equals(doc, holder, "work", work_names[i])) {
            return (enum cli_work)i;
        }
    }
    return CLI_WORK_UNKNOWN;
}

enum cli_condition cli_read_condition(const struct json_doc *doc, unsigned item)
{
    for (unsigned i = 0; i < sizeof(condition_names) / sizeof(condition_names[0]); i++) {
        if (json_doc_equals(doc, item, "condition", condition_names[i])) {
            return (enum cli_condition)i;
        }
    }
    return CLI_CONDITION_UNKNOWN;
}

bool cli_check_singletons(struct cli_state *r, const struct json_doc *page)
{
    const unsigned first = json_doc_first(page, json_doc_member(page, 0, "singletons"));
    const bool lacks_condition = first != JSON_DOC_NONE && !json_doc_has(page, first, "condition");

    if (lacks_condition || !json_doc_flag(page, 0, "reports")) {
        (void)call_finish_unsupported(&r->answer);
        return false;
    }
    return true;
}

/* --- Cells ------------------------------------------------------------------------------------ */

/* Rounds down, to a unit of which there are at least two. */
static void add_age(struct print_sheet *s, int64_t age_s)
{
    char text[SHORT_BYTES];

    if (age_s >= 2 * 86400) {
        (void)snprintf(text, sizeof(text), "%" PRId64 "d ago", age_s / 86400);
    } else if (age_s >= 2 * 3600) {
        (void)snprintf(text, sizeof(text), "%" PRId64 "h ago", age_s / 3600);
    } else if (age_s >= 2 * 60) {
        (void)snprintf(text, sizeof(text), "%" PRId64 "m ago", age_s / 60);
    } else {
        (void)snprintf(text, sizeof(text), "%" PRId64 "s ago", MAX(age_s, 0));
    }
    print_sheet_add(s, text);
}

/* Adds a string or a number. `object` may be JSON_DOC_NONE. */
static void add_member(struct print_sheet *s, const struct json_doc *doc, unsigned object,
                       const char *member)
{
    char text[CELL_BYTES] = "";
    uint64_t number;

    if (object == JSON_DOC_NONE) {
        print_sheet_add(s, "");
        return;
    }
    if (json_doc_u64(doc, object, member, &number)) {
        (void)snprintf(text, sizeof(text), "%" PRIu64, number);
    }
    (void)json_doc_string(doc, object, member, text, sizeof(text));
    print_sheet_add(s, text);
}

void cli_read_host(const struct json_doc *doc, unsigned process, char ret_host[CLI_HOST_BYTES])
{
    uint64_t node_id;

    ret_host[0] = '\0';
    (void)json_doc_string(doc, process, "host", ret_host, CLI_HOST_BYTES);
    if (ret_host[0] == '\0' && json_doc_u64(doc, process, "node_id", &node_id)) {
        (void)snprintf(ret_host, CLI_HOST_BYTES, "node %" PRIu64, node_id);
    }
}

/* Writes `before` and the time, or "" if the time is 0. */
static void format_utc(time_t when, const char *before, char ret_text[SHORT_BYTES])
{
    char date[SHORT_BYTES / 2] = "";
    struct tm parts;

    ret_text[0] = '\0';
    if (when == 0 || gmtime_r(&when, &parts) == NULL) {
        return;
    }
    (void)strftime(date, sizeof(date), "%Y-%m-%d %H:%M:%S", &parts);
    (void)snprintf(ret_text, SHORT_BYTES, "%s%s", before, date);
}

void cli_put_standbys(struct text_buf *text, const struct json_doc *doc, unsigned item,
                      unsigned count_max, const char *wanted)
{
    const unsigned list = json_doc_member(doc, item, "standbys");
    uint64_t shown = 0, count = 0;

    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char host[CLI_HOST_BYTES];
        bool is_connected = true;

        cli_read_host(doc, i, host);
        if (wanted != NULL && strcmp(host, wanted) == 0) {
            wanted = NULL;
        } else if (shown >= count_max) {
            continue;
        }
        if (shown > 0) {
            text_put_string(text, ", ");
        }
        text_put_string(text, host);
        (void)json_doc_bool(doc, i, "connected", &is_connected);
        if (!is_connected) {
            text_put_string(text, " (disconnected)");
        }
        if (json_doc_flag(doc, i, "drained")) {
            text_put_string(text, " (drained)");
        }
        shown++;
    }
    (void)json_doc_u64(doc, item, "standby_count", &count);
    if (count > shown) {
        call_put_number(text, ", +", count - shown);
    }
}

bool cli_describe_pause(const struct json_doc *doc, unsigned item, char ret_text[CLI_PAUSE_BYTES])
{
    const unsigned pause = json_doc_member(doc, item, "pause");
    char by[CELL_BYTES] = CLI_UNNAMED_AUTHOR;
    char reason[CELL_BYTES] = "no reason was given";
    char since[SHORT_BYTES];

    if (pause == JSON_DOC_NONE) {
        return false;
    }
    (void)json_doc_string(doc, pause, "by", by, sizeof(by));
    (void)json_doc_string(doc, pause, "reason", reason, sizeof(reason));
    format_utc(cli_read_time(doc, pause, "time"), "", since);
    (void)snprintf(ret_text, CLI_PAUSE_BYTES, "paused by %.200s since %s UTC: %.200s", by, since,
                   reason);
    return true;
}

/* --- Requests --------------------------------------------------------------------------------- */

void cli_warn_if_stale(uint64_t staleness_ms)
{
    char age[CLI_GAP_BYTES];
    char why[CLI_GAP_BYTES + SHORT_BYTES] = "the replica has not been up to date since its start";

    if (staleness_ms <= STALE_MS) {
        return;
    }
    if (staleness_ms != UINT64_MAX) {
        cli_format_gap(staleness_ms, age);
        (void)snprintf(why, sizeof(why), "the replica was last up to date %s ago", age);
    }
    (void)fflush(stdout);
    cli_warn("this may be stale, and holders may have stopped", why);
}

unsigned cli_fetch_singleton(struct cli_state *r, uint64_t env_id, const char *name,
                             struct cli_body *ret_body)
{
    struct text_buf path;
    unsigned list = JSON_DOC_NONE;

    text_init(&path, PATH_BYTES_MAX);
    call_put_text(&path, "/api/singletons?name=", name);
    call_put_number(&path, "&env_id=", env_id);
    call_put_consistency(&path, r->o->consistency, r->o->at_least);
    if (cli_fetch(r, text_string(&path), ret_body)) {
        list = json_doc_member(&ret_body->doc, 0, "singletons");
        if (list == JSON_DOC_NONE) {
            cli_refuse_body(r);
        } else if (!cli_check_singletons(r, &ret_body->doc)) {
            list = JSON_DOC_NONE;
        }
    }
    text_fini(&path);
    return json_doc_first(&ret_body->doc, list);
}

enum callsign_result cli_fetch_singletons(struct cli_state *r, cli_page_cb take)
{
    const struct options *o = r->o;
    struct text_buf path;

    text_init(&path, PATH_BYTES_MAX);
    call_put_number(&path, "/api/singletons?limit=", PAGE_ITEMS);
    if (o->has_env) {
        call_put_number(&path, "&env_id=", o->env_id);
    } else {
        text_put_string(&path, "&all_envs=true");
    }
    if (o->name != NULL && o->name[0] != '\0') {
        call_put_text(&path, o->command == OPTIONS_PS ? "&prefix=" : "&name=", o->name);
    }
    if (o->host != NULL) {
        call_put_text(&path, "&host=", o->host);
    }
    call_put_consistency(&path, o->consistency, o->at_least);
    (void)cli_fetch_list(r, text_string(&path), "singletons", take);
    text_fini(&path);
    return r->answer.result;
}

/* --- ps and forget ---------------------------------------------------------------------------- */

struct singleton_list {
    struct print_sheet sheet;
    bool has_other_env; /* some singleton is outside of the environment that other commands use */
    uint64_t staleness_ms;   /* of the oldest page */
    bool has_holder_on_host; /* with --host */
    struct text_buf drains;  /* a line for each */
};

static void add_standbys(struct print_sheet *s, const struct json_doc *doc, unsigned item,
                         const char *host)
{
    struct text_buf text;

    text_init(&text, (STANDBYS_SHOWN + 1) * (CLI_HOST_BYTES + SHORT_BYTES));
    cli_put_standbys(&text, doc, item, STANDBYS_SHOWN, host);
    print_sheet_add(s, text_string(&text));
    text_fini(&text);
}

/* A pause, a move that is under way, the result of a job in its hold, or a restart of the holder
 * matters more than the end of the former holder. */
static void add_last_end(struct print_sheet *s, const struct json_doc *doc, unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    char text[CLI_PAUSE_BYTES];
    char host[CLI_HOST_BYTES];

    cli_read_host(doc, json_doc_member(doc, item, "moving_to"), host);
    if (cli_describe_pause(doc, item, text)) {
        print_sheet_add(s, text);
    } else if (host[0] != '\0') {
        (void)snprintf(text, sizeof(text), "moving to %s", host);
        print_sheet_add(s, text);
    } else if (json_doc_has(doc, holder, "finished") || json_doc_has(doc, holder, "restarts")) {
        add_member(s, doc, holder, "summary");
    } else {
        add_member(s, doc, json_doc_member(doc, item, "last_end"), "summary");
    }
}

/* Returns when the present condition began, or 0. A silent holder may have stopped long before its
 * lease expired, so the time without a holder counts from its last sign of life. */
static time_t read_condition_start(const struct json_doc *doc, unsigned item)
{
    const enum cli_condition condition = cli_read_condition(doc, item);
    const bool is_vacant = condition == CLI_CONDITION_FREE || condition == CLI_CONDITION_DOWN;
    const unsigned last_end = json_doc_member(doc, item, "last_end");

    if (is_vacant && json_doc_has(doc, last_end, "last_alive")) {
        return cli_read_time(doc, last_end, "last_alive");
    }
    return cli_read_time(doc, item, "since");
}

static void add_singleton(const struct cli_state *r, const struct json_doc *doc, unsigned item)
{
    struct singleton_list *list = r->page_data;
    struct print_sheet *s = &list->sheet;
    const time_t now = cli_read_time(doc, 0, "now");
    const time_t since = read_condition_start(doc, item);
    char host[CLI_HOST_BYTES];
    uint64_t env_id = 0;

    (void)json_doc_u64(doc, item, "env_id", &env_id);
    if (env_id != r->o->env_id) {
        list->has_other_env = true;
    }
    add_member(s, doc, item, "name");
    add_member(s, doc, item, "env_id");
    /* Scripts rely on the five states. */
    if (r->form == PRINT_TABLE) {
        print_sheet_add(s, condition_names[cli_read_condition(doc, item)]);
    } else {
        add_member(s, doc, item, "state");
    }
    cli_read_host(doc, json_doc_member(doc, item, "holder"), host);
    print_sheet_add(s, host);
    if (r->form == PRINT_TABLE && now != 0 && since != 0) {
        add_age(s, now - since);
    } else {
        add_member(s, doc, item, "since");
    }
    add_standbys(s, doc, item, r->o->host);
    add_last_end(s, doc, item);
}

static void print_singleton_json(struct cli_state *r, const struct json_text *members)
{
    struct text_buf line;

    text_init(&line, members->raw_len + sizeof("{}\n"));
    text_put_string(&line, "{");
    text_put(&line, members->raw, members->raw_len);
    text_put_string(&line, "}\n");
    if (line.failed) {
        (void)call_finish(&r->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    } else {
        print_foreign_json(stdout, text_string(&line));
    }
    text_fini(&line);
}

static void put_drain(struct text_buf *text, const struct json_doc *doc, unsigned drain)
{
    char by[CELL_BYTES] = CLI_UNNAMED_AUTHOR;
    char reason[CELL_BYTES] = "no reason was given";
    char host[CLI_HOST_BYTES];
    char until[SHORT_BYTES];
    char line[CLI_HOST_BYTES + CLI_PAUSE_BYTES];

    cli_read_host(doc, drain, host);
    (void)json_doc_string(doc, drain, "by", by, sizeof(by));
    (void)json_doc_string(doc, drain, "reason", reason, sizeof(reason));
    format_utc(cli_read_time(doc, drain, "until"), "", until);
    (void)snprintf(line, sizeof(line), "%s is drained by %.200s until %s UTC: %.200s", host, by,
                   until, reason);
    text_put_visible(text, line);
    text_put_string(text, "\n");
}

static void put_drains(struct text_buf *text, const struct json_doc *doc)
{
    const unsigned drains = json_doc_member(doc, 0, "drains");

    for (unsigned i = json_doc_first(doc, drains); i != JSON_DOC_NONE;
         i = json_doc_after(doc, drains, i)) {
        put_drain(text, doc, i);
    }
    if (json_doc_flag(doc, 0, "more_drains")) {
        text_put_string(text, "there are more drains; --host shows those of one host\n");
    }
}

/* A script takes each line of standard output for a singleton. */
static void print_drains(enum print_form form, struct text_buf *drains)
{
    if (drains->len == 0) {
        return;
    }
    if (form == PRINT_TABLE) {
        (void)printf("\n%s", text_string(drains));
    } else {
        (void)fflush(stdout);
        (void)fputs(text_string(drains), stderr);
    }
}

static void take_singletons(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct singleton_list *list = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned items = json_doc_member(doc, 0, "singletons");

    if (!cli_check_singletons(r, doc)) {
        return;
    }
    if (first) {
        put_drains(&list->drains, doc);
    }
    list->staleness_ms = MAX(list->staleness_ms, r->answer.staleness_ms);
    for (unsigned i = json_doc_first(doc, items); i != JSON_DOC_NONE;
         i = json_doc_after(doc, items, i)) {
        char host[CLI_HOST_BYTES];

        cli_read_host(doc, json_doc_member(doc, i, "holder"), host);
        if (r->o->host != NULL && strcmp(host, r->o->host) == 0) {
            list->has_holder_on_host = true;
        }
        if (r->form == PRINT_JSON) {
            print_singleton_json(r, &doc->nodes[i].text);
        } else {
            add_singleton(r, doc, i);
        }
    }
    if (list->sheet.cells.failed || list->drains.failed) {
        (void)call_finish(&r->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
}

static void print_singletons(const struct cli_state *r, struct singleton_list *list)
{
    const bool is_filtered = r->o->name != NULL || r->o->host != NULL || r->o->has_env;

    if (r->form == PRINT_TABLE && list->sheet.count == list->sheet.columns) {
        (void)puts(is_filtered ? "no singleton matches"
                               : "no singletons; 'callsign run' starts one");
        return;
    }
    if (!list->has_other_env) {
        list->sheet.widths[ENV_COLUMN] = 0;
    }
    print_whole_sheet(stdout, r->form, &list->sheet);
}

struct spelling_search {
    const char *wanted;
    char found[CLI_HOST_BYTES];
};

static void take_spellings(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct spelling_search *search = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned items = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, items); i != JSON_DOC_NONE;
         i = json_doc_after(doc, items, i)) {
        char host[CLI_HOST_BYTES];

        cli_read_host(doc, json_doc_member(doc, i, "holder"), host);
        if (strcmp(host, search->wanted) != 0 && cli_spelling_is_similar(host, search->wanted)) {
            (void)snprintf(search->found, sizeof(search->found), "%s", host);
        }
    }
}

/* The replica compares bytes, so a host looks empty under another spelling of its name. */
static void warn_of_spelling(const struct cli_state *r)
{
    struct options all_hosts = *r->o;
    struct spelling_search search = {.wanted = r->o->host};
    struct cli_state aside = {.c = r->c, .o = &all_hosts, .page_data = &search};

    all_hosts.host = NULL;
    (void)fflush(stdout);
    if (cli_fetch_singletons(&aside, take_spellings) != CALLSIGN_DONE) {
        cli_warn("cannot look for other spellings of the host", aside.answer.message);
    }
    if (search.found[0] != '\0') {
        print_say(stderr, "callsign: warning: no singleton runs on %s, but one runs on %s",
                  search.wanted, search.found);
    }
}

enum callsign_result cli_ps(struct cli_state *r)
{
    static const char *const headings[] = {"NAME",  "ENV",      "STATE",    "HOST",
                                           "SINCE", "STANDBYS", "LAST END", NULL};
    const struct options *o = r->o;
    const bool has_prefix = o->name != NULL && o->name[0] != '\0';
    struct singleton_list list = {.has_other_env = false};

    if (has_prefix && !call_check_name(&r->answer, o->name)) {
        return cli_fail(r);
    }
    print_sheet_init(&list.sheet, headings);
    text_init(&list.drains, DRAINS_BYTES_MAX);
    r->page_data = &list;
    (void)cli_fetch_singletons(r, take_singletons);
    r->page_data = NULL;
    if (r->answer.result == CALLSIGN_DONE && r->form != PRINT_JSON) {
        print_singletons(r, &list);
    }
    if (r->answer.result == CALLSIGN_DONE) {
        print_drains(r->form, &list.drains);
    }
    if (r->answer.result == CALLSIGN_DONE && o->host != NULL && !list.has_holder_on_host) {
        warn_of_spelling(r);
    }
    cli_warn_if_stale(list.staleness_ms);
    text_fini(&list.drains);
    print_sheet_fini(&list.sheet);
    return cli_finish_quietly(r);
}

enum callsign_result cli_forget(struct cli_state *r)
{
    struct cli_body body;
    struct text_buf path;
    bool is_forgotten = false;

    if (!call_check_name(&r->answer, r->o->name)) {
        return cli_fail(r);
    }
    text_init(&path, PATH_BYTES_MAX);
    call_put_text(&path, "/api/singletons?name=", r->o->name);
    call_put_number(&path, "&env_id=", r->o->env_id);
    if (cli_change(r, "DELETE", text_string(&path), "", &body)) {
        if (!json_doc_bool(&body.doc, 0, "forgotten", &is_forgotten)) {
            cli_refuse_body(r);
        } else if (!is_forgotten) {
            char why[2 * SHORT_BYTES];

            (void)snprintf(why, sizeof(why),
                           "environment %" PRIu64 " has no former holders of this name",
                           r->o->env_id);
            (void)call_finish(&r->answer, CALLSIGN_NOT_FOUND, "singleton_not_found", why);
        }
    }
    cli_free_body(&body);
    text_fini(&path);
    return cli_finish(r, "the former holders are forgotten");
}

/* --- The holders of one name ------------------------------------------------------------------ */

void cli_format_gap(uint64_t gap_ms, char ret_text[CLI_GAP_BYTES])
{
    const uint64_t tenths = howmany(gap_ms, 100);
    const uint64_t minutes = howmany(gap_ms, 60000);

    if (minutes <= 2) {
        (void)snprintf(ret_text, CLI_GAP_BYTES, "%" PRIu64 ".%" PRIu64 "s", tenths / 10,
                       tenths % 10);
    } else if (minutes < 60) {
        (void)snprintf(ret_text, CLI_GAP_BYTES, "%" PRIu64 "m", minutes);
    } else {
        (void)snprintf(ret_text, CLI_GAP_BYTES, "%" PRIu64 "h%02" PRIu64 "m", minutes / 60,
                       minutes % 60);
    }
}

/* Whether the time of this row is a part of the next gap. */
static bool lacks_work(const struct json_doc *doc, unsigned holder)
{
    const enum cli_work work = cli_read_work(doc, holder);

    return work == CLI_WORK_PENDING || work == CLI_WORK_NONE;
}

static void add_gap(struct print_sheet *s, const struct json_doc *doc, unsigned holder)
{
    const bool is_first = s->count == s->columns;
    char text[CLI_GAP_BYTES];
    uint64_t gap_ms;

    if (json_doc_u64(doc, holder, "gap_ms", &gap_ms)) {
        cli_format_gap(gap_ms, text);
        print_sheet_add(s, text);
    } else if (is_first || lacks_work(doc, holder)) {
        print_sheet_add(s, "");
    } else {
        print_sheet_add(s, "unknown");
    }
}

static void add_holder(struct print_sheet *s, const struct json_doc *doc, unsigned holder)
{
    const char *start = json_doc_has(doc, holder, "first_start") ? "first_start" : "start";
    char text[CELL_BYTES];

    add_gap(s, doc, holder);
    format_utc(cli_read_time(doc, holder, start), "", text);
    if (text[0] == '\0') {
        format_utc(cli_read_time(doc, holder, "held_before"), "before ", text);
    }
    print_sheet_add(s, text);
    format_utc(cli_read_time(doc, holder, "end"), "", text);
    if (text[0] == '\0' && json_doc_has(doc, holder, "finished")) {
        print_sheet_add(s, "(holding)");
    } else {
        print_sheet_add(s, text);
    }
    cli_read_host(doc, holder, text);
    print_sheet_add(s, json_doc_has(doc, holder, "several_hosts") ? "(several)" : text);
    add_member(s, doc, holder, "pid");
    add_member(s, doc, holder, "token");
    add_member(s, doc, holder, "summary");
}

void cli_print_holders(FILE *out, const struct json_doc *doc)
{
    static const char *const headings[] = {"GAP", "START (UTC)", "END",           "HOST",
                                           "PID", "TOKEN",       "WHAT HAPPENED", NULL};
    const unsigned list = json_doc_member(doc, 0, "holders");
    char since[SHORT_BYTES];
    struct print_sheet s;
    uint64_t omitted = 0;

    print_sheet_init(&s, headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        add_holder(&s, doc, i);
    }
    if (s.cells.failed) {
        cli_warn("cannot show the holders", "out of memory");
    } else {
        print_whole_sheet(out, PRINT_TABLE, &s);
    }
    print_sheet_fini(&s);

    format_utc(cli_read_time(doc, 0, "holders_since"), "", since);
    (void)fprintf(out, "holders are recorded since %s", since);
    if (json_doc_u64(doc, 0, "holders_omitted", &omitted) && omitted > 0) {
        (void)fprintf(out, "; earlier ones that are no longer kept: %" PRIu64, omitted);
    }
    (void)fputc('\n', out);
}

void cli_print_operations(FILE *out, const struct json_doc *doc)
{
    static const char *const headings[] = {"TIME (UTC)", "OPERATION", "BY", "TO", "REASON", NULL};
    const unsigned list = json_doc_member(doc, 0, "operations");
    struct print_sheet s;

    print_sheet_init(&s, headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char when[SHORT_BYTES];

        format_utc(cli_read_time(doc, i, "time"), "", when);
        print_sheet_add(&s, when);
        add_member(&s, doc, i, "operation");
        add_member(&s, doc, i, "by");
        add_member(&s, doc, i, "to");
        add_member(&s, doc, i, "reason");
    }
    if (s.cells.failed) {
        cli_warn("cannot show the operations", "out of memory");
    } else if (s.count > s.columns) {
        (void)fputc('\n', out);
        print_whole_sheet(out, PRINT_TABLE, &s);
    }
    print_sheet_fini(&s);
}
