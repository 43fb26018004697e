/*
 * callsign drain: keeps singletons from starting on a host, and empties it.
 *
 *   check_host -> begin_drain -> take_turn, until the host is empty -> the end is set to --for
 *
 * The cluster checks its majority at the second and the last step. With --when-safe, a missing
 * standby or majority at any step ends the drain, and the steps begin again after a pause.
 *
 * A turn never waits long for one singleton. So the drain is renewed in time, and a slow job or
 * start does not hide a failed successor, whose service cannot return while the drain lasts.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/net/jitter.h"
#include "command/singletons/cli_drain_hosts.h"
#include "command/singletons/cli_drain_record.h"
#include "command/singletons/cli_evacuation.h"

enum {
    TTL_MIN_MS = 120000,   /* while the command waits; half of it outlasts any turn */
    TURN_MS = 1000,        /* moves are requested for this long before the others are polled */
    SLOW_AFTER_MS = 10000, /* from then on, a wait without moves polls less often */
    SLOW_POLL_MS = 750,
    RETRY_MS = 500, /* and up to twice as much, so that two commands do not keep colliding */
    PLANS_MAX = 3,  /* for a lock that returns by a way that no drain withholds */
};

enum drain_progress {
    DRAIN_WORKING, /* the next turn can begin immediately */
    DRAIN_WAITING, /* for `awaited` */
    DRAIN_EMPTY,
    DRAIN_REFUSED, /* a singleton has failed, or cannot leave */
    DRAIN_RISKY,   /* the host is empty, but the majority needs it; r->answer has the reason */
    DRAIN_ENDED,   /* by another command, or by its expiry */
    DRAIN_TIMED_OUT,
    DRAIN_UNREADABLE, /* r->answer has the reason */
};

struct drain_call {
    struct evacuation evacuation; /* must be the first member */
    struct drain_record record;
    struct move_loads loads;
    uint64_t start_until_ms; /* the end of --start-wait, or UINT64_MAX while it has not begun */
    bool needs_survey;       /* a move has ended since the last one */
    bool has_named_waits;
    bool has_named_jobs;
    bool lacks_standby; /* a service had none in this attempt */

    /* What this turn has found. */
    unsigned residents; /* locks that the host has, or whose hand-over has not ended */
    unsigned starts;    /* successors that have not started */
    struct handover awaited;
    char why[CALLSIGN_MESSAGE_MAX];
};

static uint64_t choose_ttl(const struct options *o)
{
    return MAX(o->for_ms, (uint64_t)TTL_MIN_MS);
}

/* --- Verdicts --------------------------------------------------------------------------------- */

static bool differs_from_variable(const char *variable, uint64_t number)
{
    const char *text = getenv(variable);
    uint64_t given;

    return text != NULL && decimal_parse(text, strlen(text), &given) && given != number;
}

/* A script under `callsign run` would wait for itself, or stop itself. */
static enum move_verdict judge_unless_own(const struct cli_state *r, struct evacuation *e,
                                          const struct move_item *item)
{
    const char *own = getenv("CALLSIGN_LOCK");
    const bool is_named = own != NULL && strcmp(own, item->name) == 0;

    if (is_named && !differs_from_variable("CALLSIGN_LOCK_ENV", item->env_id) &&
        !differs_from_variable("CALLSIGN_REVISION", item->holder.token)) {
        return MOVE_VERDICT_ABSENT;
    }
    return evacuation_judge(r, e, item);
}

/* Returns NULL if the verdict is no reason to wait. */
static const char *explain_wait(enum move_verdict verdict)
{
    switch (verdict) {
    case MOVE_VERDICT_JOB:
        return "the job is still running";
    case MOVE_VERDICT_HOLD:
        return "the job has ended, but its hold has not";
    case MOVE_VERDICT_STOPPING:
        return "its holder is stopping";
    case MOVE_VERDICT_STARTING:
        return "its holder is starting, and will be moved afterwards";
    case MOVE_VERDICT_ABSENT:
    case MOVE_VERDICT_MOVE:
    case MOVE_VERDICT_UNCOVERED:
    case MOVE_VERDICT_STRANDED:
        break;
    }
    return NULL;
}

