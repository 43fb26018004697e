#include "command/run/cli_job.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "client/c/lock/candidate.h"
#include "client/c/lock/lead.h"
#include "command/cli_state.h"
#include "command/descendants.h"
#include "command/run/cli_notify.h"
#include "command/run/helper.h"
#include "command/run/job_errand.h"
#include "command/run/job_health.h"
#include "command/run/remote_work.h"
#include "command/run/run_signals.h"
#include "command/shell.h"

enum {
    STATUS_UNHEALTHY = 8, /* follows those of enum callsign_result */
    STATUS_OVERRUN = 124, /* as with timeout(1) */
};

enum {
    ASK_AT = 3,              /* the stop signal when a third of the lease is left */
    KILL_AT = LEASE_STOP_AT, /* SIGKILL when a tenth of the lease is left */
    /* The timeout of poll() pauses while the machine is suspended, but the lease does not. So the
     * remaining time of the lease is checked at this interval. */
    POLL_INTERVAL_MS = 500,
    /* Only the first loss wakes this thread, and `node down` may follow a removal. */
    STOPPING_INTERVAL_MS = 20,
    /* With --kill-mode mixed and outside of a planned stop, the time for processes that exit
     * because the command has, such as the log collector of PostgreSQL. */
    MIXED_REST_MS = 1000,
    /* After a cleanup that is shorter than this, the release reports a failure soon enough. */
    QUICK_CLEANUP_MS = 100,
    REPORT_WAIT_MS = 1000,
    /* A planned stop need not fit into the end of a lease. Kubernetes gives as much. */
    PLANNED_GRACE_MS = 30000,
};

/* --- Signals --------------------------------------------------------------------------------- */

static int stop_signal_of(const struct options *o)
{
    if (o->stop_signal != 0) {
        return o->stop_signal;
    }
    return SIGTERM;
}

static bool is_at_work(const struct cli_job *j)
{
    return !j->has_ended && !j->has_terminated && j->kill_cause == NULL;
}

/* Without checks, a command counts as working until its stop begins. After a freeze, the reaper's
 * kill comes first, so the time stays that of the last call before it. */
static void presume_work(struct cli_job *j)
{
    if (!j->health->is_used && is_at_work(j)) {
        job_ending_note_work(&j->ending, clock_now_ms());
    }
}

static bool is_before_deadline(void *data)
{
    const struct cli_job *j = data;

    return clock_now_ms() < j->deadline_ms;
}

/* Signals are handled before reports. If this program was stopped beyond the deadline, the reaper
 * has killed the command, and its id may belong to others now. */
static void signal_command(struct cli_job *j, pid_t target, int number)
{
    if (!j->has_ended && is_before_deadline(j)) {
        (void)kill(target, number);
    }
}

/* Also sends SIGCONT, because a stopped process would not handle the stop signal. */
static void terminate_job(struct cli_job *j)
{
    const int number = stop_signal_of(j->o);

    presume_work(j);
    j->has_terminated = true;
    job_health_end(j->health);
    if (!j->o->is_kill_mode_mixed) {
        reaper_send(&j->reaper, REAPER_SIGNAL, (uint64_t)number);
    } else {
        signal_command(j, j->pid, number);
    }
    reaper_send(&j->reaper, REAPER_SIGNAL, SIGCONT);
    cli_notify_set(CLI_NOTIFY_STOPS);
}

/* Many services give up their clean stop at a second signal. So a stop, the end of the lease and
 * the exit of the command share one. */
static void terminate_once(struct cli_job *j)
{
    if (!j->has_terminated) {
        terminate_job(j);
    }
}

/* SIGTERM becomes the stop signal, which goes to all descendants, as with systemd. The signals of a
 * terminal go to the process group. Other signals go only to the command, because they would kill
 * its children. With --kill-mode mixed, so do the stop signal and SIGHUP. */
