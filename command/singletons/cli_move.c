/* callsign move: the move of one singleton. */
#include "command/singletons/cli_move.h"

#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/singletons/cli_namesakes.h"

void move_take_former(struct handover *h, const struct json_doc *doc, unsigned item)
{
    const unsigned holder = json_doc_member(doc, item, "holder");

    h->token = json_doc_number(doc, holder, "token");
    h->node_id = json_doc_number(doc, holder, "node_id");
    cli_read_host(doc, holder, h->from);
}

void move_request(struct cli_state *r, struct handover *h, const char *to)
{
    const struct handover_terms terms = {.to = to[0] != '\0' ? to : r->o->to,
                                         .is_elsewhere = r->o->host != NULL};
    struct cli_body body;

    h->is_pending = handover_send(r, h, "/api/singletons/move", &terms, &body);
    if (h->is_pending) {
        const unsigned chosen = json_doc_member(&body.doc, 0, "to");

        h->has_choice = json_doc_u64(&body.doc, chosen, "node_id", &h->chosen_node_id);
        if (h->token == 0) {
            h->token = json_doc_number(&body.doc, 0, "token");
        }
    }
    cli_free_body(&body);
}

/* Adds the hosts to the refusal no_standby. */
static void list_hosts(struct cli_state *r, const struct handover *h)
{
    struct cli_body body;
    const unsigned item = cli_fetch_singleton(r, h->env_id, h->name, &body);
    const struct json_doc *doc = &body.doc;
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
    if (json_doc_number(doc, item, "standby_count") > 0) {
        text_put_string(&text, "; standbys: ");
        cli_put_standbys(&text, doc, item, MOVE_STANDBYS_LISTED, NULL);
    }
    (void)call_finish(&r->answer, CALLSIGN_REFUSED, "no_standby", text_string(&text));
    text_fini(&text);
    cli_free_body(&body);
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
    const bool has_moved = !h->is_unchanged;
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
        print_say(stdout, "%s moved from %s to %s; token %" PRIu64 ", gap %s%s",
                  handover_label(r, h), h->from[0] != '\0' ? h->from : "its holder", h->to,
                  h->new_token, gap, h->is_gap_since_request ? " since the request" : "");
    } else {
        print_say(stdout, "%s already runs on %s", handover_label(r, h), h->to);
    }
    return is_other_host ? CALLSIGN_REFUSED : CALLSIGN_DONE;
}

/* Asks the present holder to stop. */
static void request_named(struct cli_state *r, struct handover *h)
{
    struct move_heartbeats known = {.count = 0};
    char to[CLI_HOST_BYTES];
    struct cli_body body;
    const unsigned item = cli_fetch_singleton(r, h->env_id, h->name, &body);

    move_take_former(h, &body.doc, item);
    if (r->answer.result == CALLSIGN_DONE && move_choose_standby(r, h, &known, to)) {
        move_request(r, h, to);
    }
    if (strcmp(r->answer.code, "no_standby") == 0) {
        list_hosts(r, h);
    }
    cli_free_body(&body);
}

static enum callsign_result move_named(struct cli_state *r)
{
    struct handover h;
    uint64_t until_ms;
    unsigned retries = 0;

    if (!handover_begin(r, &h) || !namesakes_check(r)) {
        return cli_fail(r);
    }
    do {
        request_named(r, &h);
        if (!h.is_pending) {
            return cli_fail(r);
        }
        until_ms = handover_deadline(r->o);
        move_await_grant(r, &h, until_ms);
        retries++;
    } while (h.is_missed && retries <= MOVE_RETRIES_MAX);
    if (h.is_granted) {
        move_await_work(r, &h, until_ms);
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    if (h.is_unproven) {
        move_warn_unproven();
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