static bool is_uncovered(enum move_verdict verdict)
{
    return verdict == MOVE_VERDICT_UNCOVERED || verdict == MOVE_VERDICT_STRANDED;
}

static void note_wait(struct drain_call *d, const struct handover *h, const char *why)
{
    if (d->why[0] == '\0') {
        d->awaited = *h;
        (void)snprintf(d->why, sizeof(d->why), "%s", why);
    }
}

/* --- The check -------------------------------------------------------------------------------- */

static void warn_of_local_job(struct cli_state *r, const struct move_item *item)
{
    const struct handover h = evacuation_name(item);
    struct cli_body history;

    for (unsigned i = 0; i < item->standbys_listed; i++) {
        if (strcmp(item->standbys[i].host, r->o->host) != 0) {
            return;
        }
    }
    if (handover_fetch_history(r, item->env_id, item->name, &history) &&
        move_plan_is_only_on(&history.doc, r->o->host)) {
        print_say(stderr,
                  "callsign: warning: the job %s is recorded only on %s; unless another host "
                  "starts it too, it does not run during the drain",
                  handover_label(r, &h), r->o->host);
    }
    cli_free_body(&history);
}

/* A holder elsewhere that has missed its heartbeat may be dead, although its lease still lasts. */
static enum move_verdict judge_before_drain(const struct cli_state *r, struct evacuation *e,
                                            const struct move_item *item)
{
    const enum move_verdict verdict = judge_unless_own(r, e, item);
    const bool is_service_elsewhere = item->is_service && move_facts_is_running(item) &&
                                      strcmp(item->holder.host, r->o->host) != 0;

    if (!is_service_elsewhere || !move_plan_has_only_standby_on(item, r->o->host)) {
        return verdict;
    }
    const struct move_node *holder = move_read_node(r, &e->nodes, item->holder.node_id);

    return move_facts_is_overdue(&holder->lease) ? MOVE_VERDICT_STRANDED : verdict;
}

static void check_singleton(struct cli_state *r, struct evacuation *e, const struct move_item *item)
{
    struct drain_call *d = (struct drain_call *)e;
    const enum move_verdict verdict = judge_before_drain(r, e, item);
    const struct handover h = evacuation_name(item);
    const char *wait = explain_wait(verdict);

    if (is_uncovered(verdict)) {
        d->lacks_standby = true;
        note_wait(d, &h, "it has no standby");
        if (!r->o->when_safe || r->o->dry_run) {
            evacuation_report_remaining(r, e, item, verdict);
        }
        return;
    }
    if (r->o->dry_run && verdict == MOVE_VERDICT_MOVE) {
        evacuation_report(r, &h, "would_move", "would move");
    } else if (r->o->dry_run && wait != NULL) {
        char message[CALLSIGN_MESSAGE_MAX];

        (void)snprintf(message, sizeof(message), "would wait: %s", wait);
        evacuation_report(r, &h, "would_wait", message);
    }
    if (item->is_job && !item->is_paused && !d->has_named_jobs) {
        warn_of_local_job(r, item);
    }
}

/* Changes nothing. Returns false and sets r->answer if the drain must not begin. */
static bool check_host(struct cli_state *r, struct drain_call *d)
{
    struct evacuation *e = &d->evacuation;
    char state[DRAIN_RECORD_TEXT_BYTES];

    if (!drain_record_read(r, &d->record)) {
        return false;
    }
    if (!evacuation_list_host(r, e, check_singleton)) {
        return false;
    }
    if (!evacuation_survey(r, e)) {
        return false;
    }
    d->has_named_jobs = true;
    if (d->lacks_standby) {
        drain_record_describe(r->o, &d->record, state);
        handover_refuse(r, "no_standby",
                        "%.200s has no standby %s, so nothing was changed; %s. Start one, or stop "
                        "the service with 'callsign pause'",
                        handover_label(r, &d->awaited),
                        r->o->to != NULL ? "on the host of --to" : "elsewhere", state);
        return false;
    }
    /* The name is now accepted, and must not be refused after a change. */
    e->is_host_known = true;
    return true;
}

