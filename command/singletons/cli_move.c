/* callsign move: the move of one singleton. */
#include "command/singletons/cli_move.h"

#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/singletons/cli_namesakes.h"

bool move_fetch_item(struct cli_state *r, const struct move *m, struct move_item *ret_item)
{
    struct cli_body body;
    const unsigned index = cli_fetch_singleton(r, m->handover.env_id, m->handover.name, &body);
    const bool is_read = r->answer.result == CALLSIGN_DONE;

    if (is_read) {
        move_facts_read_item(&body.doc, index, ret_item);
    }
    cli_free_body(&body);
    return is_read;
}

void move_take_former(struct move *m, const struct move_holder *holder)
{
    m->handover.token = holder->token;
    m->node_id = holder->node_id;
    m->former_start_ms = holder->start_ms;
    (void)snprintf(m->from, sizeof(m->from), "%s", holder->host);
}

void move_request(struct cli_state *r, struct move *m, const char *to)
{
    const struct handover_terms terms = {.to = to[0] != '\0' ? to : r->o->to,
                                         .is_elsewhere = r->o->host != NULL};
    struct handover *h = &m->handover;
    struct cli_body body;

    if (handover_send(r, h, "/api/singletons/move", &terms, &body)) {
        const unsigned chosen = json_doc_member(&body.doc, 0, "to");

        m->state = MOVE_STOPPING;
        m->has_choice = json_doc_u64(&body.doc, chosen, "node_id", &m->chosen_node_id);
        if (h->token == 0) {
            h->token = json_doc_number(&body.doc, 0, "token");
        }
    }
    cli_free_body(&body);
}

/* Adds the hosts to the refusal no_standby. */
static void list_hosts(struct cli_state *r, const struct move *m)
{
    struct cli_body body;
    const unsigned item = cli_fetch_singleton(r, m->handover.env_id, m->handover.name, &body);
    const struct json_doc *doc = &body.doc;
    struct text_buf text;

    text_init(&text, HANDOVER_TEXT_MAX);
    text_put_string(&text, "no connected standby waits");
    if (r->o->to != NULL) {
        text_put_string(&text, " on ");
        text_put_string(&text, r->o->to);
    }
    text_put_string(&text, ", so nothing was changed");
    if (m->from[0] != '\0') {
        text_put_string(&text, "; holder: ");
        text_put_string(&text, m->from);
    }
    if (json_doc_number(doc, item, "standby_count") > 0) {
        text_put_string(&text, "; standbys: ");
        cli_put_standbys(&text, doc, item, MOVE_STANDBYS_LISTED, NULL);
    }
    (void)call_finish(&r->answer, CALLSIGN_REFUSED, "no_standby", text_string(&text));
    text_fini(&text);
    cli_free_body(&body);
}

/* Names what is known of the successor. */
static const char *name_evidence(enum move_state state)
{
    if (state == MOVE_WORKED) {
        return "worked";
    }
    if (state == MOVE_ALIVE) {
        return "alive";
    }
    return "unknown";
}

static void print_move_json(const struct move *m, const char *outcome)
{
    struct text_buf json;

    handover_begin_json(&json, &m->handover);
    handover_put_given(&json, ",\"outcome\":", outcome);
    handover_put_given(&json, ",\"from\":", m->from);
    handover_put_given(&json, ",\"to\":", m->to);
    call_put_number(&json, ",\"node_id\":", m->new_node_id);
    call_put_number(&json, ",\"token\":", m->new_token);
    if (m->gap == MOVE_GAP_SINCE_REQUEST) {
        call_put_number(&json, ",\"since_request_ms\":", m->gap_ms);
    } else if (m->gap == MOVE_GAP_MEASURED) {
        call_put_number(&json, ",\"gap_ms\":", m->gap_ms);
    }
    handover_put_given(&json, ",\"successor\":", name_evidence(m->state));
    handover_print_json(&json);
}

static void print_move_text(const char *label, const struct move *m)
{
    const char *from = m->from[0] != '\0' ? m->from : "its holder";
    const char *since = m->gap == MOVE_GAP_SINCE_REQUEST ? " since the request" : "";
    char gap[CLI_GAP_BYTES] = "unknown";

    if (m->is_unchanged) {
        print_say(stdout, "%s already runs on %s", label, m->to);
        return;
    }
    if (m->gap != MOVE_GAP_UNKNOWN) {
        cli_format_gap(m->gap_ms, gap);
    }
    print_say(stdout, "%s moved from %s to %s; token %" PRIu64 ", gap %s%s", label, from, m->to,
              m->new_token, gap, since);
}

