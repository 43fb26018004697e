#include "command/singletons/cli_evacuation.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"

enum { TURN_MS = 5000 }; /* the next move then starts, so that a hung holder blocks none */

void evacuation_init(struct evacuation *e, const struct options *o)
{
    *e = (struct evacuation){
        .terms = {.from = o->host, .to = o->to, .is_drain = o->command == OPTIONS_DRAIN},
        .result = CALLSIGN_DONE};
}

void evacuation_fini(struct evacuation *e)
{
    while (e->first != NULL) {
        struct move *m = e->first;

        e->first = m->next;
        free(m);
    }
}

/* --- The plan --------------------------------------------------------------------------------- */

struct handover evacuation_name(const struct move_item *item)
{
    struct handover h = {.env_id = item->env_id};

    (void)snprintf(h.name, sizeof(h.name), "%s", item->name);
    return h;
}

enum move_verdict evacuation_judge(const struct cli_state *r, struct evacuation *e,
                                   const struct move_item *item)
{
    const bool moves_jobs = r->o->force && !e->terms.is_drain;
    bool is_job = false;

    if (item->is_job && !moves_jobs && strcmp(item->holder.host, e->terms.from) == 0) {
        const struct move_node *node = move_read_node(r, &e->nodes, item->holder.node_id);

        is_job = move_plan_is_job(item, &node->lease);
    }
    return move_plan_judge(item, &e->terms, is_job);
}

static int compare_with_item(const struct handover *h, const struct move_item *item)
{
    if (h->env_id != item->env_id) {
        return h->env_id < item->env_id ? -1 : 1;
    }
    return strcmp(h->name, item->name);
}

struct move *evacuation_find(struct evacuation *e, const struct move_item *item)
{
    while (*e->unseen != NULL) {
        struct move *m = *e->unseen;
        const int order = compare_with_item(&m->handover, item);

        if (order >= 0) {
            return order == 0 ? m : NULL;
        }
        e->unseen = &m->next;
    }
    return NULL;
}