/* Never shortens a drain that exists. */
static bool begin_drain(struct cli_state *r, struct drain_call *d)
{
    if (!drain_record_read(r, &d->record)) {
        return false;
    }
    if (d->record.left_ms >= choose_ttl(r->o)) {
        return true;
    }
    return drain_record_begin(r, &d->record, choose_ttl(r->o));
}

/* --- One turn --------------------------------------------------------------------------------- */

static bool keep_drain(struct cli_state *r, struct drain_record *record)
{
    const uint64_t ttl_ms = choose_ttl(r->o);

    if (!drain_record_read(r, record)) {
        return false;
    }
    if (record->state == DRAIN_RECORD_ABSENT || record->left_ms > ttl_ms / 2) {
        return true;
    }
    return drain_record_renew(r, record, ttl_ms);
}

/* Ends a move that has had no successor. The next list of the host shows whether the singleton
 * still has to move, so only what that cannot show is a failure. */
static void close_move(const struct cli_state *r, struct drain_call *d, struct move *m)
{
    const bool is_overdue = strcmp(r->answer.code, "standby_overdue") == 0;
    const bool is_lost = m->state == MOVE_VACANT || m->state == MOVE_MISSED;

    m->is_over = true;
    d->lacks_standby |= is_overdue || m->state == MOVE_VACANT;
    if (is_overdue || is_lost || r->answer.result == CALLSIGN_INVALID) {
        evacuation_report_failure(r, &d->evacuation, m);
    }
}

/* Returns false if the cluster cannot be read. */
static bool poll_move(struct cli_state *r, struct drain_call *d, struct move *m)
{
    const struct move_limits no_wait = {.outage_ms = 0, .start_ms = 0};

    if (m->state == MOVE_STOPPING) {
        move_await_grant(r, m, 0);
    }
    if (m->state == MOVE_STOPPING) {
        d->residents++;
        note_wait(d, &m->handover, r->answer.message);
        return true;
    }
    if (m->state == MOVE_MISSED) {
        m->is_over = true; /* the next list plans it again */
        return true;
    }
    if (m->state == MOVE_PAUSED || m->state == MOVE_VACANT) {
        close_move(r, d, m);
        return true;
    }
    if (!move_await_start(r, m, &d->evacuation.nodes, &no_wait)) {
        return false;
    }
    if (r->answer.result == CALLSIGN_UNKNOWN) {
        d->starts++;
        note_wait(d, &m->handover, r->answer.message);
        return true;
    }
    m->is_over = true;
    d->needs_survey = true;
    evacuation_report_start(r, &d->evacuation, m);
    return true;
}

static bool poll_moves(struct cli_state *r, struct drain_call *d)
{
    for (struct move *m = d->evacuation.first; m != NULL; m = m->next) {
        if (m->is_over || m->state == MOVE_PLANNED) {
            continue;
        }
        if (!poll_move(r, d, m)) {
            return false;
        }
    }
    return true;
}

/* Moves one at a time, so that the other hosts do not start everything at the same moment. */
static void request_moves(struct cli_state *r, struct drain_call *d)
{
    struct evacuation *e = &d->evacuation;
    const uint64_t turn_end_ms = clock_now_ms() + TURN_MS;

    for (struct move *m = e->first; m != NULL; m = m->next) {
        if (m->is_over || m->state != MOVE_PLANNED) {
            continue;
        }
        evacuation_move(r, e, m);
        if (m->state != MOVE_STOPPING && m->state != MOVE_GRANTED) {
            close_move(r, d, m);
        }
        if (e->result != CALLSIGN_DONE || clock_now_ms() >= turn_end_ms) {
            return;
        }
    }
}

