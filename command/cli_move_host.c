/* callsign move --from: moves all singletons of a host. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "command/cli_move.h"

enum {
    TURN_MS = 5000,   /* the next move then starts, so that a hung holder blocks none */
    RETRIES_MAX = 20, /* for a holder that restarts */
};

struct drain {
    struct handover *first, **tail; /* owned: the moves to try */
    unsigned count;
    bool is_host_known;
    bool has_begun; /* a request may have changed something */
    enum callsign_result result;
};

/* An unknown outcome hides every other result. Otherwise the first failure counts. */
static void note_result(struct drain *d, enum callsign_result result)
{
    if (d->result == CALLSIGN_DONE || result == CALLSIGN_UNKNOWN) {
        d->result = result;
    }
}

static void report_other(const struct cli_state *r, const struct handover *h, const char *outcome,
                         const char *message)
{
    struct text_buf json;

    if (r->form != PRINT_JSON) {
        handover_say(stdout, "%s: %s", handover_label(r, h), message);
        return;
    }
    handover_begin_json(&json, h);
    handover_put_given(&json, ",\"outcome\":", outcome);
    print_put_member(&json, ",\"message\":", message);
    handover_print_json(&json);
}

/* A standby that the response does not list may be on another host. */
static bool may_move_away(const struct json_doc *doc, unsigned item, const char *from)
{
    const unsigned list = json_doc_member(doc, item, "standbys");

    if (json_doc_member(doc, item, "pause") != JSON_DOC_NONE) {
        return false;
    }
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char host[CLI_HOST_BYTES];
        bool is_connected = true;

        cli_read_host(doc, i, host);
        (void)json_doc_bool(doc, i, "connected", &is_connected);
        if (is_connected && strcmp(host, from) != 0) {
            return true;
        }
    }
    return handover_number(doc, item, "standby_count") > MOVE_STANDBYS_LISTED;
}

/* Returns whether the holder is on the host of --from. */
static bool read_resident(const struct cli_state *r, const struct json_doc *doc, unsigned item,
                          struct handover *ret_handover)
{
    *ret_handover = (struct handover){.env_id = handover_number(doc, item, "env_id")};
    (void)json_doc_string(doc, item, "name", ret_handover->name, sizeof(ret_handover->name));
    move_take_former(ret_handover, doc, item);
    return strcmp(ret_handover->from, r->o->host) == 0;
}

static void take_movable(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct drain *d = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        struct handover h, *copy;

        d->is_host_known = true;
        if (!read_resident(r, doc, i, &h) || !may_move_away(doc, i, h.from)) {
            continue;
        }
        copy = malloc(sizeof(*copy));
        if (copy == NULL) {
            (void)call_finish(&r->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
            return;
        }
        *copy = h;
        *d->tail = copy;
        d->tail = &copy->next;
        d->count++;
    }
}

static void take_remaining(struct cli_state *r, const struct cli_body *page, bool first)
{
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const bool may_move = may_move_away(doc, i, r->o->host);
        const char *why = "remains on the host";
        struct handover h;

        if (!read_resident(r, doc, i, &h)) {
            continue;
        }
        if (r->o->dry_run && may_move) {
            report_other(r, &h, "would_move", "would move");
            continue;
        }
        if (handover_in_state(doc, i, "stopping")) {
            why = "remains until its holder has stopped";
        } else if (!may_move) {
            why = "remains, because no other host has a connected standby";
        }
        report_other(r, &h, "remains", why);
        note_result(r->page_data, CALLSIGN_REFUSED);
    }
}

static void report_step(const struct cli_state *r, struct drain *d, const struct handover *h)
{
    const enum callsign_result result = r->answer.result;

    if (result == CALLSIGN_DONE) {
        (void)move_report(r, h);
    } else if (result != CALLSIGN_NOT_FOUND) { /* otherwise the holder has ended by itself */
        report_other(r, h, callsign_result_name(result), r->answer.message);
        note_result(d, result == CALLSIGN_UNKNOWN ? CALLSIGN_UNKNOWN : CALLSIGN_REFUSED);
    }
}

static void attempt_move(struct cli_state *r, struct handover *h, uint64_t until_ms)
{
    move_request(r, h);
    while (r->answer.result == CALLSIGN_UNAVAILABLE && clock_now_ms() < until_ms) {
        cli_warn("waiting for the cluster", r->answer.message);
        (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
        move_request(r, h);
    }
    if (h->is_pending) {
        const uint64_t turn_end_ms = clock_now_ms() + TURN_MS;

        handover_await(r, h, MIN(until_ms, turn_end_ms), move_has_ended);
    }
}

/* The holder may have restarted since the listing: a one-for-all supervisor restarts the siblings
 * of a moved child. During such a restart, the name is briefly a plain entry. */
static void move_resident(struct cli_state *r, struct handover *h, uint64_t until_ms)
{
    attempt_move(r, h, until_ms);
    for (unsigned retries = 0; retries < RETRIES_MAX; retries++) {
        if (move_has_missed_holder(r, h)) {
            h->token = h->new_token;
        } else if (strcmp(r->answer.code, "not_a_lock") == 0 && clock_now_ms() < until_ms) {
            (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
        } else {
            return;
        }
        attempt_move(r, h, until_ms);
    }
}

/* Moves one at a time, so that the other hosts do not start everything at the same moment. */
static void move_each(struct cli_state *r, struct drain *d)
{
    const uint64_t until_ms = handover_deadline(r->o);
    unsigned number = 0;

    for (struct handover *h = d->first; h != NULL; h = h->next) {
        number++;
        handover_say(stderr, "callsign: moving %u of %u: %s", number, d->count,
                     handover_label(r, h));
        d->has_begun = true;
        move_resident(r, h, until_ms);
        if (!h->is_pending) {
            report_step(r, d, h);
        }
        if (r->answer.result == CALLSIGN_UNAVAILABLE) {
            break;
        }
    }
    for (struct handover *h = d->first; h != NULL; h = h->next) {
        if (h->is_pending) {
            handover_await(r, h, until_ms, move_has_ended);
            report_step(r, d, h);
        }
    }
}

/* Names the scope, because singletons of other environments may still run on the host. */
static void report_empty_host(const struct options *o)
{
    const char *verb = o->dry_run ? "would remain" : "remains";

    if (o->has_env) {
        handover_say(stdout, "no singleton %s on %s in environment %" PRIu64, verb, o->host,
                     o->env_id);
    } else {
        handover_say(stdout, "no singleton %s on %s in the environments that you may read", verb,
                     o->host);
    }
}

enum callsign_result move_from_host(struct cli_state *r)
{
    struct drain d = {.tail = &d.first, .result = CALLSIGN_DONE};

    r->needs_upgrade = handover_needs_upgrade;
    r->page_data = &d;
    if (cli_fetch_singletons(r, take_movable) == CALLSIGN_DONE) {
        if (!r->o->dry_run) {
            move_each(r, &d);
        }
        (void)cli_fetch_singletons(r, take_remaining);
    }
    r->page_data = NULL;
    while (d.first != NULL) {
        struct handover *h = d.first;

        d.first = h->next;
        free(h);
    }

    if (r->answer.result != CALLSIGN_DONE) {
        if (d.has_begun) {
            r->answer.result = CALLSIGN_UNKNOWN;
        }
        return cli_fail(r);
    }
    if (!d.is_host_known) {
        cli_warn(r->o->host, "no singleton runs or waits there; 'callsign ps' shows the hosts");
    } else if (d.result == CALLSIGN_DONE && r->form != PRINT_JSON) {
        report_empty_host(r->o);
    }
    return d.result;
}
