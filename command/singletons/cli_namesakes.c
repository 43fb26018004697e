#include "command/singletons/cli_namesakes.h"

#include <inttypes.h>

#include "client/c/call.h"
#include "command/singletons/cli_handover.h"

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
        const bool is_used = json_doc_has(doc, i, "holder") || json_doc_has(doc, i, "last_end") ||
                             json_doc_number(doc, i, "standby_count") > 0;

        if (is_used && env_id != r->o->env_id && !n->is_forgotten) {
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
    struct cli_state aside = {.c = r->c, .o = r->o, .needs_upgrade = handover_needs_upgrade};
    struct namesakes n = {.name = name};

    if (find_namesakes(&aside, &n) && n.is_forgotten) {
        (void)fflush(stdout);
        warn_of_namesake(r, &n);
    }
}
