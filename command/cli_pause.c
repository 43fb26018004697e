/* callsign pause and resume. */
#include <inttypes.h>

#include "client/c/call.h"
#include "command/handover.h"

static bool has_holder_stopped(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                               unsigned item)
{
    if (json_doc_member(doc, item, "pause") == JSON_DOC_NONE) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "resumed",
                          "the name was paused, but has been resumed meanwhile");
        return true;
    }
    if (!handover_in_state(doc, item, "paused")) {
        return false;
    }
    /* After a typing error, the real service still runs. */
    if (json_doc_member(doc, item, "last_end") == JSON_DOC_NONE) {
        handover_say(stderr, "callsign: warning: %s has no recorded holder in environment %" PRIu64,
                     h->name, h->env_id);
    }
    return true;
}

/* Returns whether the request has changed something. */
static bool switch_pause(struct cli_state *r, const struct handover *h, const char *path)
{
    struct cli_body body;
    bool is_changed = false;

    if (handover_send(r, h, path, &body) && !json_doc_bool(&body.doc, 0, "changed", &is_changed)) {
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
        const uint64_t env_id = handover_number(doc, i, "env_id");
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
        handover_say(stderr,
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

    if (!handover_begin(r, &h)) {
        return cli_fail(r);
    }
    if (!check_pause_environment(r)) {
        return cli_fail(r);
    }
    is_changed = switch_pause(r, &h, "/api/singletons/pause");
    if (r->answer.result == CALLSIGN_DONE) {
        h.is_pending = true;
        handover_await(r, &h, handover_deadline(r->o), has_holder_stopped);
    }
    return finish_switch(r, is_changed, "paused: it has no holder until 'callsign resume'");
}

enum callsign_result cli_resume(struct cli_state *r)
{
    struct handover h;
    bool is_changed;

    if (!handover_begin(r, &h)) {
        return cli_fail(r);
    }
    is_changed = switch_pause(r, &h, "/api/singletons/resume");
    if (r->answer.result == CALLSIGN_DONE && !is_changed) {
        handover_say(stderr, "callsign: warning: %s was not paused in environment %" PRIu64, h.name,
                     h.env_id);
    }
    return finish_switch(r, is_changed, is_changed ? "resumed" : "nothing was changed");
}
