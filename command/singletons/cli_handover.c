#include "command/singletons/cli_handover.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"

enum {
    POLL_MIN_MS = 10,
    NOTICE_FIRST_MS = 3000, /* a longer wait is explained */
    NOTICE_NEXT_MS = 30000,
};

void handover_refuse(struct cli_state *r, const char *code, const char *format, ...)
{
    char why[CALLSIGN_MESSAGE_MAX];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(why, sizeof(why), format, args);
    va_end(args);
    (void)call_finish(&r->answer, CALLSIGN_REFUSED, code, why);
}

bool handover_in_state(const struct json_doc *doc, unsigned item, const char *wanted)
{
    return json_doc_equals(doc, item, "state", wanted);
}

void handover_put_given(struct text_buf *json, const char *key, const char *value)
{
    if (value != NULL) {
        text_put_string(json, key);
        text_put_json(json, value);
    }
}

void handover_begin_json(struct text_buf *json, const struct handover *h)
{
    text_init(json, HANDOVER_TEXT_MAX);
    handover_put_given(json, "{\"name\":", h->name);
    call_put_number(json, ",\"env_id\":", h->env_id);
}

void handover_print_json(struct text_buf *json)
{
    text_put_string(json, "}\n");
    print_foreign_json(stdout, text_string(json));
    (void)fflush(stdout);
    text_fini(json);
}

bool handover_send(struct cli_state *r, const struct handover *h, const char *path,
                   const struct handover_terms *terms, struct cli_body *ret_body)
{
    struct text_buf json;
    bool is_done;

    handover_begin_json(&json, h);
    handover_put_given(&json, ",\"to\":", terms->to);
    handover_put_given(&json, ",\"reason\":", terms->reason);
    if (h->token != 0) {
        call_put_number(&json, ",\"token\":", h->token);
    }
    if (terms->is_exclusive) {
        text_put_string(&json, ",\"exclusive\":true");
    }
    if (terms->is_elsewhere) {
        text_put_string(&json, ",\"elsewhere\":true");
    }
    text_put_string(&json, "}");
    is_done = cli_post_keyed(r, path, text_string(&json), ret_body);
    text_fini(&json);
    return is_done;
}

bool handover_fetch_history(struct cli_state *r, uint64_t env_id, const char *name,
                            struct cli_body *ret_body)
{
    struct text_buf path;
    bool is_done;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_text(&path, "/api/history?limit=1&name=", name);
    call_put_number(&path, "&env_id=", env_id);
    call_put_consistency(&path, r->o->consistency, r->o->at_least);
    is_done = cli_fetch(r, text_string(&path), ret_body);
    text_fini(&path);
    return is_done;
}

void handover_pace_init(struct handover_pace *pace)
{
    pace->notice_ms = clock_now_ms() + NOTICE_FIRST_MS;
    pace->delay_ms = POLL_MIN_MS;
}

void handover_pace_sleep(struct handover_pace *pace, const struct handover *h, const char *why)
{
    if (clock_now_ms() >= pace->notice_ms) {
        print_say(stderr, "callsign: waiting for %s: %s", h->name, why);
        pace->notice_ms = clock_now_ms() + NOTICE_NEXT_MS;
    }
    (void)cancel_sleep(NULL, pace->delay_ms);
    pace->delay_ms = MIN(2 * pace->delay_ms, (uint32_t)HANDOVER_POLL_MS);
}

void handover_describe_outage(const struct cli_state *r, char ret_why[CALLSIGN_MESSAGE_MAX])
{
    (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX,
                   "the request was accepted, but its result cannot be read: %.1000s",
                   r->answer.message);
}

static void describe_delay(const struct cli_state *r, const struct json_doc *doc, unsigned item,
                           char ret_why[CALLSIGN_MESSAGE_MAX])
{
    const unsigned holder = json_doc_member(doc, item, "holder");
    char host[CLI_HOST_BYTES];

    if (r->answer.result != CALLSIGN_DONE) {
        handover_describe_outage(r, ret_why);
    } else if (holder != JSON_DOC_NONE) {
        cli_read_host(doc, holder, host);
        (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX,
                       "the holder on %s was asked to stop, but has not released the lock. If it "
                       "hangs, end its process. Only if all its work has stopped: callsign node "
                       "down --force %" PRIu64,
                       host, json_doc_number(doc, holder, "node_id"));
    } else {
        (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX,
                       "the request was accepted; 'callsign get' shows what the lock waits for");
    }
}

/* A holder that was killed has not saved its last checkpoint. */
static void warn_of_bad_stop(const struct handover *h, const struct json_doc *doc, unsigned item)
{
    const unsigned former = json_doc_member(doc, item, "last_end");
    char summary[CALLSIGN_MESSAGE_MAX] = "";
    bool is_bad = false;

    (void)json_doc_bool(doc, former, "bad", &is_bad);
    (void)json_doc_string(doc, former, "summary", summary, sizeof(summary));
    if (is_bad && (h->token == 0 || h->token == json_doc_number(doc, former, "token"))) {
        print_say(stderr, "callsign: warning: the last holder of %s ended badly: %s", h->name,
                  summary);
    }
}

uint64_t handover_deadline(const struct options *o)
{
    return o->has_wait ? clock_now_ms() + o->wait_ms : UINT64_MAX;
}

void handover_await(struct cli_state *r, struct handover *h, uint64_t until_ms,
                    handover_judge_cb has_ended)
{
    struct handover_pace pace;
    char why[CALLSIGN_MESSAGE_MAX];

    handover_pace_init(&pace);
    for (;;) {
        struct cli_body body;
        const unsigned item = cli_fetch_singleton(r, h->env_id, h->name, &body);

        if (r->answer.result == CALLSIGN_DONE && has_ended(r, h, &body.doc, item)) {
            warn_of_bad_stop(h, &body.doc, item);
            cli_free_body(&body);
            return;
        }
        describe_delay(r, &body.doc, item, why);
        cli_free_body(&body);
        if (r->answer.result == CALLSIGN_INVALID || call_is_unsupported(&r->answer) ||
            clock_now_ms() >= until_ms) {
            (void)call_finish(&r->answer, CALLSIGN_UNKNOWN, "not_finished", why);
            return;
        }
        handover_pace_sleep(&pace, h, why);
    }
}

bool handover_begin(struct cli_state *r, struct handover *ret_handover)
{
    if (!call_check_name(&r->answer, r->o->name)) {
        return false;
    }
    *ret_handover = (struct handover){.env_id = r->o->env_id};
    (void)snprintf(ret_handover->name, sizeof(ret_handover->name), "%s", r->o->name);
    return true;
}

const char *handover_label(const struct cli_state *r, const struct handover *h)
{
    static char label[CALLSIGN_MESSAGE_MAX];

    if (h->env_id == r->o->env_id) {
        return h->name;
    }
    (void)snprintf(label, sizeof(label), "%s (environment %" PRIu64 ")", h->name, h->env_id);
    return label;
}
