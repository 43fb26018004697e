/* callsign move --from: moves all singletons of a host. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "command/singletons/cli_move.h"
#include "command/singletons/cli_spelling.h"

enum {
    TURN_MS = 5000, /* the next move then starts, so that a hung holder blocks none */
    DOUBTS_SHOWN = 20,
    SCOPE_BYTES = 512, /* for the 16 environments of a token */
};

struct drain {
    struct move *first, **tail; /* owned: the moves to try or to await */
    unsigned count;             /* of those to try */
    uint64_t until_ms;          /* the end of --wait */
    struct move_nodes nodes;
    struct move *unseen; /* the first move that the survey has not passed */
    bool is_host_known;  /* a holder or standby is there */
    bool is_host_listed; /* or at least a former holder */
    char similar_host[CLI_HOST_BYTES];
    unsigned doubts;         /* holders that may be on the host */
    char scope[SCOPE_BYTES]; /* the environments of a bound token, or "" */
    bool has_reports;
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
        print_say(stdout, "%s: %s", handover_label(r, h), message);
        return;
    }
    handover_begin_json(&json, h);
    handover_put_given(&json, ",\"outcome\":", outcome);
    print_put_member(&json, ",\"message\":", message);
    handover_print_json(&json);
}

/* A standby that the response does not list may be on another host. */
static bool may_move_away(const struct move_item *item, const char *from)
{
    if (item->is_paused || item->condition == CLI_CONDITION_HOLDING) {
        return false;
    }
    for (unsigned i = 0; i < item->standbys_listed; i++) {
        const struct move_standby *standby = &item->standbys[i];

        if (standby->is_connected && strcmp(standby->host, from) != 0) {
            return true;
        }
    }
    return item->standby_count > MOVE_STANDBYS_LISTED;
}

static struct handover name_item(const struct move_item *item)
{
    struct handover h = {.env_id = item->env_id};

    (void)snprintf(h.name, sizeof(h.name), "%s", item->name);
    return h;
}

static bool is_resident(const struct cli_state *r, const struct move_holder *holder)
{
    return strcmp(holder->host, r->o->host) == 0;
}

/* A similar host with only standbys is empty either way, so a script may try both of its names. */
static void note_hosts(const struct cli_state *r, const struct move_item *item)
{
    struct drain *d = r->page_data;

    if (is_resident(r, &item->holder)) {
        d->is_host_known = true;
    } else if (cli_spelling_is_similar(item->holder.host, r->o->host)) {
        (void)snprintf(d->similar_host, sizeof(d->similar_host), "%s", item->holder.host);
    }
    for (unsigned i = 0; i < item->standbys_listed; i++) {
        if (strcmp(item->standbys[i].host, r->o->host) == 0) {
            d->is_host_known = true;
        }
    }
}

/* Whether an earlier move has left the host, and its successor does not work yet. A retry must wait
 * for it too, because the standby on the host is its fallback. */
static bool is_unfinished(const struct cli_state *r, const struct move_item *item)
{
    if (item->condition != CLI_CONDITION_STARTING) {
        return false;
    }
    return item->last_end.end == MOVE_END_MOVED && is_resident(r, &item->last_end);
}

static void add_move(struct cli_state *r, const struct move_item *item,
                     const struct move_holder *former, enum move_state state)
{
    struct drain *d = r->page_data;
    struct move *m = malloc(sizeof(*m));

    if (m == NULL) {
        (void)call_finish(&r->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
        return;
    }
    *m = (struct move){.handover = name_item(item), .state = state};
    move_take_former(m, former);
    *d->tail = m;
    d->tail = &m->next;
    if (state == MOVE_PLANNED) {
        d->count++;
    }
}

static void take_movable(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct drain *d = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        struct move_item item;

        move_facts_read_item(doc, i, &item);
        d->is_host_listed = true;
        note_hosts(r, &item);
        if (is_resident(r, &item.holder)) {
            if (may_move_away(&item, r->o->host)) {
                add_move(r, &item, &item.holder, MOVE_PLANNED);
            }
        } else if (is_unfinished(r, &item)) {
            add_move(r, &item, &item.last_end, MOVE_GRANTED);
        }
    }
}

