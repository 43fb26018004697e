#include "command/run/run_pause.h"

#include <stdio.h>
#include <string.h>

#include "client/c/call.h"
#include "client/c/keeper/lease.h"
#include "command/singletons/cli_singleton.h"

/* The results only improve a message. The second lookup delays the next wait for the lock. */
enum { LOOKUP_MS = 3000, LOSS_LOOKUP_MS = 1000 };

/* `order` is a pause or a drain. */
static void format_order(const struct json_doc *doc, unsigned order, const char *state,
                         char ret_phrase[RUN_PAUSE_BYTES])
{
    char author[CALLSIGN_MESSAGE_MAX] = CLI_UNNAMED_AUTHOR;
    char reason[CALLSIGN_MESSAGE_MAX] = "";

    (void)json_doc_string(doc, order, "by", author, sizeof(author));
    (void)json_doc_string(doc, order, "reason", reason, sizeof(reason));
    if (reason[0] == '\0') {
        (void)snprintf(ret_phrase, RUN_PAUSE_BYTES, "%s by %.96s", state, author);
    } else {
        (void)snprintf(ret_phrase, RUN_PAUSE_BYTES, "%s by %.96s: %.120s", state, author, reason);
    }
}

static unsigned find_own_drain(const struct json_doc *doc)
{
    const unsigned drains = json_doc_member(doc, 0, "drains");
    struct lease_origin own = {.host = ""};

    (void)lease_add_origin(&own, NULL);
    for (unsigned i = json_doc_first(doc, drains); i != JSON_DOC_NONE;
         i = json_doc_after(doc, drains, i)) {
        char host[CLI_HOST_BYTES];

        cli_read_host(doc, i, host);
        if (strcmp(host, own.host) == 0) {
            return i;
        }
    }
    return JSON_DOC_NONE;
}

static void read_obstacle(const struct json_doc *doc, struct run_pause *ret_pause)
{
    const unsigned item = json_doc_first(doc, json_doc_member(doc, 0, "singletons"));
    const unsigned pause = json_doc_member(doc, item, "pause");
    const unsigned drain = find_own_drain(doc);
    const bool is_free = item == JSON_DOC_NONE || json_doc_equals(doc, item, "state", "free");

    *ret_pause = (struct run_pause){.phrase = ""};
    if (pause != JSON_DOC_NONE) {
        format_order(doc, pause, "paused", ret_pause->phrase);
    } else if (is_free && drain != JSON_DOC_NONE) {
        format_order(doc, drain, RUN_PAUSE_DRAINED, ret_pause->phrase);
        ret_pause->is_drain = true;
    }
}

static enum callsign_result get_singleton(struct call *call, const struct options *o)
{
    call_put_number(call->target, "/api/singletons?env_id=", o->env_id);
    call_put_text(call->target, "&name=", o->name);
    return call_send(call, "GET", TRANSPORT_READ, NULL, NULL);
}

bool run_pause_describe(struct callsign *c, const struct options *o, struct run_pause *ret_pause)
{
    struct callsign_answer answer = {.result = CALLSIGN_DONE};
    struct call call;

    if (!call_begin(&call, c, LOOKUP_MS, &answer)) {
        return false;
    }
    if (get_singleton(&call, o) == CALLSIGN_DONE) {
        read_obstacle(&call.from->doc, ret_pause);
    }
    return call_end(&call) == CALLSIGN_DONE;
}

static void log_cause(const struct json_doc *doc, uint64_t token)
{
    static const char *const orders[] = {"moved", "paused", "removed", "replaced"};
    const unsigned item = json_doc_first(doc, json_doc_member(doc, 0, "singletons"));
    const unsigned holder = json_doc_member(doc, item, "last_end");
    char author[CALLSIGN_MESSAGE_MAX] = "";
    char what[RUN_PAUSE_BYTES];

    if (json_doc_number(doc, holder, "token") != token) {
        return;
    }
    (void)json_doc_string(doc, holder, "by", author, sizeof(author));
    for (size_t i = 0; i < sizeof(orders) / sizeof(orders[0]); i++) {
        if (json_doc_equals(doc, holder, "cause", orders[i])) {
            (void)snprintf(what, sizeof(what), "the name was %s%s%.96s", orders[i],
                           author[0] != '\0' ? " by " : "", author);
            cli_warn(what, "");
        }
    }
}

void run_pause_log_loss(struct callsign *c, const struct options *o, uint64_t token)
{
    struct callsign_answer answer = {.result = CALLSIGN_DONE};
    struct call call;

    if (!call_begin(&call, c, LOSS_LOOKUP_MS, &answer)) {
        return;
    }
    if (get_singleton(&call, o) == CALLSIGN_DONE) {
        log_cause(&call.from->doc, token);
    }
    (void)call_end(&call);
}