static void plan_singleton(struct cli_state *r, struct evacuation *e, const struct move_item *item)
{
    struct drain_call *d = (struct drain_call *)e;
    const struct move *m = evacuation_find(e, item);
    const struct handover h = evacuation_name(item);
    enum move_verdict verdict;
    const char *wait;

    if (m != NULL && !m->is_over) {
        return;
    }
    verdict = judge_unless_own(r, e, item);
    wait = explain_wait(verdict);
    if (wait != NULL) {
        d->residents++;
        note_wait(d, &h, wait);
        if (!d->has_named_waits) {
            print_say(stderr, "callsign: waiting for %s: %s", handover_label(r, &h), wait);
        }
    } else if (verdict == MOVE_VERDICT_ABSENT) {
        const bool is_elsewhere = strcmp(item->holder.host, r->o->host) != 0;

        if (is_elsewhere && (m == NULL || !move_judge_is_success(m->state))) {
            evacuation_plan_unfinished(r, e, item);
        }
    } else if (verdict == MOVE_VERDICT_MOVE && (m == NULL || m->plans < PLANS_MAX)) {
        evacuation_plan(r, e, item);
    } else {
        d->lacks_standby |= is_uncovered(verdict);
        evacuation_report_remaining(r, e, item, verdict);
    }
}

static bool has_open_move(const struct evacuation *e)
{
    for (const struct move *m = e->first; m != NULL; m = m->next) {
        if (!m->is_over) {
            return true;
        }
    }
    return false;
}

/* The host comes last, because a lock can arrive by a way that no drain withholds. */
static bool look_at_hosts(struct cli_state *r, struct drain_call *d)
{
    struct evacuation *e = &d->evacuation;

    if (d->needs_survey && !has_open_move(e)) {
        if (!evacuation_survey(r, e)) {
            return false;
        }
        d->needs_survey = false;
    }
    if (e->result != CALLSIGN_DONE) {
        return true;
    }
    if (!evacuation_list_host(r, e, plan_singleton)) {
        return false;
    }
    d->has_named_waits = true;
    return true;
}

/* --wait limits the wait for the host's holders, and --start-wait that for the successors. */
static enum drain_progress judge_wait(const struct options *o, struct drain_call *d)
{
    const uint64_t now_ms = clock_now_ms();

    if (d->residents > 0 && now_ms >= d->evacuation.until_ms) {
        return DRAIN_TIMED_OUT;
    }
    if (d->starts == 0 || !o->has_start_wait) {
        d->start_until_ms = UINT64_MAX;
    } else if (d->start_until_ms == UINT64_MAX) {
        d->start_until_ms = now_ms + o->start_wait_ms;
    }
    return now_ms >= d->start_until_ms ? DRAIN_TIMED_OUT : DRAIN_WAITING;
}

static enum drain_progress take_turn(struct cli_state *r, struct drain_call *d)
{
    struct evacuation *e = &d->evacuation;

    d->residents = 0;
    d->starts = 0;
    d->why[0] = '\0';
    if (!keep_drain(r, &d->record)) {
        return DRAIN_UNREADABLE;
    }
    if (d->record.state == DRAIN_RECORD_ABSENT) {
        return DRAIN_ENDED;
    }
    if (e->tried < e->planned) {
        request_moves(r, d);
        d->start_until_ms = UINT64_MAX;
    }
    if (e->result == CALLSIGN_DONE && !poll_moves(r, d)) {
        return DRAIN_UNREADABLE;
    }
    if (e->result == CALLSIGN_DONE && e->tried == e->planned && !look_at_hosts(r, d)) {
        return e->result == CALLSIGN_DONE ? DRAIN_UNREADABLE : DRAIN_REFUSED;
    }
    if (e->result != CALLSIGN_DONE) {
        return DRAIN_REFUSED;
    }
    if (e->tried < e->planned) {
        return DRAIN_WORKING;
    }
    if (d->residents > 0 || d->starts > 0) {
        return judge_wait(r->o, d);
    }
    if (has_open_move(e)) {
        return DRAIN_WORKING;
    }
    if (!drain_record_confirm(r, &d->record, r->o->for_ms)) {
        return drain_record_risks_majority(r) ? DRAIN_RISKY : DRAIN_UNREADABLE;
    }
    return d->record.state == DRAIN_RECORD_PRESENT ? DRAIN_EMPTY : DRAIN_ENDED;
}

/* --- The command ------------------------------------------------------------------------------ */