static void forward_signal(struct cli_job *j, int number)
{
    const bool is_stop = number == SIGTERM || number == stop_signal_of(j->o);
    const bool of_terminal =
        number == SIGHUP || number == SIGINT || number == SIGQUIT || number == SIGTSTP;
    const bool is_for_group = of_terminal && !(number == SIGHUP && j->o->is_kill_mode_mixed);

    if (is_stop || (of_terminal && number != SIGTSTP)) {
        j->is_interrupted = true;
        (void)job_rest_interrupt(&j->rest, JOB_REST_REQUESTED);
    }
    if (is_stop || number == SIGINT || number == SIGQUIT) {
        j->is_last = true;
        job_ending_note_signal(&j->ending, number);
    }
    if (is_stop && j->got_stop) {
        terminate_job(j); /* the sender has repeated it */
    } else if (is_stop) {
        j->got_stop = true;
        if (!j->rest.is_waiting) {
            terminate_once(j);
        }
    } else {
        signal_command(j, is_for_group ? -j->pid : j->pid, number);
    }
}

/* Waits up to `most_ms` or POLL_INTERVAL_MS for signals and reports, and forwards signals. */
static void await_events(struct cli_job *j, uint64_t most_ms)
{
    struct pollfd in[] = {{.fd = run_signals_fd(), .events = POLLIN},
                          {.fd = j->reaper.fd, .events = POLLIN}};

    (void)poll(in, 2, (int)MIN(most_ms, (uint64_t)POLL_INTERVAL_MS));
    for (int number = run_signals_take(); number != 0; number = run_signals_take()) {
        if (number == SIGCONT) {
            j->terminal.continues = true;
        } else if (number != SIGCHLD) {
            forward_signal(j, number);
        }
    }
}

/* --- The command ----------------------------------------------------------------------------- */

static const char *describe_loss(enum callsign_loss loss)
{
    switch (loss) {
    case CALLSIGN_LOSS_REMOVED:
        return "the name is lost, and the next holder may not wait for this one";
    case CALLSIGN_LOSS_LEASE_ENDED:
        return "the lease has ended, so others may get the name";
    case CALLSIGN_LOSS_NONE:
    case CALLSIGN_LOSS_NO_PROOF:
    case CALLSIGN_LOSS_STOPPED:
        break;
    }
    return "the lock was not confirmed in time, so others may get the name";
}

/* An operator moves, pauses or removes a name on purpose, and only the cluster knows which of these
 * happened. Any other loss is a failure of the job. */
static void record_loss(struct cli_job *j, enum callsign_loss loss)
{
    switch (loss) {
    case CALLSIGN_LOSS_REMOVED:
        job_ending_note_stop(&j->ending, "stopped at the request of the cluster");
        break;
    case CALLSIGN_LOSS_LEASE_ENDED:
        job_ending_note_failure(&j->ending, "the lease expired or was revoked");
        break;
    case CALLSIGN_LOSS_NONE:
    case CALLSIGN_LOSS_NO_PROOF:
    case CALLSIGN_LOSS_STOPPED:
        job_ending_note_failure(&j->ending, "lost contact with the cluster");
        break;
    }
}

static const char *describe_kill(const struct cli_job *j)
{
    if (remote_work_find_client(j->o->names + 1) != NULL) {
        return "the local processes were killed, but the work that they started may continue";
    }
    if (j->ending.kill == JOB_ENDING_KILLED_REST) {
        return "what the command left running was killed";
    }
    return "the command was killed";
}

static void record_kill(struct cli_job *j)
{
    if (j->ending.kill == JOB_ENDING_NO_KILL) {
        j->ending.kill = j->has_ended ? JOB_ENDING_KILLED_REST : JOB_ENDING_KILLED_COMMAND;
    }
}

static void kill_all(struct cli_job *j, const char *why)
{
    if (j->kill_cause != NULL) {
        return;
    }
    j->kill_cause = why;
    if (!j->has_ended && j->stop_cause == CLI_JOB_NO_CAUSE) {
        j->stop_cause = CLI_JOB_LOST;
    }
    (void)job_rest_interrupt(&j->rest, JOB_REST_FAULT);
    reaper_send(&j->reaper, REAPER_SIGNAL, SIGKILL);
}

/* Under a CPU limit, the reaper may have to wait for seconds until it runs. Its reports must have
 * been read: if the job ended while this program was stopped, the id may belong to others now. */
static void kill_group(struct cli_job *j)
{
    if (j->kill_cause == NULL || j->is_group_over) {
        return;
    }
    j->is_group_over = true;
    if (kill(-j->pid, SIGKILL) == 0) {
        record_kill(j);
    }
}

