/* callsign run: waits for a lock, and runs a job (cli_job.h) with each grant. */
#include <inttypes.h>
#include <math.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/keeper/lease.h"
#include "client/c/lock/candidate.h"
#include "client/c/lock/lead.h"
#include "client/c/lock/leftovers.h"
#include "command/cli.h"
#include "command/cli_state.h"
#include "command/descendants.h"
#include "command/run/cli_job.h"
#include "command/run/cli_notify.h"
#include "command/run/cpu_limit.h"
#include "command/run/job_health.h"
#include "command/run/job_hold.h"
#include "command/run/job_members.h"
#include "command/run/job_watchdog.h"
#include "command/run/run_pause.h"
#include "command/run/run_signals.h"

/* Below this CPU limit, the workers of a service can keep this program from running in time. */
static const double CPUS_MIN = 0.5;

/* For a longer command, the handshake of a second connection is a small part of the time. */
enum { POLL_DELAY_MS = 50 };

/* Ends the wait. It is static because a signal may arrive until the process exits. */
static struct cancel withdrawal;
static struct reaper prepared_reaper; /* until the job takes it */
static struct job_health health;
static struct lead_parent inherited_lock;
static struct job_hold hold;    /* its result is DONE unless the last grant was skipped */
static atomic_bool was_drained; /* a drain has kept an acquire from the free lock */

static void on_withdraw(void)
{
    cli_notify_set(CLI_NOTIFY_STOPS);
    cancel_set(&withdrawal);
}

static void on_lost(void *data)
{
    (void)data;
    run_signals_wake();
}

static void work_in_cluster(void *data, const struct callsign_leadership *leadership)
{
    struct cli_job *j = data;
    struct callsign c = call_detach(&leadership->candidate->c, &withdrawal);

    c.is_inner = true;
    if (j->o->hold_ms > 0 &&
        !job_hold_admits(&c, leadership, j->o->hold_ms, &hold, &j->ending.report)) {
        return;
    }
    job_members_begin(leadership);
    cli_job_work(j, leadership);
}

static bool is_single_try(const struct options *o)
{
    return o->has_wait && o->wait_ms == 0;
}

/* The refusal of a single try follows immediately, so report_no_run() explains it. */
static void on_drained(void *data)
{
    const struct cli_job *j = data;

    was_drained = true;
    if (!is_single_try(j->o)) {
        cli_notify_drain(j->o->name, RUN_PAUSE_DRAINED);
    }
}

/* For a pause and a drain, the cluster refuses with the codes for a name that is taken. A job that
 * is skipped quietly mentions only a drain, which may also have begun to matter during its wait. */
static void explain_refusal(struct cli_state *r, bool is_quiet)
{
    struct callsign c = call_detach(r->c, &withdrawal);
    struct run_pause pause = {.phrase = ""};

    if (is_quiet && is_single_try(r->o) && !was_drained) {
        return;
    }
    (void)run_pause_describe(&c, r->o, &pause);
    if (pause.phrase[0] != '\0') {
        (void)snprintf(r->answer.message, sizeof(r->answer.message), "the name is %s",
                       pause.phrase);
    }
    if (is_quiet && pause.is_drain) {
        cli_notify_drain(r->o->name, pause.phrase);
    } else if (is_quiet && was_drained) {
        cli_notify_drain(r->o->name, RUN_PAUSE_DRAINED);
    }
}

/* Reports why the command was not started. Writes to standard output only with --json. */
static enum callsign_result report_no_run(struct cli_state *r)
{
    struct callsign_answer *a = &r->answer;
    const bool is_taken =
        strcmp(a->code, "name_taken") == 0 || strcmp(a->code, "name_claimed") == 0;
    const bool is_skipped = is_taken && r->o->has_skip_status;
    const bool is_quiet = is_skipped && r->form != PRINT_JSON;

    if (is_taken && !a->has_entry) {
        explain_refusal(r, is_quiet);
    }
    if (r->form != PRINT_JSON && a->has_entry) {
        const size_t len = strlen(a->message);

        (void)snprintf(a->message + len, sizeof(a->message) - len,
                       " (node %" PRIu64 ", revision %" PRIu64 ")", a->entry.node_id,
                       a->entry.revision);
        a->has_entry = false;
    }
    if (!is_quiet) {
        (void)cli_fail(r);
    }
    if (is_skipped) {
        return (enum callsign_result)r->o->skip_status;
    }
    return a->result;
}

/* Removes the nodes that the cancelled wait has left, and ends the process. run_signals limits the
 * time for this. */
static _Noreturn void withdraw(struct cli_state *r, const struct lead_task *task)
{
    uint64_t removed;

    (void)leftovers_flush(r->c->leftovers, r->c);
    if (task->unanswered_node_id != 0) {
        (void)lease_drop(r->c, task->unanswered_node_id, 0, &removed, &r->answer);
    }
    run_signals_exit();
}

/* Stays out of the queue for a while, so that a fault of all hosts does not cause a storm of
 * starts. Returns false if a signal has ended the wait. */