static bool may_outlast_failure(const struct cli_state *r, const struct drain_call *d)
{
    const enum callsign_result result = r->answer.result;
    const uint64_t until_ms = MIN(d->evacuation.until_ms, d->start_until_ms);

    if (result != CALLSIGN_UNAVAILABLE && result != CALLSIGN_UNKNOWN) {
        return false;
    }
    return clock_now_ms() < until_ms;
}

static enum drain_progress take_turns(struct cli_state *r, struct drain_call *d)
{
    const struct handover cluster = {.name = "the cluster"};
    const uint64_t slow_ms = clock_now_ms() + SLOW_AFTER_MS;
    struct handover_pace pace;

    d->start_until_ms = UINT64_MAX;
    handover_pace_init(&pace);
    for (;;) {
        const enum drain_progress progress = take_turn(r, d);

        if (progress == DRAIN_WAITING) {
            handover_pace_sleep(&pace, &d->awaited, d->why);
            if (clock_now_ms() >= slow_ms && !has_open_move(&d->evacuation)) {
                (void)cancel_sleep(NULL, SLOW_POLL_MS);
            }
        } else if (progress == DRAIN_UNREADABLE && may_outlast_failure(r, d)) {
            handover_pace_sleep(&pace, &cluster, r->answer.message);
        } else if (progress != DRAIN_WORKING) {
            return progress;
        }
    }
}

static void report_open_moves(const struct cli_state *r, const struct evacuation *e)
{
    for (const struct move *m = e->first; m != NULL; m = m->next) {
        if (m->is_over) {
            continue;
        }
        if (m->state == MOVE_PLANNED) {
            evacuation_report(r, &m->handover, "remains", "was not moved");
        } else {
            evacuation_report(r, &m->handover, "unknown", "its move continues");
        }
    }
}

/* Lets the services return, and other hosts be drained. Returns words that follow the reason. */
static const char *give_up_drain(struct cli_state *r, struct drain_record *record)
{
    bool has_ended = false;

    /* Since the last turn, another command may have begun a drain with this reason. */
    (void)drain_record_read(r, record);
    if (!record->is_created) {
        return ", and this call did not begin the drain";
    }
    if (!drain_record_end(r, record, &has_ended)) {
        cli_warn("cannot end the drain", r->answer.message);
        return "";
    }
    return ", so the drain was ended";
}

/* Sets r->answer to the failure, followed by the state of the drain. */
static void explain_failure(struct cli_state *r, struct drain_call *d, enum drain_progress progress)
{
    enum callsign_result result = CALLSIGN_UNKNOWN;
    const char *code = "not_finished";
    char why[CALLSIGN_MESSAGE_MAX];
    char state[DRAIN_RECORD_TEXT_BYTES];
    char message[sizeof(why) + sizeof(state) + 2];

    if (progress == DRAIN_REFUSED) {
        result = CALLSIGN_REFUSED;
        code = "drain_failed";
        (void)snprintf(why, sizeof(why), "a singleton has failed to leave the host%s",
                       give_up_drain(r, &d->record));
    } else if (progress == DRAIN_RISKY) {
        const struct callsign_answer refusal = r->answer;

        result = CALLSIGN_REFUSED;
        code = "majority_at_risk";
        (void)snprintf(why, sizeof(why), "%.500s%s", refusal.message, give_up_drain(r, &d->record));
    } else if (progress == DRAIN_ENDED) {
        result = CALLSIGN_REFUSED;
        code = "drain_ended";
        (void)snprintf(why, sizeof(why), "the drain was ended meanwhile, or has expired");
    } else if (progress == DRAIN_TIMED_OUT) {
        (void)snprintf(why, sizeof(why), "%.200s: %.400s", handover_label(r, &d->awaited), d->why);
        if (!drain_record_renew(r, &d->record, r->o->for_ms)) {
            cli_warn("cannot set the end of the drain", r->answer.message);
        }
    } else {
        (void)snprintf(why, sizeof(why), "it is not known whether the host is empty: %.500s",
                       r->answer.message);
    }
    drain_record_describe(r->o, &d->record, state);
    (void)snprintf(message, sizeof(message), "%s; %s", why, state);
    (void)call_finish(&r->answer, result, code, message);
}