static void on_kill_denied(struct cli_job *j)
{
    j->ending.kill = JOB_ENDING_KILL_DENIED;
    if (j->kill_cause != NULL) {
        cli_warn(j->kill_cause, "the command must end now");
    }
    cli_warn("a process of the command belongs to another user or is hidden, and cannot be killed",
             getpid() == 1 ? "" : "waiting for it to exit");
}

/* A release would let the successor begin before the kernel has ended the other processes. */
static _Noreturn void exit_as_init(void)
{
    cli_warn("exiting to end the container", "the name is free when the lease expires");
    _exit(CALLSIGN_UNAVAILABLE);
}

/* As process 1, ends the processes that cannot be killed, if they have to go. Those of a command
 * that has exited by itself may finish while the lock lasts. */
static void end_container(const struct cli_job *j, const struct callsign_leadership *l)
{
    const bool has_lock = callsign_lead_left_ms(l) > j->ttl_ms / KILL_AT;
    const bool was_stopped = j->stop_cause != CLI_JOB_NO_CAUSE;

    if (has_lock && !was_stopped) {
        return;
    }
    exit_as_init();
}

/* A kill is logged only when no process is left, because it may fail, or find nothing to kill. */
static void log_kill(const struct cli_job *j)
{
    if (j->kill_cause == NULL) {
        return;
    }
    switch (j->ending.kill) {
    case JOB_ENDING_KILLED_COMMAND:
    case JOB_ENDING_KILLED_REST:
        cli_warn(j->kill_cause, describe_kill(j));
        break;
    case JOB_ENDING_NO_KILL:
        if (j->stop_cause == CLI_JOB_LOST) {
            cli_warn(j->kill_cause, "the command has ended");
        }
        break;
    case JOB_ENDING_KILL_DENIED:
        break;
    }
}

static uint64_t grace_period_ms(const struct options *o, bool is_planned)
{
    const uint64_t lease_ms = o->ttl_ms / ASK_AT - o->ttl_ms / KILL_AT;

    if (o->has_stop_timeout) {
        return o->stop_timeout_ms;
    }
    return is_planned ? MAX(lease_ms, (uint64_t)PLANNED_GRACE_MS) : lease_ms;
}

static void begin_stop(struct cli_job *j, bool is_planned)
{
    if (j->grace_end_ms == 0) {
        j->is_planned = is_planned;
        j->grace_end_ms = clock_now_ms() + grace_period_ms(j->o, is_planned);
    }
    terminate_once(j);
}

static void stop_for_loss(struct cli_job *j, enum callsign_loss loss, const char *why)
{
    const bool is_planned = loss == CALLSIGN_LOSS_REMOVED;

    if (job_rest_interrupt(&j->rest, is_planned ? JOB_REST_REQUESTED : JOB_REST_FAULT)) {
        return;
    }
    if (j->grace_end_ms == 0) {
        j->stop_cause = CLI_JOB_LOST;
        begin_stop(j, is_planned);
        cli_warn(why, "the command must exit");
    }
}

/* Gives the reaper its deadline, or kills if that has come. Returns for how long no successor can
 * begin. */
static uint64_t guard_deadline(struct cli_job *j, const struct callsign_leadership *l)
{
    const uint64_t now_ms = clock_now_ms(); /* read first, so that the deadline is not late */
    const uint64_t left_ms = lead_exclusive_ms(l);
    const uint32_t ttl_ms = keeper_ttl_ms(l->keeper);

    j->ttl_ms = MIN(j->ttl_ms, ttl_ms);
    if (left_ms <= j->ttl_ms / KILL_AT) {
        const enum callsign_loss loss = callsign_lead_loss(l);

        record_loss(j, loss);
        kill_all(j, describe_loss(loss));
    } else {
        j->deadline_ms = now_ms + left_ms - j->ttl_ms / KILL_AT;
        reaper_send(&j->reaper, REAPER_DEADLINE, j->deadline_ms);
    }
    return left_ms;
}

