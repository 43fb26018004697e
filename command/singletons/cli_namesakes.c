#include "command/singletons/cli_namesakes.h"

#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/singletons/cli_handover.h"

enum { HINT_BYTES = CALLSIGN_NAME_MAX + 32 };

struct namesakes {
    const char *name;
    /* In the default environment. */
    bool is_active;
    bool is_paused;
    int64_t last_end_ms; /* 0 if it has had no holder */
    /* In the others. */
    bool is_elsewhere;
    bool is_forgotten;
    uint64_t other_env_id;
};

static bool is_in_use(const struct json_doc *doc, unsigned item)
{
    return json_doc_has(doc, item, "holder") || json_doc_has(doc, item, "last_end") ||
           json_doc_number(doc, item, "standby_count") > 0;
}

/* --- Other environments ---------------------------------------------------------------------- */

static bool is_only_used_in(struct cli_state *r, const struct namesakes *n, uint64_t env_id)
{
    struct cli_body body;
    int64_t since_ms;

    if (n->is_active) {
        return false;
    }
    if (n->last_end_ms == 0) {
        return true;
    }
    (void)handover_fetch_history(r, env_id, n->name, &body);
    since_ms = cli_read_time_ms(&body.doc, 0, "holders_since");
    cli_free_body(&body);
    /* Without a record, it is one of the newest singletons. */
    return since_ms == 0 || n->last_end_ms <= since_ms;
}

static void take_namesakes(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct namesakes *n = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list);
         i != JSON_DOC_NONE && r->answer.result == CALLSIGN_DONE;
         i = json_doc_after(doc, list, i)) {
        const uint64_t env_id = json_doc_number(doc, i, "env_id");

        if (is_in_use(doc, i) && env_id != r->o->env_id && !n->is_forgotten) {
            n->is_elsewhere = true;
            n->other_env_id = env_id;
            n->is_forgotten = is_only_used_in(r, n, env_id);
        }
    }
}

static bool read_default_environment(struct cli_state *r, struct namesakes *n)
{
    struct cli_body body;
    const unsigned item = cli_fetch_singleton(r, r->o->env_id, n->name, &body);
    const struct json_doc *doc = &body.doc;

    n->is_active = json_doc_has(doc, item, "holder") ||
                   handover_in_state(doc, item, "registered") ||
                   json_doc_number(doc, item, "standby_count") > 0;
    n->is_paused = json_doc_has(doc, item, "pause");
    n->last_end_ms = cli_read_time_ms(doc, json_doc_member(doc, item, "last_end"), "end");
    cli_free_body(&body);
    /* A token that is bound to other environments can still list those. */
    return r->answer.result == CALLSIGN_DONE || r->answer.result == CALLSIGN_INVALID;
}

static bool find_namesakes(struct cli_state *r, struct namesakes *n)
{
    struct text_buf path;

    if (r->o->has_env) {
        return true;
    }
    if (!read_default_environment(r, n)) {
        return false;
    }
    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_text(&path, "/api/singletons?all_envs=true&name=", n->name);
    call_put_number(&path, "&limit=", HANDOVER_PAGE_ITEMS);
    call_put_consistency(&path, r->o->consistency, r->o->at_least);
    r->page_data = n;
    (void)cli_fetch_list(r, text_string(&path), "singletons", take_namesakes);
    r->page_data = NULL;
    text_fini(&path);
    return r->answer.result == CALLSIGN_DONE;
}

static void warn_of_namesake(const struct cli_state *r, const struct namesakes *n)
{
    print_say(stderr,
              "callsign: warning: %s is %s in environment %" PRIu64
              "; without --env, this command covers only %" PRIu64,
              n->name, n->is_forgotten ? "in use" : "also known", n->other_env_id, r->o->env_id);
}

bool namesakes_check(struct cli_state *r)
{
    struct namesakes n = {.name = r->o->name};
    bool ends_pause;

    if (!find_namesakes(r, &n)) {
        return false;
    }
    /* A script must be able to end its pause, even if another team has begun to use the name. */
    ends_pause = r->o->command == OPTIONS_RESUME && n.is_paused;
    if (n.is_forgotten && !ends_pause) {
        handover_refuse(r, "other_environment",
                        "this singleton is in use in environment %" PRIu64 ", but not in %" PRIu64
                        ", so nothing was changed; choose one with --env",
                        n.other_env_id, r->o->env_id);
        return false;
    }
    if (n.is_forgotten || (n.is_elsewhere && r->o->command == OPTIONS_PAUSE)) {
        warn_of_namesake(r, &n);
    }
    return true;
}

void namesakes_mention(const struct cli_state *r, const char *name)
{
    struct cli_state aside = {.c = r->c, .o = r->o};
    struct namesakes n = {.name = name};

    if (find_namesakes(&aside, &n) && n.is_forgotten) {
        (void)fflush(stdout);
        warn_of_namesake(r, &n);
    }
}

/* --- Names of Erlang and lunatic ------------------------------------------------------------- */

/* The forms of a term, an atom that needs quotes, and a module of Elixir. */
static bool is_erlang_name_of(const char *name, const char *written)
{
    static const struct {
        const char *before;
        const char *after;
    } forms[] = {{":", ""}, {":'", "'"}, {":'Elixir.", "'"}};

    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        char form[HINT_BYTES];

        (void)snprintf(form, sizeof(form), "%s%s%s", forms[i].before, written, forms[i].after);
        if (strcmp(name, form) == 0) {
            return true;
        }
    }
    return false;
}