static void report_success(const struct cli_state *r, const struct drain_call *d)
{
    const struct options *o = r->o;
    const char *verb = d->evacuation.doubts > 0 ? "is known to remain" : "remains";
    char state[DRAIN_RECORD_TEXT_BYTES];
    struct text_buf json;

    if (r->form == PRINT_JSON) {
        drain_record_begin_json(&json, o, o->dry_run ? "would_drain" : "drained");
        if (!o->dry_run) {
            drain_record_put_until(&json, &d->record);
        }
        handover_print_json(&json);
    } else if (o->dry_run) {
        print_say(stdout, "%s would be drained", o->host);
    } else {
        drain_record_describe(o, &d->record, state);
        print_say(stdout, "no singleton %s on the host; %s", verb, state);
    }
}

/* Returns false and sets r->answer if the host cannot be switched off. */
static bool attempt_drain(struct cli_state *r, struct drain_call *d)
{
    struct evacuation *e = &d->evacuation;

    e->result = CALLSIGN_DONE;
    e->planned = 0;
    e->tried = 0;
    e->nodes.count = 0;
    d->lacks_standby = false;
    d->why[0] = '\0';
    if (!check_host(r, d)) {
        return false;
    }
    if (r->o->dry_run) {
        return true;
    }
    if (!begin_drain(r, d)) {
        return false;
    }
    const enum drain_progress progress = take_turns(r, d);

    report_open_moves(r, e);
    evacuation_fini(e);
    if (progress != DRAIN_EMPTY) {
        explain_failure(r, d, progress);
    }
    return progress == DRAIN_EMPTY;
}

/* Returns false and sets r->answer if the host is unknown. */
static bool identify_host(struct cli_state *r, struct drain_call *d)
{
    const enum drain_host_verdict verdict = drain_hosts_judge(r);

    d->evacuation.is_host_listed = verdict == DRAIN_HOST_KNOWN;
    d->evacuation.is_host_known = r->o->any_host;
    return verdict != DRAIN_HOST_FAILED;
}

/* With --when-safe, waits after a failure that may pass. Returns whether to try again. */
static bool await_safety(const struct cli_state *r, const struct drain_call *d,
                         struct handover_pace *pace)
{
    const struct handover host = {.name = "a safe moment"};
    const bool is_refused = r->answer.result == CALLSIGN_REFUSED;
    const bool may_pass = r->answer.result == CALLSIGN_UNAVAILABLE ||
                          drain_record_risks_majority(r) || (is_refused && d->lacks_standby);

    if (!r->o->when_safe || r->o->dry_run || !may_pass || call_is_unsupported(&r->answer) ||
        clock_now_ms() >= d->evacuation.until_ms) {
        return false;
    }
    handover_pace_sleep(pace, &host, r->answer.message);
    (void)cancel_sleep(NULL, RETRY_MS + jitter_below(RETRY_MS));
    return true;
}

static void warn_of_majority(const struct options *o, const struct drain_record *record)
{
    if (record->lacks_majority) {
        print_say(stderr,
                  "callsign: warning: the cluster has no majority without %s, so all singletons "
                  "stop if that is switched off",
                  o->host);
    }
}

enum callsign_result cli_drain(struct cli_state *r)
{
    static struct drain_call d; /* too large for the stack */
    struct handover_pace pace;

    evacuation_init(&d.evacuation, r->o);
    d.evacuation.loads = &d.loads;
    d.evacuation.until_ms = handover_deadline(r->o);
    handover_pace_init(&pace);
    while (!identify_host(r, &d)) {
        if (!await_safety(r, &d, &pace)) {
            return cli_fail(r);
        }
    }
    while (!attempt_drain(r, &d)) {
        if (!await_safety(r, &d, &pace)) {
            return cli_fail(r);
        }
    }
    evacuation_warn_of_limits(&d.evacuation);
    warn_of_majority(r->o, &d.record);
    report_success(r, &d);
    return CALLSIGN_DONE;
}