/* Ends the command in time. Returns after how many milliseconds to call this again. */
static uint64_t enforce(struct cli_job *j, const struct callsign_leadership *l)
{
    const enum callsign_loss loss = callsign_lead_loss(l);
    const uint64_t left_ms = guard_deadline(j, l);
    const uint64_t ask_ms = j->ttl_ms / ASK_AT;

    kill_group(j);
    if (j->ending.kill == JOB_ENDING_KILL_DENIED && getpid() == 1) {
        end_container(j, l);
        return STOPPING_INTERVAL_MS;
    }
    if (j->kill_cause != NULL) {
        return UINT64_MAX;
    }
    if (j->got_stop && j->grace_end_ms == 0) {
        /* The supervisor has begun this stop, and limits it. A move, a pause or a short outage does
         * not cut it short. */
        if (loss != CALLSIGN_LOSS_NONE && job_errand_find_removal(&j->removal, l)) {
            stop_for_loss(j, CALLSIGN_LOSS_REMOVED, "the name was removed or replaced");
        }
    } else if (loss != CALLSIGN_LOSS_NONE) {
        record_loss(j, loss);
        stop_for_loss(j, loss, "the name was moved, paused, removed or replaced");
    } else if (left_ms <= ask_ms) {
        record_loss(j, CALLSIGN_LOSS_NO_PROOF);
        stop_for_loss(j, CALLSIGN_LOSS_NO_PROOF, "the lease cannot be renewed");
    }
    if (j->grace_end_ms != 0 && clock_now_ms() >= j->grace_end_ms) {
        kill_all(j, "the grace period is over");
        kill_group(j);
    }
    if (j->has_terminated || left_ms <= ask_ms) {
        return STOPPING_INTERVAL_MS;
    }
    return left_ms - ask_ms;
}

/* Stops a command at --max-time. Returns after how many milliseconds to call this again. */
static uint64_t limit_time(struct cli_job *j)
{
    const uint64_t run_ms = clock_now_ms() - j->ending.start_ms;
    const bool has_other_limit = j->grace_end_ms != 0 || j->kill_cause != NULL;
    char why[CALLSIGN_MESSAGE_MAX];

    if (j->o->max_time_ms == 0 || j->has_ended || has_other_limit) {
        return UINT64_MAX;
    }
    if (run_ms < j->o->max_time_ms) {
        return j->o->max_time_ms - run_ms;
    }
    (void)snprintf(why, sizeof(why), "the time limit of %.10g s was reached",
                   (double)j->o->max_time_ms / 1000);
    j->stop_cause = CLI_JOB_OVERRUN;
    job_ending_note_overrun(&j->ending, why);
    begin_stop(j, false);
    cli_warn(why, "the command must exit");
    return STOPPING_INTERVAL_MS;
}

/* Stops an unhealthy command. One that stops already is not checked, because it may have closed its
 * port while it finishes its work. Returns after how many milliseconds to call this again. */
static uint64_t watch_health(struct cli_job *j, const struct callsign_leadership *l)
{
    uint64_t proof_ms;

    if (!j->health->is_used || !is_at_work(j)) {
        return UINT64_MAX;
    }
    if (!job_health_step(j->health, j->terminal.continues)) {
        j->stop_cause = CLI_JOB_UNHEALTHY;
        job_ending_note_failure(&j->ending, j->health->why);
        begin_stop(j, false);
    } else if (job_health_find_proof(j->health, &proof_ms)) {
        job_ending_note_work(&j->ending, proof_ms);
        callsign_lead_report_start(l);
    }
    return HEALTH_RULES_STEP_MS;
}

/* Whether the lock was lost before the work was over, so that another host may run it again. */
static bool is_cut_off(const struct cli_job *j)
{
    return j->stop_cause == CLI_JOB_LOST ||
           (j->rest.cut == JOB_REST_FAULT && job_rest_is_unfinished(&j->rest));
}

/* Descendants may delay the release of a failed command for the whole grace period, and a move must
 * not take that time for work. Other outcomes can still change, and a loss is known already. */
static void report_failure(struct cli_job *j, const struct callsign_leadership *l)
{
    /* No move waits for a job, and job_hold.h would take its report for a hold. */
    const bool is_other_job = j->o->role == CALLSIGN_ROLE_JOB && j->o->hold_ms == 0;
    uint64_t exit_ms;

    if (is_other_job || is_cut_off(j) || !job_ending_find_failed_exit(&j->ending, &exit_ms)) {
        return;
    }
    if (clock_now_ms() >= exit_ms + QUICK_CLEANUP_MS) {
        job_rest_note_early(&j->rest, &j->ending); /* the cluster keeps only the first report */
        errand_report(&j->report, l, &j->ending.report);
    }
}

