/* The lists that an evacuation reads: that of its host, and the survey of all hosts. */
#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/singletons/cli_evacuation.h"
#include "command/singletons/cli_spelling.h"

enum { DOUBTS_SHOWN = 20 };

/* --- Pages ------------------------------------------------------------------------------------ */

static void note_host(struct evacuation *e, const char *host, bool counts_if_similar)
{
    if (strcmp(host, e->terms.from) == 0) {
        e->is_host_known = true;
    } else if (counts_if_similar && cli_spelling_is_similar(host, e->terms.from)) {
        (void)snprintf(e->similar_host, sizeof(e->similar_host), "%s", host);
    }
}

/* For a move, a similar host with only standbys is empty either way, so a script may try both of
 * its names. A drain of the wrong name would not keep these standbys out. */
static void note_hosts(struct evacuation *e, const struct move_item *item)
{
    note_host(e, item->holder.host, true);
    for (unsigned i = 0; i < item->standbys_listed; i++) {
        note_host(e, item->standbys[i].host, e->terms.is_drain);
    }
}

static void take_scope(struct evacuation *e, const struct json_doc *doc)
{
    const unsigned list = json_doc_member(doc, 0, "only_envs");

    e->scope[0] = '\0';
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const size_t len = strlen(e->scope);

        (void)snprintf(e->scope + len, sizeof(e->scope) - len, "%s%" PRIu64, len > 0 ? ", " : "",
                       json_doc_number(doc, i, "env_id"));
    }
}

static void take_items(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct evacuation *e = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    if (!cli_check_singletons(r, doc)) {
        return;
    }
    if (first) {
        take_scope(e, doc);
        e->unseen = &e->first;
    }
    for (unsigned i = json_doc_first(doc, list);
         i != JSON_DOC_NONE && r->answer.result == CALLSIGN_DONE;
         i = json_doc_after(doc, list, i)) {
        struct move_item item;

        move_facts_read_item(doc, i, &item);
        note_hosts(e, &item);
        e->take(r, e, &item);
    }
}

static void take_host_items(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct evacuation *e = r->page_data;
    const unsigned list = json_doc_member(&page->doc, 0, "singletons");

    if (json_doc_first(&page->doc, list) != JSON_DOC_NONE) {
        e->is_host_listed = true;
    }
    take_items(r, page, first);
}

bool evacuation_list_host(struct cli_state *r, struct evacuation *e, evacuation_item_cb take)
{
    e->take = take;
    r->page_data = e;
    (void)cli_fetch_singletons(r, take_host_items);
    r->page_data = NULL;
    return r->answer.result == CALLSIGN_DONE;
}

/* --- The survey ------------------------------------------------------------------------------- */

static void note_doubt(const struct cli_state *r, struct evacuation *e,
                       const struct move_item *item, const char *why)
{
    const struct handover h = evacuation_name(item);

    e->doubts++;
    if (e->doubts <= DOUBTS_SHOWN && !e->has_shown_doubts) {
        print_say(stderr, "callsign: warning: %s may run on %s: it is held by %s, which %s",
                  handover_label(r, &h), e->terms.from, item->holder.host, why);
    }
}

static void survey_singleton(struct cli_state *r, struct evacuation *e,
                             const struct move_item *item)
{
    const struct move_holder *holder = &item->holder;
    const bool is_resident = strcmp(holder->host, e->terms.from) == 0;
    const bool is_similar = !is_resident && cli_spelling_is_similar(holder->host, e->terms.from);
    struct move *moved = evacuation_find(e, item);

    if (holder->token != 0 && !holder->has_host) {
        note_doubt(r, e, item, "names no host");
    } else if (e->is_host_known && is_similar) {
        note_doubt(r, e, item, "has a similar name");
    }
    if (e->loads != NULL) {
        move_plan_count_item(e->loads, item);
    }
    if (moved != NULL && move_judge_is_success(moved->state) && !moved->is_surveyed) {
        struct cli_state aside = *r;

        moved->is_surveyed = true;
        move_check_again(&aside, moved, item);
        evacuation_report_failure(&aside, e, moved);
    }
}

bool evacuation_survey(struct cli_state *r, struct evacuation *e)
{
    struct text_buf path;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_number(&path, "/api/singletons?limit=", HANDOVER_PAGE_ITEMS);
    if (r->o->has_env) {
        call_put_number(&path, "&env_id=", r->o->env_id);
    } else {
        text_put_string(&path, "&all_envs=true");
    }
    if (e->loads != NULL) {
        e->loads->count = 0;
    }
    e->doubts = 0;
    e->take = survey_singleton;
    r->page_data = e;
    (void)cli_fetch_list(r, text_string(&path), "singletons", take_items);
    r->page_data = NULL;
    text_fini(&path);
    if (e->doubts > 0) {
        e->has_shown_doubts = true;
    }
    if (!e->is_host_known && e->similar_host[0] != '\0') {
        handover_refuse(r, "similar_host",
                        "no singleton runs or waits on %s, but one %s on %s; nothing was changed",
                        e->terms.from, e->terms.is_drain ? "does" : "runs", e->similar_host);
    }
    return r->answer.result == CALLSIGN_DONE;
}

void evacuation_warn_of_limits(const struct evacuation *e)
{
    if (e->has_unrecorded) {
        move_warn_unrecorded();
    }
    if (e->doubts > DOUBTS_SHOWN) {
        print_say(stderr, "callsign: warning: %u more may run there; 'callsign ps' shows them",
                  e->doubts - DOUBTS_SHOWN);
    }
    if (e->scope[0] != '\0') {
        print_say(stderr, "callsign: warning: the token sees only these environments: %s",
                  e->scope);
    }
    if (!e->is_host_listed) {
        cli_warn(e->terms.from, "no singleton runs or waits there; 'callsign ps' shows the hosts");
    }
}