/* The form is [@APP/][MESSAGE/SERIALIZER/KIND/]NAME, as in lunatic/registry-api/src/scope.rs. */
static bool is_lunatic_name_of(const char *name, const char *written)
{
    static const char *const kinds[] = {"/ProcessRef/", "/Process/"};
    const char *app_end = strchr(name, '/');

    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        const char *kind = strstr(name, kinds[i]);

        if (kind != NULL && strcmp(kind + strlen(kinds[i]), written) == 0) {
            return true;
        }
    }
    return name[0] == '@' && app_end != NULL && strcmp(app_end + 1, written) == 0;
}

/* #[derive(ProcessName)] makes PACKAGE@VERSION::MODULE::TYPE of a type. */
static bool is_derived_name_of(const char *name, const char *written)
{
    const char *version = strchr(name, '@');
    const char *colon = strrchr(name, ':');

    if (version == NULL || colon == NULL || colon < version) {
        return false;
    }
    return colon[-1] == ':' && strcmp(colon + 1, written) == 0;
}

static void take_prefixed(struct cli_state *r, const struct cli_body *page, bool first)
{
    char *hint = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE && hint[0] == '\0';
         i = json_doc_after(doc, list, i)) {
        char name[CALLSIGN_NAME_MAX + 1] = "";
        bool is_meant;

        (void)json_doc_string(doc, i, "name", name, sizeof(name));
        is_meant = is_erlang_name_of(name, r->o->name) || is_lunatic_name_of(name, r->o->name) ||
                   is_derived_name_of(name, r->o->name);
        if (is_meant && is_in_use(doc, i)) {
            (void)snprintf(hint, HINT_BYTES, "; did you mean %s?", name);
        }
    }
}

/* Writes "; did you mean NAME?" if r->o->name with a prefix of Erlang or lunatic is in use, and
 * otherwise "". It reads all singletons of the environment, and never fails. */
static void suggest_prefixed(const struct cli_state *r, char ret_hint[HINT_BYTES])
{
    struct cli_state aside = {.c = r->c, .o = r->o, .page_data = ret_hint};
    struct text_buf path;

    ret_hint[0] = '\0';
    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_number(&path, "/api/singletons?env_id=", r->o->env_id);
    call_put_number(&path, "&limit=", HANDOVER_PAGE_ITEMS);
    (void)cli_fetch_list(&aside, text_string(&path), "singletons", take_prefixed);
    text_fini(&path);
}

/* --- Names that are not in use --------------------------------------------------------------- */

/* The lock of a session is no singleton until it has had a waiter, but it can be paused. */
static bool has_ticket(struct cli_state *r)
{
    struct cli_body body;
    struct text_buf path;
    bool is_found = false;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_text(&path, "/api/locks?name=", r->o->name);
    call_put_number(&path, "&env_id=", r->o->env_id);
    if (cli_fetch(r, text_string(&path), &body)) {
        const unsigned list = json_doc_member(&body.doc, 0, "locks");

        if (list == JSON_DOC_NONE) {
            cli_refuse_body(r);
        }
        is_found = json_doc_first(&body.doc, list) != JSON_DOC_NONE;
    }
    cli_free_body(&body);
    text_fini(&path);
    return is_found;
}

/* The cluster refuses to pause a plain entry, with a better message than "unknown". */
static bool has_entry(struct cli_state *r)
{
    const struct callsign_get get = {.env_id = r->o->env_id, .name = r->o->name};

    if (callsign_get(r->c, &get, &r->answer) == CALLSIGN_NOT_FOUND) {
        r->answer.result = CALLSIGN_DONE;
        return false;
    }
    return r->answer.result == CALLSIGN_DONE;
}

static bool is_known(struct cli_state *r)
{
    struct cli_body body;
    const unsigned item = cli_fetch_singleton(r, r->o->env_id, r->o->name, &body);
    const bool is_used = is_in_use(&body.doc, item);
    const bool is_paused = json_doc_has(&body.doc, item, "pause");

    cli_free_body(&body);
    if (r->answer.result != CALLSIGN_DONE) {
        return false;
    }
    if (is_used || (is_paused && !r->o->existing)) {
        return true;
    }
    if (has_ticket(r)) {
        return true;
    }
    return r->answer.result == CALLSIGN_DONE && has_entry(r);
}

bool namesakes_require_known(struct cli_state *r)
{
    const bool offers_force = r->o->command == OPTIONS_PAUSE && !r->o->existing;
    char hint[HINT_BYTES];

    if (r->o->force && !r->o->existing) {
        return true;
    }
    if (is_known(r)) {
        return true;
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return false;
    }
    suggest_prefixed(r, hint);
    if (hint[0] == '\0' && offers_force) {
        (void)snprintf(hint, sizeof(hint), "; --force pauses a name before its first use");
    }
    handover_refuse(r, "unknown_singleton",
                    "this lock has no present or former holder and no waiter in environment "
                    "%" PRIu64 ", so nothing was changed%s",
                    r->o->env_id, hint);
    return false;
}