static void report_resident(const struct cli_state *r, const struct move_item *item)
{
    const struct handover h = name_item(item);
    const bool may_move = may_move_away(item, r->o->host);
    const char *why = "remains on the host";

    if (r->o->dry_run && may_move) {
        report_other(r, &h, "would_move", "would move");
        return;
    }
    if (item->condition == CLI_CONDITION_STOPPING) {
        why = "remains until its holder has stopped";
    } else if (item->condition == CLI_CONDITION_HOLDING) {
        why = "remains until its hold ends, because a standby would run the job again";
    } else if (!may_move) {
        why = "remains, because no other host has a connected standby";
    }
    report_other(r, &h, "remains", why);
    note_result(r->page_data, CALLSIGN_REFUSED);
}

static void take_remaining(struct cli_state *r, const struct cli_body *page, bool first)
{
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        struct move_item item;

        move_facts_read_item(doc, i, &item);
        if (is_resident(r, &item.holder)) {
            report_resident(r, &item);
        }
    }
}

/* --- The moves -------------------------------------------------------------------------------- */

static void report_failure(const struct cli_state *r, struct drain *d, const struct move *m)
{
    const enum callsign_result result = r->answer.result;

    /* Without a holder, it has ended by itself. */
    if (result != CALLSIGN_DONE && result != CALLSIGN_NOT_FOUND) {
        report_other(r, &m->handover, callsign_result_name(result), r->answer.message);
        note_result(d, result == CALLSIGN_UNKNOWN ? CALLSIGN_UNKNOWN : CALLSIGN_REFUSED);
    }
}

static void request_resident(struct cli_state *r, struct drain *d, struct move *m)
{
    const uint64_t began_ms = clock_now_ms();
    char to[CLI_HOST_BYTES];
    const bool may_begin = move_choose_standby(r, &m->handover, &d->nodes, to);

    /* The wait for a heartbeat is not a part of the hand-over. */
    if (r->o->has_wait && r->answer.result != CALLSIGN_UNAVAILABLE) {
        d->until_ms += clock_now_ms() - began_ms;
    }
    if (may_begin) {
        move_request(r, m, to);
    }
}