/* Returns whether the command has exited by itself. Two requests to stop show only in the status:
 * Ctrl-C goes directly to a command that has the terminal, and SIGHUP may also mean a reload. */
static bool record_exit(struct cli_job *j)
{
    const int number = shell_status(j->status) - SHELL_SIGNALED;

    if ((number == SIGINT && j->terminal.is_lent) || (number == SIGHUP && j->is_interrupted)) {
        job_ending_note_signal(&j->ending, number);
    }
    const bool is_first_cause = j->ending.report.outcome == NULL;

    job_ending_note_exit(&j->ending, j->status, stop_signal_of(j->o));
    return is_first_cause;
}

/* Stops what the command has left. In mixed mode, no process is left that would tell the others to
 * exit, and the stop signal of the command may mean nothing to them. */
static void stop_rest(struct cli_job *j)
{
    const bool is_done = job_rest_has_only_daemons(&j->rest) && job_ending_is_success(&j->ending);

    begin_stop(j, is_done || j->got_stop || j->rest.cut == JOB_REST_REQUESTED);
    if (!j->o->is_kill_mode_mixed) {
        return;
    }
    if (!j->is_planned) {
        const uint64_t rest_end_ms = clock_now_ms() + MIXED_REST_MS;

        j->grace_end_ms = MIN(j->grace_end_ms, rest_end_ms);
    }
    reaper_send(&j->reaper, REAPER_SIGNAL, SIGTERM);
}

/* Ends the wait for the rest when that is due. Returns after how many milliseconds to call this
 * again. */
static uint64_t await_rest(struct cli_job *j)
{
    const struct descendants_guard guard = {.may_continue = is_before_deadline, .data = j};

    if (!j->rest.is_waiting) {
        return UINT64_MAX;
    }
    const uint64_t step_ms = job_rest_step(&j->rest, &guard);

    if (j->rest.is_leaving) {
        reaper_leave(&j->reaper);
    } else if (step_ms == 0) {
        stop_rest(j);
        job_rest_end(&j->rest, &j->ending);
    }
    return step_ms;
}

/* The reaper has no processes left, or was killed. A signal may have ended them, because systemd
 * sends it to all processes of a unit. */
static void leave_wait(struct cli_job *j)
{
    if (!j->rest.is_waiting) {
        return;
    }
    await_events(j, 0);
    if (j->reaper.fd < 0) {
        (void)job_rest_interrupt(&j->rest, JOB_REST_FAULT);
    }
    if (job_rest_is_unfinished(&j->rest)) {
        job_rest_end(&j->rest, &j->ending);
    }
    j->rest.is_waiting = false;
}

static void on_status(struct cli_job *j, int status)
{
    if (WIFSTOPPED(status)) {
        if (job_terminal_on_stop(&j->terminal, WSTOPSIG(status))) {
            await_events(j, 0);
            job_terminal_suspend(&j->terminal, WSTOPSIG(status));
        }
        return;
    }
    presume_work(j);
    j->status = status;
    j->has_ended = true;
    if (record_exit(j) && j->has_rest) {
        job_rest_begin(&j->rest, j->o, job_ending_is_success(&j->ending));
        if (j->o->role == CALLSIGN_ROLE_UNSPECIFIED) {
            job_ending_note_leftovers(&j->ending);
        }
        job_health_end(j->health);
        cli_notify_set(CLI_NOTIFY_STOPS);
    } else {
        stop_rest(j);
    }
    job_terminal_take(&j->terminal);
}

/* Reaps the orphans that this program inherits as process 1 of a container, and continues the
 * reaper if it was stopped. The reaper itself is reaped by reaper_finish(). */
static void tend_children(const struct cli_job *j)
{
    siginfo_t child = {.si_pid = 0};

    while (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0 && child.si_pid != 0 &&
           child.si_pid != j->reaper.pid) {
        (void)waitpid(child.si_pid, NULL, 0);
        child.si_pid = 0;
    }
    helper_continue(j->reaper.pid);
}

