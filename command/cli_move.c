/* callsign move: the move of one singleton. */
#include "command/cli_move.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/call.h"

void move_take_former(struct handover *h, const struct json_doc *doc, unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");

    h->token = handover_number(doc, holder, "token");
    cli_read_host(doc, holder, h->from);
}

static void take_new_holder(struct handover *h, const struct json_doc *doc, unsigned holder)
{
    h->new_token = handover_number(doc, holder, "token");
    h->new_node_id = handover_number(doc, holder, "node_id");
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

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_text(&path, "/api/history?limit=1&name=", h->name);
    call_put_number(&path, "&env_id=", h->env_id);
    (void)cli_fetch(&own, text_string(&path), &body);
    list = json_doc_member(&body.doc, 0, "holders");
    holder = json_doc_first(&body.doc, list);
    while (holder != JSON_DOC_NONE && handover_number(&body.doc, holder, "token") <= h->token) {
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

bool move_has_missed_holder(const struct cli_state *r, const struct handover *h)
{
    if (r->o->host == NULL || h->has_choice) {
        return false;
    }
    return h->new_token > h->token && strcmp(h->to, h->from) == 0;
}

bool move_has_ended(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                    unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    unsigned newest = holder;
    char pause[CLI_PAUSE_BYTES];

    if (holder == JSON_DOC_NONE) {
        newest = json_doc_member(doc, item, "last_end");
    }
    if (handover_number(doc, newest, "token") > h->token) {
        take_new_holder(h, doc, newest);
        if (!move_has_missed_holder(r, h)) {
            consult_history(r, h);
        }
        return true;
    }
    if (handover_in_state(doc, item, "running")) { /* it was on the wanted host already */
        take_new_holder(h, doc, holder);
        return true;
    }
    if (cli_describe_pause(doc, item, pause)) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "name_paused", pause);
        return true;
    }
    if (holder == JSON_DOC_NONE && handover_number(doc, item, "standby_count") == 0) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "no_holder",
                          "the holder has stopped, but all standbys have left meanwhile, so the "
                          "singleton runs nowhere");
        return true;
    }
    return false;
}

void move_request(struct cli_state *r, struct handover *h)
{
    struct cli_body body;

    h->is_pending = handover_send(r, h, "/api/singletons/move", &body);
    if (h->is_pending) {
        const unsigned chosen = json_doc_member(&body.doc, 0, "to");

        h->has_choice = json_doc_u64(&body.doc, chosen, "node_id", &h->chosen_node_id);
        if (h->token == 0) {
            h->token = handover_number(&body.doc, 0, "token");
        }
    }
    cli_free_body(&body);
}

/* Adds the hosts to the refusal no_standby. */
static void list_hosts(struct cli_state *r, const struct handover *h, const struct json_doc *doc,
                       unsigned item)
{
    struct text_buf text;

    text_init(&text, HANDOVER_TEXT_MAX);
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
    if (handover_number(doc, item, "standby_count") > 0) {
        text_put_string(&text, "; standbys: ");
        cli_put_standbys(&text, doc, item, MOVE_STANDBYS_LISTED);
    }
    (void)call_finish(&r->answer, CALLSIGN_REFUSED, "no_standby", text_string(&text));
    text_fini(&text);
}

static void print_move_json(const struct handover *h, const char *outcome)
{
    struct text_buf json;

    handover_begin_json(&json, h);
    handover_put_given(&json, ",\"outcome\":", outcome);
    handover_put_given(&json, ",\"from\":", h->from);
    handover_put_given(&json, ",\"to\":", h->to);
    call_put_number(&json, ",\"node_id\":", h->new_node_id);
    call_put_number(&json, ",\"token\":", h->new_token);
    if (h->is_gap_since_request) {
        call_put_number(&json, ",\"since_request_ms\":", h->gap_ms);
    } else if (h->has_gap) {
        call_put_number(&json, ",\"gap_ms\":", h->gap_ms);
    }
    handover_print_json(&json);
}

enum callsign_result move_report(const struct cli_state *r, const struct handover *h)
{
    const bool has_moved = h->new_token != h->token;
    const bool is_other_host = r->o->to != NULL && strcmp(r->o->to, h->to) != 0;
    const bool is_other_node = h->has_choice && h->chosen_node_id != h->new_node_id;
    const char *outcome = has_moved ? "moved" : "unchanged";
    char gap[CLI_GAP_BYTES] = "unknown";

    if (has_moved && (is_other_host || is_other_node)) {
        outcome = "moved_elsewhere";
        cli_warn(handover_label(r, h), is_other_node
                                           ? "the chosen standby has left, so the queue went on"
                                           : "another change of the holder came first");
    }
    if (h->has_gap) {
        cli_format_gap(h->gap_ms, gap);
    }
    if (r->form == PRINT_JSON) {
        print_move_json(h, outcome);
    } else if (has_moved) {
        handover_say(stdout, "%s moved from %s to %s; token %" PRIu64 ", gap %s%s",
                     handover_label(r, h), h->from[0] != '\0' ? h->from : "its holder", h->to,
                     h->new_token, gap, h->is_gap_since_request ? " since the request" : "");
    } else {
        handover_say(stdout, "%s already runs on %s", handover_label(r, h), h->to);
    }
    return is_other_host ? CALLSIGN_REFUSED : CALLSIGN_DONE;
}

static enum callsign_result move_named(struct cli_state *r)
{
    struct cli_body body;
    struct handover h;
    unsigned item;

    if (!handover_begin(r, &h)) {
        return cli_fail(r);
    }
    item = cli_fetch_singleton(r, h.env_id, h.name, &body);
    if (r->answer.result == CALLSIGN_DONE) {
        move_take_former(&h, &body.doc, item);
        move_request(r, &h);
    }
    if (strcmp(r->answer.code, "no_standby") == 0) {
        list_hosts(r, &h, &body.doc, item);
    }
    cli_free_body(&body);
    if (h.is_pending) {
        handover_await(r, &h, handover_deadline(r->o), move_has_ended);
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    return move_report(r, &h);
}

enum callsign_result cli_move(struct cli_state *r)
{
    if (r->o->host != NULL) {
        return move_from_host(r);
    }
    return move_named(r);
}