static void attempt_move(struct cli_state *r, struct drain *d, struct move *m)
{
    request_resident(r, d, m);
    while (r->answer.result == CALLSIGN_UNAVAILABLE && clock_now_ms() < d->until_ms) {
        cli_warn("waiting for the cluster", r->answer.message);
        (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
        request_resident(r, d, m);
    }
    if (m->state == MOVE_STOPPING) {
        const uint64_t turn_end_ms = clock_now_ms() + TURN_MS;

        move_await_grant(r, m, MIN(d->until_ms, turn_end_ms));
    }
}

/* The holder may have restarted since the listing: a one-for-all supervisor restarts the siblings
 * of a moved child. During such a restart, the name is briefly a plain entry. */
static void move_resident(struct cli_state *r, struct drain *d, struct move *m)
{
    attempt_move(r, d, m);
    for (unsigned retries = 0; retries < MOVE_RETRIES_MAX; retries++) {
        if (m->state == MOVE_MISSED) {
            m->handover.token = m->new_token;
            m->state = MOVE_PLANNED;
        } else if (strcmp(r->answer.code, "not_a_lock") == 0 && clock_now_ms() < d->until_ms) {
            (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
        } else {
            return;
        }
        attempt_move(r, d, m);
    }
}

/* Moves one at a time, so that the other hosts do not start everything at the same moment. */
static void move_each(struct cli_state *r, struct drain *d)
{
    unsigned number = 0;

    d->until_ms = handover_deadline(r->o);
    for (struct move *m = d->first; m != NULL; m = m->next) {
        if (m->state != MOVE_PLANNED) {
            continue;
        }
        number++;
        print_say(stderr, "callsign: moving %u of %u: %s", number, d->count,
                  handover_label(r, &m->handover));
        d->has_begun = true;
        move_resident(r, d, m);
        if (m->state != MOVE_STOPPING) {
            report_failure(r, d, m);
        }
        if (r->answer.result == CALLSIGN_UNAVAILABLE) {
            break;
        }
    }
    for (struct move *m = d->first; m != NULL; m = m->next) {
        if (m->state == MOVE_STOPPING) {
            move_await_grant(r, m, d->until_ms);
            report_failure(r, d, m);
        }
    }
}

/* This follows all hand-overs, so that slow starts neither add up nor count against --wait. */
static void await_successors(struct cli_state *r, struct drain *d)
{
    const struct move_limits limits = move_begin_limits(r->o, d->until_ms);
    bool has_unrecorded = false;

    for (struct move *m = d->first; m != NULL; m = m->next) {
        bool is_read;

        if (m->state != MOVE_GRANTED) {
            continue;
        }
        is_read = move_await_start(r, m, &d->nodes, &limits);
        if (m->state == MOVE_UNRECORDED) {
            has_unrecorded = true;
        }
        if (move_judge_is_success(m->state)) {
            (void)move_report(r, m);
        }
        report_failure(r, d, m);
        if (!is_read) {
            break; /* each further one would wait for a timeout */
        }
    }
    if (has_unrecorded) {
        move_warn_unrecorded();
    }
}

/* --- The survey of all hosts ------------------------------------------------------------------ */

static int compare_handovers(const struct handover *a, const struct handover *b)
{
    if (a->env_id != b->env_id) {
        return a->env_id < b->env_id ? -1 : 1;
    }
    return strcmp(a->name, b->name);
}

/* The moves are in the order of the list. */
static struct move *find_move(struct drain *d, const struct handover *listed)
{
    while (d->unseen != NULL && compare_handovers(&d->unseen->handover, listed) < 0) {
        d->unseen = d->unseen->next;
    }
    if (d->unseen == NULL || compare_handovers(&d->unseen->handover, listed) != 0) {
        return NULL;
    }
    return d->unseen;
}

static void note_doubt(const struct cli_state *r, const struct move_item *item, const char *why)
{
    struct drain *d = r->page_data;
    const struct handover h = name_item(item);

    d->doubts++;
    if (d->doubts <= DOUBTS_SHOWN) {
        print_say(stderr, "callsign: warning: %s may run on %s: it is held by %s, which %s",
                  handover_label(r, &h), r->o->host, item->holder.host, why);
    }
}

static void survey_singleton(const struct cli_state *r, const struct move_item *item)
{
    struct drain *d = r->page_data;
    const struct move_holder *holder = &item->holder;
    const struct handover listed = name_item(item);
    const bool is_similar =
        !is_resident(r, holder) && cli_spelling_is_similar(holder->host, r->o->host);
    struct move *moved = find_move(d, &listed);

    note_hosts(r, item);
    if (holder->token != 0 && !holder->has_host) {
        note_doubt(r, item, "names no host");
    } else if (d->is_host_known && is_similar) {
        note_doubt(r, item, "has a similar name");
    }
    if (moved != NULL && move_judge_is_success(moved->state)) {
        struct cli_state aside = *r;

        move_check_again(&aside, moved, item);
        report_failure(&aside, d, moved);
    }
}

static void take_scope(struct drain *d, const struct json_doc *doc)
{
    const unsigned list = json_doc_member(doc, 0, "only_envs");

    d->has_reports = json_doc_flag(doc, 0, "reports");
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const size_t len = strlen(d->scope);

        (void)snprintf(d->scope + len, sizeof(d->scope) - len, "%s%" PRIu64, len > 0 ? ", " : "",
                       json_doc_number(doc, i, "env_id"));
    }
}

static void take_survey(struct cli_state *r, const struct cli_body *page, bool first)
{
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");

    if (first) {
        take_scope(r->page_data, doc);
    }
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        struct move_item item;

        move_facts_read_item(doc, i, &item);
        survey_singleton(r, &item);
    }
}