/* Says what a success does not show. It goes to standard error, because scripts read the result. */
static void qualify_success(const char *label, const struct move *m)
{
    if (m->state == MOVE_ALIVE) {
        print_say(stderr, "callsign: %s has the lock of %s, but does not report whether it works",
                  m->to, label);
    } else if (m->state == MOVE_NOT_DUE) {
        print_say(stderr,
                  "callsign: warning: %s has the lock of %s, but its next heartbeat is not due "
                  "soon, so it is not known whether it has survived its start",
                  m->to, label);
    } else if (m->state == MOVE_UNREADABLE) {
        print_say(stderr,
                  "callsign: warning: %s has the lock of %s, but the token cannot read its "
                  "heartbeats, so it is not known whether it has survived its start",
                  m->to, label);
    } else if (m->state == MOVE_ENDED) {
        print_say(stderr,
                  "callsign: warning: %s got the lock of %s, but has ended or is stopping, and has "
                  "not reported whether it worked",
                  m->to, label);
    }
}

enum callsign_result move_report(const struct cli_state *r, const struct move *m)
{
    const bool has_moved = !m->is_unchanged;
    const bool is_other_host = r->o->to != NULL && strcmp(r->o->to, m->to) != 0;
    const bool is_other_node = m->has_choice && m->chosen_node_id != m->new_node_id;
    const char *label = handover_label(r, &m->handover);
    const char *outcome = has_moved ? "moved" : "unchanged";

    if (has_moved && (is_other_host || is_other_node)) {
        outcome = "moved_elsewhere";
        cli_warn(label, is_other_node ? "the chosen standby has left, so the queue went on"
                                      : "another change of the holder came first");
    }
    if (r->form == PRINT_JSON) {
        print_move_json(m, outcome);
    } else {
        print_move_text(label, m);
    }
    qualify_success(label, m);
    return is_other_host ? CALLSIGN_REFUSED : CALLSIGN_DONE;
}

void move_warn_unrecorded(void)
{
    print_say(stderr, "callsign: warning: it is not known whether a successor works: that needs a "
                      "record of the singleton");
}

/* Asks the present holder to stop. */
static void request_named(struct cli_state *r, struct move *m, struct move_nodes *known)
{
    char to[CLI_HOST_BYTES];
    struct move_item item;

    m->state = MOVE_PLANNED;
    if (!move_fetch_item(r, m, &item)) {
        return;
    }
    move_take_former(m, &item.holder);
    if (move_choose_standby(r, &m->handover, known, NULL, to)) {
        move_request(r, m, to);
    }
    if (strcmp(r->answer.code, "no_standby") == 0) {
        list_hosts(r, m);
    }
}

static enum callsign_result move_named(struct cli_state *r)
{
    struct move m = {.state = MOVE_PLANNED};
    struct move_nodes known = {.count = 0};
    uint64_t until_ms;
    unsigned retries = 0;

    if (!handover_begin(r, &m.handover) || !namesakes_check(r)) {
        return cli_fail(r);
    }
    do {
        request_named(r, &m, &known);
        if (m.state != MOVE_STOPPING) {
            return cli_fail(r);
        }
        until_ms = handover_deadline(r->o);
        move_await_grant(r, &m, until_ms);
        retries++;
    } while (m.state == MOVE_MISSED && retries <= MOVE_RETRIES_MAX);
    if (m.state == MOVE_GRANTED) {
        const struct move_limits limits = move_begin_limits(r->o, until_ms);

        (void)move_await_start(r, &m, &known, &limits);
    }
    if (!move_judge_is_success(m.state)) {
        return cli_fail(r);
    }
    if (m.state == MOVE_UNRECORDED) {
        move_warn_unrecorded();
    }
    return move_report(r, &m);
}

enum callsign_result cli_move(struct cli_state *r)
{
    if (r->o->host != NULL) {
        return cli_move_from(r);
    }
    return move_named(r);
}