static bool rest_after_failure(void)
{
    const uint64_t rest_ms = health_rules_rest_ms(health.unhealthy_jobs);
    char plan[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(plan, sizeof(plan), "resting for %" PRIu64 " s, then waiting for the name again",
                   rest_ms / 1000);
    cli_warn("the unhealthy command has ended", plan);
    if (!cancel_sleep(&withdrawal, rest_ms)) {
        return false;
    }
    cli_notify_set(CLI_NOTIFY_WAITS);
    return true;
}

/* The stop and the release must not wait for a lookup, so the exact cause is logged afterwards. */
static void log_loss(const struct cli_state *r, const struct cli_job *j)
{
    struct callsign c = call_detach(r->c, &withdrawal);

    if (j->taken_token != 0 && !j->is_last && job_ending_wants_log()) {
        c.is_inner = true;
        run_pause_log_loss(&c, r->o, j->taken_token);
    }
}

/* Returns whether to wait for the lock again. */
static bool prepare_next_job(struct cli_job *j)
{
    const bool was_unhealthy = j->stop_cause == CLI_JOB_UNHEALTHY;

    if (!cli_job_prepare_restart(j)) {
        return false;
    }
    if (was_unhealthy) {
        return rest_after_failure();
    }
    cli_warn("the name was lost", "waiting for it to start the command again");
    return true;
}

/* Waits for the hold that has made this program skip its grant, as for a taken name. Returns
 * whether to wait for the lock again. */
static bool await_hold(uint64_t until_ms)
{
    const uint64_t now_ms = clock_now_ms();
    const uint64_t end_ms = MIN(hold.end_ms, until_ms);

    if (now_ms < end_ms) {
        if (job_ending_wants_log()) {
            cli_warn("waiting for the name", hold.refusal.message);
        }
        (void)cancel_sleep(&withdrawal, end_ms - now_ms);
    }
    return MAX(now_ms, end_ms) < until_ms && !cancel_is_set(&withdrawal);
}

/* As lead_run(), but does not count a grant that is skipped. */
static enum callsign_result lead_job(struct cli_state *r, struct callsign *candidate,
                                     struct callsign_lead lead, struct lead_task *task)
{
    const uint64_t until_ms = lead.wait_ms != 0 ? clock_now_ms() + lead.wait_ms : UINT64_MAX;
    struct cli_job *j = task->data;

    for (;;) {
        const enum callsign_result result = lead_run(candidate, &lead, task, &r->answer);

        if (hold.refusal.result == CALLSIGN_DONE) {
            return result;
        }
        if (!await_hold(until_ms)) {
            r->answer = hold.refusal;
            return r->answer.result;
        }
        hold.refusal.result = CALLSIGN_DONE;
        j->ending.report = (struct channel_ending){.outcome = NULL};
        if (lead.wait_ms != 0) {
            const uint64_t now_ms = clock_now_ms();

            lead.wait_ms = now_ms < until_ms ? (uint32_t)(until_ms - now_ms) : 1;
        }
    }
}

bool cli_lead_prepare(const struct options *o)
{
    const uint64_t watchdog_ms = cli_notify_init();
    const bool has_check = options_has_check(&o->health);
    const double cpus = cpu_limit_find();
    const struct reaper_job job = {.words = o->names + 1, .is_watched = watchdog_ms > 0};

    health = (struct job_health){.o = &o->health, .is_used = has_check || watchdog_ms > 0};
    if (descendants_can_escape()) {
        cli_warn("warning: without CAP_KILL, a command that changes its user cannot be stopped",
                 "add that capability, or start callsign run as that user (docs/safety.md)");
    }
    if (o->restart && cpus < CPUS_MIN) {
        cli_warn("warning: with less than half a CPU, a busy command may be killed too late",
                 "raise the CPU limit, or --ttl (docs/safety.md)");
    }
    job_rest_prepare();
    inherited_lock = lead_parent_read(); /* before the lock of this run replaces it */
    if (!cli_export_lock(o)) {
        return false;
    }
    if (!job_watchdog_init(watchdog_ms)) {
        return false;
    }
    if (!reaper_start(&prepared_reaper, &job)) {
        return false;
    }
    /* A copy of the reaper's socket would hide the death of this process from the reaper. */
    if (has_check && !checker_start(&health.checker, &o->health, prepared_reaper.fd)) {
        return false;
    }
    /* The helpers have been forked, so neither the command nor a check inherits this. */
    if (isfinite(cpus)) {
        cpu_limit_shorten_slice();
    }
    return job_watchdog_start();
}

enum callsign_result cli_lead(struct cli_state *r)
{
    const struct options *o = r->o;
    struct cli_job j = {.o = o, .health = &health, .ttl_ms = o->ttl_ms, .reaper = prepared_reaper};
    struct callsign_lead lead = {.env_id = o->env_id,
                                 .name = o->name,
                                 .ttl_ms = o->ttl_ms,
                                 .wait_ms = is_single_try(o) ? 1 : o->wait_ms,
                                 .address = o->address,
                                 .on_lost = on_lost,
                                 .reports_start = health.is_used,
                                 .role = o->role};
    struct lead_task task = {.work = work_in_cluster,
                             .data = &j,
                             .ending = &j.ending.report,
                             .on_drained = on_drained,
                             .poll_delay_ms = POLL_DELAY_MS,
                             .parent = inherited_lock};
    struct callsign candidate = call_detach(r->c, &withdrawal);
    enum callsign_result result;

    cancel_init(&withdrawal, NULL);
    if (!run_signals_start(on_withdraw)) {
        perror("callsign: the command cannot be started");
        return CALLSIGN_FAILED;
    }
    cli_notify_start(r, &candidate);
    do {
        result = lead_job(r, &candidate, lead, &task);
        log_loss(r, &j);
    } while (result == CALLSIGN_DONE && prepare_next_job(&j));
    cli_notify_set(CLI_NOTIFY_STOPS);
    cli_notify_stop();
    if (j.pid == 0) {
        (void)reaper_finish(&j.reaper, 0);
    }
    checker_finish(&health.checker);
    if (run_signals_is_withdrawing()) {
        withdraw(r, &task);
    }
    if (result != CALLSIGN_DONE) {
        return report_no_run(r);
    }
    if (j.pid == 0) {
        cli_warn("the command was not started", "the process run-reaper has exited");
        return CALLSIGN_FAILED;
    }
    return (enum callsign_result)cli_job_exit_status(&j);
}