/* Handles the reports of the reaper. Returns false if it has no descendants, or has exited. */
static bool take_reports(struct cli_job *j)
{
    struct reaper_message m;

    while (reaper_receive(&j->reaper, false, &m)) {
        switch ((enum reaper_word)m.word) {
        case REAPER_EMPTY:
            return false;
        case REAPER_LEAVES:
            job_rest_leave(&j->rest, &j->ending);
            return false;
        case REAPER_LEFT:
            j->has_rest = true;
            break;
        case REAPER_STATUS:
            on_status(j, (int)m.value);
            break;
        case REAPER_VACATED:
            j->is_group_over = true;
            break;
        case REAPER_EXPIRED:
            record_loss(j, CALLSIGN_LOSS_NO_PROOF);
            kill_all(j, describe_loss(CALLSIGN_LOSS_NO_PROOF));
            break;
        case REAPER_CRASHED:
            job_ending_note_crash(&j->ending, (int)m.value);
            break;
        case REAPER_KILLING:
            record_kill(j);
            break;
        case REAPER_KILLED:
            j->ending.has_killed_rest = true;
            record_kill(j);
            break;
        case REAPER_DENIED:
            on_kill_denied(j);
            break;
        case REAPER_STARTED: /* start() takes it */
        case REAPER_DEADLINE:
        case REAPER_START:
        case REAPER_SIGNAL:
        case REAPER_RESET:
        case REAPER_LEAVE:
            break;
        }
    }
    return j->reaper.fd >= 0;
}

static void warn_of_remote_work(const struct cli_job *j)
{
    const char *client = remote_work_find_client(j->o->names + 1);
    char what[CALLSIGN_MESSAGE_MAX];

    if (client != NULL) {
        (void)snprintf(
            what, sizeof(what),
            "warning: what %s starts cannot be killed from here, and may outlive the lock", client);
        cli_warn(what,
                 "start callsign run inside the container, unit or remote host (docs/run.md)");
    }
}

/* Tells the reaper to fork the command, which then waits until the next SIGCONT. */
static bool start(struct cli_job *j, const struct callsign_leadership *l)
{
    struct reaper_message m;

    warn_of_remote_work(j);
    (void)guard_deadline(j, l);
    reaper_send(&j->reaper, REAPER_START, callsign_lead_token(l));
    if (!reaper_receive(&j->reaper, true, &m)) {
        job_ending_note_failure(&j->ending, "the command could not be started");
        return false;
    }
    if (!run_signals_begin_job()) {
        job_ending_note_stop(&j->ending, "stopped before the command started");
        return false;
    }
    job_health_begin(j->health, callsign_lead_token(l));
    cli_notify_set(CLI_NOTIFY_HOLDS);
    j->pid = (pid_t)m.value;
    job_terminal_init(&j->terminal, j->pid);
    job_ending_note_start(&j->ending, j->o->name, callsign_lead_token(l));
    return true;
}

/* Keeps the name until `until_ms` (--hold), when the job is over. */
static void hold_name(struct cli_job *j, const struct callsign_leadership *l, uint64_t until_ms)
{
    uint64_t now_ms = clock_now_ms();

    if (now_ms >= until_ms || is_cut_off(j)) {
        return;
    }
    /* Stop sending signals to the command's process id, even if the reaper was killed before it
     * could report the exit. */
    j->has_ended = true;
    (void)helper_leave_pipeline();
    if (!j->is_interrupted) {
        cli_notify_set(CLI_NOTIFY_HOLDS);
    }
    errand_report(&j->report, l, &j->ending.report);
    for (; now_ms < until_ms && !j->is_interrupted; now_ms = clock_now_ms()) {
        if (callsign_lead_left_ms(l) == 0) {
            cli_warn("the name was lost before the end of --hold", "");
            break;
        }
        await_events(j, until_ms - now_ms);
    }
    /* The report tells other hosts of the hold (job_hold.h), so an early release waits for it. */
    until_ms = MIN(until_ms, now_ms + REPORT_WAIT_MS);
    while (!errand_is_done(&j->report) && clock_now_ms() < until_ms) {
        await_events(j, STOPPING_INTERVAL_MS);
    }
}

