/* callsign move --from: moves the services of a host once, and lists what remains. */
#include <inttypes.h>

#include "command/singletons/cli_evacuation.h"

static void plan_movable(struct cli_state *r, struct evacuation *e, const struct move_item *item)
{
    const enum move_verdict verdict = evacuation_judge(r, e, item);

    if (verdict == MOVE_VERDICT_MOVE) {
        evacuation_plan(r, e, item);
    } else if (verdict == MOVE_VERDICT_ABSENT) {
        evacuation_plan_unfinished(r, e, item);
    }
}

static void report_resident(struct cli_state *r, struct evacuation *e, const struct move_item *item)
{
    const enum move_verdict verdict = evacuation_judge(r, e, item);
    const struct handover h = evacuation_name(item);

    if (r->o->dry_run && verdict == MOVE_VERDICT_MOVE) {
        evacuation_report(r, &h, "would_move", "would move");
    } else if (verdict != MOVE_VERDICT_ABSENT) {
        evacuation_report_remaining(r, e, item, verdict);
    }
}

/* Moves one at a time, so that the other hosts do not start everything at the same moment. */
static void move_each(struct cli_state *r, struct evacuation *e)
{
    e->until_ms = handover_deadline(r->o);
    for (struct move *m = e->first; m != NULL; m = m->next) {
        if (m->state != MOVE_PLANNED) {
            continue;
        }
        evacuation_move(r, e, m);
        if (m->state != MOVE_STOPPING) {
            evacuation_report_failure(r, e, m);
        }
        if (r->answer.result == CALLSIGN_UNAVAILABLE) {
            break;
        }
    }
    for (struct move *m = e->first; m != NULL; m = m->next) {
        if (m->state == MOVE_STOPPING) {
            move_await_grant(r, m, e->until_ms);
            evacuation_report_failure(r, e, m);
        }
    }
}

/* This follows all hand-overs, so that slow starts neither add up nor count against --wait. */
static void await_successors(struct cli_state *r, struct evacuation *e)
{
    const struct move_limits limits = move_begin_limits(r->o, e->until_ms);

    for (struct move *m = e->first; m != NULL; m = m->next) {
        bool is_read;

        if (m->state != MOVE_GRANTED) {
            continue;
        }
        is_read = move_await_start(r, m, &e->nodes, &limits);
        evacuation_report_start(r, e, m);
        if (!is_read) {
            break; /* each further one would wait for a timeout */
        }
    }
}

/* Names the scope, because singletons of other environments may still run on the host. */
static void report_empty_host(const struct options *o, const struct evacuation *e)
{
    const char *verb = o->dry_run ? "would remain" : "remains";

    if (e->doubts > 0) {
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

static void empty_host(struct cli_state *r, struct evacuation *e)
{
    if (!evacuation_list_host(r, e, plan_movable)) {
        return;
    }
    if (!r->o->dry_run) {
        move_each(r, e);
        await_successors(r, e);
    }
    /* The host comes last, because a lock can return to it at any time. */
    if (evacuation_survey(r, e)) {
        (void)evacuation_list_host(r, e, report_resident);
    }
}

enum callsign_result cli_move_from(struct cli_state *r)
{
    struct evacuation e;

    evacuation_init(&e, r->o);
    empty_host(r, &e);
    evacuation_fini(&e);

    if (r->answer.result != CALLSIGN_DONE) {
        if (e.tried > 0) {
            r->answer.result = CALLSIGN_UNKNOWN;
        }
        return cli_fail(r);
    }
    evacuation_warn_of_limits(&e);
    if (e.is_host_listed && e.result == CALLSIGN_DONE && r->form != PRINT_JSON) {
        report_empty_host(r->o, &e);
    }
    return e.result;
}
