#include "command/run/run_pause.h"

#include <stdio.h>

#include "client/c/call.h"
#include "command/singletons/cli_singleton.h"

enum { LOOKUP_MS = 3000 }; /* the result only improves a message */

static void format_pause(const struct json_doc *doc, char ret_phrase[RUN_PAUSE_BYTES])
{
    const unsigned item = json_doc_first(doc, json_doc_member(doc, 0, "singletons"));
    const unsigned pause = json_doc_member(doc, item, "pause");
    char author[CALLSIGN_MESSAGE_MAX] = CLI_UNNAMED_AUTHOR;
    char reason[CALLSIGN_MESSAGE_MAX] = "";

    if (item == JSON_DOC_NONE || pause == JSON_DOC_NONE) {
        ret_phrase[0] = '\0';
        return;
    }
    (void)json_doc_string(doc, pause, "by", author, sizeof(author));
    (void)json_doc_string(doc, pause, "reason", reason, sizeof(reason));
    if (reason[0] == '\0') {
        (void)snprintf(ret_phrase, RUN_PAUSE_BYTES, "paused by %.96s", author);
    } else {
        (void)snprintf(ret_phrase, RUN_PAUSE_BYTES, "paused by %.96s: %.120s", author, reason);
    }
}

bool run_pause_describe(struct callsign *c, const struct options *o,
                        char ret_phrase[RUN_PAUSE_BYTES])
{
    struct callsign_answer answer = {.result = CALLSIGN_DONE};
    struct call call;

    if (!call_begin(&call, c, LOOKUP_MS, &answer)) {
        return false;
    }
    call.request.http.is_optional = true;
    call_put_number(call.target, "/api/singletons?env_id=", o->env_id);
    call_put_text(call.target, "&name=", o->name);
    if (call_send(&call, "GET", TRANSPORT_READ, NULL, NULL) == CALLSIGN_DONE) {
        format_pause(&call.from->doc, ret_phrase);
    }
    return call_end(&call) == CALLSIGN_DONE;
}
