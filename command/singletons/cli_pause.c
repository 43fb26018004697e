/* callsign pause and resume. */
#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/singletons/cli_handover.h"
#include "command/singletons/cli_namesakes.h"

static bool has_holder_stopped(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                               unsigned item)
{
    (void)h;
    if (json_doc_member(doc, item, "pause") == JSON_DOC_NONE) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "resumed",
                          "the name was paused, but has been resumed meanwhile");
        return true;
    }
    return handover_in_state(doc, item, "paused");
}

/* Returns whether the request has changed something. */
static bool switch_pause(struct cli_state *r, const struct handover *h, const char *path,
                         const struct handover_terms *terms)
{
    struct cli_body body;
    bool is_changed = false;

    if (handover_send(r, h, path, terms, &body) &&
        !json_doc_bool(&body.doc, 0, "changed", &is_changed)) {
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

/* Whether the pause has the token name and the non-empty reason of this command. Without tokens,
 * both names are missing. */
static bool is_same_pause(const struct options *o, const struct json_doc *doc, unsigned item)
{
    const unsigned pause = json_doc_member(doc, item, "pause");
    char by[CLI_PAUSE_BYTES] = "", token_name[CLI_PAUSE_BYTES] = "";

    if (o->reason == NULL || o->reason[0] == '\0') {
        return false;
    }
    (void)json_doc_string(doc, pause, "by", by, sizeof(by));
    (void)json_doc_string(doc, 0, "token_name", token_name, sizeof(token_name));
    return strcmp(by, token_name) == 0 && json_doc_equals(doc, pause, "reason", o->reason);
}

/* Accepts the retry of an earlier command, and refuses any other second pause. */
static void judge_second_pause(struct cli_state *r, const struct handover *h)
{
    char earlier[CLI_PAUSE_BYTES] = "paused";
    struct cli_body body;
    const unsigned item = cli_fetch_singleton(r, h->env_id, h->name, &body);
    const bool is_retry = is_same_pause(r->o, &body.doc, item);

    (void)cli_describe_pause(&body.doc, item, earlier);
    cli_free_body(&body);
    if (r->answer.result != CALLSIGN_DONE) {
        return;
    }
    if (r->o->exclusive) {
        handover_refuse(r, "name_paused", "it is already %s", earlier);
    } else if (!is_retry) {
        handover_refuse(r, "name_paused",
                        "it is already %s; --force pauses it again, but one resume ends both",
                        earlier);
    }
}

/* Returns whether the request has changed something. The cluster refuses an exclusive request for a
 * paused name, so only one of two simultaneous commands succeeds. */
static bool request_pause(struct cli_state *r, const struct handover *h)
{
    const struct handover_terms terms = {.reason = r->o->reason,
                                         .is_exclusive = r->o->exclusive || !r->o->force};
    const bool is_changed = switch_pause(r, h, "/api/singletons/pause", &terms);

    if (strcmp(r->answer.code, "name_paused") == 0) {
        judge_second_pause(r, h);
    }
    return is_changed;
}

enum callsign_result cli_pause(struct cli_state *r)
{
    struct handover h;
    bool is_changed;

    if (!handover_begin(r, &h)) {
        return cli_fail(r);
    }
    if (!namesakes_check(r)) {
        return cli_fail(r);
    }
    if (!namesakes_require_known(r)) {
        return cli_fail(r);
    }
    is_changed = request_pause(r, &h);
    if (r->answer.result == CALLSIGN_DONE) {
        handover_await(r, &h, handover_deadline(r->o), has_holder_stopped);
    }
    return finish_switch(r, is_changed, "paused: it has no holder until 'callsign resume'");
}

enum callsign_result cli_resume(struct cli_state *r)
{
    struct handover h;
    bool is_changed;

    if (!handover_begin(r, &h) || !namesakes_check(r)) {
        return cli_fail(r);
    }
    is_changed =
        switch_pause(r, &h, "/api/singletons/resume", &(struct handover_terms){.reason = NULL});
    if (r->answer.result == CALLSIGN_DONE && !is_changed && namesakes_require_known(r)) {
        print_say(stderr, "callsign: warning: %s was not paused in environment %" PRIu64, h.name,
                  h.env_id);
    }
    return finish_switch(r, is_changed, is_changed ? "resumed" : "nothing was changed");
}

static void mention_pauses(struct cli_state *r, const struct cli_body *page, bool first)
{
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    if (!cli_check_singletons(r, doc)) {
        return;
    }
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char name[CALLSIGN_NAME_MAX + 1] = "";
        char pause[CLI_PAUSE_BYTES] = "";

        (void)json_doc_string(doc, i, "name", name, sizeof(name));
        (void)cli_describe_pause(doc, i, pause);
        print_say(stderr, "callsign: until 'callsign resume', %s stays %s", name, pause);
    }
}

bool cli_mention_pauses(struct cli_state *r)
{
    struct text_buf path;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_number(&path, "/api/singletons?paused=true&limit=", HANDOVER_PAGE_ITEMS);
    call_put_number(&path, "&env_id=", r->o->env_id);
    (void)cli_fetch_list(r, text_string(&path), "singletons", mention_pauses);
    text_fini(&path);
    return r->answer.result != CALLSIGN_UNAVAILABLE;
}