/* Returns NULL and sets r->answer if there is no memory. */
static struct move *add_move(struct cli_state *r, struct evacuation *e,
                             const struct move_item *item)
{
    struct move *m = evacuation_find(e, item);

    if (m == NULL) {
        m = calloc(1, sizeof(*m));
        if (m == NULL) {
            (void)call_finish(&r->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
            return NULL;
        }
        m->next = *e->unseen;
        *e->unseen = m;
    }
    *m = (struct move){.handover = evacuation_name(item), .next = m->next, .plans = m->plans + 1};
    return m;
}

void evacuation_plan(struct cli_state *r, struct evacuation *e, const struct move_item *item)
{
    struct move *m = add_move(r, e, item);

    if (m != NULL) {
        m->state = MOVE_PLANNED;
        move_take_former(m, &item->holder);
        e->planned++;
    }
}

void evacuation_plan_unfinished(struct cli_state *r, struct evacuation *e,
                                const struct move_item *item)
{
    struct cli_body history;
    struct move *m = NULL;

    if (item->condition != CLI_CONDITION_STARTING) {
        return;
    }
    if (handover_fetch_history(r, item->env_id, item->name, &history) &&
        move_plan_is_unfinished(&history.doc, e->terms.from)) {
        m = add_move(r, e, item);
    }
    cli_free_body(&history);
    if (m != NULL) {
        m->state = MOVE_GRANTED;
        m->handover.token = item->holder.token - 1; /* the successor is the first one above it */
        (void)snprintf(m->from, sizeof(m->from), "%s", e->terms.from);
    }
}

/* --- The moves -------------------------------------------------------------------------------- */

static void request_resident(struct cli_state *r, struct evacuation *e, struct move *m)
{
    const uint64_t began_ms = clock_now_ms();
    char to[CLI_HOST_BYTES];
    const bool may_begin = move_choose_standby(r, &m->handover, &e->nodes, e->loads, to);

    /* The wait for a heartbeat is not a part of the hand-over. */
    if (r->o->has_wait && r->answer.result != CALLSIGN_UNAVAILABLE) {
        e->until_ms += clock_now_ms() - began_ms;
    }
    if (may_begin) {
        move_request(r, m, to);
    }
    if (e->loads != NULL && m->has_choice && to[0] != '\0') {
        move_plan_count_host(e->loads, to);
    }
}

static void attempt_move(struct cli_state *r, struct evacuation *e, struct move *m)
{
    request_resident(r, e, m);
    while (r->answer.result == CALLSIGN_UNAVAILABLE && clock_now_ms() < e->until_ms) {
        cli_warn("waiting for the cluster", r->answer.message);
        (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
        request_resident(r, e, m);
    }
    if (m->state == MOVE_STOPPING) {
        const uint64_t turn_end_ms = clock_now_ms() + TURN_MS;

        move_await_grant(r, m, MIN(e->until_ms, turn_end_ms));
    }
}

/* Aims the move at the holder that has followed. Returns false if that may be a job. */
static bool follow_restart(struct cli_state *r, struct evacuation *e, struct move *m)
{
    struct move_item item;

    m->handover.token = m->new_token;
    m->state = MOVE_PLANNED;
    if (!move_fetch_item(r, m, &item)) {
        return false;
    }
    return evacuation_judge(r, e, &item) != MOVE_VERDICT_JOB;
}

/* The holder may have restarted since the listing: a one-for-all supervisor restarts the siblings
 * of a moved child. During such a restart, the name is briefly a plain entry. */
void evacuation_move(struct cli_state *r, struct evacuation *e, struct move *m)
{
    e->tried++;
    print_say(stderr, "callsign: moving %u of %u: %s", e->tried, e->planned,
              handover_label(r, &m->handover));
    attempt_move(r, e, m);
    for (unsigned retries = 0; retries < MOVE_RETRIES_MAX; retries++) {
        if (m->state == MOVE_MISSED) {
            if (!follow_restart(r, e, m)) {
                return;
            }
        } else if (strcmp(r->answer.code, "not_a_lock") == 0 && clock_now_ms() < e->until_ms) {
            (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
        } else {
            return;
        }
        attempt_move(r, e, m);
    }
}

/* --- Reports ---------------------------------------------------------------------------------- */

/* An unknown outcome hides every other result. Otherwise the first failure counts. */
static void note_result(struct evacuation *e, enum callsign_result result)
{
    if (e->result == CALLSIGN_DONE || result == CALLSIGN_UNKNOWN) {
        e->result = result;
    }
}

void evacuation_report(const struct cli_state *r, const struct handover *h, const char *outcome,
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

static const char *explain_remaining(const struct evacuation *e, const struct move_item *item,
                                     enum move_verdict verdict)
{
    switch (verdict) {
    case MOVE_VERDICT_UNCOVERED:
        if (item->drained_count > 0 && e->terms.to == NULL) {
            return "remains, because no other host without a drain has a connected standby";
        }
        if (e->terms.to != NULL) {
            return "remains, because the host of --to is drained, or has no connected standby";
        }
        return "remains, because no other host has a connected standby";
    case MOVE_VERDICT_STRANDED:
        if (item->holder.end == MOVE_END_MOVED) {
            return "is moving here, and no other host without a drain has a connected standby";
        }
        if (move_facts_is_running(item)) {
            return "has a silent holder, and no other host without a drain has a connected standby";
        }
        return "runs nowhere, and no other host without a drain has a connected standby";
    case MOVE_VERDICT_JOB:
        return "remains until the job ends, because a standby would run it again";
    case MOVE_VERDICT_HOLD:
        return "remains until its hold ends, because the job must not run again";
    case MOVE_VERDICT_STOPPING:
        return "remains until its holder has stopped";
    case MOVE_VERDICT_ABSENT:
    case MOVE_VERDICT_MOVE:
    case MOVE_VERDICT_STARTING:
        break;
    }
    if (item->condition == CLI_CONDITION_STOPPING) {
        return "remains until its holder has stopped";
    }
    return "remains on the host";
}

void evacuation_report_remaining(const struct cli_state *r, struct evacuation *e,
                                 const struct move_item *item, enum move_verdict verdict)
{
    const struct handover h = evacuation_name(item);
    const char *outcome = verdict == MOVE_VERDICT_STRANDED ? "refused" : "remains";

    evacuation_report(r, &h, outcome, explain_remaining(e, item, verdict));
    note_result(e, CALLSIGN_REFUSED);
}

void evacuation_report_failure(const struct cli_state *r, struct evacuation *e,
                               const struct move *m)
{
    const enum callsign_result result = r->answer.result;

    /* Without a holder, it has ended by itself. */
    if (result != CALLSIGN_DONE && result != CALLSIGN_NOT_FOUND) {
        evacuation_report(r, &m->handover, callsign_result_name(result), r->answer.message);
        note_result(e, result == CALLSIGN_UNKNOWN ? CALLSIGN_UNKNOWN : CALLSIGN_REFUSED);
    }
}

void evacuation_report_start(const struct cli_state *r, struct evacuation *e, const struct move *m)
{
    if (m->state == MOVE_UNRECORDED) {
        e->has_unrecorded = true;
    }
    if (move_judge_is_success(m->state)) {
        const enum callsign_result result = move_report(r, m);

        /* A drain has succeeded also if the lock has missed the host of --to. */
        if (!e->terms.is_drain) {
            note_result(e, result);
        }
    }
    evacuation_report_failure(r, e, m);
}