static bool wants_restart(const struct cli_job *j)
{
    const bool was_stopped = j->stop_cause == CLI_JOB_LOST || j->stop_cause == CLI_JOB_UNHEALTHY;
    const bool has_helpers = j->reaper.fd >= 0 && !job_health_is_broken(j->health);

    return j->o->restart && was_stopped && !j->is_last && has_helpers;
}

/* Ends the reaper. If that was killed, this program kills the processes that it has left. */
static void finish_reaper(struct cli_job *j)
{
    const bool had_descendants = j->reaper.fd < 0; /* it has not reported REAPER_EMPTY */
    const enum reaper_end end = reaper_finish(&j->reaper, j->pid);

    if (end == REAPER_END_ORDERLY) {
        return;
    }
    if (end == REAPER_END_DENIED) {
        on_kill_denied(j);
        if (getpid() == 1) {
            exit_as_init();
        }
        checker_finish(&j->health->checker); /* if it is hidden too, it would never exit */
        (void)descendants_kill(UINT64_MAX);
    }
    if (!j->has_ended) {
        j->status = SIGKILL;
        cli_warn("the process run-reaper was killed", "the command has ended as well");
        job_ending_note_failure(&j->ending, "the process run-reaper was killed");
        (void)record_exit(j);
    } else if (had_descendants && j->ending.kill == JOB_ENDING_NO_KILL) {
        j->ending.kill = JOB_ENDING_KILLED_REST;
    }
}

void cli_job_work(void *data, const struct callsign_leadership *l)
{
    struct cli_job *j = data;
    const uint64_t hold_end_ms = clock_now_ms() + j->o->hold_ms;

    if (!start(j, l)) {
        return;
    }
    while (take_reports(j)) {
        const uint64_t lease_ms = enforce(j, l);
        const uint64_t step_ms = watch_health(j, l);
        const uint64_t limit_ms = limit_time(j);
        const uint64_t rest_ms = await_rest(j);
        const uint64_t job_ms = MIN(limit_ms, rest_ms);
        const uint64_t guard_ms = MIN(lease_ms, step_ms);

        presume_work(j);
        report_failure(j, l);
        if (j->terminal.continues) {
            job_terminal_resume(&j->terminal, j->kill_cause == NULL && !j->has_ended);
        }
        tend_children(j);
        await_events(j, MIN(guard_ms, job_ms));
    }
    leave_wait(j);
    errand_fini(&j->removal);
    if (j->stop_cause == CLI_JOB_LOST && callsign_lead_loss(l) == CALLSIGN_LOSS_REMOVED) {
        j->taken_token = callsign_lead_token(l);
    }
    if (!wants_restart(j)) {
        finish_reaper(j);
    }
    log_kill(j);
    job_ending_finish(&j->ending);
    if (wants_restart(j)) {
        errand_fini(&j->report);
        /* Show the next phase now, because the release is slow during an outage. */
        cli_notify_set(j->stop_cause == CLI_JOB_UNHEALTHY ? CLI_NOTIFY_RESTS : CLI_NOTIFY_WAITS);
        return;
    }
    job_terminal_take(&j->terminal);
    hold_name(j, l, hold_end_ms);
    errand_fini(&j->report);
}

bool cli_job_prepare_restart(struct cli_job *j)
{
    if (j->pid == 0 || !wants_restart(j)) {
        return false;
    }
    run_signals_end_job();
    await_events(j, 0); /* a signal may have arrived during the release */
    if (j->is_last) {
        (void)reaper_finish(&j->reaper, 0);
        return false;
    }
    job_terminal_fini(&j->terminal);
    reaper_send(&j->reaper, REAPER_RESET, 0);
    *j = (struct cli_job){
        .o = j->o, .health = j->health, .reaper = j->reaper, .ttl_ms = j->o->ttl_ms};
    return true;
}

int cli_job_exit_status(const struct cli_job *j)
{
    switch (j->stop_cause) {
    case CLI_JOB_LOST:
        return CALLSIGN_UNAVAILABLE;
    case CLI_JOB_UNHEALTHY:
        return STATUS_UNHEALTHY;
    case CLI_JOB_OVERRUN:
        return STATUS_OVERRUN;
    case CLI_JOB_NO_CAUSE:
        break;
    }
    if (j->status == 0 && job_rest_is_unfinished(&j->rest)) {
        return STATUS_OVERRUN;
    }
    return shell_status(j->status);
}