/* Finds what a list of the host does not have: similar hosts, holders without one, and successors
 * that have failed meanwhile. */
static void survey_hosts(struct cli_state *r, struct drain *d)
{
    struct text_buf path;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_number(&path, "/api/singletons?limit=", HANDOVER_PAGE_ITEMS);
    if (r->o->has_env) {
        call_put_number(&path, "&env_id=", r->o->env_id);
    } else {
        text_put_string(&path, "&all_envs=true");
    }
    d->unseen = d->first;
    (void)cli_fetch_list(r, text_string(&path), "singletons", take_survey);
    text_fini(&path);
    if (!d->is_host_known && d->similar_host[0] != '\0') {
        handover_refuse(r, "similar_host",
                        "no singleton runs or waits on %s, but one runs on %s; nothing was changed",
                        r->o->host, d->similar_host);
    }
}

/* --- The command ------------------------------------------------------------------------------ */

static void warn_of_limits(const struct drain *d)
{
    if (d->doubts > DOUBTS_SHOWN) {
        print_say(stderr, "callsign: warning: %u more may run there; 'callsign ps' shows them",
                  d->doubts - DOUBTS_SHOWN);
    }
    if (d->scope[0] != '\0') {
        print_say(stderr, "callsign: warning: the token sees only these environments: %s",
                  d->scope);
    }
    if (!d->has_reports) {
        print_say(stderr, "callsign: warning: replicas before release 0.10.0 do not say whether "
                          "the token or a full budget of records hides singletons");
    }
}

/* Names the scope, because singletons of other environments may still run on the host. */
static void report_empty_host(const struct options *o, const struct drain *d)
{
    const char *verb = o->dry_run ? "would remain" : "remains";

    if (d->doubts > 0) {
        verb = "is known to remain";
    }
    if (o->has_env) {
        print_say(stdout, "no singleton %s on %s in environment %" PRIu64, verb, o->host,
                  o->env_id);
    } else {
        print_say(stdout, "no singleton %s on %s in the environments that you may read", verb,
                  o->host);
    }
}

static void drain_host(struct cli_state *r, struct drain *d)
{
    r->page_data = d;
    if (cli_fetch_singletons(r, take_movable) != CALLSIGN_DONE) {
        return;
    }
    if (!r->o->dry_run) {
        move_each(r, d);
        await_successors(r, d);
    }
    r->page_data = d;
    survey_hosts(r, d);
    /* The host comes last, because a lock can return to it at any time. */
    if (r->answer.result == CALLSIGN_DONE) {
        (void)cli_fetch_singletons(r, take_remaining);
    }
}

enum callsign_result move_from_host(struct cli_state *r)
{
    struct drain d = {.tail = &d.first, .result = CALLSIGN_DONE};

    r->needs_upgrade = handover_needs_upgrade;
    drain_host(r, &d);
    r->page_data = NULL;
    while (d.first != NULL) {
        struct move *m = d.first;

        d.first = m->next;
        free(m);
    }

    if (r->answer.result != CALLSIGN_DONE) {
        if (d.has_begun) {
            r->answer.result = CALLSIGN_UNKNOWN;
        }
        return cli_fail(r);
    }
    warn_of_limits(&d);
    if (!d.is_host_listed) {
        cli_warn(r->o->host, "no singleton runs or waits there; 'callsign ps' shows the hosts");
    } else if (d.result == CALLSIGN_DONE && r->form != PRINT_JSON) {
        report_empty_host(r->o, &d);
    }
    return d.result;
}
